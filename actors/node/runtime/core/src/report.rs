//! Reports changes of instances and volumes to the replicated state, batched and rate-limited.

use crate::Effect;
use crate::Settings;
use crate::operations::{Operations, Subject};
use crate::task::{Phase, Status, Task};
use crate::tasks::Tasks;
use jaco_kit_core::{Backoff, Mono, Now, OpId};
use jaco_model::command::{Command, InstanceReport, VolumeReport};
use jaco_model::entity::InstanceState;
use jaco_model::{InstanceId, NodeId, WallMs};
use jaco_queries::is_away;
use jaco_state::State;
use std::collections::BTreeMap;
use std::time::Duration;

/// Initial and maximum back-off before an identical report is repeated.
const REPEAT_BACKOFF: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));

/// Compares the local status of instances with the replicated state, and reports the difference.
///
/// A report that fails, times out or is dropped leaves the difference in place, so it is repeated
/// without a retry queue.
#[derive(Debug, Default)]
pub(crate) struct Reporter {
    entries: BTreeMap<InstanceId, Entry>,
    volumes: BTreeMap<String, Entry>,
    /// Volumes whose creation or removal is not in the replicated state yet.
    unreported_volumes: BTreeMap<String, VolumeReport>,
    in_flight: BTreeMap<OpId, Vec<Key>>,
    seed: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Key {
    Instance(InstanceId),
    Volume(String),
}

/// Reporting state of one instance or volume.
#[derive(Clone, Debug)]
struct Entry {
    /// The instance's local state and the time it was entered.
    current: Option<(InstanceState, WallMs)>,
    /// The instance is a job with a container, whose start and dependants wait for its reports, or
    /// a switch of its data waits for its end.
    is_awaited: bool,
    /// Held requests wait for the report, so it has neither a window nor a rate limit.
    is_immediate: bool,
    /// Start of the unreported difference.
    differs_since: Option<Mono>,
    /// Start of a preparation that is not reported. It counts towards the window of the next
    /// report, for which the container's start may wait.
    preparing_since: Option<Mono>,
    sent: Option<Payload>,
    /// Theoretical arrival time of the rate limiter. Each report advances it by `report_gap`.
    arrival_time: Mono,
    is_in_flight: bool,
    repeat: Backoff,
    repeat_at: Mono,
}

/// The content of a report.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Payload {
    Instance(Box<Status>),
    Volume(bool),
}

impl Reporter {
    pub(crate) fn new(seed: u64) -> Reporter {
        Reporter { seed, ..Reporter::default() }
    }

    /// Completes a report and starts the back-off before it may be repeated.
    pub(crate) fn proposed(&mut self, now: Mono, op: OpId) {
        for key in self.in_flight.remove(&op).unwrap_or_default() {
            let entry = match &key {
                Key::Instance(id) => self.entries.get_mut(id),
                Key::Volume(name) => self.volumes.get_mut(name),
            };
            let Some(entry) = entry else { continue };
            entry.is_in_flight = false;
            // Even an applied report is repeated if the state does not reflect it.
            entry.repeat_at = now.plus(entry.repeat.next_delay());
        }
    }

    /// Compares each task with its status in the replicated state.
    pub(crate) fn track_instances(&mut self, now: Now, tasks: &Tasks, state: &State) {
        let mut listed = BTreeMap::new();
        for task in tasks.iter().filter(|task| task.assignment().is_listed()) {
            let id = task.assignment().id();
            let mut entry = self.entries.remove(id).unwrap_or_else(|| Entry::new(self.seed));
            entry.track(now, task, state);
            listed.insert(id.clone(), entry);
        }
        self.entries = listed;
    }

    pub(crate) fn set_unreported_volumes(&mut self, unreported: BTreeMap<String, VolumeReport>) {
        self.unreported_volumes = unreported;
    }

    /// Starts the timer of each unreported volume, and forgets the others.
    pub(crate) fn track_volumes(&mut self, now: Now) {
        let unreported = &self.unreported_volumes;
        self.volumes.retain(|name, entry| unreported.contains_key(name) || entry.is_in_flight);
        for (name, report) in unreported {
            let entry = self.volumes.entry(name.clone()).or_insert_with(|| Entry::new(self.seed));
            entry.differs(now.mono, &Payload::Volume(report.present));
        }
    }

