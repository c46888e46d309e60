//! [`Cluster`]: what the API shows of a cluster, and the conclusions for a reboot. It has no I/O.

use super::mark::Availability;
use jaco_endpoints::view::{
    ClusterView, DataGroupView, EntryState, NodeCondition, NodeState, NodeView, StandbyState,
    StandbyView, StatusView,
};

/// A cluster at one moment.
#[derive(Clone, Debug, Default)]
pub(super) struct Cluster {
    pub(super) view: ClusterView,
    pub(super) status: StatusView,
}

/// Something that keeps a cluster from being whole.
#[derive(Debug)]
pub(super) struct Gap {
    pub(super) kind: GapKind,
    /// The name under which a run accepts it. Without one, it is always waited for.
    pub(super) key: Option<String>,
    /// A clause such as `shop/db is not in sync`.
    pub(super) text: String,
}

/// The part of the cluster that has a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GapKind {
    Nodes,
    Replicas,
    Standbys,
    Entry,
}

impl Cluster {
    pub(super) fn node(&self, name: &str) -> Option<&NodeView> {
        crate::provision::members::find(&self.view, name)
    }

    pub(super) fn standbys(&self) -> impl Iterator<Item = &StandbyView> {
        self.status.deployments.iter().flat_map(|deployment| &deployment.standbys)
    }

    /// Returns false if no other node takes replicas. A drain would then only lengthen the outage.
    pub(super) fn can_drain(&self, host: &str) -> bool {
        let mut others = self.view.nodes.iter().filter(|node| node.hostname != host);
        others.any(|node| Availability::intended(node) == Availability::Active)
    }

    /// Returns the standbys that are to take over from a host, each with its node.
    pub(super) fn switchovers(&self, host: &str) -> Vec<(&StandbyView, &str)> {
        let own = self.standbys().filter(|standby| standby.primary.as_deref() == Some(host));
        own.filter_map(|standby| Some((standby, self.successor(standby)?))).collect()
    }

    fn successor(&self, standby: &StandbyView) -> Option<&str> {
        let node = self.node(standby.node.as_deref()?)?;
        let is_usable = standby.is_whole() || is_filling(standby);
        let takes_replicas = Availability::intended(node) == Availability::Active;
        (is_usable && takes_replicas).then_some(node.hostname.as_str())
    }

    /// Returns the names of the data groups that stay on a host, and are down while it reboots.
    pub(super) fn staying<'a>(&self, groups: &'a [DataGroupView], host: &str) -> Vec<&'a str> {
        let switchovers = self.switchovers(host);
        let stays = |group: &&DataGroupView| {
            group.node.as_deref() == Some(host)
                && group.moves_with_deployment
                && switchovers.iter().all(|(standby, _)| standby.group != group.group)
        };
        groups.iter().filter(stays).map(|group| group.group.as_str()).collect()
    }

    /// Returns true if the scheduler has found no node for the successor of a replica on a drained host.
    pub(super) fn fits_nowhere(&self, replica: &str, host: &str) -> bool {
        // Only then do the details of a row have reasons by node. A large cluster has only some named.
        let rows = self.status.replicas.iter().filter(|row| row.id == replica && row.host == host);
        rows.flat_map(|row| row.details.keys()).any(|key| self.node(key).is_some())
    }

    pub(super) fn gaps(&self) -> Vec<Gap> {
        let mut gaps = Vec::from_iter(self.view.nodes.iter().filter_map(gap_of_node));
        if self.view.quorum.is_some_and(|quorum| quorum.healthy < quorum.voters) {
            let text = "not all voters are healthy".to_owned();
            gaps.push(Gap { kind: GapKind::Nodes, key: Some("voters".to_owned()), text });
        }
        for deployment in self.status.deployments.iter().filter(|row| row.running < row.wanted) {
            let name = &deployment.name;
            let text = format!("not all replicas of {name} are ready");
            gaps.push(Gap { kind: GapKind::Replicas, key: Some(format!("replicas.{name}")), text });
        }
        gaps.extend(self.standbys().flat_map(gaps_of_standby));
        if self.view.entry.as_ref().is_some_and(|entry| entry.state != EntryState::Ready) {
            let text = "the entry is not ready".to_owned();
            gaps.push(Gap { kind: GapKind::Entry, key: Some("entry".to_owned()), text });
        }
        gaps
    }
}

fn gap_of_node(node: &NodeView) -> Option<Gap> {
    let host = &node.hostname;
    if node.state != NodeState::Ready || node.conditions.contains(&NodeCondition::Suspect) {
        return Some(Gap { kind: GapKind::Nodes, key: None, text: format!("{host} is not ready") });
    }
    let missing = node.conditions.iter().find(|condition| condition.is_unavailability())?;
    let text = format!("{host} reports {missing}");
    Some(Gap { kind: GapKind::Nodes, key: Some(format!("{missing}.{host}")), text })
}

fn gaps_of_standby(standby: &StandbyView) -> Vec<Gap> {
    let group = &standby.group;
    let gap = |key, text| Gap { kind: GapKind::Standbys, key, text };
    let mut gaps = Vec::new();
    // A standby stays `current` for a while after its node has gone, but then has no age.
    let is_refreshed = standby.age_ms.is_some() && standby.reason.is_none();
    if is_filling(standby) {
        gaps.push(gap(None, format!("the standby of {group} is being filled")));
    } else if standby.state != StandbyState::Current || !is_refreshed {
        let text = format!("the standby of {group} is not up to date");
        gaps.push(gap(Some(format!("standby.{group}")), text));
    }
    if standby.sync.is_some() && !standby.is_in_sync() {
        gaps.push(gap(Some(format!("sync.{group}")), format!("{group} is not in sync")));
    }
    gaps
}

/// Returns true for a standby that becomes whole by itself.
fn is_filling(standby: &StandbyView) -> bool {
    standby.state == StandbyState::Filling && standby.reason.is_none()
}
