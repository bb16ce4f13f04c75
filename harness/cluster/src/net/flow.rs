//! One direction of a proxied connection: reads messages, applies the link's rules, and writes
//! them.
//!
//! Without TCP faults, a message is forwarded whole or not at all, and in order unless a rule lets
//! it be overtaken. A new rule table applies to every later decision, and wakes waiting messages.
//! Data that was written before a block began is in flight, and still arrives.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use protocol::framing::{FrameDecoder, Framing};
use results::message_log::Fields;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, watch};

use super::counters::LiveCounters;
use super::effect::{Delivery, FaultId};
use super::io_threads;
use super::limits;
use super::links::{LinkState, Published};
use super::netns::NetNamespace;
use super::record::{MessageFate, MessageRecord, message_kind};
use super::rule::Fate;
use super::shared::Shared;

/// How a flow ended.
#[derive(Debug)]
pub(super) enum FlowEnd {
    /// The source's FIN was forwarded to the destination.
    Finished,
    /// The source's side of the connection is broken.
    SourceBroke(io::Error),
    /// The destination's side of the connection is broken.
    DestinationBroke(io::Error),
    /// The source breaches the framing that its system declared.
    Breach(String),
}

/// One direction of one connection.
pub(super) struct Flow {
    shared: Arc<Shared>,
    link: Arc<LinkState>,
    /// The sender's namespace, if it is a node that has one.
    source: Option<Arc<NetNamespace>>,
    table: watch::Receiver<Arc<Published>>,
    pending: Pending,
    kinds: Vec<Arc<str>>,
    /// Bytes that are ready to be written.
    out: Vec<u8>,
    /// Log records of the messages in `out`, and of dropped ones.
    records: Vec<MessageRecord>,
    blocked_since: Option<(u64, FaultId)>,
    /// The sender's incarnation when the connection was made. When the first byte arrives, the
    /// incarnation is reported to `Shared::senders`, and this field becomes `None`.
    unreported_sender: Option<u32>,
    /// The connection's id at the tap.
    tapped: Option<u64>,
}

impl Drop for Flow {
    fn drop(&mut self) {
        if let (Some(conn), Some(tap)) = (self.tapped, self.shared.tap.get()) {
            tap.close(conn, &self.link.link);
        }
    }
}

/// A queued message, or a chunk of an opaque stream.
struct Item {
    bytes: Vec<u8>,
    record: MessageRecord,
    due_ns: u64,
    delayed_by: Option<FaultId>,
    held_by: Option<FaultId>,
    duplicated_by: Option<FaultId>,
}

/// The queued messages. If the connection ends first, they are logged as lost.
struct Pending {
    items: VecDeque<Item>,
    /// Messages that may be overtaken, and pending replays, in no particular order.
    late: Vec<Late>,
    bytes: usize,
    sink: Option<mpsc::Sender<MessageRecord>>,
}

/// A message that is delivered out of order.
struct Late {
    item: Item,
    by: FaultId,
    /// Whether this is a replayed copy of another message.
    is_copy: bool,
}

impl Drop for Pending {
    fn drop(&mut self) {
        let Some(sink) = &self.sink else { return };
        for late in self.late.drain(..).filter(|late| !late.is_copy) {
            let record =
                MessageRecord { fate: MessageFate::Lost, fault: Some(late.by), ..late.item.record };
            let _ = sink.try_send(record);
        }
        for item in self.items.drain(..) {
            let fault = item.held_by.or(item.delayed_by);
            let record = MessageRecord { fate: MessageFate::Lost, fault, ..item.record };
            // A destructor cannot wait, so the record is lost if the channel is full.
            let _ = sink.try_send(record);
        }
    }
}

/// The condition that the front of the queue waits for.
enum Wait {
    /// The queue is empty.
    Empty,
    /// A run time, in nanoseconds.
    Until(u64),
    /// The end of the block on the link.
    Block,
}

impl Pending {
    fn is_empty(&self) -> bool {
        self.items.is_empty() && self.late.is_empty()
    }
}

