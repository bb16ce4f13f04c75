//! The thread that writes a run's message log.

use std::time::Instant;

use cluster::net::{MessageFate, MessageRecord};
use results::Error;
use results::message_log::{self, MessageLogWriter};
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TryRecvError;

use crate::driver::limits;

/// Writes messages until the channel closes, flushing periodically even when idle.
pub(super) fn write_messages(
    mut log: MessageLogWriter,
    mut messages: mpsc::Receiver<MessageRecord>,
) -> Result<(), Error> {
    let mut flushed = Instant::now();
    let mut is_flushed = true;
    loop {
        let message = match messages.try_recv() {
            Ok(message) => Some(message),
            Err(TryRecvError::Disconnected) => break,
            Err(TryRecvError::Empty) if is_flushed => match messages.blocking_recv() {
                Some(message) => Some(message),
                None => break,
            },
            Err(TryRecvError::Empty) => {
                // Sleep to batch the records: waking this thread for each one would dominate the
                // senders' cost of logging.
                let until_flush = limits::FLUSH.saturating_sub(flushed.elapsed());
                std::thread::park_timeout(limits::MESSAGES_GATHER.min(until_flush));
                None
            }
        };
        if let Some(message) = message {
            log.write(&record_of(&message))?;
            if std::mem::replace(&mut is_flushed, false) {
                flushed = Instant::now();
            }
        }
        if !is_flushed && flushed.elapsed() >= limits::FLUSH {
            log.flush()?;
            is_flushed = true;
        }
    }
    log.finish()
}

fn record_of(message: &MessageRecord) -> message_log::MessageRecord {
    let micros_until = |time: u64| time.saturating_sub(message.time_ns) / 1_000;
    message_log::MessageRecord {
        time: message.time_ns,
        src: message.src.to_string(),
        dest: message.dest.to_string(),
        kind: message.kind.as_deref().unwrap_or("frame").to_owned(),
        fate: match message.fate {
            MessageFate::Passed => message_log::Fate::Delivered,
            MessageFate::Dropped => message_log::Fate::Dropped,
            MessageFate::Delayed => message_log::Fate::Delayed,
            MessageFate::Held => message_log::Fate::Held,
            MessageFate::Duplicated => message_log::Fate::Duplicated,
            MessageFate::Reordered => message_log::Fate::Reordered,
            MessageFate::Replayed => message_log::Fate::Replayed,
            MessageFate::Lost => message_log::Fate::Lost,
        },
        fault: message.fault.map(|fault| u64::from(fault.0)),
        bytes: message.bytes as u64,
        number: Some(message.number),
        delay_us: message.delivered_ns.map(micros_until),
        repeat_us: message.repeated_ns.map(micros_until),
        fields: message.fields.clone(),
    }
}
