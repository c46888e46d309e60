//! The revisions that may have changed data, so that earlier code no longer fits it.
//!
//! | a revision | has changed | the data from before is |
//! |---|---|---|
//! | whose new code has run | what that code could reach | in its backups |
//! | that is an undo | what it has replaced | in its retired copies |
//! | that has other images without such a record | what those could reach | nowhere |
//!
//! The last kind is from before feature level 10, follows revisions that the history has dropped, or is
//! a plain rollback that has brought undone code back.

use super::target_data::{Mounted, TargetData, mounted_by};
use crate::State;
use crate::rules::deploy::new_code::{Reach, has_same_image};
use jaco_model::data::DataSource;
use jaco_model::entity::RevisionRecord;
use jaco_model::local_backup::{Omission, OmissionReason};
use jaco_model::new_code::{DeployBackup, NewCode, NoBackup};
use jaco_model::{DeploymentName, Revision};
use std::collections::BTreeSet;

/// One row of the table.
#[derive(Debug)]
pub(super) struct Change<'a> {
    pub(super) record: &'a RevisionRecord,
    pub(super) kind: ChangeKind<'a>,
}

/// The kind of a [`Change`].
#[derive(Debug)]
pub(super) enum ChangeKind<'a> {
    Deploy(&'a NewCode),
    Undo,
    Unrecorded(Reach<'a>),
}

impl Change<'_> {
    pub(super) fn has_changed(&self, data: &TargetData) -> bool {
        match &self.kind {
            ChangeKind::Deploy(code) => {
                data.services().iter().any(|own| code.reached.contains(own))
            }
            ChangeKind::Undo => {
                self.replaced().any(|own| data.mounts.iter().any(|mounted| mounted.overlaps(&own)))
            }
            ChangeKind::Unrecorded(reach) => reach.has_group(&data.local.group),
        }
    }

    /// Does the same for data of `target` outside its groups. The record of a deploy cannot tell,
    /// because an upload may have been written only since.
    pub(super) fn has_changed_ungrouped(
        &self,
        state: &State,
        target: &RevisionRecord,
        source: &DataSource,
    ) -> bool {
        match &self.kind {
            ChangeKind::Deploy(code) => {
                let previous = state.revision(&target.spec.name, code.previous);
                let previous = previous.map_or(target, |record| &**record);
                Reach::of(&previous.spec, &self.record.spec, &code.services).has_ungrouped(source)
            }
            ChangeKind::Undo => false,
            ChangeKind::Unrecorded(reach) => reach.has_ungrouped(source),
        }
    }

    /// Returns the data that an undo has replaced, or that the revision of other code mounts.
    pub(super) fn mounts(&self, state: &State) -> Vec<Mounted> {
        match self.kind {
            ChangeKind::Undo => self.replaced().collect(),
            ChangeKind::Deploy(_) | ChangeKind::Unrecorded(_) => {
                mounted_by(state, &self.record.spec.name, self.record.number).unwrap_or_default()
            }
        }
    }

    /// Returns false if its backups or retired copies cannot have the data as a part of its own.
    pub(super) fn may_have_saved(&self, state: &State, mounted: &Mounted) -> bool {
        match self.kind {
            ChangeKind::Deploy(code) => mounted_by(state, &self.record.spec.name, code.previous)
                .is_none_or(|saved| saved.contains(mounted)),
            ChangeKind::Undo => self.replaced().any(|own| own == *mounted),
            ChangeKind::Unrecorded(_) => false,
        }
    }

    fn replaced(&self) -> impl Iterator<Item = Mounted> {
        self.record.replaced_data.iter().map(|own| Mounted::of(&own.part, &own.name))
    }

    /// Returns the reason for which the data may stay as it is.
    pub(super) fn harmless_omission(&self, data: &TargetData) -> Option<Omission> {
        let own = data.local.omission.as_ref();
        let mut reasons = own.into_iter().chain(self.omission_of(data));
        let reason = reasons.find(|reason| reason.is_harmless())?.clone();
        Some(Omission { services: data.services().to_vec(), reason })
    }

    /// Returns the reason why the backups of a deploy have left the data out.
    pub(super) fn omission_of(&self, data: &TargetData) -> Option<&OmissionReason> {
        let ChangeKind::Deploy(code) = self.kind else { return None };
        let of_nodes = code.backups.values().flat_map(|backup| match backup {
            DeployBackup::Stored { omissions, .. }
            | DeployBackup::Missing(NoBackup::Omitted(omissions)) => omissions.as_slice(),
            DeployBackup::Pending | DeployBackup::Missing(_) => &[],
        });
        let is_own = |omission: &&Omission| {
            !omission.reason.is_of_one_mount()
                && omission.services.iter().any(|service| data.services().contains(service))
        };
        code.omissions.iter().chain(of_nodes).find(is_own).map(|omission| &omission.reason)
    }
}

