//! Chooses the revision and the data to which `rollback --restore-data` returns (ADR 0135).
//!
//! Each piece of the target revision's data returns to the instant before the first later revision that
//! has changed it. Data that none has changed stays as it is, and so does data that the target lacks.
//!
//! | file | job |
//! |---|---|
//! | `changes` | finds the revisions that have changed data |
//! | `discarded` | finds the revisions that an undo has taken away, which no hint offers |
//! | `target_data` | identifies the target's data in the groups of other revisions |
//! | `sources` | takes a group's data from a backup, or from retired copies |
//! | `other_code` | finds the services that must stop, and the nodes that cannot stop them |
//! | `refusals` | words what cannot be undone, and the nearest thing that can |
//! | `advice` | names the command after a failure, and in the history |
//!
//! Tested by the scheduler's `tests/scheduler/undo.rs`.

mod advice;
mod changes;
mod discarded;
mod other_code;
mod refusals;
mod sources;
mod target_data;

use crate::{DataGroup, State};
use changes::Change;
use jaco_model::data::DataSource;
use jaco_model::entity::{Backup, CopyKey, Part, RevisionRecord, Role, VolumeCopy};
use jaco_model::local_backup::Omission;
use jaco_model::spec::DeploymentSpec;
use jaco_model::undo::{UndoChoice, UndoSource};
use jaco_model::{DeploymentName, Fault, NodeId, Revision, ServiceName, WallMs};
use std::collections::BTreeSet;
use target_data::TargetData;

/// The plan of an undo.
#[derive(Clone, Debug)]
pub struct WayBack {
    /// The revision whose code returns.
    pub to: Revision,
    /// As in [`UndoChoice`].
    pub newest_change: Revision,
    /// Never empty.
    pub groups: Vec<ReturningGroup>,
    /// The data that the undone code could reach, and that needs no backup.
    pub staying: Vec<Omission>,
    /// The services that must not run from before the switch until after it.
    pub locked_services: BTreeSet<ServiceName>,
}

/// A group of the current revision that gets earlier data.
#[derive(Clone, Debug)]
pub struct ReturningGroup {
    pub group: DataGroup,
    /// In a project's group: only the data of this service and of those that share it returns.
    pub member: Option<ServiceName>,
    /// The node that has the data afterwards.
    pub node: NodeId,
    /// The instant of that data.
    pub time: WallMs,
    pub parts: Vec<ReturningPart>,
    pub(crate) origin: Origin,
    /// The revision whose code has last run on that data.
    pub(crate) written_by: Revision,
}

/// A volume or host directory that gets earlier data.
#[derive(Clone, Debug)]
pub struct ReturningPart {
    /// As the backup or the retired copy has it.
    pub saved: Part,
    /// As the current revision mounts it.
    pub part: Part,
    pub source: DataSource,
}

/// The place from which the data of a [`ReturningGroup`] comes.
#[derive(Clone, Debug)]
pub(crate) enum Origin {
    /// A local backup, narrowed to the parts.
    Backup(Box<Backup>),
    Copies(Vec<CopyKey>),
}

impl WayBack {
    /// Returns the form in which a command carries it.
    pub fn choice(&self) -> UndoChoice {
        let source = |returning: &ReturningGroup| match &returning.origin {
            Origin::Backup(backup) => UndoSource::Backup(backup.id.clone()),
            Origin::Copies(keys) => UndoSource::Copies(keys.clone()),
        };
        let sources = self.groups.iter().map(|own| (own.group.key.clone(), source(own)));
        UndoChoice { newest_change: self.newest_change, sources: sources.collect() }
    }

    /// Returns the secrets that the `restored` spec mounts with a later value than the data has known.
    pub fn rotated_secrets(&self, state: &State, restored: &DeploymentSpec) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for ReturningGroup { written_by, time, .. } in &self.groups {
            let record = state.revision(&restored.name, *written_by);
            if let Some(earlier) = record.or(state.revision(&restored.name, self.to)) {
                names.extend(state.secrets_rotated_since(&earlier.spec, *time, restored));
            }
        }
        names
    }
}

