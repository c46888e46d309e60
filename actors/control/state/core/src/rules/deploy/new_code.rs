//! The revisions that bring new code, and the containers that wait for their backups (ADR 0135).
//!
//! | the code of an instance | its container |
//! |---|---|
//! | has run before, or needs no backup | never waits |
//! | is new, and the current revision has pending backups | waits for those |
//! | is new, and a later revision has dropped it before its backups | waits until it is retired |
//! | is new, and its deployment is being deleted | waits until it is retired |
//!
//! Tested by `tests/state/data/new_code.rs`.

mod reach;

pub(crate) use reach::Reach;

use crate::State;
use jaco_model::entity::{Deployment, Instance, RevisionRecord, RevisionStatus};
use jaco_model::local_backup::LOCAL_KEPT;
use jaco_model::new_code::{DeployBackup, NewCode, NoBackup};
use jaco_model::{DeploymentName, NodeId, Revision, ServiceName, WallMs};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The number of deploys that have run and whose backups stay.
const DEPLOYS_KEPT: usize = 3;

/// A revision with its new code.
pub(crate) type Deploy<'a> = (&'a RevisionRecord, &'a NewCode);

impl State {
    /// Returns a copy of the state in which a kept revision is current. It serves queries only.
    pub fn at_revision(&self, name: &DeploymentName, revision: Revision) -> Option<State> {
        self.revision(name, revision)?;
        let deployment = Deployment { revision, ..Deployment::clone(self.deployments.get(name)?) };
        let mut earlier = self.clone();
        earlier.deployments.insert(name.clone(), Arc::new(deployment));
        Some(earlier)
    }

    /// Returns the requests for which new code waits on a node's backup.
    pub fn pending_deploy_backups(&self, node: &NodeId) -> Vec<(&DeploymentName, &NewCode)> {
        let names = self.deployments.keys();
        let pending = names.filter_map(|name| Some((name, self.pending_code(name)?)));
        pending.filter(|(_, code)| code.backups.get(node) == Some(&DeployBackup::Pending)).collect()
    }

    /// Returns the new code of the current revision while it has pending backups. No other revision has any.
    pub fn pending_code(&self, name: &DeploymentName) -> Option<&NewCode> {
        self.current(name)?.pending_code()
    }

    /// Returns true while an instance may neither get a container nor start one for the first time.
    pub fn awaits_deploy_backups(&self, instance: &Instance) -> bool {
        let name = &instance.deployment;
        let Some((record, code)) = self.unrun_code_of(instance) else { return false };
        let Some(current) = self.current(name) else { return false };
        let superseded = DeployBackup::Missing(NoBackup::Superseded);
        let is_dropped = code.backups.values().any(|backup| *backup == superseded)
            && instance.revision <= record.number
            && current.hashes.get(&instance.service) != record.hashes.get(&instance.service);
        let is_deleted = self.live_spec(name).is_none() && !code.is_skipped();
        self.pending_code(name).is_some() || is_dropped || is_deleted
    }

    /// Returns true if the state must have the container of an instance before its first start. A later
    /// revision would otherwise take a backup with the writes of this code for one from before it.
    pub fn must_record_container(&self, instance: &Instance) -> bool {
        self.unrun_code_of(instance).is_some_and(|(_, code)| !code.is_skipped())
    }

