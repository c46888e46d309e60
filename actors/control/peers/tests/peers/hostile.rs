//! Tests of protocol violations by members: each is counted, none panics or affects other peers.

use std::assert_matches;
use std::sync::Arc;

use jaco_peers::pki::dns_name;
use jaco_peers::tls::{Identity, Roster, peer_client_config};
use jaco_raft_core::encode_message;
use jaco_raft_core::eraftpb::MessageType;
use jaco_wire::peer::{
    FRAME_HEADER, Frame, Hello, Method, Outcome, PEER_PROTOCOL, Purpose, Refusal, Request,
    decode_frame, encode_frame, frame_length,
};
use proptest::prelude::*;
use proptest::test_runner::{Config as Cases, TestRunner};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::TlsStream;

use crate::support::{Node, cluster, cluster_id, eventually, message, node_id, snapshot};

/// An authenticated connection from node 2 to node 1 that can send arbitrary bytes.
pub(crate) struct RawConnection(pub(crate) TlsStream<TcpStream>);

impl RawConnection {
    pub(crate) async fn connect(server: &Node, identity: &Identity) -> RawConnection {
        let roster = Roster::new(vec![server.entry()]);
        let config = peer_client_config(identity, &roster, &node_id(server.number)).unwrap();
        let socket = TcpStream::connect(server.peers.local_addr()).await.unwrap();
        let name = ServerName::try_from(dns_name(&cluster_id())).unwrap();
        RawConnection(TlsConnector::from(config).connect(name, socket).await.unwrap().into())
    }

    /// Connects and exchanges hello frames.
    pub(crate) async fn open(
        server: &Node,
        identity: &Identity,
        purpose: Purpose,
    ) -> RawConnection {
        let mut raw = RawConnection::connect(server, identity).await;
        raw.send(Frame::Hello(hello(purpose.number()))).await;
        assert_matches!(raw.receive().await, Some(Frame::Hello(_)));
        raw
    }

    pub(crate) async fn send(&mut self, frame: Frame) {
        self.bytes(&encode_frame(frame).unwrap()).await;
    }

    /// Ignores errors, because the server may close the connection during the write.
    async fn bytes(&mut self, bytes: &[u8]) {
        let _ = self.0.write_all(bytes).await;
        let _ = self.0.flush().await;
    }

    /// The next frame, or `None` at the end.
    pub(crate) async fn receive(&mut self) -> Option<Frame> {
        let mut header = [0; FRAME_HEADER];
        self.0.read_exact(&mut header).await.ok()?;
        let mut body = vec![0; frame_length(header).unwrap()];
        self.0.read_exact(&mut body).await.ok()?;
        Some(decode_frame(&body).unwrap())
    }

    /// Waits until the other side closes.
    async fn expect_end(&mut self) {
        while self.receive().await.is_some() {}
    }
}

pub(crate) fn hello(purpose: u32) -> Hello {
    Hello {
        protocol: PEER_PROTOCOL,
        cluster_id: cluster_id().to_string(),
        epoch: 1,
        lineage: 0,
        raft_id: 2,
        purpose,
        level: jaco_model::level::NEWEST,
    }
}

fn call(id: u64, method: u32) -> Frame {
    Frame::Call(Request { id, method, payload: b"x".to_vec(), timeout_ms: 60_000 })
}

#[tokio::test]
async fn invalid_hellos_are_rejected_with_the_reason() {
    let (_ca, nodes) = cluster(2);
    let bad_hellos = [
        (Hello { raft_id: 1, ..hello(1) }, Refusal::RaftId),
        (Hello { raft_id: 3, ..hello(1) }, Refusal::RaftId),
        (Hello { epoch: 0, ..hello(1) }, Refusal::Epoch),
        (Hello { protocol: 99, ..hello(1) }, Refusal::Protocol),
        (Hello { cluster_id: "other".into(), ..hello(1) }, Refusal::Cluster),
        (hello(0), Refusal::Malformed),
        (hello(99), Refusal::Malformed),
    ];
    for (bad_hello, why) in &bad_hellos {
        let mut raw = RawConnection::connect(&nodes[0], &nodes[1].identity).await;
        raw.send(Frame::Hello(bad_hello.clone())).await;
        let expected = Frame::Refused { reason: why.number(), epoch: 1, protocol: PEER_PROTOCOL };
        assert_eq!(raw.receive().await, Some(expected), "{bad_hello:?}");
    }
    let mut raw = RawConnection::connect(&nodes[0], &nodes[1].identity).await;
    raw.send(call(1, 3)).await;
    assert!(matches!(raw.receive().await, Some(Frame::Refused { .. })), "a call before the hello");
    assert_eq!(nodes[0].peers.counters().refused_hellos, 8);
    assert!(nodes[0].handler.calls.lock().unwrap().is_empty());
}

