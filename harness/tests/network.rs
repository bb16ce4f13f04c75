//! The network on real sockets: the effects of link rules, and the propagation of FIN and RST.
//!
//! Every wait is for a condition. [`TIMEOUT`] only turns a hang into a failure.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use cluster::net::rule::CompiledRules;
use cluster::net::{
    ConnectError, DelayShape, Effect, FaultCounters, FaultId, Link, LinkTable, MessageFate,
    MessageRecord, Network, NetworkConfig, Placement, RecvError, SendError, Subnet, TableError,
    TcpEffect,
};
use nix::sys::socket::{setsockopt, sockopt};
use protocol::NodeId;
use protocol::framing::Framing;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

const TIMEOUT: Duration = Duration::from_secs(120);
const F1: FaultId = FaultId(1);
const F2: FaultId = FaultId(2);
const SEED: u64 = 42;

fn id(name: &str) -> NodeId {
    NodeId::new(name)
}

fn link(from: &str, to: &str) -> Link {
    Link::new(from, to)
}

fn table(rules: &[(&str, &str, FaultId, Effect)]) -> LinkTable {
    let mut table = LinkTable::new();
    for &(from, to, fault, effect) in rules {
        table.add(link(from, to), fault, effect);
    }
    table
}

async fn with_timeout<T>(what: &str, future: impl Future<Output = T>) -> T {
    match tokio::time::timeout(TIMEOUT, future).await {
        Ok(value) => value,
        Err(_) => panic!("timed out waiting for {what}"),
    }
}

/// A network of nodes n1, n2, n3 and clients c1, c2, with n2's peer and n1's client listener open.
struct Fixture {
    network: Network,
    n2_peers: TcpListener,
    n1_clients: TcpListener,
    log: mpsc::UnboundedReceiver<MessageRecord>,
}

fn entropy() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    u64::from(std::process::id()) << 32 | NEXT.fetch_add(1, Ordering::Relaxed)
}

async fn fixture(framing: Framing, lossy: bool) -> Fixture {
    let config = NetworkConfig {
        nodes: ["n1", "n2", "n3"].map(id).to_vec(),
        clients: ["c1", "c2"].map(id).to_vec(),
        framing,
        lossy,
        seed: SEED,
        placement: Placement::Loopback(Subnet::claim(entropy()).unwrap()),
    };
    let began = Instant::now();
    let (sink, mut records) = mpsc::channel(16);
    let clock = move || began.elapsed().as_nanos() as u64;
    let network = Network::start(config, clock, Some(sink)).unwrap();
    let n2 = network.addresses().node(&id("n2")).unwrap();
    let n1 = network.addresses().node(&id("n1")).unwrap();
    let n2_peers = TcpListener::bind(n2.peer).await.unwrap();
    let n1_clients = TcpListener::bind(n1.client).await.unwrap();
    let (copy, log) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Some(record) = records.recv().await {
            let _ = copy.send(record);
        }
    });
    Fixture { network, n2_peers, n1_clients, log }
}

impl Fixture {
    /// n1 dials n2.
    async fn dial(&self) -> TcpStream {
        let address = self.network.addresses().dial(&id("n1"), &id("n2")).unwrap();
        TcpStream::connect(address).await.unwrap()
    }

    /// Both ends of a connection that n1 dials to n2.
    async fn connected(&self) -> (TcpStream, TcpStream) {
        let near = self.dial().await;
        let (far, _) = with_timeout("the proxy's dial", self.n2_peers.accept()).await.unwrap();
        (near, far)
    }

    fn publish(&self, rules: &[(&str, &str, FaultId, Effect)]) {
        self.network.publish(&table(rules)).unwrap();
    }