impl Flow {
    /// A flow on `link`, at the beginning of its stream.
    pub(super) fn new(shared: &Arc<Shared>, link: &Arc<LinkState>, tapped: Option<u64>) -> Self {
        let sink = shared.sink.clone().filter(|_| link.framing != Framing::Opaque);
        Flow {
            shared: Arc::clone(shared),
            link: Arc::clone(link),
            source: shared.namespaces.get(&link.link.from).cloned(),
            table: shared.table.subscribe(),
            pending: Pending { items: VecDeque::new(), late: Vec::new(), bytes: 0, sink },
            kinds: Vec::new(),
            out: Vec::new(),
            records: Vec::new(),
            blocked_since: None,
            tapped,
            unreported_sender: Some(shared.senders.current(&link.link.from)),
        }
    }

    /// Forwards from `source` to `destination` until one of them ends.
    pub(super) async fn run<R, W>(mut self, mut source: R, mut destination: W) -> FlowEnd
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
    {
        let mut decoder = FrameDecoder::new(self.link.framing);
        let mut buffer = vec![0; limits::READ_BYTES];
        let mut ended = false;

        loop {
            if self.has_fast_path() && !ended {
                match self.forward_chunks(&mut source, &mut destination, &mut buffer).await {
                    Ok(0) => ended = true,
                    Ok(len) => {
                        decoder.push(&buffer[..len]);
                        if let Err(breach) = self.take_frames(&mut decoder) {
                            return FlowEnd::Breach(breach);
                        }
                    }
                    Err(end) => return end,
                }
            }

            let wait = self.release();
            let late = self.release_late();
            if let Err(error) = self.flush(&mut destination).await {
                return FlowEnd::DestinationBroke(error);
            }

            let blocked = self.blocked_by().is_some();
            if ended && self.pending.is_empty() && !blocked {
                return match destination.shutdown().await {
                    Ok(()) => FlowEnd::Finished,
                    Err(error) => FlowEnd::DestinationBroke(error),
                };
            }

            let front = match wait {
                Wait::Until(due_ns) => Some(due_ns),
                Wait::Empty | Wait::Block => None,
            };
            let sleep =
                [front, late].into_iter().flatten().min().map(|due_ns| {
                    Duration::from_nanos(due_ns.saturating_sub((self.shared.clock)()))
                });
            let wake_on_change = ended || !self.pending.is_empty();
            let read = !ended && self.may_read();

            tokio::select! {
                changed = self.table.changed(), if wake_on_change => {
                    if changed.is_err() {
                        return FlowEnd::SourceBroke(io::ErrorKind::ConnectionAborted.into());
                    }
                }
                () = tokio::time::sleep(sleep.unwrap_or_default()), if sleep.is_some() => {}
                got = source.read(&mut buffer), if read => match got {
                    Ok(0) => {
                        ended = true;
                        self.queue_partial_tail(&decoder);
                    }
                    Ok(len) => {
                        self.note_sender().await;
                        self.rewrite(&mut buffer[..len]);
                        decoder.push(&buffer[..len]);
                        if let Err(breach) = self.take_frames(&mut decoder) {
                            return FlowEnd::Breach(breach);
                        }
                    }
                    Err(error) => return FlowEnd::SourceBroke(error),
                },
            }
        }
    }

    /// Whether the fast path applies: the stream is opaque, and nothing is queued.
    fn has_fast_path(&self) -> bool {
        self.link.framing == Framing::Opaque
            && self.pending.is_empty()
            && self.out.is_empty()
            && self.blocked_since.is_none()
    }

