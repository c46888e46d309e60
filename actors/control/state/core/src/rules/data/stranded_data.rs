//! The ways back to the data of a replica whose node is drained, down or removed.
//!
//! They are ordered by what they keep: the node itself, a copy, the last backup, and nothing.
//!
//! Tested by `actors/edge/why/core/tests/testdata/stranded.txt`.

use super::data_group::DataGroup;
use super::data_operation::RestoreLock;
use super::location::Location;
use crate::State;
use crate::rules::deploy::instances::host_of;
use jaco_model::entity::{DataOperation, Node, NodeStatus, Replica, Role, Slot, Unsaved};
use jaco_model::{ErrorCode, Fault, Millis, NodeId, WallMs};

/// A backup that can take the place of data which is out of reach.
struct Offer {
    command: String,
    /// As in `its backup of <time>, made 12m before n2 went down`.
    backup: String,
}

impl State {
    /// Adds the ways out to the reason why a replica waits for the node that has its data. Returns
    /// any other fault unchanged.
    pub(crate) fn with_ways_to_data(&self, replica: &Replica, fault: Fault) -> Fault {
        let has_own_advice = fault.detail("hint").is_some() || RestoreLock::is_reason(&fault);
        if fault.code != ErrorCode::VolumeWaiting || has_own_advice {
            return fault;
        }
        if let Some(node) = self.drained_host(&fault) {
            let hint = format!("`jaco node uncordon {}` lets it start", node.name);
            let message = format!("{}; {hint}", fault.message);
            return Fault { message, ..fault }.with("hint", hint);
        }
        // To find a group is to locate all slots of its service, and every stranded slot asks.
        let has_backups =
            self.live_spec(&replica.deployment).is_some_and(|spec| spec.backups().next().is_some());
        let has_standbys = self.standbys_of(&replica.deployment).next().is_some();
        if !has_backups && !has_standbys && self.lost_data().is_empty() {
            return fault;
        }
        let group = self.find_group(&replica.deployment, &replica.service, Some(&replica.slot));
        let Ok(group) = group else { return fault };
        if let Some(advised) = self.with_way_to_standby(&group, &fault) {
            return advised;
        }
        let fault = match &group.location {
            Location::On(node) => self.on_down_node(&group, node, fault),
            Location::Lost(node) => self.on_removed_node(&group, node, fault),
            Location::Ambiguous(_) | Location::Missing(_) | Location::Nowhere => fault,
        };
        match self.way_to_retired_copy(&group) {
            Some(way) => Fault { message: format!("{}; {way}", fault.message), ..fault },
            None => fault,
        }
    }

    /// Names the newest retired copy on another node, if a project has lost its primary. A standby
    /// leaves one when that happens while its parts change.
    pub(crate) fn way_to_retired_copy(&self, group: &DataGroup) -> Option<String> {
        if !group.key.is_project()
            || self.open_operation(&group.key).is_some_and(DataOperation::replaces_data)
        {
            return None;
        }
        let lost = self.lost_primary(group)?;
        let set = self.retired_sets(group).into_iter().rfind(|set| {
            *set.node != lost.node
                && set.has_role(Role::Retired)
                && set.copies.iter().all(|copy| copy.unsaved != Some(Unsaved::Damaged))
        })?;
        let number = set.number();
        let host = host_of(self, set.node);
        let copy = format!("copy {number} on {host} has its data of {}", set.data_time());
        let command = format!("{} --copy {number} --node {host}", group.promote_command());
        Some(match self.lacking_part(group, &set) {
            None => format!("{copy}, and `{command}` starts it there"),
            Some(name) => format!(
                "{copy}, but lacks {name}: `jaco cp --copy {number}` reads it, and after an apply \
                 of a file without {name}, `{command}` starts it there"
            ),
        })
    }

