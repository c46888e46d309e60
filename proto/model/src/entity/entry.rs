//! The record of the entry, and the reports of the nodes about their fitness for it.

use crate::spec::{DnsChoices, EntryAddress};
use crate::{Fault, NodeId, WallMs};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The leader's decisions about the entry. The record exists while the entry is set, and afterwards
/// only for `published`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub holder: Option<NodeId>,
    /// The holder before this one, which may still have the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub previous: Option<NodeId>,
    /// The time at which the holder or the address last changed, or the entry was set.
    pub since: WallMs,
    /// The latest [`Entry::PUBLISHED_KEPT`] addresses that JACO has put into records, oldest first.
    /// They outlast the settings and a restore, because the records do.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub published: Vec<IpAddr>,
    /// The addresses that the names may have now.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub listed: BTreeSet<IpAddr>,
    /// The addresses that have left the names and may still be cached, with the time at which they left.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub withdrawn: BTreeMap<IpAddr, WallMs>,
    /// The records that the provider last had. `None` after a change of the settings behind them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirmed: Option<EntryRecords>,
    /// The provider's last error, or `entry_conflict` for foreign records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub names_problem: Option<Fault>,
}

impl Entry {
    pub const PUBLISHED_KEPT: usize = 128;
    /// The maximum number of nodes whose addresses the names have.
    pub const PUBLISHED_NODES_MAX: usize = 8;
}

/// A and AAAA records: each of the names has all of the addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryRecords {
    pub names: BTreeSet<String>,
    pub addresses: BTreeSet<IpAddr>,
}

/// The last report of a node, with the times that the state machine has noted. It exists only while
/// the entry is set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryNode {
    pub node: NodeId,
    pub report: EntryReport,
    /// The time at which it last reported that it serves again after a stop or the loss of its proxy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serving_since: Option<WallMs>,
    /// The last time at which it had [`AddressStatus::Failed`], unless it has held the address since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_at: Option<WallMs>,
}

/// A node's report. The node sends it while the entry is set and the state has another or none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryReport {
    pub host: EntryHost,
    /// True during a stop or a shutdown, but not during a restart.
    pub is_stopping: bool,
    /// False makes the entry move, so a daemon that has just started reports only once it has tried
    /// to adopt or start its proxy.
    pub has_proxy: bool,
    /// True if the proxy listens for HTTP and HTTPS.
    pub serves_http: bool,
    /// `None` on a node that is not the holder, and until the holder has a result.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<AddressReport>,
    #[serde(default, skip_serializing_if = "EntryReach::is_empty")]
    pub reach: EntryReach,
}

impl EntryReport {
    /// Returns true if visitors who reach the node get an answer.
    pub const fn is_serving(&self) -> bool {
        self.has_proxy && !self.is_stopping
    }

    /// Returns the public addresses that the names may have.
    pub fn usable_addresses(&self) -> impl Iterator<Item = &IpAddr> {
        self.host.public.iter().filter(|address| {
            !self.reach.unserved.contains(*address) && !self.reach.unplugged.contains(*address)
        })
    }

    /// Returns the result for `address`. A result for an earlier setting does not count.
    pub fn status_of(&self, address: EntryAddress) -> Option<&AddressStatus> {
        let report = self.address.as_ref()?;
        (report.address == address).then_some(&report.status)
    }
}

/// A node's findings about the way from visitors to its proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EntryReach {
    pub uplink: Option<Uplink>,
    /// The addresses for visitors in a family in which the proxy does not listen.
    pub unserved: BTreeSet<IpAddr>,
    /// The addresses for visitors on other interfaces than the uplink, if those have no carrier.
    pub unplugged: BTreeSet<IpAddr>,
}

impl EntryReach {
    pub fn is_empty(&self) -> bool {
        *self == EntryReach::default()
    }

    pub fn uplink_state(&self) -> Option<UplinkState> {
        self.uplink.as_ref().map(|uplink| uplink.state)
    }
}

/// The interface at which visitors arrive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uplink {
    pub interface: String,
    pub state: UplinkState,
}

/// The state of an uplink, by its carrier and by pings through it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UplinkState {
    /// No ping has been answered yet, so silence proves nothing.
    Unverified,
    Working,
    /// It is between `Working` and `Silent`, in either direction.
    Doubtful,
    Silent,
    NoCarrier,
}

/// The network and the configuration of a host, as far as the entry needs them.
///
/// A cluster without an entry stores none of these. `cluster set` therefore calls each node that is
/// up for its own, and passes them to `State::check_entry_hosts` before it proposes the settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryHost {
    /// The addresses on interfaces with carrier. Left out are the entry's own, those of loopback, the
    /// mesh and the bridges of containers, and link-local and temporary IPv6 addresses.
    pub links: Vec<LinkAddress>,
    /// True if `entry.command` is set.
    pub has_command: bool,
    /// `entry.public`, or else the public source addresses of the default routes.
    pub public: BTreeSet<IpAddr>,
    pub dns_providers: DnsChoices,
}

impl EntryHost {
    /// Returns the host's address in the narrowest subnet that contains `address`.
    pub fn link_of(&self, address: IpAddr) -> Option<&LinkAddress> {
        let containing = self.links.iter().filter(|link| link.address.contains(&address));
        containing.max_by_key(|link| link.address.prefix_len())
    }

    /// Returns true if the host has a command, or a link in the subnet of `address`.
    pub fn can_hold(&self, address: IpAddr) -> bool {
        self.has_command || self.link_of(address).is_some()
    }

    /// Returns true if `address` is on one of its links, or one of its public addresses.
    pub fn has_address(&self, address: IpAddr) -> bool {
        self.public.contains(&address)
            || self.links.iter().any(|link| link.address.addr() == address)
    }
}

/// An address of an interface.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LinkAddress {
    pub interface: String,
    /// The address with the prefix length of its subnet, such as `192.168.1.11/24`.
    pub address: IpNet,
}

/// The result of the holder's attempt to take an address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressReport {
    /// The setting that the result is for.
    pub address: EntryAddress,
    pub status: AddressStatus,
}

/// The state of the address on its holder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AddressStatus {
    /// The address is on the interface, and `entry.command` has succeeded if there is one.
    Held { interface: String },
    /// Another host keeps answering for `address`.
    Conflict {
        address: IpAddr,
        /// The other host's MAC address, such as `02:42:ac:11:00:02`.
        mac: String,
    },
    /// `entry.command` has failed twice in a row, or the host cannot add the address.
    Failed {
        /// A clause such as `entry.command exited with 1: unauthorized`, with the command's last
        /// output.
        cause: String,
    },
}