    /// The fast path: forwards chunks directly while the link has no rules. Returns the length of
    /// the first chunk that is read under a rule, or 0 at EOF.
    async fn forward_chunks<R, W>(
        &mut self,
        source: &mut R,
        destination: &mut W,
        buffer: &mut Vec<u8>,
    ) -> Result<usize, FlowEnd>
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Unpin,
    {
        loop {
            let len = source.read(buffer).await.map_err(FlowEnd::SourceBroke)?;
            if len == 0 {
                return Ok(0);
            }
            self.note_sender().await;
            self.rewrite(&mut buffer[..len]);
            if !self.table.borrow().rules(self.link.index).is_empty() {
                return Ok(len);
            }
            let number = self.link.messages.fetch_add(1, Relaxed);
            self.copy_to_tap(&buffer[..len], number, Fate::PASS);
            let written = destination.write_all(&buffer[..len]).await;
            written.map_err(FlowEnd::DestinationBroke)?;
            io_threads::note_forwarded();
            if len == buffer.len() && len < limits::READ_BYTES_MAX {
                // Grow the buffer for bulk transfers.
                buffer.resize(2 * len, 0);
            }
        }
    }

    /// Called for each chunk that is read, before it is forwarded.
    async fn note_sender(&mut self) {
        let first = self.unreported_sender.take();
        if let Some(incarnation) = first {
            self.shared.senders.record_send(&self.link.link.from, incarnation);
        }
        if let Some(netns) = &self.source {
            netns.publish_ports(first.is_some()).await;
        }
    }

    fn rewrite(&self, data: &mut [u8]) {
        if let Some(rewrite) = self.shared.rewrite.get() {
            rewrite(&self.link.link.from, data);
        }
    }

    fn copy_to_tap(&mut self, data: &[u8], number: u64, fate: Fate) {
        let Some(conn) = self.tapped else { return };
        let now_ns = (self.shared.clock)();
        let mut record = self.record(data, number, now_ns);
        (record.fate, record.fault, record.delivered_ns) = match fate {
            Fate::Drop { fault } => (MessageFate::Dropped, Some(fault), None),
            Fate::Hold { fault } => (MessageFate::Held, Some(fault), None),
            Fate::Deliver { delay: Some((due_ns, fault)), .. } => {
                (MessageFate::Delayed, Some(fault), Some(due_ns))
            }
            Fate::Deliver { .. } => (MessageFate::Passed, None, Some(now_ns)),
        };
        if let Some(tap) = self.shared.tap.get() {
            tap.send(conn, data, record);
        }
    }

    /// Whether to read more. A blocked stream reads one chunk, as evidence of the block, and then
    /// applies back-pressure.
    fn may_read(&self) -> bool {
        let pending = &self.pending;
        pending.is_empty()
            || (self.blocked_since.is_none()
                && pending.bytes < limits::PENDING_BYTES_MAX
                && pending.items.len() + pending.late.len() < limits::PENDING_MESSAGES_MAX)
    }

    fn blocked_by(&self) -> Option<FaultId> {
        self.table.borrow().rules(self.link.index).blocked_by()
    }

    /// Decides the fate of every complete message in the decoder.
    fn take_frames(&mut self, decoder: &mut FrameDecoder) -> Result<(), String> {
        let now_ns = (self.shared.clock)();
        let table = Arc::clone(&self.table.borrow());
        loop {
            match decoder.next_frame() {
                Ok(Some(frame)) => self.take(frame, now_ns, &table),
                Ok(None) => return Ok(()),
                Err(error) => return Err(error.to_string()),
            }
        }
    }

