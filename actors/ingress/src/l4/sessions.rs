//! The UDP session table of one socket, with eviction.
//!
//! A client that sent a single datagram, such as a DNS query, is probably finished. At a limit, the
//! oldest such session is evicted; longer sessions never are.

use super::listener::ConnectionPermit;
use jaco_ingress_core::request::header_values::client_network;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use tokio::net::UdpSocket;
use tokio::task::JoinHandle;

/// The client's address and the local address that it sent to.
pub(super) type SessionKey = (SocketAddr, IpAddr);

pub(super) struct Session {
    pub(super) socket: Rc<UdpSocket>,
    pub(super) permit: ConnectionPermit,
    /// Counts datagrams in both directions.
    pub(super) activity: Rc<Cell<u64>>,
    pub(super) replies: JoinHandle<()>,
}

impl Drop for Session {
    fn drop(&mut self) {
        self.replies.abort();
    }
}

#[derive(Default)]
pub(super) struct Sessions {
    /// Sessions, each with its sequence number until the client's second datagram.
    open: BTreeMap<SessionKey, (Session, Option<u64>)>,
    by_source: BTreeMap<IpAddr, u32>,
    /// Single-datagram sessions by age, overall and per source.
    single: BTreeMap<u64, SessionKey>,
    single_of: BTreeMap<(IpAddr, u64), SessionKey>,
    next_sequence: u64,
}

impl Sessions {
    /// Returns the session for a further datagram. If its replica is draining, the session is
    /// removed and `None` is returned.
    pub(super) fn resume(&mut self, addrs: SessionKey) -> Option<&Session> {
        let (session, number) = self.open.get_mut(&addrs)?;
        let (is_draining, number) = (session.permit.is_draining(), number.take());
        self.forget_single(addrs, number);
        if is_draining {
            self.remove(addrs);
        }
        self.open.get(&addrs).map(|(session, _)| session)
    }

    /// Returns the number of sessions of a client address.
    pub(super) fn count_of(&self, client: IpAddr) -> u32 {
        self.by_source.get(&client_network(client)).copied().unwrap_or_default()
    }

    pub(super) fn insert(&mut self, addrs: SessionKey, session: Session) {
        let (source, number) = (client_network(addrs.0.ip()), self.next_sequence);
        self.next_sequence += 1;
        self.open.insert(addrs, (session, Some(number)));
        *self.by_source.entry(source).or_default() += 1;
        self.single.insert(number, addrs);
        self.single_of.insert((source, number), addrs);
    }

    pub(super) fn remove(&mut self, addrs: SessionKey) -> Option<Session> {
        let (session, number) = self.open.remove(&addrs)?;
        self.forget_single(addrs, number);
        let source = client_network(addrs.0.ip());
        if let Some(count) = self.by_source.get_mut(&source) {
            *count -= 1;
            if *count == 0 {
                self.by_source.remove(&source);
            }
        }
        Some(session)
    }

    /// Evicts the oldest single-datagram session of `client`, or of any client. Returns false if
    /// there is none.
    pub(super) fn evict_oldest(&mut self, client: Option<IpAddr>) -> bool {
        let oldest = match client.map(client_network) {
            Some(source) => {
                let mut of_source = self.single_of.range((source, 0)..=(source, u64::MAX));
                of_source.next().map(|(_, addrs)| *addrs)
            }
            None => self.single.first_key_value().map(|(_, addrs)| *addrs),
        };
        oldest.and_then(|addrs| self.remove(addrs)).is_some()
    }

    fn forget_single(&mut self, addrs: SessionKey, number: Option<u64>) {
        let Some(number) = number else { return };
        self.single.remove(&number);
        self.single_of.remove(&(client_network(addrs.0.ip()), number));
    }
}
