//! Finds the earlier data of one group.
//!
//! A group has one operation, and so one source: that of the earliest change to any of its data. The
//! backup of a deploy has all data of its node, also that which only a later deploy has reached.

use super::changes::{Change, ChangeKind};
use super::target_data::{Mounted, TargetData};
use super::{Changed, Origin, ReturningGroup, ReturningPart, refusals};
use crate::{DataGroup, State};
use jaco_model::catalog::Selection;
use jaco_model::data::DataSource;
use jaco_model::entity::{Backup, Part, PartKind, RevisionRecord, Slot};
use jaco_model::local_backup::OmissionReason;
use jaco_model::name::replica_in;
use jaco_model::new_code::{DeployBackup, NewCode};
use jaco_model::{Fault, NodeId, ServiceName};

/// Returns what a group of the current revision gets back, or `None` if it needs nothing.
pub(super) fn find(
    state: &State,
    target: &RevisionRecord,
    group: DataGroup,
    wanted: &[Changed<'_>],
    changes: &[Change<'_>],
) -> Result<Option<ReturningGroup>, Fault> {
    let earliest = wanted.iter().min_by_key(|(_, change)| {
        // Unrecorded code has come before the recorded change of the same revision.
        (change.record.number, !matches!(change.kind, ChangeKind::Unrecorded(_)))
    });
    let Some(&(data, change)) = earliest else { return Ok(None) };
    let node = match &group.node {
        Some(node) if state.is_alive(node) => node.clone(),
        Some(_) | None => return Err(refusals::group_unreachable(state, &group)),
    };
    let search = Search { state, target, change, group, node };
    let found = match change.kind {
        ChangeKind::Deploy(code) if code.previous >= target.number => {
            search.in_backups(code, wanted).map(Some)
        }
        ChangeKind::Deploy(_) => Err(search.no_backup(data, "it is older than that code")),
        ChangeKind::Undo => search.in_retired_copies(wanted),
        ChangeKind::Unrecorded(_) => {
            Err(search.no_backup(data, "none was asked for, or it is too old"))
        }
    }?;
    for (data, _) in wanted {
        search.check_saved(data, changes)?;
    }
    Ok(found)
}

/// The search for a group's data from before one change.
struct Search<'a> {
    state: &'a State,
    target: &'a RevisionRecord,
    change: &'a Change<'a>,
    group: DataGroup,
    /// The node of the group.
    node: NodeId,
}

impl Search<'_> {
    fn in_backups(&self, code: &NewCode, wanted: &[Changed<'_>]) -> Result<ReturningGroup, Fault> {
        let stored = self.stored_backups(code);
        let mut used: Option<&(&NodeId, Backup)> = None;
        let mut parts = Vec::new();
        for (data, _) in wanted {
            // Replicas have been added since, and one backup must not fill the data of several.
            if let Some(reason @ OmissionReason::PerReplica) = &data.local.omission {
                return Err(self.no_backup(data, &reason.to_string()));
            }
            let found = stored.iter().find_map(|candidate| {
                let own = self.parts_in(code, candidate, data);
                (!own.is_empty()).then_some((candidate, own))
            });
            let Some((candidate, own)) = found else {
                return Err(self.no_backup(data, &self.reason_for_lack(code, data, stored.len())));
            };
            if used.is_some_and(|earlier| earlier.0 != candidate.0) {
                return Err(refusals::several_instants(&self.group));
            }
            used = Some(candidate);
            parts.extend(own);
        }
        let (holder, backup) = used.expect("the caller wants some data");
        if !self.state.is_alive(holder) {
            return Err(refusals::source_unreachable(self.state, &self.group, holder));
        }
        let mut backup = backup.clone();
        let services = wanted.iter().flat_map(|(data, _)| data.services()).cloned().collect();
        backup.contents.narrow(&Selection { services, ..Selection::default() });
        backup.contents.parts = parts.iter().map(|own| own.saved.clone()).collect();
        Ok(ReturningGroup {
            group: self.group.clone(),
            member: self.only_member(&parts),
            node: self.node.clone(),
            time: backup.time,
            parts,
            origin: Origin::Backup(Box::new(backup)),
            written_by: code.previous,
        })
    }

    /// Rejects a changed volume or directory that was no mount when the data was saved. The rest of its
    /// group would return without it.
    fn check_saved(&self, data: &TargetData, changes: &[Change<'_>]) -> Result<(), Fault> {
        let named = data.mounts.iter().filter(|mounted| matches!(mounted, Mounted::Named(_)));
        for mounted in named.filter(|mounted| mounted.is_in(&self.group)) {
            if !self.change.may_have_saved(self.state, mounted)
                && data.first_change_of(self.state, mounted, changes).is_some()
            {
                let reason = format!("{mounted} was not saved as a mount of its own");
                return Err(self.no_backup(data, &reason));
            }
        }
        Ok(())
    }

    /// Returns the backups of a deploy that their nodes still have.
    fn stored_backups<'c>(&self, code: &'c NewCode) -> Vec<(&'c NodeId, Backup)> {
        let mut stored = Vec::new();
        for (node, outcome) in &code.backups {
            let DeployBackup::Stored { id, time, .. } = outcome else { continue };
            let repositories = self.state.local_repositories_of(&self.group.key.deployment);
            let own = repositories.filter(|repository| repository.key.node == *node);
            let mut backups = own.flat_map(|repository| &repository.backups);
            // A later backup of unchanged files has the same id.
            if let Some(local) = backups.find(|local| local.backup.id == *id) {
                stored.push((node, Backup { time: *time, ..local.backup.clone() }));
            }
        }
        stored
    }

    /// Returns the parts of a backup that are of both `data` and the group.
    fn parts_in(
        &self,
        code: &NewCode,
        (holder, backup): &(&NodeId, Backup),
        data: &TargetData,
    ) -> Vec<ReturningPart> {
        let previous = self.state.revision(&self.group.key.deployment, code.previous);
        let saved_in = previous.map_or(self.target, |record| &**record);
        let slot = &data.local.group.key.slot;
        let destination = |saved: &Part| {
            if saved.kind == PartKind::Anonymous {
                let is_own = data.services().contains(&saved.service);
                return if is_own { self.anonymous_destination(saved) } else { None };
            }
            let name = self.state.source_of(saved_in, saved, slot, Some(*holder))?.copy_name(saved);
            let found =
                self.group.parts.iter().find(|(part, source)| source.copy_name(part) == name);
            if data.mounts.contains(&Mounted::Named(name)) { found.cloned() } else { None }
        };
        let returning = |saved: &Part| {
            let (part, source) = destination(saved)?;
            Some(ReturningPart { saved: saved.clone(), part, source })
        };
        backup.contents.parts.iter().filter_map(returning).collect()
    }

    /// The volume returns to its own path, whatever the current revision mounts there.
    fn anonymous_destination(&self, saved: &Part) -> Option<(Part, DataSource)> {
        let DataGroup { key, services, parts, .. } = &self.group;
        if !services.contains(&saved.service) {
            return None;
        }
        let replica = key.replica_of(&Slot::Index(saved.replica));
        let part = Part { replica, ..saved.clone() };
        let declared = parts.iter().find(|(own, _)| *own == part).cloned();
        declared.or_else(|| {
            let owner = replica_in(&key.deployment, &saved.service, &key.slot_of(replica));
            Some((part, DataSource::Anonymous(owner)))
        })
    }

    /// Returns the reason why none of the `n_stored` backups has the data, as a clause after "because".
    fn reason_for_lack(&self, code: &NewCode, data: &TargetData, n_stored: usize) -> String {
        if let Some(reason) = self.change.omission_of(data) {
            return reason.to_string();
        }
        let all = || code.backups.values();
        let missing = |outcome: &DeployBackup| match outcome {
            DeployBackup::Missing(reason) => Some(reason.to_string()),
            DeployBackup::Pending | DeployBackup::Stored { .. } => None,
        };
        if let Some(reason) = code.backups.get(&self.node).and_then(missing) {
            return reason;
        }
        if all().filter(|outcome| matches!(outcome, DeployBackup::Stored { .. })).count() > n_stored
        {
            return "it has expired, or was removed for lack of space".to_owned();
        }
        all().find_map(missing).unwrap_or_else(|| "its host has not found that data".to_owned())
    }

    fn in_retired_copies(&self, wanted: &[Changed<'_>]) -> Result<Option<ReturningGroup>, Fault> {
        let Search { state, change, group, .. } = self;
        let record = change.record;
        if wanted.iter().any(|(_, first)| first.record.number != record.number) {
            return Err(refusals::several_instants(group));
        }
        let mut keys = Vec::new();
        let mut parts = Vec::new();
        for replaced in &record.replaced_data {
            let Some(retired) = &replaced.retired else { continue };
            if !Mounted::of(&replaced.part, &replaced.name).is_in(group) {
                continue;
            }
            let copy = state.copies_retired_by(record).find(|copy| copy.key == retired.key);
            let Some((part, source)) = copy.and_then(|copy| group.part_of(copy)) else {
                return Err(refusals::copies_gone(state, group, record));
            };
            keys.push(retired.key.clone());
            parts.push(ReturningPart { saved: replaced.part.clone(), part, source });
        }
        let Some(node) = keys.first().map(|key| key.node.clone()) else { return Ok(None) };
        if !state.is_alive(&node) {
            return Err(refusals::source_unreachable(state, group, &node));
        }
        // The members of a project's group change their node together.
        let member = if node == self.node { self.only_member(&parts) } else { None };
        Ok(Some(ReturningGroup {
            group: group.clone(),
            member,
            node,
            time: record.applied_at,
            parts,
            origin: Origin::Copies(keys),
            written_by: state.code_before(record),
        }))
    }

    /// Returns the member of a project's group whose subgroup has all the parts.
    fn only_member(&self, parts: &[ReturningPart]) -> Option<ServiceName> {
        let member = self.group.key.member(&parts.first()?.part.service)?;
        let services = self.state.subgroup(&self.group, member).services;
        parts.iter().all(|own| services.contains(&own.part.service)).then(|| member.clone())
    }

    fn no_backup(&self, data: &TargetData, reason: &str) -> Fault {
        refusals::no_backup(self.state, &self.group, data, self.change.record, reason)
    }
}
