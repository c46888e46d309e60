//! [`LocalAttempt`]: the groups of one local backup, from its start until its result is recorded.
//!
//! An attempt has rounds, each with one agent. A round that fails decides what the next one leaves out,
//! and the fourth ends the attempt unless a foreign writer is its cause.

use super::budget::{Admission, Demand, Disk, LocalRoom};
use super::store::LocalRecord;
use jaco_model::entity::{Backup, Coverage, GroupKey, Part};
use jaco_model::local_backup::{LocalBackup, Omission, OmissionReason, RepositoryKey};
use jaco_model::new_code::{DeployBackup, NewCode, NoBackup};
use jaco_model::{ErrorCode, Fault, ServiceName, WallMs};
use jaco_state::{DataGroup, State};
use jaco_wire::agent::PartEstimate;
use std::collections::{BTreeMap, BTreeSet};

const ROUNDS_MAX: u32 = 4;
const PAUSES_MAX: u32 = 4;

/// In a pause, each file costs about as much as the copy of this many bytes.
const BYTES_PER_FILE: u64 = 4_096;

/// The new bytes that a host may store while a deploy waits. It takes 140 MB a second to store them in time.
const DEPLOY_GROWTH_MAX: u64 = 4 << 30;

/// One try for a local backup of a deployment.
#[derive(Debug)]
pub struct LocalAttempt {
    request: Option<u64>,
    began_at: WallMs,
    candidates: Vec<Candidate>,
    omissions: Vec<Omission>,
    /// The sizes of the parts that the repository has.
    stored_sizes: BTreeMap<String, u64>,
    /// True if the repository had nothing to prune at the start.
    was_pruned: bool,
    bytes_wanted: u64,
    n_failed_rounds: u32,
    has_failed_after_snapshot: bool,
    n_pauses: u32,
    has_overrun: bool,
}

#[derive(Debug)]
struct Candidate {
    group: DataGroup,
    demand: Demand,
    part_sizes: BTreeMap<String, u64>,
    /// The engine's names of its volumes, and its host paths.
    sources: Vec<String>,
}

/// Returns true while an operation replaces or moves the data of a group.
pub fn is_being_replaced(state: &State, group: &GroupKey) -> bool {
    state.open_operation(group).is_some_and(|operation| operation.replaces_data())
        || state.restore_locking_group(group).is_some()
}

impl LocalAttempt {
    /// `groups` are the node's data that a local backup can have. `record` is that before the attempt.
    pub fn new(
        groups: Vec<DataGroup>,
        record: &LocalRecord,
        new_code: Option<&NewCode>,
        now: WallMs,
    ) -> LocalAttempt {
        let candidate = |group| Candidate {
            group,
            demand: Demand::default(),
            part_sizes: BTreeMap::new(),
            sources: Vec::new(),
        };
        let listed = record.repository.backups.iter().flat_map(|own| &own.backup.contents.parts);
        let listed = BTreeSet::from_iter(listed.map(Part::directory));
        let mut stored_sizes = record.part_sizes.clone();
        stored_sizes.retain(|directory, _| listed.contains(directory));
        let mut attempt = LocalAttempt {
            request: new_code.map(|code| code.request),
            began_at: now,
            candidates: groups.into_iter().map(candidate).collect(),
            omissions: Vec::new(),
            stored_sizes,
            was_pruned: !record.needs_prune,
            bytes_wanted: 0,
            n_failed_rounds: 0,
            has_failed_after_snapshot: false,
            n_pauses: 0,
            has_overrun: false,
        };
        let Some(NewCode { reached, .. }) = new_code else { return attempt };
        // A deploy does not wait for a pause that will fail, unless its code can reach that data.
        for group in attempt.groups() {
            if group.services.iter().any(|service| record.too_slow.contains(service))
                && !group.services.iter().any(|service| reached.contains(service))
            {
                attempt.leave_out(&group, Some(OmissionReason::PauseTooLong));
            }
        }
        attempt
    }

    /// Returns the groups of a repository's node that a local backup can have.
    pub fn coverable(state: &State, key: &RepositoryKey) -> Vec<DataGroup> {
        let mut all = state.local_data(&key.deployment);
        all.retain(|data| data.omission.is_none() && data.group.node.as_ref() == Some(&key.node));
        all.into_iter().map(|data| data.group).collect()
    }

    /// Returns the groups that have not been left out.
    pub fn groups(&self) -> Vec<DataGroup> {
        self.candidates.iter().map(|candidate| candidate.group.clone()).collect()
    }

    pub fn pauses_left(&self) -> u32 {
        PAUSES_MAX.saturating_sub(self.n_pauses)
    }

    /// Drops a group. One without a `reason` has no data to miss.
    pub fn leave_out(&mut self, group: &DataGroup, reason: Option<OmissionReason>) {
        self.candidates.retain(|candidate| !candidate.is(group));
        let omission = reason.map(|reason| Omission { services: group.services.clone(), reason });
        self.omissions.extend(omission);
    }