/// A member that lost its log has no valid raft id and requests one through a call.
#[tokio::test]
async fn calls_do_not_depend_on_the_raft_id() {
    let (_ca, nodes) = cluster(2);
    let mut raw = RawConnection::connect(&nodes[0], &nodes[1].identity).await;
    raw.send(Frame::Hello(Hello { raft_id: 99, ..hello(Purpose::Calls.number()) })).await;
    assert_matches!(raw.receive().await, Some(Frame::Hello(_)));
    raw.send(call(1, Method::Ping.number())).await;
    assert_matches!(raw.receive().await, Some(Frame::Answer { id: 1, outcome: Outcome::Done(_) }));
    let callers = nodes[0].handler.calls.lock().unwrap().clone();
    assert_eq!(callers, [(node_id(2), Method::Ping)]);
    let mut entry = nodes[1].entry();
    entry.raft_id = 100;
    nodes[0].peers.set_roster(vec![nodes[0].entry(), entry]);
    raw.send(call(2, Method::Ping.number())).await;
    let response = raw.receive().await;
    assert!(matches!(response, Some(Frame::Answer { id: 2, .. })), "{response:?}: still its own");
}

#[tokio::test]
async fn connections_per_peer_are_limited() {
    let (_ca, nodes) = cluster(2);
    let mut open = Vec::new();
    for _ in 0..16 {
        open.push(RawConnection::open(&nodes[0], &nodes[1].identity, Purpose::Raft).await);
    }
    let mut raw = RawConnection::connect(&nodes[0], &nodes[1].identity).await;
    raw.send(Frame::Hello(hello(Purpose::Raft.number()))).await;
    let reason = Refusal::TooMany.number();
    let expected = Frame::Refused { reason, epoch: 1, protocol: PEER_PROTOCOL };
    assert_eq!(raw.receive().await, Some(expected));
    RawConnection::open(&nodes[0], &nodes[1].identity, Purpose::Snapshot).await;
    drop(open);
    nodes[1].peers.send(vec![message(MessageType::MsgHeartbeat, 2, 1, 5)]);
    let handler = nodes[0].handler.clone();
    eventually("the message", || {
        nodes[1].peers.send(vec![message(MessageType::MsgHeartbeat, 2, 1, 5)]);
        handler.messages.lock().unwrap().pop()
    })
    .await;
}

#[tokio::test]
async fn sizes_and_garbage_close_the_connection_and_are_counted() {
    let (_ca, nodes) = cluster(2);
    let bad: [&[u8]; 5] = [
        &[0, 0, 0, 0],
        &[0xff, 0xff, 0xff, 0xff],
        &[0, 0x80, 0, 1],
        &[0, 0, 0, 3, 0xff, 0xff, 0xff],
        &[0, 0, 0, 2, 0xe2, 0x03],
    ];
    let mut expected = 0;
    for purpose in [Purpose::Raft, Purpose::Calls, Purpose::Snapshot] {
        for bytes in bad {
            let mut raw = RawConnection::open(&nodes[0], &nodes[1].identity, purpose).await;
            raw.bytes(bytes).await;
            raw.expect_end().await;
            expected += 1;
        }
    }
    let peers = &nodes[0].peers;
    eventually("all counts", || (peers.counters().broken_frames == expected).then_some(())).await;
    let violations = nodes[0].handler.violations.lock().unwrap().clone();
    assert!(violations.iter().all(|violation| *violation == (2, "a malformed frame")));
    assert_eq!(violations.len(), 15);
    nodes[1].ping_until_ok(1).await;
}

#[tokio::test]
async fn unexpected_frames_close_the_connection() {
    let (_ca, nodes) = cluster(2);
    let end = Frame::SnapshotEnd { installed: true };
    let frames = |purpose| match purpose {
        Purpose::Raft => vec![call(1, 3), end.clone(), Frame::Hello(hello(1))],
        Purpose::Calls => vec![
            Frame::Raft(Vec::new()),
            Frame::Answer { id: 1, outcome: Outcome::TooMany },
            Frame::Item { id: 1, payload: Vec::new() },
        ],
        Purpose::Snapshot => {
            vec![Frame::SnapshotChunk { offset: 0, data: vec![1] }, end.clone(), call(1, 3)]
        }
        Purpose::Stream => vec![call(1, 3), Frame::Item { id: 0, payload: Vec::new() }],
    };
    for purpose in [Purpose::Raft, Purpose::Calls, Purpose::Snapshot, Purpose::Stream] {
        for frame in frames(purpose) {
            let mut raw = RawConnection::open(&nodes[0], &nodes[1].identity, purpose).await;
            raw.send(frame).await;
            raw.expect_end().await;
        }
    }
    let peers = &nodes[0].peers;
    eventually("all counts", || (peers.counters().broken_frames == 11).then_some(())).await;
    assert!(nodes[0].handler.calls.lock().unwrap().is_empty());
}