    async fn until(&self, what: &str, met: impl Fn(FaultCounters) -> bool) -> FaultCounters {
        with_timeout(what, async {
            loop {
                let counters = self.network.counters(F1);
                if met(counters.clone()) {
                    return counters;
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        })
        .await
    }

    async fn logged(&mut self) -> MessageRecord {
        with_timeout("a line of the message log", self.log.recv()).await.unwrap()
    }
}

async fn send(stream: &mut TcpStream, bytes: impl AsRef<[u8]>) {
    stream.write_all(bytes.as_ref()).await.unwrap();
}

/// Expects exactly these bytes next.
async fn expect(stream: &mut TcpStream, bytes: impl AsRef<[u8]>) {
    let mut got = vec![0; bytes.as_ref().len()];
    with_timeout("bytes", stream.read_exact(&mut got)).await.unwrap();
    assert_eq!(String::from_utf8_lossy(&got), String::from_utf8_lossy(bytes.as_ref()));
}

/// Reads to the end of a stream. Returns `None` after a FIN, else the error.
async fn end_of(stream: &mut TcpStream) -> Option<std::io::ErrorKind> {
    let mut rest = Vec::new();
    let end = with_timeout("the end of a stream", stream.read_to_end(&mut rest)).await;
    end.err().map(|error| error.kind())
}

const RESET: Option<std::io::ErrorKind> = Some(std::io::ErrorKind::ConnectionReset);

#[tokio::test]
async fn without_rules_everything_passes_and_is_logged() {
    let mut fixture = fixture(Framing::Lines, true).await;
    let (mut near, mut far) = fixture.connected().await;
    send(&mut near, "{\"type\":\"vote\"}\nno json\n").await;
    expect(&mut far, "{\"type\":\"vote\"}\nno json\n").await;
    send(&mut far, "{\"type\":\"vote_ok\"}\n").await;
    expect(&mut near, "{\"type\":\"vote_ok\"}\n").await;
    let mut seen = Vec::new();
    for _ in 0..3 {
        let record = fixture.logged().await;
        assert!(record.delivered_ns.is_some());
        assert_eq!((record.fate, record.fault), (MessageFate::Passed, None));
        let kind = record.kind.map(|kind| kind.to_string());
        seen.push((record.src.to_string(), record.number, kind));
    }
    let expected = [
        ("n1".to_owned(), 0, Some("vote".to_owned())),
        ("n1".to_owned(), 1, None),
        ("n2".to_owned(), 0, Some("vote_ok".to_owned())),
    ];
    assert_eq!(seen, expected);
}

#[tokio::test]
async fn a_block_in_either_direction_expires_user_timeouts_and_keepalive() {
    for (framing, from, to) in [(Framing::Lines, "n1", "n2"), (Framing::Opaque, "n2", "n1")] {
        let fixture = fixture(framing, true).await;
        let (mut writing, mut far_of_writing) = fixture.connected().await;
        let (_near_of_idle, mut idle) = fixture.connected().await;
        fixture.publish(&[(from, to, F1, Effect::Block)]);

        setsockopt(&writing, sockopt::TcpUserTimeout, &300).unwrap();
        send(&mut writing, "lost\n").await;
        setsockopt(&idle, sockopt::KeepAlive, &true).unwrap();
        setsockopt(&idle, sockopt::TcpKeepCount, &1).unwrap();
        setsockopt(&idle, sockopt::TcpKeepInterval, &1).unwrap();
        setsockopt(&idle, sockopt::TcpKeepIdle, &1).unwrap();
        assert_eq!(end_of(&mut writing).await, Some(std::io::ErrorKind::TimedOut));
        assert_eq!(end_of(&mut idle).await, Some(std::io::ErrorKind::TimedOut));
        assert!(fixture.network.counters(F1).messages_dropped >= 2);
        assert_eq!(fixture.network.not_covered(), None);

        fixture.publish(&[]);
        assert_eq!(end_of(&mut far_of_writing).await, RESET, "the heal reveals the lost end");
    }
}

#[tokio::test]
async fn a_withheld_message_is_overtaken_only_on_a_lossy_link() {
    let [vote, ping] = ["vote", "ping"].map(|kind| format!("{{\"type\":\"{kind}\"}}\n"));
    for lossy in [true, false] {
        let fixture = fixture(Framing::Lines, lossy).await;
        let (mut near, mut far) = fixture.connected().await;
        fixture.publish(&[("n1", "n2", F1, Effect::Withhold { types: "vote" })]);
        send(&mut near, format!("{vote}{ping}")).await;
        fixture.until("the vote", |counters| counters.messages_held == 1).await;
        if lossy {
            expect(&mut far, &ping).await;
        }
        fixture.publish(&[]);
        expect(&mut far, &format!("{vote}{}", if lossy { "" } else { &ping })).await;
    }
}

#[tokio::test]
async fn a_blocked_connection_resumes_without_loss_after_its_backoff() {
    for framing in [Framing::Lines, Framing::Opaque] {
        let fixture = fixture(framing, true).await;
        let (mut near, mut far) = fixture.connected().await;
        send(&mut near, "one\n").await;
        expect(&mut far, "one\n").await;
        let idle = fixture.network.backoff().await.unwrap();

        fixture.publish(&[("n1", "n2", F1, Effect::Block), ("n2", "n1", F1, Effect::Block)]);
        send(&mut near, "two\n").await;
        send(&mut far, "back\n").await;
        with_timeout("a longer timer", async {
            while fixture.network.backoff().await.unwrap() < 3 * idle {}
        })
        .await;
        assert!(fixture.network.counters(F1).messages_dropped >= 2);
        assert_eq!(far.try_read(&mut [0]).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);

        fixture.publish(&[]);
        expect(&mut far, "two\n").await;
        expect(&mut near, "back\n").await;
    }
}

#[tokio::test]
async fn a_block_that_keeps_acknowledging_holds_streams_and_drops_messages_in_one_direction() {
    for (framing, expected) in [(Framing::Opaque, "one\ntwo\n"), (Framing::Lines, "two\n")] {
        let fixture = fixture(framing, true).await;
        let (mut near, mut far) = fixture.connected().await;
        let mut table = table(&[("n1", "n2", F1, Effect::Block)]);
        table.keep_acknowledging(F1);
        fixture.network.publish(&table).unwrap();

        send(&mut near, "one\n").await;
        fixture.until("the first line", |it| it.bytes_held + it.messages_dropped > 0).await;
        send(&mut far, "back\n").await;
        expect(&mut near, "back\n").await;

        fixture.publish(&[]);
        send(&mut near, "two\n").await;
        expect(&mut far, expected).await;
        assert!(fixture.network.not_covered().unwrap().contains("stages and twins"));
    }
}

#[tokio::test]
async fn a_connect_waits_for_both_directions() {
    for blocked in [("n1", "n2"), ("n2", "n1")] {
        let fixture = fixture(Framing::Opaque, false).await;
        fixture.publish(&[(blocked.0, blocked.1, F1, Effect::Block)]);
        let mut dial = std::pin::pin!(fixture.dial());
        tokio::select! {
            biased;
            _ = &mut dial => panic!("connected through a block"),
            _ = fixture.until("a dropped SYN", |counters| counters.dials_held > 0) => {}
        }

        fixture.publish(&[]);
        let mut near = with_timeout("the retransmitted SYN", dial).await;
        let (mut far, _) = with_timeout("the dial", fixture.n2_peers.accept()).await.unwrap();
        send(&mut near, "hello").await;
        expect(&mut far, "hello").await;
    }
}

#[tokio::test]
async fn drop_probabilities_of_one_and_zero_are_exact() {
    let fixture = fixture(Framing::Lines, true).await;
    let (mut near, mut far) = fixture.connected().await;
    fixture.publish(&[
        ("n1", "n2", F1, Effect::Drop { probability: 1.0 }),
        ("n2", "n1", F2, Effect::Drop { probability: 0.0 }),
    ]);
    for _ in 0..50 {
        send(&mut near, "x\n").await;
        send(&mut far, "y\n").await;
        expect(&mut near, "y\n").await;
    }
    fixture.until("fifty losses", |counters| counters.messages_dropped == 50).await;
    assert_eq!(fixture.network.counters(F2), FaultCounters::default());
}

#[tokio::test]
async fn the_proxy_drops_exactly_the_messages_that_the_rules_select() {
    let effect = Effect::Drop { probability: 0.4 };
    let rules = [cluster::net::rule::LinkRule { fault: F1, effect }];
    let delivery = cluster::net::Delivery::Lossy;
    let engine = CompiledRules::new(&rules, &link("n1", "n2"), delivery, SEED);
    let survivors: String = (0..200)
        .filter(|&number| engine.decide(number, 0) == cluster::net::rule::Fate::PASS)
        .map(|number| format!("m{number}\n"))
        .collect();
    for _ in 0..2 {
        let fixture = fixture(Framing::Lines, true).await;
        fixture.publish(&[("n1", "n2", F1, effect)]);
        let (mut near, mut far) = fixture.connected().await;
        let all: String = (0..200).map(|number| format!("m{number}\n")).collect();
        send(&mut near, all).await;
        expect(&mut far, &survivors).await;
    }
}

#[tokio::test]
async fn delayed_messages_keep_their_order_and_lifting_the_rule_releases_them() {
    let mut fixture = fixture(Framing::Lines, true).await;
    let (mut near, mut far) = fixture.connected().await;
    let hour = Duration::from_secs(3600);
    fixture.publish(&[(
        "n1",
        "n2",
        F1,
        Effect::Delay { min: hour, max: 2 * hour, shape: DelayShape::Uniform },
    )]);
    send(&mut near, "1\n2\n").await;
    fixture.until("two delays", |counters| counters.messages_delayed == 2).await;
    fixture.publish(&[]);
    expect(&mut far, "1\n2\n").await;
    let short = Effect::Delay {
        min: Duration::ZERO,
        max: Duration::from_millis(3),
        shape: DelayShape::Uniform,
    };
    fixture.publish(&[("n1", "n2", F1, short)]);
    let all: String = (0..50).map(|number| format!("{number}\n")).collect();
    send(&mut near, &all).await;
    expect(&mut far, &all).await;
    assert_eq!(fixture.logged().await.fate, MessageFate::Delayed);
}

#[tokio::test]
async fn a_block_drops_delayed_messages_on_a_lossy_link() {
    let fixture = fixture(Framing::Lines, true).await;
    let (mut near, _far) = fixture.connected().await;
    let hour = Duration::from_secs(3600);
    let delay =
        ("n1", "n2", F2, Effect::Delay { min: hour, max: hour, shape: DelayShape::Uniform });
    fixture.publish(&[delay]);
    send(&mut near, "1\n").await;
    with_timeout("the delay", async {
        while fixture.network.counters(F2).messages_delayed == 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
    .await;
    fixture.publish(&[delay, ("n1", "n2", F1, Effect::Block)]);
    fixture.until("its loss", |counters| counters.messages_dropped == 1).await;
}

#[tokio::test]
async fn duplicates_arrive_twice_and_next_to_each_other() {
    let fixture = fixture(Framing::Lines, true).await;
    let (mut near, mut far) = fixture.connected().await;
    fixture.publish(&[("n1", "n2", F1, Effect::Duplicate { probability: 1.0 })]);
    send(&mut near, "1\n2\n").await;
    expect(&mut far, "1\n1\n2\n2\n").await;
    assert_eq!(fixture.network.counters(F1).messages_duplicated, 2);
}

#[tokio::test]
async fn a_fin_is_forwarded_as_a_half_close() {
    for framing in [Framing::Opaque, Framing::Lines] {
        let fixture = fixture(framing, true).await;
        let (mut near, mut far) = fixture.connected().await;
        send(&mut near, "whole\ntorn").await;
        near.shutdown().await.unwrap();
        let mut got = String::new();
        with_timeout("the end", far.read_to_string(&mut got)).await.unwrap();
        assert_eq!(got, "whole\ntorn");
        send(&mut far, "answer\n").await;
        expect(&mut near, "answer\n").await;
        drop(far);
        assert_eq!(end_of(&mut near).await, None);
    }
}

#[tokio::test]
async fn a_reset_stays_a_reset() {
    let fixture = fixture(Framing::Lines, true).await;
    let (near, mut far) = fixture.connected().await;
    near.set_zero_linger().unwrap();
    drop(near);
    assert_eq!(end_of(&mut far).await, RESET);
    let (mut near, far) = fixture.connected().await;
    far.set_zero_linger().unwrap();
    drop(far);
    assert_eq!(end_of(&mut near).await, RESET);
}

#[tokio::test]
async fn fin_and_rst_wait_while_the_link_is_blocked() {
    let fixture = fixture(Framing::Lines, true).await;
    let (mut closing, mut far_of_closing) = fixture.connected().await;
    let (resetting, mut far_of_resetting) = fixture.connected().await;
    fixture.publish(&[("n1", "n2", F1, Effect::Block)]);
    send(&mut closing, "lost\n").await;
    drop(closing);
    resetting.set_zero_linger().unwrap();
    drop(resetting);
    fixture.until("the losses", |counters| counters.messages_dropped >= 3).await;
    let mut nothing = [0; 1];
    for far in [&mut far_of_closing, &mut far_of_resetting] {
        assert_eq!(far.try_read(&mut nothing).unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
    }
    fixture.publish(&[]);
    assert_eq!(end_of(&mut far_of_closing).await, None);
    assert_eq!(end_of(&mut far_of_resetting).await, RESET);
}

#[tokio::test]
async fn a_refused_dial_resets_the_dialling_side() {
    let fixture = fixture(Framing::Opaque, false).await;
    let address = fixture.network.addresses().dial(&id("n1"), &id("n3")).unwrap();
    let mut near = TcpStream::connect(address).await.unwrap();
    assert_eq!(end_of(&mut near).await, RESET);
}

#[tokio::test]
async fn a_cut_resets_open_connections_and_refuses_new_ones_until_healed() {
    let fixture = fixture(Framing::Lines, true).await;
    let (mut near, mut far) = fixture.connected().await;
    // A rule on the reverse link also cuts the connection, which carries both links.
    fixture.publish(&[("n2", "n1", F1, Effect::Cut)]);
    assert_eq!(end_of(&mut near).await, RESET);
    assert_eq!(end_of(&mut far).await, RESET);
    let mut refused = fixture.dial().await;
    assert_eq!(end_of(&mut refused).await, RESET);
    let counters = fixture.network.counters(F1);
    assert_eq!((counters.connections_cut, counters.connections_refused), (1, 1));
    fixture.publish(&[]);
    let (mut near, mut far) = fixture.connected().await;
    send(&mut near, "again\n").await;
    expect(&mut far, "again\n").await;
    assert_eq!(fixture.network.cut(&[(id("n2"), id("n1")), (id("n1"), id("n3"))], F1), 1);
    assert_eq!(end_of(&mut near).await, RESET);
    assert_eq!(end_of(&mut far).await, RESET);
    assert_eq!(fixture.network.counters(F1).connections_cut, 2);
}

#[tokio::test]
async fn a_healed_half_open_connection_is_reset_by_a_write_or_a_keepalive_probe() {
    for writes in [true, false] {
        let fixture = fixture(Framing::Opaque, false).await;
        let (mut near, mut far) = fixture.connected().await;
        send(&mut near, "established").await;
        expect(&mut far, "established").await;
        fixture.publish(&[("n1", "n2", F1, Effect::Tcp(TcpEffect::HalfOpen))]);
        assert_eq!(end_of(&mut near).await, RESET);
        assert_eq!(fixture.network.counters(F1).connections_half_open, 1);
        fixture.publish(&[]);

        let _reconnected = fixture.connected().await;
        assert!(far.take_error().unwrap().is_none(), "a silent end is not notified");
        if writes {
            send(&mut far, "x").await;
        } else {
            setsockopt(&far, sockopt::TcpKeepIdle, &1).unwrap();
            setsockopt(&far, sockopt::KeepAlive, &true).unwrap();
        }
        assert_eq!(end_of(&mut far).await, RESET);
    }
}

#[tokio::test]
async fn a_cut_resets_a_blocked_flow() {
    let fixture = fixture(Framing::Opaque, false).await;
    let (mut near, mut far) = fixture.connected().await;
    fixture.publish(&[("n1", "n2", F1, Effect::Block)]);
    send(&mut near, "held").await;
    fixture.until("a dropped segment", |counters| counters.messages_dropped > 0).await;
    assert_eq!(fixture.network.cut(&[(id("n1"), id("n2"))], F2), 1);
    assert_eq!(end_of(&mut far).await, RESET);
    assert_eq!(end_of(&mut near).await, RESET);
}

#[tokio::test]
async fn messages_queued_on_a_cut_connection_are_logged_as_lost() {
    let mut fixture = fixture(Framing::Lines, true).await;
    let (mut near, _far) = fixture.connected().await;
    let hour = Duration::from_secs(3600);
    fixture.publish(&[(
        "n1",
        "n2",
        F1,
        Effect::Delay { min: hour, max: hour, shape: DelayShape::Uniform },
    )]);
    send(&mut near, "1\n").await;
    fixture.until("the delay", |counters| counters.messages_delayed == 1).await;
    assert_eq!(fixture.network.cut(&[(id("n1"), id("n2"))], F2), 1);
    let record = fixture.logged().await;
    assert_eq!((record.fate, record.fault), (MessageFate::Lost, Some(F1)));
    assert_eq!(record.delivered_ns, None);
}

#[tokio::test]
async fn a_breach_of_the_declared_framing_is_reported() {
    let fixture = fixture(Framing::LengthPrefix, true).await;
    let (mut near, mut far) = fixture.connected().await;
    send(&mut near, "GET / HTTP/1.1\r\n").await;
    assert_eq!(end_of(&mut far).await, RESET);
    let breaches = fixture.network.breaches();
    assert_eq!(breaches.len(), 1);
    assert_eq!(breaches[0].link, link("n1", "n2"));
}

#[tokio::test]
async fn invalid_tables_are_rejected() {
    let fixture = fixture(Framing::Opaque, true).await;
    let cases = [
        ("n1", "n2", Effect::Drop { probability: 0.5 }),
        ("n1", "n2", Effect::Duplicate { probability: 0.5 }),
        ("c1", "n2", Effect::Drop { probability: 0.5 }),
        ("n1", "n2", Effect::Drop { probability: 1.5 }),
        (
            "n1",
            "n2",
            Effect::Delay {
                min: Duration::from_secs(2),
                max: Duration::from_secs(1),
                shape: DelayShape::Uniform,
            },
        ),
    ];
    for (from, to, effect) in cases {
        let error = fixture.network.publish(&table(&[(from, to, F1, effect)])).unwrap_err();
        std::assert_matches!(error, TableError::Refused { .. }, "{error}");
    }
    for (from, to) in [("n1", "n9"), ("n1", "n1"), ("c1", "c2")] {
        let error = fixture.network.publish(&table(&[(from, to, F1, Effect::Block)])).unwrap_err();
        assert_eq!(error, TableError::UnknownLink { fault: F1, link: link(from, to) });
    }
}

#[tokio::test]
async fn a_client_exchanges_lines_that_are_logged() {
    let mut fixture = fixture(Framing::Opaque, false).await;
    let mut client = fixture.network.connect(&id("c1"), &id("n1")).await.unwrap();
    let (mut node, _) = with_timeout("the client", fixture.n1_clients.accept()).await.unwrap();
    client.send(r#"{"body":{"type":"read"}}"#).await.unwrap();
    expect(&mut node, "{\"body\":{\"type\":\"read\"}}\n").await;
    let record = fixture.logged().await;
    assert_eq!((record.src, record.dest), (id("c1"), id("n1")));
    assert_eq!(record.kind.as_deref(), Some("read"));
    send(&mut node, "first\nsecond\nto").await;
    assert_eq!(client.recv().await.unwrap(), "first");
    assert_eq!(client.recv().await.unwrap(), "second");
    drop(node);
    assert_eq!(with_timeout("the end", client.recv()).await, Err(RecvError::TornLine { bytes: 2 }));
    let error = client.send("two\nlines").await.unwrap_err();
    assert!(error == SendError::NotALine && error.nothing_sent());
}

#[tokio::test]
async fn a_client_distinguishes_close_reset_and_cut() {
    let fixture = fixture(Framing::Opaque, false).await;
    for expected in [RecvError::Closed, RecvError::Reset, RecvError::Cut] {
        let mut client = fixture.network.connect(&id("c1"), &id("n1")).await.unwrap();
        let (node, _) = with_timeout("the client", fixture.n1_clients.accept()).await.unwrap();
        if expected == RecvError::Reset {
            node.set_zero_linger().unwrap();
        }
        let _kept = if expected == RecvError::Cut {
            assert_eq!(fixture.network.cut(&[(id("c1"), id("n1"))], F1), 1);
            Some(node)
        } else {
            drop(node);
            None
        };
        assert_eq!(with_timeout("the end", client.recv()).await, Err(expected.clone()));
        if expected != RecvError::Closed {
            let error = client.send("too late").await.unwrap_err();
            assert!(error.nothing_sent(), "{error}");
        }
    }
}

#[tokio::test]
async fn a_probe_ends_with_a_fin() {
    let fixture = fixture(Framing::Opaque, false).await;
    let probe = fixture.network.direct_route(&id("n1")).unwrap().connect().await.unwrap();
    let (mut node, _) = with_timeout("the probe", fixture.n1_clients.accept()).await.unwrap();
    drop(probe);
    assert_eq!(end_of(&mut node).await, None);
}

#[tokio::test]
async fn a_client_that_abandons_a_reply_ends_with_a_fin() {
    let fixture = fixture(Framing::Opaque, false).await;
    // The proxy sees the reply and the close at once, and picks one of them at random.
    for _ in 0..50 {
        let client = fixture.network.connect(&id("c1"), &id("n1")).await.unwrap();
        let (mut node, _) = with_timeout("the client", fixture.n1_clients.accept()).await.unwrap();
        send(&mut node, "late\n").await;
        tokio::task::yield_now().await;
        drop(client);
        assert_eq!(end_of(&mut node).await, None);
    }
}

#[tokio::test]
async fn a_lost_reply_resets_the_nodes_end() {
    let fixture = fixture(Framing::Opaque, false).await;
    let _client = fixture.network.connect(&id("c1"), &id("n1")).await.unwrap();
    let (mut node, _) = with_timeout("the client", fixture.n1_clients.accept()).await.unwrap();
    fixture.publish(&[("n1", "c1", F1, Effect::Tcp(TcpEffect::LoseReply { probability: 1.0 }))]);
    send(&mut node, "lost\n").await;
    assert_eq!(end_of(&mut node).await, RESET);
}

#[tokio::test]
async fn a_client_is_refused_before_anything_is_sent() {
    let fixture = fixture(Framing::Opaque, false).await;
    let error = fixture.network.connect(&id("c1"), &id("n3")).await.unwrap_err();
    std::assert_matches!(error, ConnectError::Refused { .. }, "{error}");
    fixture.publish(&[("c1", "n1", F1, Effect::Cut)]);
    let error = fixture.network.connect(&id("c1"), &id("n1")).await.unwrap_err();
    std::assert_matches!(error, ConnectError::Cut { fault: F1, .. }, "{error}");
    assert_eq!(fixture.network.counters(F1).connections_refused, 1);
    let error = fixture.network.connect(&id("c9"), &id("n1")).await.unwrap_err();
    std::assert_matches!(error, ConnectError::UnknownLink(_), "{error}");
}

#[tokio::test]
async fn a_clients_dial_and_its_lines_wait_while_blocked() {
    let fixture = Arc::new(fixture(Framing::Opaque, false).await);
    let mut early = fixture.network.connect(&id("c2"), &id("n1")).await.unwrap();
    let (mut node, _) = with_timeout("c2", fixture.n1_clients.accept()).await.unwrap();
    fixture.publish(&[("c1", "n1", F1, Effect::Block), ("c2", "n1", F1, Effect::Block)]);
    early.send("late write").await.unwrap();
    fixture.until("the held line", |counters| counters.messages_held == 1).await;
    // The client closes its connection, but the line is still delivered, as on a real network.
    drop(early);
    let late = tokio::spawn({
        let fixture = Arc::clone(&fixture);
        async move { fixture.network.connect(&id("c1"), &id("n1")).await.map(|_| ()) }
    });
    fixture.until("the held dial", |counters| counters.dials_held == 1).await;
    assert!(!late.is_finished());
    fixture.publish(&[]);
    expect(&mut node, "late write\n").await;
    assert_eq!(end_of(&mut node).await, None);
    with_timeout("the dial", late).await.unwrap().unwrap();
}

#[tokio::test]
async fn two_networks_are_independent() {
    let (one, two) = (fixture(Framing::Lines, true).await, fixture(Framing::Lines, true).await);
    let (mut near_one, mut far_one) = one.connected().await;
    let (mut near_two, mut far_two) = two.connected().await;
    one.publish(&[("n1", "n2", F1, Effect::Block)]);
    send(&mut near_one, "lost\n").await;
    send(&mut near_two, "passes\n").await;
    expect(&mut far_two, "passes\n").await;
    one.until("the loss", |counters| counters.messages_dropped == 1).await;
    assert_eq!(two.network.counters(F1), FaultCounters::default());
    with_timeout("shutdown", one.network.shutdown()).await;
    assert_eq!(end_of(&mut far_one).await, RESET);
    send(&mut near_two, "still\n").await;
    expect(&mut far_two, "still\n").await;
}

#[tokio::test]
async fn shutdown_releases_connections_and_ports() {
    let fixture = fixture(Framing::Lines, true).await;
    let (mut near, _far) = fixture.connected().await;
    let proxy = fixture.network.addresses().dial(&id("n1"), &id("n2")).unwrap();
    fixture.publish(&[("n1", "n2", F1, Effect::Block)]);
    with_timeout("shutdown", fixture.network.shutdown()).await;
    assert_eq!(end_of(&mut near).await, RESET);
    TcpListener::bind(proxy).await.unwrap();
}
