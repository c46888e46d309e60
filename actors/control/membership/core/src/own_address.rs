//! Decides when a node gives up its address for another one of its host (ADR 0088).
//!
//! A missing address usually returns, so the node keeps it. Meanwhile it also listens on the
//! host's other addresses, the candidates, and asks its peers to connect to them.
//!
//! | trial | event | next |
//! |---|---|---|
//! | any | a check finds other candidates | `Idle` |
//! | `Idle` | a check finds candidates | `Asking`; without peers, `Reached` |
//! | `Asking` | the result arrives | `Reached` if it has a candidate, else `Idle` |
//! | `Reached` | a check finds the same candidates | `Idle`, and the node adopts the address |

use crate::Effect;
use jaco_kit_core::Mono;
use jaco_model::NodeId;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::time::Duration;

/// Time without the address after which those of other interfaces or families are candidates too.
const OTHER_INTERFACE_AFTER: Duration = Duration::from_secs(30);

/// That time for a node without peers, which loses nothing by waiting.
const OTHER_INTERFACE_ALONE_AFTER: Duration = Duration::from_mins(5);

/// The automatically selected address of a member, which it stores for its next start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptAddress {
    pub ip: IpAddr,
    pub interface: String,
    /// The address whose loss has led to this one. The node returns to it.
    pub former: Option<IpAddr>,
    /// The interfaces that the node has had to leave, the earliest first, each with its last address
    /// there. The node returns to any address of the same family on them.
    #[serde(default)]
    pub left: Vec<(String, IpAddr)>,
}

impl KeptAddress {
    pub fn new(interface: String, ip: IpAddr) -> KeptAddress {
        KeptAddress { ip, interface, former: None, left: Vec::new() }
    }

    fn is_replaced_by(&self, interface: &str, ip: IpAddr) -> bool {
        interface == self.interface && ip.is_ipv4() == self.ip.is_ipv4()
    }

    /// Returns the position in `left` to which this address leads back.
    fn way_back(&self, interface: &str, ip: IpAddr) -> Option<usize> {
        self.left.iter().position(|(name, last)| {
            let is_alike = ip.is_ipv4() == last.is_ipv4() && !is_fallback(ip, *last);
            ip == *last || (name == interface && is_alike)
        })
    }
}

/// One reading of the host's addresses.
#[derive(Clone, Debug)]
pub struct AddressCheck {
    pub kept: KeptAddress,
    /// The private addresses with the names of their interfaces, the best first.
    pub present: Vec<(String, IpAddr)>,
}

impl AddressCheck {
    /// Returns the address with which a node without peers starts in place of the kept one. A host
    /// that lacks even the kept interface is probably another one, with a copy of the disk.
    pub fn successor_at_start(&self, has_interface: bool) -> Option<KeptAddress> {
        let tries_all = !has_interface && !self.has(self.kept.ip);
        self.successor(*self.candidates(tries_all).first()?)
    }

    /// Returns the addresses to try, the best first. `tries_all` adds those of other interfaces and
    /// families.
    fn candidates(&self, tries_all: bool) -> Vec<IpAddr> {
        let AddressCheck { kept, present } = self;
        let is_missing = !self.has(kept.ip);
        let mut found = present.clone();
        found.retain(|(interface, ip)| {
            let is_return = kept.former == Some(*ip) || kept.way_back(interface, *ip).is_some();
            let is_due = tries_all || (is_missing && kept.is_replaced_by(interface, *ip));
            *ip != kept.ip && (is_return || (is_due && !is_fallback(*ip, kept.ip)))
        });
        found.sort_by_key(|(interface, ip)| {
            let way_back = kept.way_back(interface, *ip).unwrap_or(usize::MAX);
            (way_back, kept.former != Some(*ip), *interface != kept.interface)
        });
        found.into_iter().map(|(_, ip)| ip).collect()
    }

