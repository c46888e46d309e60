//! Describes the frequent backups of `backup.every`, and guards the choice among them.

use super::listing::Listing;
use super::targets::node_of_target;
use jaco_endpoints::invalid_field;
use jaco_endpoints::view::{BackupRangeView, FrequentBackupsView};
use jaco_model::catalog::{ALL_FREQUENT_KEPT, Catalog};
use jaco_model::entity::{Backup, GroupKey};
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, WallMs};
use jaco_state::location::Location;
use jaco_state::{DataGroup, State, host_of};

/// Returns a view for each group of a deployment that has `every`.
pub fn views(state: &State, name: &DeploymentName) -> Vec<FrequentBackupsView> {
    let has_key = state
        .live_spec(name)
        .is_some_and(|spec| spec.backups().any(|backup| backup.every.is_some()));
    if !has_key {
        return Vec::new();
    }
    state.groups_of(name).iter().filter_map(|group| view(state, group)).collect()
}

pub fn view(state: &State, group: &DataGroup) -> Option<FrequentBackupsView> {
    let spec = group.backup.as_ref()?;
    let every = spec.every?;
    let record = state.data_groups.get(&group.key);
    let progress = record.and_then(|record| record.frequent.as_ref());
    let stretch = progress.and_then(|progress| progress.stretch);
    let stretch = stretch.filter(|stretch| stretch.interval > every);
    let coverage = progress.and_then(|progress| progress.coverage.as_ref());
    let failure = record.and_then(|record| record.frequent_failure());
    Some(FrequentBackupsView {
        group: group.key.to_string(),
        every_ms: every.0,
        stretched_to_ms: stretch.map(|stretch| stretch.interval.0),
        pause_ms: stretch.and_then(|stretch| stretch.pause).map(|pause| pause.0),
        oldest: coverage.map(|coverage| coverage.oldest.to_string()),
        saved_until: coverage.map(|coverage| coverage.until.to_string()),
        target_node: node_of_target(state, &spec.to).map(str::to_owned),
        full_backup_cause: coverage.and_then(|coverage| coverage.full_backup_cause.clone()),
        obstacle: suspension(state, group, &spec.to)
            .or_else(|| failure.map(|failure| failure.fault.clone())),
    })
}

/// Returns the time of a group's next frequent backup, unless it cannot be counted on.
pub(super) fn next_due_at(
    state: &State,
    key: &GroupKey,
    target: &str,
    now: WallMs,
) -> Option<WallMs> {
    let group = state.group(key)?;
    let view = view(state, &group)?;
    if view.obstacle.is_some() || group.backup?.to != target {
        return None;
    }
    let saved_until = state.data_groups.get(key)?.frequent.as_ref()?.coverage.as_ref()?.until;
    let interval = Millis(view.stretched_to_ms.unwrap_or(view.every_ms));
    let due_at = saved_until.after(interval);
    // An attempt that hangs reports no failure, and nobody may wait for it without end.
    if now < due_at.after(interval) { Some(due_at) } else { None }
}

/// Returns the reason why no attempt is made.
fn suspension(state: &State, group: &DataGroup, target: &str) -> Option<Fault> {
    if let Err(fault) = state.check_target_writable(target) {
        return Some(fault);
    }
    if state.is_paused() {
        return Some(Fault::new(ErrorCode::Conflict, "the cluster is paused"));
    }
    if let Some(node) = group.node.as_ref().filter(|node| !state.is_alive(node)) {
        let message = format!("{} is down", host_of(state, node));
        return Some(Fault::new(ErrorCode::NodeLost, message));
    }
    state.open_operation(&group.key).or(state.restore_locking_group(&group.key))?;
    Some(Fault::new(ErrorCode::InUse, "another backup, a restore or a move comes first"))
}

impl Listing {
    /// Returns the sound frequent backups as ranges, the older one first, and then the histories.
    pub fn ranges(&self) -> Vec<BackupRangeView> {
        let mut times = Vec::new();
        for backup in self.frequent() {
            if !self.catalog.notes_of(backup).is_damaged {
                times.push(backup.time);
            }
        }
        let n_hourly = times.partition_point(|time| time.after(ALL_FREQUENT_KEPT) <= self.now);
        let (hourly, recent) = times.split_at(n_hourly);
        let range = |times: &[WallMs], is_hourly| {
            Some(BackupRangeView {
                from: times.first()?.to_string(),
                to: times.last()?.to_string(),
                count: times.len() as u64,
                is_hourly,
                any_second_of: None,
            })
        };
        let mut ranges =
            Vec::from_iter(range(hourly, true).into_iter().chain(range(recent, false)));
        for (history, backups) in self.catalog.covering_histories() {
            // PostgreSQL dates its commits by the clock of its host.
            let mut times =
                Vec::from_iter(backups.iter().map(|backup| self.catalog.host_time(backup)));
            // A replay goes to a whole second, which must not be before the first backup.
            times[0] = WallMs(self.catalog.latest_time(backups[0]).0.next_multiple_of(1_000));
            let any_second_of = Some(history.part.service.to_string());
            ranges.extend(range(&times, false).map(|all| BackupRangeView { any_second_of, ..all }));
        }
        ranges
    }

    /// Removes the frequent backups, which have no dump. One that `id` names stays, for its error.
    pub fn omit_frequent(&mut self, id: Option<&str>) {
        let Catalog { backups, notes, .. } = &mut self.catalog;
        backups.retain(|backup| {
            let is_frequent = notes.get(&backup.id).is_some_and(|own| own.is_frequent);
            !is_frequent || id.is_some_and(|id| backup.id.starts_with(id))
        });
    }

    /// Refuses the newest frequent backup as the default of a restore over data that is still there.
    /// Such a restore undoes a mistake, which that backup most likely has too.
    pub fn check_default(
        &self,
        state: &State,
        group: &DataGroup,
        newest: &Backup,
    ) -> Result<(), Fault> {
        let has_data = matches!(&group.location, Location::On(node) if state.is_alive(node))
            && state.restore_locking_group(&group.key).is_none();
        if !has_data || !self.catalog.is_frequent(newest) {
            return Ok(());
        }
        let message = format!(
            "the newest backup of {} is of {}, so it may already have what you want to undo",
            self.group, newest.time
        );
        let mut hint = format!(
            "name a time before the mistake, such as --at 10m; --at {:.8} takes the newest anyway",
            newest.id
        );
        if let Some(Backup { id, time, .. }) = self.latest_scheduled() {
            hint =
                format!("{hint}, and --at {id:.8} the last scheduled or requested one, of {time}");
        }
        Err(invalid_field("at", "required", message).with("hint", hint))
    }

    pub(super) fn frequent(&self) -> impl Iterator<Item = &Backup> {
        self.catalog.backups.iter().filter(|backup| self.catalog.is_frequent(backup))
    }
}
