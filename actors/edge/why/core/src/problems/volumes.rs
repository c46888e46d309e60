//! The problems with the backups, restores and standbys of data groups, and their ends.

use super::{Search, conclude};
use crate::chain::Link;
use crate::{backup, diverged, standby, sync};
use jaco_model::DeploymentName;
use jaco_model::entity::{AuditType, Deployment, GroupKey, StandbyPhase};
use jaco_model::view::{Problem, ProblemKind};
use jaco_state::{DataGroup, State};

/// The kinds of problems that a data group can have.
pub(super) const KINDS: [ProblemKind; 8] = [
    ProblemKind::RestoreFailed,
    ProblemKind::StandbyStale,
    ProblemKind::StandbyNotInSync,
    ProblemKind::DataDiverged,
    ProblemKind::BackupFailed,
    ProblemKind::BackupOverdue,
    ProblemKind::BackupShrank,
    ProblemKind::BackupMaintenanceFailed,
];

impl Search<'_> {
    /// Must follow [`Search::deployment`].
    pub(super) fn data_groups(&mut self, deployment: &Deployment) {
        let cx = self.cx;
        let name = &deployment.name;
        let locks = cx.state.restore_locks(name);
        for lock in locks.iter().filter(|lock| lock.operation.fault.is_some()) {
            let link = backup::lock_link(cx, lock.operation);
            self.add_for_group(ProblemKind::RestoreFailed, &lock.group.key, link);
            // These would only repeat its sentence.
            for service in &lock.group.services {
                for kind in [ProblemKind::ServiceDown, ProblemKind::JobOverdue] {
                    self.found.remove(&(kind, format!("{name}/{service}")));
                }
            }
        }
        self.backups(name);
        self.standbys(name);
    }

    fn standbys(&mut self, name: &DeploymentName) {
        let cx = self.cx;
        for record in cx.state.standbys_of(name) {
            let Some(group) = cx.state.group(&record.group) else { continue };
            if let Some(link) = sync::overdue(cx, &group, record) {
                self.add_for_group(ProblemKind::StandbyNotInSync, &group.key, Err(link));
            }
            if let Some(link) = standby::stale(cx, &group, record) {
                self.add_for_group(ProblemKind::StandbyStale, &group.key, Err(link));
            }
        }
        self.diverged_copies(name);
    }

    /// A group has one problem for all its copies, because an incident and a metric have one subject.
    fn diverged_copies(&mut self, name: &DeploymentName) {
        for (group, link) in diverged::findings(self.cx, name) {
            let link = diverged::joint_finding(self.cx.state, &group).unwrap_or(link);
            self.add_for_group(ProblemKind::DataDiverged, &group, Err(link));
        }
    }

    pub(super) fn backups(&mut self, name: &DeploymentName) {
        for group in self.cx.state.groups_of(name) {
            for (kind, link) in backup::findings(self.cx, &group) {
                self.add_for_group(kind, &group.key, Err(link));
            }
        }
    }

    fn add_for_group(&mut self, kind: ProblemKind, group: &GroupKey, link: Link) {
        let name = &group.deployment;
        self.add(kind, (&group.to_string(), Some(name)), name.as_str(), conclude("", link));
    }
}

/// Words the end of a problem of a data group, or returns `None` while the outcome is open.
pub(super) fn outcome(
    state: &State,
    deployment: &Deployment,
    problem: &Problem,
) -> Option<&'static str> {
    // A paused cluster lists none of these problems, although they last.
    if state.is_paused() {
        return None;
    }
    match problem.kind {
        ProblemKind::DataDiverged => Some("no longer has a diverged copy"),
        ProblemKind::StandbyStale | ProblemKind::StandbyNotInSync => {
            outcome_of_standby(state, deployment, problem)
        }
        _ => outcome_of_backups(state, deployment, problem),
    }
}

/// A standby that is being filled anew leaves the outcome open.
fn outcome_of_standby(
    state: &State,
    deployment: &Deployment,
    problem: &Problem,
) -> Option<&'static str> {
    let mut records = state.standbys_of(&deployment.name);
    let Some(record) = records.find(|record| record.group.to_string() == problem.subject) else {
        return Some("no longer asks for a standby");
    };
    if problem.kind == ProblemKind::StandbyNotInSync {
        return sync::outcome(state, &state.group(&record.group)?);
    }
    let place = record.whole()?;
    let is_current = place.phase == StandbyPhase::Current && state.can_act(&place.node);
    is_current.then_some("has a current standby again")
}

fn outcome_of_backups(
    state: &State,
    deployment: &Deployment,
    problem: &Problem,
) -> Option<&'static str> {
    let groups = state.groups_of(&deployment.name);
    let Some(group) = groups.iter().find(|group| group.key.to_string() == problem.subject) else {
        return Some("no longer has data of its own to back up");
    };
    let record = state.data_groups.get(&group.key);
    match problem.kind {
        ProblemKind::RestoreFailed => {
            let locks = state.restore_locks(&deployment.name);
            let is_locked = locks.iter().any(|lock| lock.group.key == group.key);
            (!is_locked).then_some("no longer waits for a restore")
        }
        _ if group.backup.is_none() => Some("is no longer backed up"),
        ProblemKind::BackupOverdue => Some("is no longer late with its backups"),
        // A target that was only read raises it without a failure.
        ProblemKind::BackupFailed if is_taken_over(state, group) => Some("can be backed up again"),
        // Only a change of the target ends the others without a backup.
        _ if record.is_none_or(|record| record.newest_backup().is_none()) => {
            Some("has another backup target")
        }
        ProblemKind::BackupShrank => Some("has its smaller backups acknowledged"),
        ProblemKind::BackupMaintenanceFailed => Some("has a backup without an error again"),
        _ => Some("has a good backup again"),
    }
}

/// Returns true if the cluster was rescued or restored, and the group has had no backup since.
fn is_taken_over(state: &State, group: &DataGroup) -> bool {
    let mut events = state.audit().rev();
    let recovery = events.find(|event| {
        matches!(event.kind, AuditType::ClusterRecover | AuditType::RestoreCompleted)
    });
    let last = state.data_groups.get(&group.key).and_then(|record| record.last_backup.as_ref());
    recovery.is_some_and(|recovery| last.is_none_or(|last| last.time < recovery.ts))
}