    /// The time at which the next report is due.
    pub(crate) fn deadline(&self, settings: &Settings) -> Option<Mono> {
        let entries = self.entries.values().chain(self.volumes.values());
        entries.filter_map(|entry| entry.due(settings)).min()
    }

    /// Proposes one report with all sendable differences, once any of them is due.
    pub(crate) fn flush(
        &mut self,
        now: Now,
        node: &NodeId,
        tasks: &Tasks,
        settings: &Settings,
        ops: &mut Operations,
    ) {
        if self.deadline(settings).is_none_or(|due| due > now.mono) {
            return;
        }
        let mut keys = Vec::new();
        let mut instances = Vec::new();
        for (id, entry) in &mut self.entries {
            let Some(task) = tasks.get(id) else { continue };
            if !entry.can_send(now.mono, settings) {
                continue;
            }
            let since = entry.current.map_or(WallMs(now.wall.0), |(_, since)| since);
            instances.extend(reports(task, since));
            entry.send(now.mono, Payload::Instance(Box::new(task.status())), settings);
            keys.push(Key::Instance(id.clone()));
        }
        // Once an instance has left the state, nothing would repeat the report of its volumes.
        let ends_instance = instances.iter().any(|report| report.state == InstanceState::Stopped);
        let mut changed = Vec::new();
        for (name, entry) in &mut self.volumes {
            let Some(report) = self.unreported_volumes.get(name) else { continue };
            let is_last_chance = ends_instance && report.present;
            if !is_last_chance && !entry.can_send(now.mono, settings) {
                continue;
            }
            entry.send(now.mono, Payload::Volume(report.present), settings);
            changed.push(report.clone());
            keys.push(Key::Volume(name.clone()));
        }
        if keys.is_empty() {
            return;
        }
        let node = node.clone();
        let op = ops.issue(Subject::Report, |op| Effect::Propose {
            op,
            command: Box::new(Command::Report { node, instances, volumes: changed }),
        });
        self.in_flight.insert(op, keys);
    }
}

impl Entry {
    fn new(seed: u64) -> Entry {
        Entry {
            current: None,
            is_awaited: false,
            is_immediate: false,
            differs_since: None,
            preparing_since: None,
            sent: None,
            arrival_time: Mono(0),
            is_in_flight: false,
            repeat: Backoff::new(REPEAT_BACKOFF.0, REPEAT_BACKOFF.1, seed),
            repeat_at: Mono(0),
        }
    }

    /// Compares the task with its status in the replicated state.
    fn track(&mut self, now: Now, task: &Task, state: &State) {
        let assignment = task.assignment();
        let local = task.status();
        let mut stored = Status::of(assignment.instance());
        if local.mounts.is_empty() {
            // A report without an inventory leaves the stored one, and would be repeated for ever.
            stored.mounts.clone_from(&local.mounts);
        }
        match self.current {
            Some((current, _)) if current == local.state => {}
            // Keep the stored transition time across a restart of the daemon.
            None if stored.state == local.state => {
                self.current = Some((local.state, assignment.instance().status.since));
            }
            Some(_) | None => {
                let since = end_of_job(task).unwrap_or(WallMs(now.wall.0));
                self.current = Some((local.state, since));
            }
        }
        let is_job_at_work =
            assignment.is_job() && assignment.is_wanted() && task.container().exists();
        let ends_for_switch = local.state == InstanceState::Stopped
            && state.restore_locking_slot(&assignment.id().replica).is_some();
        self.is_awaited = is_job_at_work || ends_for_switch;
        self.is_immediate = stored.state != local.state && do_requests_wait(task, &local, state);
        if stored == local {
            if local.state == InstanceState::Pending && task.phase().is_preparing() {
                self.preparing_since.get_or_insert(now.mono);
            }
            return self.agrees(Payload::Instance(Box::new(local)));
        }
        self.differs_since = self.differs_since.or(self.preparing_since.take());
        let is_reachable = reachable(&stored, &local);
        self.differs(now.mono, &Payload::Instance(Box::new(local)));
        if !is_reachable {
            self.differs_since = None;
        }
    }

    /// Clears the timer of a difference.
    fn agrees(&mut self, current: Payload) {
        self.differs_since = None;
        self.repeat.reset();
        if !self.is_in_flight && self.sent.is_some() {
            self.sent = Some(current);
        }
    }