impl State {
    /// Returns the newest revision that has run new code, or is an undo.
    pub(crate) fn newest_data_change(&self, name: &DeploymentName) -> Option<&RevisionRecord> {
        self.revisions_of(name).rfind(|record| recorded_kind(record).is_some())
    }

    /// Returns the last revision before `record` whose code has run.
    pub(super) fn code_before(&self, record: &RevisionRecord) -> Revision {
        match &record.new_code {
            Some(code) => code.previous,
            None => self.code_before_undo(&record.spec.name, record.number),
        }
    }

    /// Does the same for an undo, whose revision need not exist yet.
    pub(super) fn code_before_undo(&self, name: &DeploymentName, undo: Revision) -> Revision {
        let number = Revision(undo.0.saturating_sub(1));
        let code = self.revision(name, number).and_then(|record| record.unrun_code());
        code.map_or(number, |code| code.previous)
    }
}

/// Returns the changes after `target`, oldest first.
pub(super) fn since<'a>(state: &'a State, target: &'a RevisionRecord) -> Vec<Change<'a>> {
    let later = state.revisions_of(&target.spec.name).filter(|own| own.number > target.number);
    let mut changes = Vec::new();
    let mut last_run = target;
    for record in later.filter(|record| has_run(record)) {
        if may_have_unrecorded_code(state, last_run, record) {
            let services = record.spec.services.keys();
            let new = services.filter(|service| !has_same_image(record, last_run, service));
            let new = BTreeSet::from_iter(new.cloned());
            let reach = Reach::of(&last_run.spec, &record.spec, &new);
            changes.push(Change { record, kind: ChangeKind::Unrecorded(reach) });
        }
        changes.extend(recorded_kind(record).map(|kind| Change { record, kind }));
        last_run = record;
    }
    changes
}

/// Returns false for a revision whose new code has never got a container.
pub(super) fn has_run(record: &RevisionRecord) -> bool {
    record.unrun_code().is_none()
}

pub(super) fn recorded_kind(record: &RevisionRecord) -> Option<ChangeKind<'_>> {
    match &record.new_code {
        Some(code) if code.has_run => Some(ChangeKind::Deploy(code)),
        Some(_) | None => record.is_undo().then_some(ChangeKind::Undo),
    }
}

fn may_have_unrecorded_code(
    state: &State,
    last_run: &RevisionRecord,
    record: &RevisionRecord,
) -> bool {
    if let Some(code) = &record.new_code {
        return code.previous > last_run.number;
    }
    let name = &record.spec.name;
    let mut between = last_run.number.0 + 1..record.number.0;
    if between.any(|number| state.revision(name, Revision(number)).is_none()) {
        return true;
    }
    let Some(restored) = record.restored_from else { return true };
    let has_undone_it = |undo: &RevisionRecord| {
        undo.is_undo()
            && undo.restored_from < Some(restored)
            && restored < undo.number
            && undo.number < record.number
    };
    !record.is_undo() && state.revisions_of(name).any(has_undone_it)
}
