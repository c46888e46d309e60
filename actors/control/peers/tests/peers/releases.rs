//! Peers whose hello has no feature level: the last release is admitted, and older ones are refused.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use jaco_peers::tls::{Identity, Roster, RosterEntry, peer_server_config};
use jaco_peers::transport::CallError;
use jaco_wire::peer::{Frame, Hello, Method, Outcome, Purpose, Refusal, Request};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::hostile::{RawConnection, hello};
use crate::support::{Ca, Node, node_id};

/// Node 1 of this version, and node 2, which answers as 0.8.0 or 0.9.0 does.
struct Pair {
    new: Node,
    identity: Identity,
    is_upgraded: Arc<AtomicBool>,
}

impl Pair {
    /// Without `listens`, node 2 is not at the address that node 1 has for it.
    async fn start(listens: bool) -> Pair {
        let ca = Ca::new();
        let new = Node::start(1, ca.issue(1));
        let files = ca.issue(2);
        let identity = files.identity();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let serials = vec![files.serial];
        let node = node_id(2);
        let old = RosterEntry { node, raft_id: 2, address, key: None, serials, is_current: true };
        new.peers.set_roster(vec![new.entry(), old]);
        let tls = peer_server_config(&identity, &Roster::new(vec![new.entry()])).unwrap();
        let is_upgraded = Arc::new(AtomicBool::new(false));
        let flag = is_upgraded.clone();
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                if listens {
                    tokio::spawn(serve(socket, tls.clone().into(), flag.clone()));
                }
            }
        });
        Pair { new, identity, is_upgraded }
    }

    /// Connects as node 2, and returns true if node 1 accepts the hello.
    async fn is_admitted(&self, purpose: Purpose) -> bool {
        let mut raw = RawConnection::connect(&self.new, &self.identity).await;
        raw.send(Frame::Hello(Hello { level: 0, ..hello(purpose.number()) })).await;
        let reply = raw.receive().await;
        if let Some(Frame::Refused { reason, .. }) = reply {
            assert_eq!(reason, Refusal::Protocol.number());
            return false;
        }
        assert_matches!(reply, Some(Frame::Hello(_)));
        true
    }
}

async fn serve(socket: TcpStream, tls: TlsAcceptor, is_upgraded: Arc<AtomicBool>) {
    let Ok(accepted) = tls.accept(socket).await else { return };
    let mut raw = RawConnection(accepted.into());
    let Some(Frame::Hello(theirs)) = raw.receive().await else { return };
    raw.send(Frame::Hello(Hello { level: 0, ..hello(theirs.purpose) })).await;
    while let Some(Frame::Call(Request { id, method, payload, .. })) = raw.receive().await {
        let outcome = if method != Method::MeasureDisk.number() {
            Outcome::Done(payload)
        } else if is_upgraded.load(Relaxed) {
            Outcome::Refused("cannot decode the request".to_owned())
        } else {
            Outcome::UnknownMethod
        };
        raw.send(Frame::Answer { id, outcome }).await;
    }
}

const PURPOSES: [Purpose; 4] = [Purpose::Raft, Purpose::Calls, Purpose::Snapshot, Purpose::Stream];

#[tokio::test]
async fn an_old_peer_is_refused_in_both_directions_until_it_runs_the_last_release() {
    let pair = Pair::start(true).await;
    assert_eq!(pair.new.ping(2).await, Err(CallError::TooOld));
    for purpose in PURPOSES {
        assert!(!pair.is_admitted(purpose).await, "{purpose:?}");
    }
    pair.is_upgraded.store(true, Relaxed);
    pair.new.ping_until_ok(2).await;
    for purpose in PURPOSES {
        assert!(pair.is_admitted(purpose).await, "{purpose:?}");
    }
}

#[tokio::test]
async fn a_peer_that_cannot_be_asked_gets_only_its_calls_served() {
    let pair = Pair::start(false).await;
    for purpose in PURPOSES {
        assert_eq!(pair.is_admitted(purpose).await, purpose == Purpose::Calls, "{purpose:?}");
    }
}