    /// Starts the timer of a difference.
    fn differs(&mut self, now: Mono, current: &Payload) {
        let has_changed = self.sent.as_ref().is_none_or(|sent| sent != current);
        if has_changed {
            // The back-off applies only to repeats of the same report.
            self.repeat_at = Mono(0);
        }
        self.differs_since.get_or_insert(now);
    }

    fn due(&self, settings: &Settings) -> Option<Mono> {
        if self.is_in_flight {
            return None;
        }
        let since = self.differs_since?;
        if self.is_immediate {
            return Some(since.max(self.next_allowed_at(settings)));
        }
        // Traffic and the next rollout step wait for a report of readiness.
        let is_urgent = self.is_awaited || self.current.is_some_and(|(state, _)| state.is_ready());
        let window = if is_urgent { settings.report_window / 10 } else { settings.report_window };
        Some(since.plus(window).max(self.next_allowed_at(settings)))
    }

    /// Returns true if the entry can be included in a report that is sent at `now`.
    fn can_send(&self, now: Mono, settings: &Settings) -> bool {
        self.differs_since.is_some() && !self.is_in_flight && self.next_allowed_at(settings) <= now
    }

    /// The earliest time for the next report, by GCRA (ITU-T I.371): a quiet instance can send a
    /// burst, a flapping one only one report per gap.
    fn next_allowed_at(&self, settings: &Settings) -> Mono {
        if self.is_immediate {
            return self.repeat_at;
        }
        let credit = settings.report_gap * settings.report_burst.saturating_sub(1);
        let credit = u64::try_from(credit.as_millis()).unwrap_or(u64::MAX);
        Mono(self.arrival_time.0.saturating_sub(credit)).max(self.repeat_at)
    }

    fn send(&mut self, now: Mono, current: Payload, settings: &Settings) {
        self.sent = Some(current);
        self.arrival_time = self.arrival_time.max(now).plus(settings.report_gap);
        self.is_in_flight = true;
        self.differs_since = None;
    }
}

/// Returns true for the new states that a planned stop passes through while requests are held: the end
/// of readiness, the end of the instance, and the readiness that releases them.
fn do_requests_wait(task: &Task, local: &Status, state: &State) -> bool {
    if task.is_withdrawing() {
        return true;
    }
    let instance = task.assignment().instance();
    (local.state == InstanceState::Stopped || local.state.is_ready())
        && is_away(state, &instance.deployment, &instance.service)
}

/// The end of a job's process, which may lie in a time when the daemon was down.
fn end_of_job(task: &Task) -> Option<WallMs> {
    if !task.assignment().is_job() || !matches!(task.phase(), Phase::Completed | Phase::Failed) {
        return None;
    }
    task.container().get()?.finished_at
}

/// Returns true if the state machine accepts the transition, directly or through `pending`.
fn reachable(stored: &Status, local: &Status) -> bool {
    stored.state == local.state
        || stored.state.may_become(local.state)
        || stored.state.may_become(InstanceState::Pending)
}

/// Builds the report of an instance, or two if the transition has to go through `pending`.
fn reports(task: &Task, since: WallMs) -> Vec<InstanceReport> {
    let local = task.status();
    let stored = task.assignment().instance().status.state;
    let mut reports = Vec::new();
    if stored != local.state && !stored.may_become(local.state) {
        let between = Status { state: InstanceState::Pending, fault: None, ..local.clone() };
        reports.push(report(task, between, since));
    }
    reports.push(report(task, local, since));
    reports
}

fn report(task: &Task, local: Status, at: WallMs) -> InstanceReport {
    InstanceReport {
        id: task.assignment().id().clone(),
        state: local.state,
        fault: local.fault,
        container_id: local.container_id,
        addresses: local.addresses,
        restarts: local.restarts,
        exit_code: local.exit_code,
        in_place_done: local.in_place_done,
        at,
        started_at: task.container().started_at(),
        last_health_at: task.last_health_at(),
        leased: local.leased,
        data_lease: local.data_lease,
        listening: local.listening,
        memory_killed_at: local.memory_killed_at,
        route_ports: local.route_ports,
        has_anonymous_volumes: local.has_anonymous_volumes,
        mounts: local.mounts.to_vec(),
    }
}
