//! The configuration of a node's part in the entry, and the times of the core.

use crate::HostNetwork;
use jaco_model::entity::{EntryHost, LinkAddress};
use jaco_model::request_hold::MAX_HOLD;
use jaco_model::spec::DnsChoices;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// The kernel removes an address that is not renewed for this long.
pub const LIFETIME: Duration = Duration::from_secs(30);
/// The interval between renewals, each with an announcement.
pub(crate) const RENEW_EVERY: Duration = Duration::from_secs(3);

/// The number of unanswered requests after which an address counts as free.
pub const PROBES: u8 = 3;
/// The wait for an answer to each of them.
pub const PROBE_WAIT: Duration = Duration::from_millis(100);
/// The age from which the silence of the link proves nothing.
pub(crate) const SILENCE_VALID: Duration = Duration::from_secs(1);
/// An obstacle is reported after this long. The previous holder answers for a moment in most moves.
pub(crate) const OBSTACLE_GRACE: Duration = Duration::from_secs(2);
/// The pause after an answer from then on. With the probes it stays below [`YIELD_MIN`], so that
/// the holder is faster than a node that has yielded to it.
pub(crate) const CONFLICT_PAUSE: Duration = Duration::from_millis(500);

/// The shortest and the longest wait of a node that has yielded the address.
pub(crate) const YIELD_MIN: Duration = Duration::from_secs(1);
pub(crate) const YIELD_MAX: Duration = Duration::from_secs(3);
/// The time for the leader to confirm the state of a node whose address another host claims.
pub(crate) const CONFIRM_WITHIN: Duration = Duration::from_secs(1);
/// The shortest interval between announcements against such a host.
pub(crate) const DEFEND_EVERY: Duration = Duration::from_secs(1);

/// The interval at which an old holder asks its proxy to quiesce the address.
pub(crate) const QUIESCE_EVERY: Duration = Duration::from_millis(25);
/// The time for its running requests. New connections wait meanwhile.
pub(crate) const CLOSING_MAX: Duration = Duration::from_secs(3);
/// The longest handover, which first waits for the end of a request hold.
pub(crate) const HANDOVER_MAX: Duration = MAX_HOLD.saturating_add(CLOSING_MAX);
/// The same for a daemon that stops. It waits 2 s for the next holder, who needs 0.5 s of them.
pub(crate) const HANDOVER_AT_STOP_MAX: Duration = Duration::from_secs(1);

/// The longest run of `entry.command`.
pub const COMMAND_TIMEOUT: Duration = Duration::from_mins(2);
/// The first repetition corrects a late command of the previous holder.
pub(crate) const COMMAND_FIRST_REPEAT: Duration = COMMAND_TIMEOUT;
pub(crate) const COMMAND_REPEAT: Duration = Duration::from_mins(10);
pub(crate) const COMMAND_RETRY: Duration = Duration::from_secs(5);
/// The number of consecutive failures that are reported.
pub(crate) const COMMAND_FAILURES: u32 = 2;

/// The first repeated comparison of a name corrects a late change of the previous leader.
pub(crate) const NAMES_FIRST_REPEAT: Duration = Duration::from_mins(1);
pub(crate) const NAMES_REPEAT: Duration = Duration::from_mins(10);
/// The shortest and the longest pause after a name has failed or was foreign.
pub(crate) const NAMES_RETRY_MIN: Duration = Duration::from_secs(5);
pub(crate) const NAMES_RETRY_MAX: Duration = Duration::from_mins(5);

/// A proxy is reported as missing after this long. A restart or a replacement takes less.
pub(crate) const PROXY_GRACE: Duration = Duration::from_secs(15);
/// A proxy is reported as running after this long, in which it opens its ports.
pub(crate) const PROXY_SETTLE: Duration = Duration::from_secs(1);

/// The interval between pings through the uplink.
pub(crate) const PING_EVERY: Duration = Duration::from_secs(2);
/// The number of equal results in a row that put the state of an uplink in doubt.
pub(crate) const PINGS_TO_DOUBT: u32 = 3;
/// The number that decides it. Until then, the nodes that share the cause have reported their doubt.
pub(crate) const PINGS_TO_DECIDE: u32 = 7;
/// The largest number of nodes that are pinged on a link without a gateway.
pub(crate) const PINGED_NODES_MAX: usize = 3;

/// The pause after a proposal or a confirmation has failed.
pub(crate) const PROPOSAL_RETRY: Duration = Duration::from_millis(250);

/// The part of `jacod.yaml` that concerns the entry.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// `entry.command`; empty for none.
    pub command: Vec<String>,
    /// `entry.public`.
    pub public: Vec<IpAddr>,
    pub dns_providers: DnsChoices,
    /// True if the ingress is to listen for HTTP and HTTPS from other hosts.
    pub offers_http: bool,
    /// Set if the ingress is to listen in only one family.
    pub only_family: Option<Family>,
}

/// A version of IP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Family {
    Ipv4,
    Ipv6,
}

impl Family {
    /// Returns the family in which other hosts reach both protocols, if there is exactly one. A
    /// protocol that they reach in neither does not count.
    pub fn only_one_of(http: &[SocketAddr], https: &[SocketAddr]) -> Option<Family> {
        let is_offered = |family: Family| {
            [http, https].into_iter().all(|listeners| {
                let outer = listeners.iter().map(SocketAddr::ip).filter(|ip| !ip.is_loopback());
                let families = Vec::from_iter(outer.map(Family::of));
                families.is_empty() || families.contains(&family)
            })
        };
        match (is_offered(Family::Ipv4), is_offered(Family::Ipv6)) {
            (true, false) => Some(Family::Ipv4),
            (false, true) => Some(Family::Ipv6),
            _ => None,
        }
    }

    pub(crate) fn of(address: IpAddr) -> Family {
        if address.is_ipv4() { Family::Ipv4 } else { Family::Ipv6 }
    }
}

impl Settings {
    /// Describes a host with these settings.
    pub fn describe(&self, network: &HostNetwork) -> EntryHost {
        let mut links = Vec::new();
        for interface in network.interfaces.iter().filter(|interface| interface.has_carrier) {
            // Without ARP, no other host would learn where an address of the subnet is.
            let is_shared = interface.mac.is_some();
            for &own in &interface.addresses {
                let address = if is_shared { own } else { own.addr().into() };
                links.push(LinkAddress { interface: interface.name.clone(), address });
            }
        }
        links.sort();
        let public = if self.public.is_empty() {
            network.public_sources().collect()
        } else {
            self.public.iter().copied().collect()
        };
        let dns_providers = self.dns_providers.clone();
        EntryHost { links, has_command: self.has_command(), public, dns_providers }
    }

    pub(crate) fn has_command(&self) -> bool {
        !self.command.is_empty()
    }
}