impl State {
    /// Plans the undo of all revisions after `to`, or else of the newest one that has changed data.
    ///
    /// # Errors
    /// Refuses if any data that must return cannot. The hint has the nearest thing that is possible.
    pub fn way_back(&self, name: &DeploymentName, to: Option<Revision>) -> Result<WayBack, Fault> {
        let to = to.or_else(|| Some(self.code_before(self.newest_data_change(name)?)));
        let to = to.ok_or_else(|| refusals::no_deploy(name))?;
        choose(self, name, to).map_err(|fault| refusals::with_ways_on(self, name, to, fault))
    }

    /// Returns true if `rollback --restore-data` means an undo, and not the way back from an upgrade of
    /// PostgreSQL.
    pub fn has_change_to_undo(&self, name: &DeploymentName, to: Option<Revision>) -> bool {
        self.newest_data_change(name).is_some_and(|newest| {
            let to = to.unwrap_or_else(|| self.code_before(newest));
            to < newest.number && !self.is_before_upgrade(name, to)
        })
    }

    /// Returns true if the current revision is an undo to `to`, and still has the data that it has brought.
    pub fn has_returned_to(&self, name: &DeploymentName, to: Revision) -> bool {
        let Some(current) = self.current(name) else { return false };
        let is_later =
            |copy: &VolumeCopy| copy.role == Role::Primary && copy.changed_at > current.applied_at;
        current.is_undo()
            && current.restored_from == Some(to)
            && !current.replaced_data.iter().any(|own| self.copies_named(&own.name).any(is_later))
    }

    /// Returns the oldest revision that an automatic rollback may restore. An earlier one is code for
    /// other data.
    pub fn oldest_revision_for_data(&self, name: &DeploymentName) -> Option<Revision> {
        let undo = self.revisions_of(name).rfind(|record| record.is_undo());
        self.deployments.get(name)?.data_changed_in.max(undo.map(|record| record.number))
    }

    /// Returns true if a switch to other data has made this revision.
    pub fn has_begun_with_switch(&self, name: &DeploymentName, number: Revision) -> bool {
        self.deployments.get(name).is_some_and(|own| own.data_changed_in == Some(number))
            || self.revision(name, number).is_some_and(|record| record.is_undo())
    }

    /// Returns true for a primary that an undo has brought back in place of nothing, as when the undone
    /// image had its `VOLUME` at another path.
    pub(crate) fn is_added_by_undo(&self, primary: &VolumeCopy) -> bool {
        let records = self.revisions_of(&primary.group.deployment);
        let of_switch = records.filter(|record| record.applied_at == primary.changed_at);
        let mut parts = of_switch.flat_map(|record| &record.replaced_data);
        parts.any(|part| part.name == primary.key.name && part.retired.is_none())
    }

    /// Returns the undos that the history must keep: one with retired copies, with the code that those fit,
    /// and the newest one while a rollout could fall back behind it.
    pub(crate) fn needed_undos(&self, name: &DeploymentName) -> BTreeSet<Revision> {
        let undos = Vec::from_iter(self.revisions_of(name).filter(|record| record.is_undo()));
        let mut needed = BTreeSet::new();
        for record in &undos {
            if self.copies_retired_by(record).next().is_some() {
                needed.extend([record.number, self.code_before(record)]);
            }
        }
        if let Some(newest) = undos.last() {
            let mut rollouts = self.rollouts.values().filter(|own| own.deployment == *name);
            if rollouts.any(|rollout| rollout.from.unwrap_or(rollout.to) < newest.number) {
                needed.insert(newest.number);
            }
        }
        needed
    }

