//! Makes, confirms and ends the sync record by which a group is in sync (ADR 0102).
//!
//! | the sync record | follows |
//! |---|---|
//! | is made | the source's `Wanted`, while a promotion could follow |
//! | is held | the source's `Held` with its number |
//! | ends | the source's `Withdrawn` with its number, unless that node is down |
//! | ends | another standby, primary or service; damaged WAL; a rescue or restore of the cluster |
//!
//! Its end never loses a commit, because no switch in sync can follow it.
//!
//! Tested by the scheduler's `tests/scheduler/standbys/sync.rs`.

use super::standbys;
use crate::apply::{Tx, events};
use crate::injected_bugs::{InjectedBug, is_injected};
use crate::rules::data::data_group::DataGroup;
use jaco_model::command::SyncReport;
use jaco_model::entity::{DataOperation, GroupKey, OutOfSync, StandbySync, SyncRecord};
use jaco_model::{InstanceId, NodeId, WallMs};

pub(super) fn on_report(tx: &mut Tx<'_>, node: &NodeId, key: &GroupKey, report: &SyncReport) {
    let Some(group) = tx.state.group(key) else { return };
    if group.node.as_ref() != Some(node) {
        return;
    }
    let present = tx.state.sync_record(key).map(|record| record.number);
    let is_present = |number: &u64| {
        present
            .is_some_and(|own| own == *number || is_injected(InjectedBug::SyncReportWithoutNumber))
    };
    match report {
        // It may arrive after the announcement of the shutdown.
        SyncReport::LastPoint { number } if is_present(number) => {
            change_record(tx, key, |record| record.has_last_point = true);
        }
        // A promotion may count on the sync record that the node had at its loss.
        _ if !tx.state.is_alive(node) => {}
        SyncReport::Wanted { standby, server } if present.is_none() => {
            make_record(tx, &group, *standby, server);
        }
        SyncReport::Held { number } if is_present(number) => enter(tx, key),
        SyncReport::Withdrawn { number, reason } if is_present(number) => {
            leave(tx, key, reason.clone());
        }
        SyncReport::Hindered { reason } if group.wants_sync() && !tx.state.is_in_sync(key) => {
            change(tx, key, |sync| sync.reason = Some(reason.clone()));
        }
        _ => {}
    }
}

fn make_record(tx: &mut Tx<'_>, group: &DataGroup, standby: u64, server: &InstanceId) {
    if tx.state.why_no_sync(group).is_some() || tx.state.lost_primary(group).is_some() {
        return;
    }
    let Some(instance) = tx.state.instances.get(server) else { return };
    let is_own =
        instance.deployment == group.key.deployment && group.node.as_ref() == Some(&instance.node);
    let record = SyncRecord {
        number: tx.index,
        standby,
        server: server.clone(),
        service: instance.service.clone(),
        is_held: false,
        has_last_point: false,
        has_fresh_files: false,
        has_old_files: false,
    };
    if is_own && why_void(tx, group, &record).is_none() {
        change(tx, &group.key, |sync| sync.record = Some(record));
    }
}

fn enter(tx: &mut Tx<'_>, key: &GroupKey) {
    if tx.state.is_in_sync(key) {
        return;
    }
    let now = tx.now;
    change_record(tx, key, |record| record.is_held = true);
    change(tx, key, |sync| {
        sync.has_been_in_sync = true;
        sync.since = Some(now);
        sync.reason = None;
    });
    events::sync_entered(tx, key);
}

/// Ends the sync record of a group, if it has one.
pub(super) fn leave(tx: &mut Tx<'_>, key: &GroupKey, reason: OutOfSync) {
    let Some(was_held) = tx.state.sync_record(key).map(|record| record.is_held) else { return };
    if was_held {
        let now = tx.now;
        events::sync_left(tx, key, &reason);
        change(tx, key, |sync| sync.since = Some(now));
    }
    change(tx, key, |sync| {
        sync.record = None;
        sync.reason = Some(reason);
    });
}

/// Records that the standby's files were fresh, unless the report is about an earlier loss.
pub(super) fn on_fresh_files(tx: &mut Tx<'_>, key: &GroupKey, lost_since: WallMs) {
    if is_present_loss(tx, key, lost_since) {
        change_record(tx, key, |record| record.has_fresh_files = true);
    }
}

/// Records that they were not, on the same condition.
pub(super) fn on_old_files(tx: &mut Tx<'_>, key: &GroupKey, lost_since: WallMs) {
    if is_present_loss(tx, key, lost_since) {
        change_record(tx, key, |record| record.has_old_files = true);
    }
}

fn is_present_loss(tx: &Tx<'_>, key: &GroupKey, lost_since: WallMs) -> bool {
    let Some(standby) = tx.state.standbys.get(key) else { return false };
    let source = standby.whole().and_then(|place| tx.state.nodes.get(&place.source));
    source.and_then(|source| source.down_since()).or(standby.halted_since) == Some(lost_since)
}

/// Forgets the last recovery point of a node that is up again, because its services may write anew.
pub(super) fn on_source_return(tx: &mut Tx<'_>, key: &GroupKey) {
    change_record(tx, key, |record| record.has_last_point = false);
}

pub(super) fn on_switch(tx: &mut Tx<'_>, operation: &DataOperation) {
    let key = &operation.group;
    leave(tx, key, OutOfSync::NewStandby);
    let answers_loss = operation.as_promotion().is_some_and(|work| work.lost.is_some());
    if answers_loss && tx.state.group(key).as_ref().is_some_and(DataGroup::wants_sync) {
        let now = tx.now;
        change(tx, key, |sync| sync.promoted_at = Some(now));
    }
}

/// Ends all sync records, because their withdrawals may be among the entries that are lost.
pub(super) fn on_recovery(tx: &mut Tx<'_>) {
    for key in tx.state.standbys.clone().keys() {
        leave(tx, key, OutOfSync::Recovered);
    }
}

/// Keeps the sync record in line with its group and its standby.
pub(super) fn reconcile(tx: &mut Tx<'_>, group: &DataGroup) {
    let key = &group.key;
    if let Some(record) = tx.state.sync_record(key) {
        if let Some(reason) = why_void(tx, group, record) {
            leave(tx, key, reason);
        } else if record.has_report_on_files() && tx.state.lost_primary(group).is_none() {
            change_record(tx, key, |record| {
                record.has_fresh_files = false;
                record.has_old_files = false;
            });
        }
    }
    let now = tx.now;
    change(tx, key, |sync| {
        if group.wants_sync() {
            sync.since.get_or_insert(now);
        } else if sync.record.is_none() {
            *sync = StandbySync::NONE;
        }
    });
}

fn why_void(tx: &Tx<'_>, group: &DataGroup, record: &SyncRecord) -> Option<OutOfSync> {
    if tx.state.whole_standby(&group.key).is_none_or(|place| place.id != record.standby) {
        return Some(OutOfSync::NewStandby);
    }
    // The sync record would not bar the start of a server under another name.
    if !group.services.contains(&record.service) {
        return Some(OutOfSync::ServerStart);
    }
    None
}

fn change_record(tx: &mut Tx<'_>, key: &GroupKey, edit: impl FnOnce(&mut SyncRecord)) {
    change(tx, key, |sync| {
        if let Some(record) = &mut sync.record {
            edit(record);
        }
    });
}

fn change(tx: &mut Tx<'_>, key: &GroupKey, edit: impl FnOnce(&mut StandbySync)) {
    let Some(mut standby) = standbys::record(tx.state, key) else { return };
    edit(&mut standby.sync);
    standbys::store(tx, standby);
}