    /// Drops the groups whose data an operation replaces. Only a deploy has to be told, because the
    /// next night finds them again.
    pub fn yield_to_operations(&mut self, state: &State) {
        for group in self.groups().iter().filter(|group| is_being_replaced(state, &group.key)) {
            let fault = Fault::new(ErrorCode::Conflict, "its data was being restored or moved");
            let reason = self.request.is_some().then_some(OmissionReason::Failed(fault));
            self.leave_out(group, reason);
        }
    }

    /// Records the names by which an error of a pause refers to a group's parts.
    pub fn located(&mut self, group: &DataGroup, sources: Vec<String>) {
        if let Some(candidate) = self.candidates.iter_mut().find(|own| own.is(group)) {
            candidate.sources = sources;
        }
    }

    /// Records the sizes of a group's parts. The bytes that the repository has already cost no room.
    pub fn measured(&mut self, group: &DataGroup, parts: &[(Part, PartEstimate)]) {
        let Some(candidate) = self.candidates.iter_mut().find(|own| own.is(group)) else { return };
        let mut demand = Demand::default();
        candidate.part_sizes.clear();
        for (part, estimate) in parts {
            let stored = self.stored_sizes.get(&part.directory()).copied().unwrap_or(0);
            demand.size += estimate.size;
            demand.growth += estimate.size.saturating_sub(stored);
            demand.spool += estimate.busy_bytes;
            demand.files += estimate.files;
            let PartEstimate { disk_used: used, disk_available: available, .. } = *estimate;
            let disk = Disk { used, available, ..Disk::default() };
            demand.overfills_volumes |= estimate.busy_bytes > disk.room();
            candidate.part_sizes.insert(part.directory(), estimate.size);
        }
        candidate.demand = demand;
    }

    /// Returns true if the groups have more to store than a deploy can wait for.
    pub fn is_lengthy(&self) -> bool {
        self.candidates.iter().map(|own| own.demand.growth).sum::<u64>() > DEPLOY_GROWTH_MAX
    }

    /// Drops the groups that do not fit, and those for which a deploy would wait in vain.
    pub fn admit(&mut self, room: LocalRoom) -> Admission {
        let demands = Vec::from_iter(self.candidates.iter().map(|candidate| candidate.demand));
        let mut admission = room.admit(&demands);
        let groups = self.groups();
        for (position, refusal) in admission.refusals.iter().enumerate() {
            if let Some(reason) = refusal {
                self.note_shortage(reason, demands[position].bytes());
                self.leave_out(&groups[position], Some(reason.clone()));
            }
        }
        while self.request.is_some()
            && self.is_lengthy()
            && let Some(largest) = self.candidates.iter().max_by_key(|own| own.demand.growth)
        {
            let group = largest.group.clone();
            let size = largest.demand.growth;
            admission.growth -= size;
            self.leave_out(&group, Some(OmissionReason::TooMuchNew { size }));
        }
        admission
    }

    /// Decides what follows a round that has failed after `n_pauses`. The attempt goes on while it has
    /// groups. `room` is that which is free now.
    pub fn round_failed(&mut self, fault: &Fault, n_pauses: u32, room: LocalRoom) {
        self.n_failed_rounds += 1;
        self.n_pauses += n_pauses;
        // This ends no attempt, however many rounds have failed, because the next has fewer groups.
        if self.pauses_left() > 0
            && let Some(group) = self.group_with_foreign_writer(fault)
        {
            return self.leave_out(&group, Some(OmissionReason::Failed(fault.clone())));
        }
        let may_go_on = self.n_failed_rounds < ROUNDS_MAX && self.pauses_left() > 0;
        let reason = match fault.code {
            ErrorCode::PauseTooLong => {
                self.drop_slowest();
                OmissionReason::PauseTooLong
            }
            ErrorCode::NoSpace => return self.give_up_for_room(fault, room),
            // An operation has begun on one of the groups.
            ErrorCode::Conflict => OmissionReason::Failed(fault.clone()),
            // A container that starts or stops breaks a pause. The night has time for a later retry,
            // but that would store all of a lengthy backup again.
            ErrorCode::BackupFailed if self.request.is_some() || self.is_lengthy() => {
                OmissionReason::Failed(fault.clone())
            }
            _ => return self.give_up(&OmissionReason::Failed(fault.clone())),
        };
        if !may_go_on {
            self.give_up(&reason);
        }
    }

    /// Records that the last round has failed after its snapshot, in a full backup that was due. The
    /// snapshot counts, but no backup needs the packs that were written since.
    pub fn failed_after_snapshot(&mut self) {
        self.has_failed_after_snapshot = true;
    }

    /// Leaves all remaining groups out.
    pub fn give_up(&mut self, reason: &OmissionReason) {
        for group in self.groups() {
            self.leave_out(&group, Some(reason.clone()));
        }
    }