    /// Returns the deploy that has brought the code of an instance, unless that has run.
    pub(crate) fn unrun_code_of(&self, instance: &Instance) -> Option<Deploy<'_>> {
        let Instance { deployment: name, service, .. } = instance;
        let own = self.revision(name, instance.revision)?;
        let has_brought = |(record, code): &Deploy<'_>| {
            if !code.services.contains(service) || own.number <= code.previous {
                return false;
            }
            // A later revision keeps the instances whose spec it does not change.
            if own.number <= record.number {
                return own.hashes.get(service) == record.hashes.get(service);
            }
            let previous = self.revision(name, code.previous);
            has_same_image(own, record, service)
                && previous.is_none_or(|previous| !has_same_image(own, previous, service))
        };
        self.deploys(name).into_iter().find(has_brought).filter(|(_, code)| !code.has_run)
    }

    /// Returns the deploys that must stay with their backups, newest first:
    ///
    /// - one that has yet to run;
    /// - the last three that have run, and the last three of those that had a backup;
    /// - the first of a series of failures. Only that one has a backup from before a migration that has
    ///   failed halfway, so its retries must not displace it;
    /// - those from whose backups a recent undo has restored.
    pub fn kept_deploys(&self, name: &DeploymentName) -> Vec<(&RevisionRecord, &NewCode)> {
        let current = self.deployments.get(name).map(|deployment| deployment.revision);
        let (have_run, mut kept): (Vec<_>, Vec<_>) =
            self.deploys(name).into_iter().partition(|(_, code)| code.has_run);
        kept.retain(|(record, _)| Some(record.number) == current);

        let mut numbers = self.deploys_restored_by_undos(name);
        numbers.extend(have_run.iter().take(DEPLOYS_KEPT).map(|(record, _)| record.number));
        let with_backup = have_run.iter().filter(|(_, code)| has_run_after_backup(code));
        numbers.extend(with_backup.take(DEPLOYS_KEPT).map(|(record, _)| record.number));
        // The newest one may be a retry that has yet to fail.
        let n_failed = have_run.iter().skip(1).take_while(|(record, _)| has_failed(record)).count();
        if n_failed >= DEPLOYS_KEPT {
            numbers.insert(have_run[n_failed].0.number);
        }
        kept.extend(have_run.into_iter().filter(|(record, _)| numbers.contains(&record.number)));
        kept
    }

    /// Returns the deploys whose backups have the data of the undos in force among the last three changes.
    /// The backups of the other undone deploys may have the damage.
    fn deploys_restored_by_undos(&self, name: &DeploymentName) -> BTreeSet<Revision> {
        let changes = self.revisions_of(name).rev().filter(|record| {
            record.is_undo() || record.new_code.as_ref().is_some_and(has_run_after_backup)
        });
        let recent = BTreeSet::from_iter(changes.take(DEPLOYS_KEPT).map(|record| record.number));
        let mut undone = self.discarded_revisions(name);
        undone.retain(|discarded| recent.contains(&discarded.end));

        let mut numbers = BTreeSet::new();
        for discarded in undone {
            // Data returns to before the first deploy that has reached it.
            let mut reached: BTreeSet<ServiceName> = BTreeSet::new();
            for (record, code) in self.deploys(name).into_iter().rev() {
                let is_undone = code.has_run && discarded.contains(&record.number);
                if is_undone && !code.reached.is_subset(&reached) {
                    numbers.insert(record.number);
                    reached.extend(code.reached.iter().cloned());
                }
            }
        }
        numbers
    }

    /// Returns the revisions that the history needs to take deploys back.
    pub(crate) fn revisions_for_undo(&self, deployment: &Deployment) -> BTreeSet<Revision> {
        let name = &deployment.name;
        let kept = self.kept_deploys(name);
        let has_backup = |(_, code): &Deploy<'_>| has_unexpired_backup(code, self.cluster_time());
        // A later one without a backup stays too, or an older backup would pass for that of the last deploy.
        let n_needed = kept.iter().rposition(has_backup).map_or(0, |oldest| oldest + 1);
        let mut needed = self.needed_undos(name);
        for (record, code) in kept.into_iter().take(n_needed) {
            needed.extend([record.number, code.previous]);
        }
        // Code that has not run hands its comparison on to the next revision.
        for number in deployment.previous.into_iter().chain([deployment.revision]) {
            let unrun = self.revision(name, number).and_then(|record| record.unrun_code());
            needed.extend(unrun.filter(|code| !code.is_skipped()).map(|code| code.previous));
        }
        needed
    }

    /// Returns the kept revisions with new code, newest first.
    pub(crate) fn deploys(&self, name: &DeploymentName) -> Vec<Deploy<'_>> {
        let records = self.revisions_of(name).rev();
        records.filter_map(|record| Some((record, record.new_code.as_ref()?))).collect()
    }
}

/// Compares the digests, because another tag of the same image is no new code.
pub(crate) fn has_same_image(
    one: &RevisionRecord,
    other: &RevisionRecord,
    service: &ServiceName,
) -> bool {
    let [one, other] = [one, other].map(|record| record.images.get(service).map(|pin| &pin.digest));
    one == other
}

pub(super) fn has_failed(record: &RevisionRecord) -> bool {
    matches!(record.status, RevisionStatus::Failed | RevisionStatus::RolledBack)
        || record.failure.is_some()
}

fn has_run_after_backup(code: &NewCode) -> bool {
    code.has_run
        && code.backups.values().any(|backup| matches!(backup, DeployBackup::Stored { .. }))
}

fn has_unexpired_backup(code: &NewCode, now: WallMs) -> bool {
    code.backups.values().any(|backup| match backup {
        DeployBackup::Pending => true,
        DeployBackup::Stored { time, .. } => time.after(LOCAL_KEPT) > now,
        DeployBackup::Missing(_) => false,
    })
}
