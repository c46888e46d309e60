//! State machine of the node's listening sockets.
//!
//! | from | event | to |
//! |---|---|---|
//! | - | wanted | opening |
//! | opening | bind succeeded | open |
//! | opening | bind failed | waiting |
//! | open | the proxy is lost | opening |
//! | waiting | retry delay elapsed, or a new revision | opening |
//! | any | no longer wanted | -, and closed |

use crate::effect::Effect;
use jaco_kit_core::{Mono, OpId, OpIds};
use jaco_model::NodeId;
use jaco_model::spec::Protocol;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

/// Maximum number of `Listen` operations in flight, so that their results fit into the mailbox.
const OPENING_MAX: usize = 1_024;

/// Identifies a listening socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ListenKey {
    pub kind: ListenKind,
    pub address: SocketAddr,
}

/// The purpose of a listening socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ListenKind {
    /// HTTP: redirects, plain routes, ACME challenges.
    Http,
    Https,
    /// A published port.
    Port(Protocol),
}

impl fmt::Display for ListenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            ListenKind::Http => "http",
            ListenKind::Https => "https",
            ListenKind::Port(Protocol::Tcp) => "tcp",
            ListenKind::Port(Protocol::Udp) => "udp",
        };
        write!(f, "{kind} {}", self.address)
    }
}

/// The error from opening a listening socket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListenError {
    pub is_address_in_use: bool,
    pub message: String,
    /// The socket that has failed, if the listener has others that are open.
    pub part: Option<SocketAddr>,
}

impl ListenError {
    /// Returns the error for a listener whose address another process holds.
    pub fn address_in_use() -> ListenError {
        let message = "address already in use".to_owned();
        ListenError { is_address_in_use: true, message, part: None }
    }
}

/// Node-local settings of the ingress core.
#[derive(Clone, Debug)]
pub struct Settings {
    /// This node.
    pub me: NodeId,
    /// HTTP listen addresses. Empty, like `https`, if the ingress is disabled; published ports are
    /// still opened.
    pub http: Vec<SocketAddr>,
    /// HTTPS listen addresses.
    pub https: Vec<SocketAddr>,
    /// Delay before a failed bind is retried.
    pub retry: Duration,
}

impl Settings {
    /// The sockets that do not depend on the state.
    pub(crate) fn fixed(&self) -> impl Iterator<Item = ListenKey> {
        let http = self.http.iter().map(|at| ListenKey { kind: ListenKind::Http, address: *at });
        let https = self.https.iter().map(|at| ListenKey { kind: ListenKind::Https, address: *at });
        http.chain(https)
    }
}

/// All wanted sockets.
#[derive(Debug, Default)]
pub(crate) struct Listeners {
    by_key: BTreeMap<ListenKey, Listener>,
    /// The errors last reported.
    reported: Option<BTreeMap<ListenKey, ListenError>>,
}

#[derive(Debug)]
struct Listener {
    phase: Phase,
    /// The error of the last attempt.
    fault: Option<ListenError>,
}

#[derive(Debug, PartialEq, Eq)]
enum Phase {
    Opening(OpId),
    Waiting { until: Mono },
    Open,
}

impl Listeners {
    /// Replaces the set of wanted sockets. Returns the effects that close the others.
    pub(crate) fn set_wanted(&mut self, now: Mono, wanted: &BTreeSet<ListenKey>) -> Vec<Effect> {
        let mut effects = Vec::new();
        self.by_key.retain(|key, _| {
            let stays = wanted.contains(key);
            if !stays {
                effects.push(Effect::Unlisten { key: *key });
            }
            stays
        });
        for key in wanted {
            let phase = Phase::Waiting { until: now };
            self.by_key.entry(*key).or_insert(Listener { phase, fault: None });
        }
        effects
    }

    /// Records the result of a `Listen` operation.
    pub(crate) fn on_result(
        &mut self,
        now: Mono,
        op: OpId,
        result: Result<(), ListenError>,
        retry: Duration,
    ) {
        // Results also arrive for sockets that were removed in the meantime.
        let mut all = self.by_key.values_mut();
        let Some(listener) = all.find(|own| own.phase == Phase::Opening(op)) else { return };
        listener.fault = result.err();
        listener.phase = match listener.fault {
            None => Phase::Open,
            Some(_) => Phase::Waiting { until: now.plus(retry) },
        };
    }

    /// Makes every socket due that has no operation in flight.
    pub(crate) fn reopen(&mut self, now: Mono) {
        for listener in self.by_key.values_mut() {
            if !matches!(listener.phase, Phase::Opening(_)) {
                listener.phase = Phase::Waiting { until: now };
            }
        }
    }

    /// Makes every waiting socket due.
    pub(crate) fn end_waits(&mut self, now: Mono) {
        for listener in self.by_key.values_mut() {
            if let Phase::Waiting { until } = &mut listener.phase {
                *until = now;
            }
        }
    }

    /// Returns the number of further `Listen` operations that may start.
    fn room(&self) -> usize {
        let opening = self.by_key.values().filter(|one| matches!(one.phase, Phase::Opening(_)));
        OPENING_MAX.saturating_sub(opening.count())
    }

    /// Starts a `Listen` operation for each socket that is due, as far as there is room.
    pub(crate) fn open_due(&mut self, now: Mono, ops: &mut OpIds) -> Vec<Effect> {
        let mut effects = Vec::new();
        let room = self.room();
        for (key, listener) in &mut self.by_key {
            let is_due = matches!(listener.phase, Phase::Waiting { until } if until <= now);
            if is_due && effects.len() < room {
                let op = ops.next_id();
                listener.phase = Phase::Opening(op);
                effects.push(Effect::Listen { op, key: *key });
            }
        }
        effects
    }