    /// Returns the copies that are still as an undo has retired them.
    fn copies_retired_by<'a>(
        &'a self,
        record: &'a RevisionRecord,
    ) -> impl Iterator<Item = &'a VolumeCopy> {
        record.replaced_data.iter().filter_map(|replaced| {
            let retired = replaced.retired.as_ref()?;
            let copy = self.volume_copies.get(&retired.key)?;
            // The key and the epoch of an original return with the next volume of that name.
            let is_same = copy.epoch == retired.epoch && copy.data_as_of == record.applied_at;
            (copy.is_retired_by_undo && is_same).then_some(&**copy)
        })
    }

    fn is_before_upgrade(&self, name: &DeploymentName, number: Revision) -> bool {
        let changed_in = self.deployments.get(name).and_then(|own| own.data_changed_in);
        changed_in.is_some_and(|changed_in| number < changed_in)
    }
}

/// Like [`State::way_back`], without the search for alternatives.
fn choose(state: &State, name: &DeploymentName, to: Revision) -> Result<WayBack, Fault> {
    let target = state.revision(name, to).ok_or_else(|| refusals::not_kept(name, to))?;
    if state.is_before_upgrade(name, to) {
        return Err(refusals::before_upgrade(to));
    }
    if !changes::has_run(target) {
        return Err(refusals::never_ran(to));
    }
    let newest = state.newest_data_change(name).filter(|newest| newest.number > to);
    let newest_change = newest.ok_or_else(|| refusals::unchanged(to))?.number;

    let data = target_data::of(state, target);
    let changes = changes::since(state, target);
    let groups = state.groups_of(name);
    let mut staying = staying_ungrouped(state, target, &changes)?;
    let mut changed = Vec::new();
    for own in &data {
        let Some(first) = changes.iter().find(|change| change.has_changed(own)) else { continue };
        if let Some(omission) = first.harmless_omission(own) {
            add_once(&mut staying, omission);
        } else {
            own.check_still_mounted(state, target, &groups, &changes)?;
            changed.push((own, first));
        }
    }

    let mut returning = Vec::new();
    let mut locked_services = other_code::services(state, target, &changes);
    for group in groups {
        let wanted = Vec::from_iter(changed.iter().copied().filter(|(own, _)| own.is_in(&group)));
        let Some(own) = sources::find(state, target, group, &wanted, &changes)? else { continue };
        let stopped = state.stopped_by_restore(&own.group, own.member.as_ref(), &own.node);
        locked_services.extend(stopped.services);
        locked_services.extend(wanted.iter().flat_map(|(data, _)| data.services()).cloned());
        returning.push(own);
    }
    if returning.is_empty() {
        return Err(refusals::nothing_returns(to, &staying));
    }
    state.check_other_code_can_stop(target)?;
    Ok(WayBack { to, newest_change, groups: returning, staying, locked_services })
}

/// Returns the changed data outside the groups, none of which can return. Fails if some is lasting data.
fn staying_ungrouped(
    state: &State,
    target: &RevisionRecord,
    changes: &[Change<'_>],
) -> Result<Vec<Omission>, Fault> {
    let name = &target.spec.name;
    let earlier = state.at_revision(name, target.number);
    let mut staying = Vec::new();
    for data in earlier.iter().flat_map(|earlier| earlier.ungrouped_data(name)) {
        let first =
            changes.iter().find(|change| change.has_changed_ungrouped(state, target, &data.source));
        let Some(first) = first else { continue };
        if !data.omission.reason.is_harmless() {
            return Err(refusals::ungrouped(first.record, &data.omission));
        }
        add_once(&mut staying, data.omission);
    }
    Ok(staying)
}

/// Each replica and each mount of a service may have the same omission.
fn add_once(omissions: &mut Vec<Omission>, omission: Omission) {
    if !omissions.contains(&omission) {
        omissions.push(omission);
    }
}

/// Data of the target revision, with the first later revision that has changed it.
type Changed<'a> = (&'a TargetData, &'a Change<'a>);