    fn take(&mut self, frame: &[u8], now_ns: u64, table: &Published) {
        let number = self.link.messages.fetch_add(1, Relaxed);
        let (rules, framing) = (table.rules(self.link.index), self.link.framing);
        let forged = rules.intercepted_by().and_then(|fault| {
            let mut mitm = self.shared.mitm.lock().unwrap_or_else(PoisonError::into_inner);
            mitm.intercept(fault, &self.link.link, frame)
        });
        let frame = forged.as_deref().unwrap_or(frame);

        let fate = rules.decide(number, now_ns);
        let withheld_by = rules.withheld_by(|| kind_of(frame, framing));
        let withheld_by = withheld_by.filter(|_| matches!(fate, Fate::Deliver { .. }));
        self.copy_to_tap(frame, number, withheld_by.map_or(fate, |fault| Fate::Hold { fault }));
        let mut record = self.record(frame, number, now_ns);
        if let Some(fault) = withheld_by {
            return self.withhold(frame, record, fault);
        }

        let (due, overtaken, duplicated_by, replay, held_by) = match fate {
            Fate::Drop { fault } => {
                self.dropped(record, fault);
                return;
            }
            Fate::Hold { fault } => (None, None, None, None, Some(fault)),
            Fate::Deliver { delay, overtaken, duplicate, replay } => {
                (delay, overtaken, duplicate, replay, None)
            }
        };

        if let Some((due_ns, fault)) = replay {
            self.queue_out_of_order(frame, record.clone(), due_ns, fault, true);
        }
        if let Some((due_ns, fault)) = overtaken {
            // A concurrent delay fault adds to the reordering delay.
            let due_ns = due.map_or(due_ns, |(until_ns, _)| due_ns + (until_ns - now_ns));
            self.queue_out_of_order(frame, record, due_ns, fault, false);
            return;
        }

        let nothing_ahead = self.pending.items.is_empty();
        if nothing_ahead && due.is_none() && duplicated_by.is_none() && held_by.is_none() {
            self.out.extend_from_slice(frame);
            record.delivered_ns = Some(now_ns);
            self.log(record);
            return;
        }

        if let Some((_, fault)) = due {
            LiveCounters::add(&self.shared.counters.of(fault).messages_delayed, 1);
        }
        // Only the front of the queue is released, so delays preserve order.
        let (due_ns, delayed_by) =
            due.map_or((now_ns, None), |(due_ns, fault)| (due_ns, Some(fault)));
        self.push(Item {
            bytes: frame.to_vec(),
            record,
            due_ns,
            delayed_by,
            held_by: None,
            duplicated_by,
        });
        if let Some(fault) = held_by {
            self.hold_last(fault, now_ns);
        }
    }

    /// Keeps a message until the fault is lifted.
    fn withhold(&mut self, frame: &[u8], record: MessageRecord, by: FaultId) {
        let (bytes, due_ns, delayed_by) = (frame.to_vec(), u64::MAX, Some(by));
        let mut item =
            Item { bytes, record, due_ns, delayed_by, held_by: None, duplicated_by: None };
        hold(&mut item, by, &self.shared);
        self.pending.bytes += frame.len();
        match self.link.delivery {
            Delivery::Lossy => self.pending.late.push(Late { item, by, is_copy: false }),
            Delivery::Stream => self.pending.items.push_back(item),
        }
    }

    /// Queues the partial message at the end of a stream: a direct connection would deliver it too.
    fn queue_partial_tail(&mut self, decoder: &FrameDecoder) {
        let rest = decoder.rest();
        if rest.is_empty() {
            return;
        }
        let now_ns = (self.shared.clock)();
        let number = self.link.messages.fetch_add(1, Relaxed);
        let mut record = self.record(rest, number, now_ns);
        record.kind = None;
        let bytes = rest.to_vec();
        let item = Item {
            bytes,
            record,
            due_ns: now_ns,
            delayed_by: None,
            held_by: None,
            duplicated_by: None,
        };
        self.push(item);
    }

    fn queue_out_of_order(
        &mut self,
        frame: &[u8],
        record: MessageRecord,
        due_ns: u64,
        by: FaultId,
        is_copy: bool,
    ) {
        let (delayed_by, held_by, duplicated_by) = (None, None, None);
        let bytes = frame.to_vec();
        let item = Item { bytes, record, due_ns, delayed_by, held_by, duplicated_by };
        self.pending.bytes += item.bytes.len();
        self.pending.late.push(Late { item, by, is_copy });
    }