    fn group_with_foreign_writer(&self, fault: &Fault) -> Option<DataGroup> {
        if fault.code != ErrorCode::ForeignWriter {
            return None;
        }
        let source = fault.name()?;
        let has_source = |own: &&Candidate| own.sources.iter().any(|known| known == source);
        self.candidates.iter().find(has_source).map(|own| own.group.clone())
    }

    /// A busy host can delay one pause, so the first that is too long is repeated if enough are left.
    fn drop_slowest(&mut self) {
        let is_repeated = !self.has_overrun && self.n_pauses <= 1;
        self.has_overrun = true;
        let cost = |own: &&Candidate| own.demand.spool + own.demand.files * BYTES_PER_FILE;
        if !is_repeated && let Some(slowest) = self.candidates.iter().max_by_key(cost) {
            let group = slowest.group.clone();
            self.leave_out(&group, Some(OmissionReason::PauseTooLong));
        }
    }

    /// The packs of the round take the room until a prune, so only a retry can store the other groups.
    /// That one counts the largest group at its full size, because more of it has changed than has grown.
    fn give_up_for_room(&mut self, fault: &Fault, room: LocalRoom) {
        if let Some(largest) = self.candidates.iter().max_by_key(|own| own.demand.size) {
            self.stored_sizes.retain(|directory, _| !largest.part_sizes.contains_key(directory));
            let size = largest.demand.size;
            let group = largest.group.clone();
            let reason = room.refusal(size, size);
            self.note_shortage(&reason, size);
            self.leave_out(&group, Some(reason));
        }
        self.give_up(&OmissionReason::Failed(fault.clone()));
    }

    fn note_shortage(&mut self, reason: &OmissionReason, bytes: u64) {
        let is_smallest = self.bytes_wanted == 0 || bytes < self.bytes_wanted;
        if matches!(reason, OmissionReason::OverBudget { .. }) && is_smallest {
            self.bytes_wanted = bytes;
        }
    }

    /// Records the end of the attempt, and returns its result for a deploy.
    pub fn finish(self, record: &mut LocalRecord, coverage: Option<Coverage>) -> DeployBackup {
        record.failures = self.failures(record);
        if self.request.is_none() {
            record.too_slow = self.slow_services().cloned().collect();
        }
        record.needs_prune =
            !self.was_pruned || self.n_failed_rounds > 0 || self.has_failed_after_snapshot;
        record.bytes_wanted = self.bytes_wanted;
        record.repository.attempted_at = self.began_at;
        record.repository.size = record.bytes;
        record.repository.omissions.clone_from(&self.omissions);
        record.part_sizes = self.stored_sizes;
        let Some(Coverage { newest, until, .. }) = coverage else {
            return DeployBackup::Missing(without_backup(self.omissions));
        };
        record.part_sizes.extend(self.candidates.into_iter().flat_map(|own| own.part_sizes));
        let backups = &mut record.repository.backups;
        // A restarted daemon repeats a deploy backup that it has not reported.
        let n_earlier = backups.len();
        backups.retain(|own| self.request.is_none() || own.request != self.request);
        record.needs_prune |= backups.len() < n_earlier;
        let id = newest.id.clone();
        let backup = Backup { time: until, ..newest };
        backups.push(LocalBackup { backup, request: self.request });
        DeployBackup::Stored { id, time: until, omissions: self.omissions }
    }

    /// Returns [`LocalRecord::failures`] after this attempt, which decides on a retry.
    fn failures(&self, record: &LocalRecord) -> u32 {
        let reasons = || self.omissions.iter().map(|omission| &omission.reason);
        // However many deploys have put data off, it follows soon after the last.
        if reasons().any(|reason| matches!(reason, OmissionReason::TooMuchNew { .. })) {
            return 1;
        }
        // A retry pauses the other groups again, so a shortage that lasts gets only one.
        let is_newly_short = self.bytes_wanted > 0 && record.bytes_wanted == 0;
        let has_failed = reasons().any(|reason| matches!(reason, OmissionReason::Failed(_)));
        if has_failed || is_newly_short { record.failures } else { 0 }
    }

    fn slow_services(&self) -> impl Iterator<Item = &ServiceName> {
        let is_slow = |omission: &&Omission| omission.reason == OmissionReason::PauseTooLong;
        self.omissions.iter().filter(is_slow).flat_map(|omission| &omission.services)
    }
}

impl Candidate {
    /// The subgroups of a project's group share its key.
    fn is(&self, group: &DataGroup) -> bool {
        self.group.key == group.key && self.group.services == group.services
    }
}

fn without_backup(omissions: Vec<Omission>) -> NoBackup {
    if let Some(Omission { reason, .. }) = omissions.first()
        && let OmissionReason::Failed(fault) = reason
        && omissions.iter().all(|omission| omission.reason == *reason)
    {
        return NoBackup::Failed(fault.clone());
    }
    NoBackup::Omitted(omissions)
}