    /// Returns the time of the next retry. Without room, the next result starts it instead.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        if self.room() == 0 {
            return None;
        }
        let due = |listener: &Listener| match listener.phase {
            Phase::Waiting { until } => Some(until),
            Phase::Opening(_) | Phase::Open => None,
        };
        self.by_key.values().filter_map(due).min()
    }

    /// Returns a report of the bind errors if they changed since the last report.
    pub(crate) fn report_changes(&mut self) -> Option<Effect> {
        let closed = self.by_key.iter();
        let closed: BTreeMap<_, _> =
            closed.filter_map(|(key, one)| Some((*key, one.fault.clone()?))).collect();
        if self.reported.as_ref() == Some(&closed) {
            return None;
        }
        self.reported = Some(closed.clone());
        Some(Effect::ReportListenErrors(closed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    const RETRY: Duration = Duration::from_secs(5);

    fn key(port: u16) -> ListenKey {
        ListenKey { kind: ListenKind::Http, address: SocketAddr::from(([0, 0, 0, 0], port)) }
    }

    fn listen_op(effects: &[Effect]) -> OpId {
        match effects {
            [Effect::Listen { op, .. }] => *op,
            other => panic!("expected one Listen effect: {other:?}"),
        }
    }

    #[test]
    fn another_proxy_opens_what_was_open() {
        let mut listeners = Listeners::default();
        let mut ops = OpIds::default();
        listeners.set_wanted(Mono(0), &[key(80)].into());
        let op = listen_op(&listeners.open_due(Mono(0), &mut ops));
        listeners.reopen(Mono(1));
        assert!(listeners.open_due(Mono(1), &mut ops).is_empty(), "its result is still to come");
        listeners.on_result(Mono(1), op, Ok(()), RETRY);
        listeners.reopen(Mono(2));
        assert_ne!(listen_op(&listeners.open_due(Mono(2), &mut ops)), op);
    }

    #[test]
    fn a_taken_address_is_shown_once_tried_again_and_forgotten_when_it_opens() {
        let mut listeners = Listeners::default();
        let mut ops = OpIds::default();
        assert!(listeners.set_wanted(Mono(0), &[key(80)].into()).is_empty());
        assert_matches!(listeners.report_changes(), Some(Effect::ReportListenErrors(all)) if all.is_empty());
        let op = listen_op(&listeners.open_due(Mono(0), &mut ops));
        let fault = ListenError::address_in_use();
        listeners.on_result(Mono(0), op, Err(fault.clone()), RETRY);
        let Some(Effect::ReportListenErrors(reported)) = listeners.report_changes() else {
            panic!("nothing shown")
        };
        assert_eq!(reported, [(key(80), fault.clone())].into());
        assert!(listeners.open_due(Mono(0), &mut ops).is_empty(), "not before the wait is over");
        let later = Mono(0).plus(RETRY);
        let op = listen_op(&listeners.open_due(later, &mut ops));
        assert!(listeners.report_changes().is_none(), "nothing new while it is tried");
        listeners.on_result(later, op, Err(fault), RETRY);
        assert!(listeners.report_changes().is_none(), "the same again");
        let latest = later.plus(RETRY);
        let op = listen_op(&listeners.open_due(latest, &mut ops));
        listeners.on_result(latest, op, Ok(()), RETRY);
        assert_matches!(listeners.report_changes(), Some(Effect::ReportListenErrors(all)) if all.is_empty());
        assert!(listeners.report_changes().is_none());
    }

    #[test]
    fn a_socket_beyond_the_limit_opens_after_a_result() {
        let mut listeners = Listeners::default();
        let mut ops = OpIds::default();
        let wanted = (1..u16::MAX).map(key).take(OPENING_MAX + 2).collect();
        assert!(listeners.set_wanted(Mono(0), &wanted).is_empty());
        let opening = listeners.open_due(Mono(0), &mut ops);
        assert_eq!((opening.len(), listeners.deadline()), (OPENING_MAX, None));
        listeners.on_result(Mono(0), listen_op(&opening[..1]), Ok(()), RETRY);
        assert_eq!(listeners.open_due(Mono(0), &mut ops).len(), 1);
    }

    #[test]
    fn a_port_that_is_taken_for_ipv6_stays_open_for_ipv4() {
        let mut listeners = Listeners::default();
        let mut ops = OpIds::default();
        let ipv4 = key(80);
        let ipv6 = ListenKey { address: "[::]:80".parse().unwrap(), ..key(80) };
        let wanted = [ipv4, ipv6].into();
        assert!(listeners.set_wanted(Mono(0), &wanted).is_empty());
        let fault = ListenError::address_in_use();
        for effect in listeners.open_due(Mono(0), &mut ops) {
            let Effect::Listen { op, key } = effect else { panic!("{effect:?}") };
            let result = if key == ipv6 { Err(fault.clone()) } else { Ok(()) };
            listeners.on_result(Mono(0), op, result, RETRY);
        }
        let Some(Effect::ReportListenErrors(reported)) = listeners.report_changes() else {
            panic!("nothing shown")
        };
        assert_eq!(reported, [(ipv6, fault)].into());
        assert!(listeners.set_wanted(Mono(0).plus(RETRY), &wanted).is_empty(), "nothing is closed");
        let again = listeners.open_due(Mono(0).plus(RETRY), &mut ops);
        assert!(matches!(again[..], [Effect::Listen { key, .. }] if key == ipv6), "{again:?}");
    }
}