    /// Moves out-of-order messages to `out` if they are due or their fault is healed. Returns the
    /// next due time.
    fn release_late(&mut self) -> Option<u64> {
        if self.pending.late.is_empty() {
            return None;
        }
        let table = Arc::clone(&self.table.borrow());
        let rules = table.rules(self.link.index);
        let blocked_by = rules.blocked_by();
        let now_ns = (self.shared.clock)();
        let is_due = |late: &mut Late| late.item.due_ns <= now_ns || !rules.delays(late.by);
        let mut due: Vec<Late> = self.pending.late.extract_if(.., is_due).collect();
        due.sort_by_key(|late| late.item.due_ns);
        for Late { item, by, is_copy } in due {
            self.pending.bytes -= item.bytes.len();
            let mut record = item.record;
            if let Some(fault) = blocked_by {
                if !is_copy {
                    self.dropped(record, fault);
                }
                continue;
            }
            self.out.extend_from_slice(&item.bytes);
            let counters = self.shared.counters.of(by);
            record.delivered_ns = Some(now_ns);
            record.fault = Some(by);
            record.fate = if is_copy {
                LiveCounters::add(&counters.messages_replayed, 1);
                MessageFate::Replayed
            } else if item.held_by.is_some() {
                MessageFate::Held
            } else {
                LiveCounters::add(&counters.messages_reordered, 1);
                MessageFate::Reordered
            };
            self.log(record);
        }
        self.pending.late.iter().map(|late| late.item.due_ns).min()
    }

    fn push(&mut self, item: Item) {
        self.pending.bytes += item.bytes.len();
        self.pending.items.push_back(item);
    }

    /// Marks the last queued message as held by a block.
    fn hold_last(&mut self, fault: FaultId, now_ns: u64) {
        if let Some(item) = self.pending.items.back_mut() {
            hold(item, fault, &self.shared);
        }
        self.blocked_since.get_or_insert((now_ns, fault));
    }

    /// Moves the deliverable prefix of the queue to `out`. Returns the condition for the next
    /// message.
    fn release(&mut self) -> Wait {
        let table = Arc::clone(&self.table.borrow_and_update());
        let rules = table.rules(self.link.index);
        let blocked_by = rules.blocked_by();
        let now_ns = (self.shared.clock)();
        if blocked_by.is_none()
            && let Some((since_ns, fault)) = self.blocked_since.take()
        {
            let stall_ns = now_ns.saturating_sub(since_ns);
            LiveCounters::add(&self.shared.counters.of(fault).stall_ns, stall_ns);
        }
        loop {
            let Some(front) = self.pending.items.front_mut() else { return Wait::Empty };
            match (blocked_by, self.link.delivery) {
                (Some(fault), Delivery::Stream) => {
                    if front.held_by.is_none() {
                        hold(front, fault, &self.shared);
                    }
                    self.blocked_since.get_or_insert((now_ns, fault));
                    return Wait::Block;
                }
                (Some(_), Delivery::Lossy) => {}
                (None, _) => {
                    let delayed = front.delayed_by.is_some_and(|fault| rules.delays(fault));
                    if delayed && front.due_ns > now_ns {
                        return Wait::Until(front.due_ns);
                    }
                }
            }
            let Some(item) = self.pending.items.pop_front() else { return Wait::Empty };
            self.pending.bytes -= item.bytes.len();
            match blocked_by {
                Some(fault) => self.dropped(item.record, fault),
                None => self.deliver(item, now_ns),
            }
        }
    }

    fn deliver(&mut self, item: Item, now_ns: u64) {
        self.out.extend_from_slice(&item.bytes);
        let mut record = item.record;
        record.delivered_ns = Some(now_ns);
        if let Some(fault) = item.duplicated_by {
            self.out.extend_from_slice(&item.bytes);
            LiveCounters::add(&self.shared.counters.of(fault).messages_duplicated, 1);
        }
        (record.fate, record.fault) = match (item.duplicated_by, item.held_by, item.delayed_by) {
            (Some(fault), _, _) => (MessageFate::Duplicated, Some(fault)),
            (None, Some(fault), _) => (MessageFate::Held, Some(fault)),
            (None, None, Some(fault)) => (MessageFate::Delayed, Some(fault)),
            (None, None, None) => (MessageFate::Passed, None),
        };
        self.log(record);
    }

