//! Load probes, which distinguish a liveness failure from an overloaded machine.
//!
//! A late timer indicates CPU contention, and a slow fsync disk contention. CPU-bound nodes can
//! starve while timers are punctual: see [`Supply`].

use std::fs::File;
use std::io::{Seek, SeekFrom, Write};
use std::time::Instant;

use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::processor_supply::Supply;
use crate::coordinator::event::{Event, Nanos};
use crate::driver::limits;

/// Probes until the event receiver is dropped. Needs a mostly idle runtime. `scratch` is a
/// disposable file on the disk that holds the nodes' data.
pub fn spawn(mut scratch: File, events: mpsc::Sender<Event>, runtime: &Handle) {
    // fsync blocks, so it gets a dedicated thread.
    let (ask, asked) = std::sync::mpsc::sync_channel::<tokio::sync::oneshot::Sender<Nanos>>(1);
    std::thread::spawn(move || {
        let mut supply = (Instant::now(), Supply::now());
        let mut is_short = false;
        while let Ok(answer) = asked.recv() {
            let passed = supply.0.elapsed();
            if passed >= limits::SUPPLY {
                let now = Supply::now();
                is_short = now.is_short(supply.1, passed);
                supply = (Instant::now(), now);
            }

            let began = Instant::now();
            let written = scratch
                .seek(SeekFrom::Start(0))
                .and_then(|_| scratch.write_all(b"probe"))
                .and_then(|()| scratch.sync_data());
            // A failed write counts as infinitely slow, so that the cluster is not blamed for a
            // broken disk.
            let took = written.map_or(Nanos::MAX, |()| began.elapsed().as_nanos() as Nanos);
            let _ = answer.send(if is_short { Nanos::MAX } else { took });
        }
    });

    runtime.spawn(async move {
        loop {
            let began = Instant::now();
            sleep(limits::PROBE).await;
            let late = began.elapsed().saturating_sub(limits::PROBE).as_nanos() as Nanos;

            let (answer, answered) = tokio::sync::oneshot::channel();
            let disk = match ask.try_send(answer) {
                Ok(()) => answered.await.unwrap_or(Nanos::MAX),
                Err(_) => 0,
            };
            if events.send(Event::Probed { late: late.max(disk) }).await.is_err() {
                return;
            }
        }
    });
}
