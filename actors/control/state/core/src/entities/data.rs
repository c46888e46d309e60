//! The timestamps and facts of backup targets, data groups, their operations, copies and standbys.

use crate::store::{Entity, Visit};
use jaco_model::entity::{
    BackupTarget, DataOperation, DataWork, Divergence, GroupRecord, Standby, VolumeCopy,
};
use jaco_model::error::Facts;
use jaco_model::local_backup::LocalRepository;
use jaco_model::retired_deployment::RetiredDeployment;

// It is a copy of the node's record, whose times do not follow a clock that is set back.
impl Entity for LocalRepository {}

impl Entity for RetiredDeployment {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.retired_at);
        visit(&mut self.expires_at);
        self.services.values_mut().for_each(|service| visit(&mut service.removed_at));
        self.objects.iter_mut().for_each(|object| object.visit_times(visit));
        let records = self.volumes.iter_mut().filter_map(|volume| volume.record.as_mut());
        records.for_each(|record| record.visit_times(visit));
    }
}

impl Entity for BackupTarget {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.created_at);
    }
}

impl Entity for GroupRecord {
    /// Unlike a job, a backup may run twice for one time, so its schedule follows the clock too.
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.since);
        visit(&mut self.done_until);
        self.last_backup.iter_mut().for_each(|backup| visit(&mut backup.time));
        if let Some(failures) = &mut self.failures {
            visit(&mut failures.at);
            failures.remedied_at.iter_mut().for_each(&mut *visit);
        }
        if let Some(frequent) = &mut self.frequent {
            visit(&mut frequent.attempted_at);
            visit(&mut frequent.pruned_at);
            frequent.maintained_at.iter_mut().for_each(&mut *visit);
            frequent.failure.iter_mut().for_each(|failure| visit(&mut failure.since));
            if let Some(coverage) = &mut frequent.coverage {
                visit(&mut coverage.oldest);
                visit(&mut coverage.newest.time);
                visit(&mut coverage.until);
            }
        }
        self.maintained_at.iter_mut().for_each(visit);
    }
}

impl Entity for DataOperation {
    const FACTS: Facts = Facts::Copies;

    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.created_at);
        visit(&mut self.changed_at);
        if let DataWork::Move(work) = &mut self.work {
            work.close_at.iter_mut().chain(&mut work.stopped_at).for_each(&mut *visit);
        }
        if let DataWork::Promote(work) = &mut self.work {
            work.lost.iter_mut().for_each(|lost| visit(&mut lost.since));
        }
    }
}

impl Entity for VolumeCopy {
    fn visit_times(&mut self, visit: Visit<'_>) {
        visit(&mut self.data_as_of);
        visit(&mut self.changed_at);
        if let Some(takeover) = &mut self.takeover {
            takeover.checked_at.iter_mut().for_each(&mut *visit);
        }
        match &mut self.divergence {
            Some(Divergence::Replaced { data_as_of, wal_as_of }) => {
                visit(data_as_of);
                wal_as_of.iter_mut().for_each(visit);
            }
            Some(Divergence::WalAhead { wal_as_of }) => visit(wal_as_of),
            None => {}
        }
    }
}

impl Entity for Standby {
    const FACTS: Facts = Facts::Copies;

    fn visit_times(&mut self, visit: Visit<'_>) {
        if let Some(place) = &mut self.place {
            visit(&mut place.changed_at);
            place.unclean_boot.iter_mut().for_each(|boot| visit(&mut boot.reported_at));
        }
        self.boot.iter_mut().for_each(|boot| visit(&mut boot.reported_at));
        for time in self.evaded_at.iter_mut().chain(&mut self.held_down_at) {
            visit(time);
        }
        self.sync.since.iter_mut().chain(&mut self.sync.promoted_at).for_each(&mut *visit);
        self.absent_since.iter_mut().chain(&mut self.halted_since).for_each(visit);
    }
}