#[tokio::test]
async fn unknown_methods_and_duplicate_ids_are_rejected() {
    let (_ca, nodes) = cluster(2);
    let mut raw = RawConnection::open(&nodes[0], &nodes[1].identity, Purpose::Calls).await;
    for (id, method) in [(1, 0), (2, 1_000), (3, u32::MAX)] {
        raw.send(call(id, method)).await;
        let response = Frame::Answer { id, outcome: Outcome::UnknownMethod };
        assert_eq!(raw.receive().await, Some(response));
    }
    // No open request has this id.
    raw.send(Frame::Cancel { id: 77 }).await;
    raw.send(call(4, Method::Ping.number())).await;
    let response = Frame::Answer { id: 4, outcome: Outcome::Done(b"x".to_vec()) };
    assert_eq!(raw.receive().await, Some(response));
    raw.send(call(5, Method::Status.number())).await;
    raw.send(call(5, Method::Ping.number())).await;
    raw.expect_end().await;
    let handler = nodes[0].handler.clone();
    eventually("the end of the call", || (*handler.dropped.lock().unwrap() == 1).then_some(()))
        .await;
}

#[tokio::test]
async fn snapshots_that_do_not_fit_are_not_delivered() {
    let (_ca, nodes) = cluster(2);
    let begin = |kind, from, size| Frame::SnapshotBegin {
        message: encode_message(&message(kind, from, 1, 0)),
        size,
    };
    for (kind, from, size) in [
        (MessageType::MsgAppend, 2, 10),
        (MessageType::MsgSnapshot, 3, 10),
        (MessageType::MsgSnapshot, 2, u64::MAX),
    ] {
        let mut raw = RawConnection::open(&nodes[0], &nodes[1].identity, Purpose::Snapshot).await;
        raw.send(begin(kind, from, size)).await;
        assert_eq!(raw.receive().await, Some(Frame::SnapshotEnd { installed: false }));
    }
    let mut raw = RawConnection::open(&nodes[0], &nodes[1].identity, Purpose::Snapshot).await;
    raw.send(begin(MessageType::MsgSnapshot, 2, 10)).await;
    raw.send(Frame::SnapshotChunk { offset: 0, data: vec![0; 11] }).await;
    raw.expect_end().await;
    assert!(nodes[0].handler.snapshots.lock().unwrap().is_empty());
    nodes[1].peers.send(vec![snapshot(2, 1, vec![1; 10])]);
    let handler = nodes[1].handler.clone();
    eventually("the report", || handler.reports.lock().unwrap().pop()).await;
    assert_eq!(nodes[0].handler.snapshots.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn raft_messages_that_do_not_parse_are_dropped_one_by_one() {
    let (_ca, nodes) = cluster(2);
    let mut raw = RawConnection::open(&nodes[0], &nodes[1].identity, Purpose::Raft).await;
    let good = encode_message(&message(MessageType::MsgHeartbeat, 2, 1, 5));
    raw.send(Frame::Raft(vec![vec![0xff; 9], good.clone(), Vec::new(), good])).await;
    let handler = nodes[0].handler.clone();
    eventually("the good ones", || (handler.messages.lock().unwrap().len() == 2).then_some(()))
        .await;
    assert_eq!(nodes[0].peers.counters().violations, 2);
}

#[test]
fn noise_in_every_phase_ends_nothing_but_its_connection() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (_ca, nodes) = cluster(3);
    let nodes = Arc::new(nodes);
    let strategy = (0..5_u8, prop::collection::vec(any::<u8>(), 0..200), any::<bool>());
    let mut runner = TestRunner::new(Cases { cases: 60, ..Cases::default() });
    let outcome = runner.run(&strategy, |(phase, mut noise, framed)| {
        if framed && let Ok(len) = u32::try_from(noise.len()) {
            noise.splice(0..0, len.to_be_bytes());
        }
        let nodes = nodes.clone();
        runtime.block_on(async move {
            if phase == 0 {
                let mut socket = TcpStream::connect(nodes[0].peers.local_addr()).await.unwrap();
                let _ = socket.write_all(&noise).await;
                return;
            }
            let mut raw = match phase {
                1 => RawConnection::connect(&nodes[0], &nodes[1].identity).await,
                2 => RawConnection::open(&nodes[0], &nodes[1].identity, Purpose::Raft).await,
                3 => RawConnection::open(&nodes[0], &nodes[1].identity, Purpose::Calls).await,
                _ => RawConnection::open(&nodes[0], &nodes[1].identity, Purpose::Snapshot).await,
            };
            raw.bytes(&noise).await;
            let _ = raw.0.shutdown().await;
            raw.expect_end().await;
        });
        Ok(())
    });
    outcome.unwrap();
    runtime.block_on(nodes[2].ping_until_ok(1));
}
