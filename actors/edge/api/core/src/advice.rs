//! Decides what a cluster lacks for production: voters, alert channels, backups, standbys, an entry and
//! a heartbeat.
//!
//! A topic is fine only if the facts prove it. Facts that the caller may not read, or that a node
//! has not sent, make it "not checked". Tested by the scripts in `testdata/advice`.

mod alerts;
mod cluster_backup;
mod data_backups;
mod entry;
mod heartbeat;
mod logs;
mod reboot;
mod standbys;
mod sync;
#[cfg(test)]
mod tests;
mod voters;

pub use logs::log_drivers_request;

use crate::LogDrivers;
use crate::standbys::sync::SyncReading;
use jaco_endpoints::view::{Advice, AdviceResult, AdviceTopic, BackupRow};
use jaco_model::entity::GroupKey;
use jaco_model::{NodeId, WallMs};
use jaco_state::{DataGroup, State};
use std::collections::{BTreeMap, BTreeSet};

/// The name that the remedies give to a new backup target.
const NEW_TARGET: &str = "offsite";

/// The facts that are not in the state.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    pub now: WallMs,
    /// The nodes that the responding node cannot reach.
    pub suspects: BTreeSet<NodeId>,
    /// The responding node follows no leader, so its state may be out of date.
    pub lacks_leader: bool,
    /// The alert channels of each node that has answered.
    pub channels: BTreeMap<NodeId, Channels>,
    /// The log drivers of each node that has answered.
    pub log_drivers: BTreeMap<NodeId, LogDrivers>,
    /// The reason of each node whose host wants a reboot.
    pub reboot_reasons: BTreeMap<NodeId, String>,
    /// The nodes that back up the cluster on a schedule.
    pub schedules: Vec<BackupRow>,
    /// The figures of each group in sync whose node has answered.
    pub sync: BTreeMap<GroupKey, SyncReading>,
}

/// The names of a node's alert channels.
#[derive(Clone, Debug, Default)]
pub struct Channels {
    pub usable: BTreeSet<String>,
    /// Those with a file that the node cannot read.
    pub unreadable: BTreeSet<String>,
}

/// Returns the findings of all topics. `state` is the part that the caller may read.
pub fn advise(state: &State, observed: &Observed) -> Vec<Advice> {
    let mut advice = vec![voters::advise(state, &observed.suspects)];
    advice.extend(alerts::advise(state, &observed.channels));
    advice.extend(data_backups::advise(state, observed.now));
    advice.push(cluster_backup::advise(state, &observed.schedules, observed.now));
    advice.extend(standbys::advise(state));
    advice.extend(sync::advise(state, &observed.sync));
    advice.push(entry::advise(state, observed.now));
    advice.extend(logs::advise(state, &observed.log_drivers));
    advice.push(heartbeat::advise(state));
    advice.extend(reboot::advise(state, &observed.reboot_reasons));
    if observed.lacks_leader {
        return advice.into_iter().map(without_leader).collect();
    }
    advice
}

/// Withdraws a good finding that takes a leader and a current state.
fn without_leader(advice: Advice) -> Advice {
    if !matches!(advice.result, AdviceResult::Fine | AdviceResult::Notice) {
        return advice;
    }
    let question = match advice.topic {
        AdviceTopic::Voters => "the cluster can afford to lose a voter",
        AdviceTopic::Standbys => "a standby could take over",
        AdviceTopic::Entry => "visitors are led to a working node",
        AdviceTopic::Heartbeat => "a heartbeat is sent",
        _ => return advice,
    };
    let message = format!("Without a leader, this node cannot tell whether {question}.");
    Advice::not_checked(advice.topic, message)
}

/// Returns the name of a target that takes backups, if the caller sees one.
fn writable_target(state: &State) -> Option<&str> {
    let mut names = state.backup_targets.keys().map(String::as_str);
    names.find(|name| state.check_target_writable(name).is_ok())
}

/// Appends the step that adds [`NEW_TARGET`], unless the cluster has a target for backups.
fn with_target_step(advice: Advice, state: &State) -> Advice {
    if writable_target(state).is_some() {
        return advice;
    }
    let command =
        format!("jaco volume target add {NEW_TARGET} sftp://USER@HOST/PATH --identity KEY_FILE");
    advice
        .step("Add a place for backups outside the cluster, on an SFTP server or in S3", [command])
}

/// Returns true if a group should get its `standby` or `backup` from the top-level `x-jaco`. That
/// would be refused while other services have keys of their own.
fn suits_project_keys(state: &State, group: &DataGroup) -> bool {
    let Some(record) = state.current(&group.key.deployment) else { return false };
    if record.spec.project_data.is_some() {
        return group.key.is_project();
    }
    let mut services = record.spec.services.values();
    services.all(|own| own.backup.is_none() && own.standby.is_none() && own.capture.is_none())
}