    /// Returns the node that a fault names, if only a drain keeps replicas from it.
    fn drained_host(&self, fault: &Fault) -> Option<&Node> {
        let host = fault.host()?;
        let node = self.nodes.values().find(|node| node.name.as_str() == host)?;
        let is_usable =
            node.status != NodeStatus::Down && node.leaving.is_none() && !node.lacks_engine();
        if node.drain.is_some() && is_usable { Some(&**node) } else { None }
    }

    fn on_down_node(&self, group: &DataGroup, node: &NodeId, fault: Fault) -> Fault {
        let down = self.nodes.get(node).filter(|node| node.status == NodeStatus::Down);
        let Some(node) = down else { return fault };
        let host = &node.name;
        let Some(offer) = self.offer(group, node.down_since(), &format!("{host} went down")) else {
            return fault;
        };
        let Offer { command, backup } = offer;
        let command = format!("{command} --node {}", self.spare_host(group));
        let message = format!("{}; `{command}` brings back {backup}", fault.message);
        let hint = format!(
            "bring {host} back, which has the newest data; or go on from the backup with \
             `{command}`"
        );
        Fault { message, ..fault }.with("hint", hint).with_restore_command(command)
    }

    fn on_removed_node(&self, group: &DataGroup, node: &NodeId, fault: Fault) -> Fault {
        let host = host_of(self, node);
        let lost = self.lost_data();
        let mut names = group.parts.iter().map(|(part, source)| source.copy_name(part));
        let name = names.find(|name| lost.iter().any(|data| data.name == *name));
        // A written file can only be given up, which its reason says.
        let Some(name) = name else { return fault };
        let keep = format!(
            "join {host} again with its data, or run `jaco volume adopt {name} --node HOST` for a \
             node that has a copy"
        );
        let give_up = format!("`jaco volume rm {name} --node {host}` starts empty");
        let tombstone = self.tombstones.values().find(|tombstone| tombstone.node == *node);
        let removed_at = tombstone.map(|tombstone| tombstone.removed_at);
        let Some(Offer { command, backup }) = self.offer(group, removed_at, "that removal") else {
            return fault.with("hint", format!("{keep}; {give_up}"));
        };
        let message =
            format!("{name} was on a removed node, {host}; `{command}` brings back {backup}");
        Fault::new(fault.code, message)
            .with_host(host)
            .with("volume", name)
            .with("hint", format!("{keep}; `{command}` goes on from the backup; {give_up}"))
            .with_restore_command(command)
    }

    /// Returns the group's last backup. Its age is counted up to the `loss` at `lost_at`, because
    /// that is the span whose changes it lacks.
    fn offer(&self, group: &DataGroup, lost_at: Option<WallMs>, loss: &str) -> Option<Offer> {
        // The replica of a global service is restored only on its own node.
        if group.backup.is_none() || matches!(group.key.slot, Slot::Node(_)) {
            return None;
        }
        let last = self.data_groups.get(&group.key).and_then(|record| record.newest_backup());
        let backup = match (last.map(|backup| backup.time), lost_at) {
            (Some(time), Some(lost_at)) if time <= lost_at => {
                format!("its backup of {time}, made {} before {loss}", rounded(lost_at.0 - time.0))
            }
            (Some(time), _) => format!("its backup of {time}"),
            (None, _) if self.has_repository(group) => "its last backup".to_owned(),
            (None, _) => return None,
        };
        Some(Offer { command: self.command_for_group("restore", &group.key), backup })
    }

    /// Returns the least busy node that a restore would accept, or a placeholder.
    fn spare_host(&self, group: &DataGroup) -> &str {
        let arriving = Vec::from_iter(group.parts.iter().map(|(_, source)| source));
        let nodes = self.nodes.values();
        let fitting = nodes.filter(|node| self.switch_obstacles(group, &arriving, node).is_empty());
        let spare = fitting.min_by_key(|node| self.unfinished_on(&node.id).count());
        spare.map_or("NODE", |node| node.name.as_str())
    }
}

/// Rounds down to seconds, and from a minute on to minutes.
fn rounded(ms: u64) -> Millis {
    let unit = if ms < 60_000 { 1_000 } else { 60_000 };
    Millis(ms - ms % unit)
}
