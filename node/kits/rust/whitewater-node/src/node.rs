//! The event loops that drive a [`Node`].

use std::io::stdin;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use crate::io::Transport;
use crate::launch::{Description, Mode};
use crate::output::print_line;
use crate::tcp::{dial, listen, read_lines};
use crate::trace::Events;
use crate::{Bug, Io, Json, Launch, Request, Trace, invalid_configuration, json, serve_clients};

/// Readers block while this many inputs wait for the node.
const MAX_QUEUED: usize = 1024;

/// A deterministic state machine that does all its I/O through [`Io`].
pub trait Node {
    /// Any of `status`, `leader-hint`, `trace`, `transfer`, `membership`, `lie`, `late-sync` and
    /// `disk-errors`.
    /// The library adds `hello`, `halt` and `forgetful-disk`.
    const FEATURES: &[&str];

    /// The protocol family, as in `model.family` of the system file.
    const FAMILY: &str = "raft";

    /// The seeded bugs. [`Launch::bugs`] names the enabled ones.
    fn bugs() -> Vec<Bug> {
        Vec::new()
    }

    /// Starts an incarnation from the records of earlier ones.
    fn start(io: &mut Io, journal: Vec<Json>) -> Self;

    /// Handles a client's request.
    fn request(&mut self, io: &mut Io, request: Request);

    /// Handles a peer's message.
    fn message(&mut self, io: &mut Io, from: &str, body: Json);

    /// Handles an expired timer.
    fn timer(&mut self, io: &mut Io, name: &str);

    /// Ticks the library, after [`Io::start_ticks`].
    fn tick(&mut self, _io: &mut Io) {}

    /// A number of ticks that will only count, such as `timeout - elapsed - 1`. In lockstep they cost
    /// no step, and precede the next input. If one of them acts, the node stops.
    fn idle_ticks(&self, _io: &Io) -> u32 {
        0
    }

    /// Handles the completion of an [`Io::start_sync`]. Syncs complete in order.
    fn synced(&mut self, _io: &mut Io, _number: u64) {}
}

/// Runs a node in the mode given on the command line, or handles `describe`.
pub fn run<N: Node>(version: &str) {
    run_with_args::<N>(version, &Vec::from_iter(std::env::args().skip(1)));
}

/// Like [`run`], for a program with arguments of its own. `args` begins with the mode.
pub fn run_with_args<N: Node>(version: &str, args: &[String]) {
    let (modes, features, bugs) = (&["lockstep", "tcp", "stdio"], &features::<N>(), &N::bugs());
    match Mode::from_args(args, &Description { version, family: N::FAMILY, modes, features, bugs })
    {
        Mode::Lockstep => lockstep::<N>(),
        Mode::Stdio => stdio::<N>(),
        Mode::Tcp(launch) => tcp::<N>(*launch),
    }
}

fn features<N: Node>() -> Vec<&'static str> {
    [&["halt", "forgetful-disk"], N::FEATURES].concat()
}

fn lockstep<N: Node>() {
    let mut steps = read_lines(stdin()).peekable();
    let Some(first) = steps.peek() else { return };
    let launch = Launch::parse(&first["deliver"][0]["body"]["launch"], &N::bugs());
    let transport = Transport::Lockstep(Box::new(Events::new(&launch)));
    let (mut io, mut records) = Io::new(launch, transport);
    let mut node = None;
    for mut step in steps {
        io.now = Duration::from_nanos(step["now_ns"].as_u64().expect("a step has now_ns"));
        io.halt_after(step["halt_after"].as_u64());
        io.write_error = step["write_error"].as_i64();
        io.sync_error = step["sync_error"].as_i64();
        let node = node.get_or_insert_with(|| N::start(&mut io, std::mem::take(&mut records)));
        tick(node, &mut io);
        complete_syncs(node, &mut io, step["synced"].as_u64().unwrap_or(0));
        for envelope in step["deliver"].as_array_mut().into_iter().flatten() {
            deliver(node, &mut io, envelope.take());
            complete_syncs(node, &mut io, 0);
        }
        let wake_ns = fire_timers(node, &mut io).map(|deadline| deadline.as_nanos() as u64);
        print_line(&json!({"idle": {"step": step["step"], "wake_ns": wake_ns}}));
    }
}