    fn dropped(&mut self, mut record: MessageRecord, fault: FaultId) {
        LiveCounters::add(&self.shared.counters.of(fault).messages_dropped, 1);
        record.fate = MessageFate::Dropped;
        record.fault = Some(fault);
        self.log(record);
    }

    fn log(&mut self, record: MessageRecord) {
        if self.pending.sink.is_some() {
            self.records.push(record);
        }
    }

    /// Writes the log records, then the data.
    async fn flush<W: AsyncWrite + Unpin>(&mut self, destination: &mut W) -> io::Result<()> {
        if let Some(sink) = &self.pending.sink {
            for record in self.records.drain(..) {
                // The log's reader may have exited, which must not stop the network.
                let _ = sink.send(record).await;
            }
        }
        if !self.out.is_empty() {
            self.write_out(destination).await?;
            self.out.clear();
            // One large message must not pin its memory for the connection's life.
            self.out.shrink_to(limits::READ_BYTES);
        }
        Ok(())
    }

    /// Writes `out`, piece by piece while the link has TCP faults.
    async fn write_out<W: AsyncWrite + Unpin>(&mut self, destination: &mut W) -> io::Result<()> {
        let (mut rest, mut index) = (&mut self.out[..], 0);
        while !rest.is_empty() && self.table.borrow().rules(self.link.index).has_tcp_effects() {
            let now_ns = (self.shared.clock)();
            let piece = {
                let mut shaper = self.link.shaper.lock().unwrap_or_else(PoisonError::into_inner);
                shaper.next(self.table.borrow().rules(self.link.index), now_ns, index, rest)
            };
            for (fault, counters) in piece.evidence {
                self.shared.counters.of(fault).add_all(&counters);
            }
            if piece.at_ns > now_ns {
                tokio::time::sleep(Duration::from_nanos(piece.at_ns - now_ns)).await;
            }
            destination.write_all(&rest[..piece.len]).await?;
            if piece.resets {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            (rest, index) = (&mut rest[piece.len..], index + 1);
        }
        destination.write_all(rest).await
    }

    fn record(&mut self, message: &[u8], number: u64, now_ns: u64) -> MessageRecord {
        let body = body_of(message, self.link.framing).filter(|_| self.pending.sink.is_some());
        MessageRecord {
            time_ns: now_ns,
            delivered_ns: None,
            repeated_ns: None,
            src: self.link.link.from.clone(),
            dest: self.link.link.to.clone(),
            number,
            bytes: message.len(),
            kind: body.and_then(|it| self.kind(it)),
            fields: body.and_then(Fields::of_message),
            fate: MessageFate::Passed,
            fault: None,
        }
    }

    fn kind(&mut self, message: &[u8]) -> Option<Arc<str>> {
        let kind = message_kind(message)?;
        if let Some(known) = self.kinds.iter().find(|known| known.as_ref() == kind) {
            return Some(Arc::clone(known));
        }
        let kind: Arc<str> = Arc::from(kind);
        if self.kinds.len() < limits::KINDS_INTERNED_MAX {
            self.kinds.push(Arc::clone(&kind));
        }
        Some(kind)
    }
}

fn kind_of(frame: &[u8], framing: Framing) -> Option<&str> {
    message_kind(body_of(frame, framing)?)
}

fn body_of(frame: &[u8], framing: Framing) -> Option<&[u8]> {
    match framing {
        Framing::LengthPrefix => frame.get(4..),
        Framing::Lines => Some(frame),
        Framing::Opaque => None,
    }
}

fn hold(item: &mut Item, fault: FaultId, shared: &Shared) {
    item.held_by = Some(fault);
    let counters = shared.counters.of(fault);
    LiveCounters::add(&counters.messages_held, 1);
    LiveCounters::add(&counters.bytes_held, item.bytes.len() as u64);
}