    fn successor(&self, ip: IpAddr) -> Option<KeptAddress> {
        let (interface, _) = self.present.iter().find(|(_, present)| *present == ip)?;
        let kept = &self.kept;
        let mut next =
            KeptAddress { left: kept.left.clone(), ..KeptAddress::new(interface.clone(), ip) };
        if let Some(position) = kept.way_back(interface, ip) {
            next.left.truncate(position);
        } else if kept.former != Some(ip) {
            next.former = Some(kept.ip);
            if !kept.is_replaced_by(interface, ip) {
                next.left.push((kept.interface.clone(), kept.ip));
            }
        }
        Some(next)
    }

    fn has(&self, ip: IpAddr) -> bool {
        self.present.iter().any(|(_, present)| *present == ip)
    }
}

#[derive(Debug, Default)]
pub(crate) struct OwnAddress {
    missing_since: Option<Mono>,
    candidates: Vec<IpAddr>,
    /// The further addresses on which the peer port is open.
    listening: Vec<IpAddr>,
    trial: Trial,
}

#[derive(Clone, Copy, Debug, Default)]
enum Trial {
    #[default]
    Idle,
    Asking,
    Reached(IpAddr),
}

impl OwnAddress {
    pub(crate) fn is_missing(&self) -> bool {
        self.missing_since.is_some()
    }

    /// `listed` is this node's address in the roster.
    pub(crate) fn checked(
        &mut self,
        now: Mono,
        check: &AddressCheck,
        listed: Option<IpAddr>,
        peers: &[NodeId],
        effects: &mut Vec<Effect>,
    ) {
        let is_present = check.has(check.kept.ip);
        self.missing_since = if is_present { None } else { self.missing_since.or(Some(now)) };
        let delay =
            if peers.is_empty() { OTHER_INTERFACE_ALONE_AFTER } else { OTHER_INTERFACE_AFTER };
        let has_waited = self.missing_since.is_some_and(|since| now.since(since) >= delay);
        let candidates = check.candidates(has_waited);
        if candidates != self.candidates {
            self.candidates.clone_from(&candidates);
            self.trial = Trial::Idle;
        }
        self.listen(check, listed, effects);
        let Some(best) = candidates.first().copied() else { return };
        self.trial = match self.trial {
            Trial::Idle if peers.is_empty() => Trial::Reached(best),
            Trial::Idle => {
                effects.push(Effect::RequestConnections { candidates, peers: peers.to_vec() });
                Trial::Asking
            }
            Trial::Asking => Trial::Asking,
            Trial::Reached(ip) => {
                effects.extend(check.successor(ip).map(Effect::Adopt));
                Trial::Idle
            }
        };
    }

    /// Peers dial the listed address until a leader has recorded another. If a majority left theirs
    /// at the same time and closed them, there would be no such leader.
    fn listen(&mut self, check: &AddressCheck, listed: Option<IpAddr>, effects: &mut Vec<Effect>) {
        let mut wanted = self.candidates.clone();
        if let Some(listed) = listed
            && listed != check.kept.ip
            && check.has(listed)
            && !wanted.contains(&listed)
        {
            wanted.push(listed);
        }
        if wanted != self.listening {
            effects.push(Effect::ListenAlso(wanted.clone()));
            self.listening = wanted;
        }
    }

    /// Only the next check acts on the result, because the request may have succeeded through the
    /// return of the kept address.
    pub(crate) fn reached_at(&mut self, reached: &[IpAddr]) {
        if matches!(self.trial, Trial::Asking) {
            let best = self.candidates.iter().find(|candidate| reached.contains(candidate));
            self.trial = best.copied().map_or(Trial::Idle, Trial::Reached);
        }
    }
}

/// Hosts give themselves a link-local address while their DHCP server is away.
fn is_fallback(ip: IpAddr, replaced: IpAddr) -> bool {
    is_link_local(ip) && !is_link_local(replaced)
}

fn is_link_local(ip: IpAddr) -> bool {
    matches!(ip, IpAddr::V4(ip) if ip.is_link_local())
}