enum Input {
    Envelope(Json),
    Request(Request),
}

fn stdio<N: Node>() {
    let mut lines = read_lines(stdin());
    let Some(init) = lines.next() else { return };
    let launch = Launch::parse(&init["body"]["launch"], &N::bugs());
    // The reply to `init` must precede any message that `start` sends.
    print_line(&Request::new(&launch, &init, None).reply_envelope(json!({"type": "init_ok"})));
    let (sender, inputs) = mpsc::sync_channel(MAX_QUEUED);
    thread::spawn(move || lines.all(|line| sender.send(Input::Envelope(line)).is_ok()));
    real_time::<N>(Transport::Stdio(Trace::open(&launch)), launch, &inputs);
}

fn tcp<N: Node>(launch: Launch) {
    let (sender, inputs) = mpsc::sync_channel(MAX_QUEUED);
    let submit = |input| sender.send(input).expect("the event loop never ends");
    let from_peer = |stream| {
        let messages = read_lines(stream).filter(|envelope| peer(&launch, envelope).is_some());
        messages.map(Input::Envelope).for_each(submit);
    };
    let peers = launch.peers.iter().map(|(id, address)| (id.clone(), dial(address.clone())));
    let transport = Transport::Tcp(Trace::open(&launch), peers.collect());
    thread::scope(|scope| {
        scope.spawn(|| listen(&launch.peer_addr, from_peer));
        scope.spawn(|| serve_clients(&launch, &features::<N>(), |it| submit(Input::Request(it))));
        real_time::<N>(transport, launch.clone(), &inputs);
    });
}

fn real_time<N: Node>(transport: Transport, launch: Launch, inputs: &Receiver<Input>) {
    let (mut io, records) = Io::new(launch, transport);
    let mut node = N::start(&mut io, records);
    let started = Instant::now();
    loop {
        complete_syncs(&mut node, &mut io, 0);
        let deadline = fire_timers(&mut node, &mut io).unwrap_or(Duration::MAX);
        let input = inputs.recv_timeout(deadline.saturating_sub(started.elapsed()));
        io.now = started.elapsed();
        tick(&mut node, &mut io);
        match input {
            Ok(Input::Envelope(envelope)) => deliver(&mut node, &mut io, envelope),
            Ok(Input::Request(request)) => node.request(&mut io, request),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// The sender, if it is a peer.
fn peer(launch: &Launch, envelope: &Json) -> Option<String> {
    envelope["src"].as_str().filter(|src| launch.peers.contains_key(*src)).map(str::to_owned)
}

fn deliver<N: Node>(node: &mut N, io: &mut Io, mut envelope: Json) {
    if let Some(from) = peer(&io.launch, &envelope) {
        return node.message(io, &from, envelope["body"].take());
    }
    let request = Request::new(&io.launch, &envelope, None);
    match request.built_in_reply(&io.launch, &features::<N>()) {
        _ if request.client.is_empty() => eprintln!("ignored a line that is not an envelope"),
        Some(reply) => io.reply(&request, reply),
        None if request.kind() == "init" => io.reply(&request, json!({"type": "init_ok"})),
        None => node.request(io, request),
    }
}

fn complete_syncs(node: &mut impl Node, io: &mut Io, limit: u64) {
    while let Some(number) = io.complete_sync(limit) {
        node.synced(io, number);
    }
}

fn tick(node: &mut impl Node, io: &mut Io) {
    let Some(ticker) = &mut io.ticker else { return };
    let ((idle, is_active), effects) = (ticker.due(io.now), io.effects);
    for _ in 0..idle {
        node.tick(io);
    }
    if io.effects > effects {
        invalid_configuration("the wrapper counts too many ticks as idle: one of them has acted");
    }

    if is_active {
        node.tick(io);
    }
    complete_syncs(node, io, 0);
}

/// Fires the expired timers, and returns the next deadline.
fn fire_timers(node: &mut impl Node, io: &mut Io) -> Option<Duration> {
    while let Some(name) = io.pop_expired_timer() {
        node.timer(io, &name);
        complete_syncs(node, io, 0);
    }
    io.next_deadline(node.idle_ticks(io))
}
