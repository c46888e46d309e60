//! Reports changes of instances and volumes to the replicated state, batched and rate-limited.

use crate::Effect;
use crate::Settings;
use crate::operations::{Operations, Subject};
use crate::task::{Phase, Status, Task};
use jaco_kit_core::{Backoff, Mono, Now, OpId};
use jaco_model::command::{Command, InstanceReport, VolumeReport};
use jaco_model::entity::InstanceState;
use jaco_model::{InstanceId, NodeId, WallMs};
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
    /// The instance is a job with a container, whose start and dependants wait for its reports.
    is_awaited: bool,
    /// Start of the unreported difference.
    differs_since: Option<Mono>,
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
    Instance(Status),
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
    pub(crate) fn track_instances<'a>(&mut self, now: Now, tasks: impl Iterator<Item = &'a Task>) {
        let mut listed = BTreeMap::new();
        for task in tasks.filter(|task| task.listed) {
            let view = task.view();
            let mut entry = self.entries.remove(task.id()).unwrap_or_else(|| Entry::new(self.seed));
            if entry.current.is_none_or(|(state, _)| state != view.state) {
                let status = &task.instance.status;
                // Keep the stored transition time across a restart of the daemon.
                let stored = entry.current.is_none() && status.state == view.state;
                // A job may have ended while the daemon was down.
                let is_done = matches!(task.phase, Phase::Ended { .. }) && task.is_job;
                let end = task.container.as_ref().filter(|_| is_done).and_then(|it| it.finished_at);
                let since = if stored { status.since } else { end.unwrap_or(WallMs(now.wall.0)) };
                entry.current = Some((view.state, since));
            }
            entry.is_awaited = task.is_job && task.is_wanted() && task.container.is_some();
            let stored = Status::of(&task.instance);
            entry.compare(now.mono, &Payload::Instance(view.clone()), stored == view);
            if !reachable(&stored, &view) {
                entry.differs_since = None;
            }
            listed.insert(task.id().clone(), entry);
        }
        self.entries = listed;
    }

    /// Records the volumes whose creation or removal is not in the state yet.
    pub(crate) fn track_volumes(&mut self, now: Now, unreported: &BTreeMap<String, VolumeReport>) {
        self.volumes.retain(|name, entry| unreported.contains_key(name) || entry.is_in_flight);
        for (name, report) in unreported {
            let seed = self.seed;
            let entry = self.volumes.entry(name.clone()).or_insert_with(|| Entry::new(seed));
            entry.compare(now.mono, &Payload::Volume(report.present), false);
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
        tasks: &BTreeMap<InstanceId, Task>,
        volumes: &BTreeMap<String, VolumeReport>,
        settings: &Settings,
        ops: &mut Operations,
    ) {
        if self.deadline(settings).is_none_or(|due| due > now.mono) {
            return;
        }
        let mut keys = Vec::new();
        let mut instances = Vec::new();
        for (id, entry) in &mut self.entries {
            let Some(task) = tasks.get(id).filter(|_| entry.can_send(now.mono, settings)) else {
                continue;
            };
            let since = entry.current.map_or(WallMs(now.wall.0), |(_, since)| since);
            instances.extend(reports(task, since));
            entry.send(now.mono, Payload::Instance(task.view()), settings);
            keys.push(Key::Instance(id.clone()));
        }
        let mut changed = Vec::new();
        for (name, entry) in &mut self.volumes {
            let Some(report) = volumes.get(name).filter(|_| entry.can_send(now.mono, settings))
            else {
                continue;
            };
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
            command: Command::Report { node, instances, volumes: changed },
        });
        self.in_flight.insert(op, keys);
    }
}

impl Entry {
    fn new(seed: u64) -> Entry {
        Entry {
            current: None,
            is_awaited: false,
            differs_since: None,
            sent: None,
            arrival_time: Mono(0),
            is_in_flight: false,
            repeat: Backoff::new(REPEAT_BACKOFF.0, REPEAT_BACKOFF.1, seed),
            repeat_at: Mono(0),
        }
    }

    /// Starts or clears the timer of a difference.
    fn compare(&mut self, now: Mono, current: &Payload, stored: bool) {
        if stored {
            self.differs_since = None;
            self.repeat.reset();
            if !self.is_in_flight {
                self.sent = self.sent.take().map(|_| current.clone());
            }
            return;
        }
        let has_changed = self.sent.as_ref().is_none_or(|sent| sent != current);
        if has_changed {
            // The back-off applies only to repeats of the same report.
            self.repeat_at = Mono(0);
        }
        self.differs_since.get_or_insert(now);
    }

    fn due(&self, settings: &Settings) -> Option<Mono> {
        let since = self.differs_since.filter(|_| !self.is_in_flight)?;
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

/// Returns true if the state machine accepts the transition, directly or through `pending`.
fn reachable(stored: &Status, view: &Status) -> bool {
    stored.state == view.state
        || stored.state.may_become(view.state)
        || stored.state.may_become(InstanceState::Pending)
}

/// Builds the report of an instance, or two if the transition has to go through `pending`.
fn reports(task: &Task, since: WallMs) -> Vec<InstanceReport> {
    let view = task.view();
    let stored = task.instance.status.state;
    let mut reports = Vec::new();
    if stored != view.state && !stored.may_become(view.state) {
        let between = Status { state: InstanceState::Pending, fault: None, ..view.clone() };
        reports.push(report(task, between, since));
    }
    reports.push(report(task, view, since));
    reports
}

fn report(task: &Task, view: Status, at: WallMs) -> InstanceReport {
    InstanceReport {
        id: task.id().clone(),
        state: view.state,
        fault: view.fault,
        container_id: view.container_id,
        addresses: view.addresses,
        restarts: view.restarts,
        exit_code: view.exit_code,
        in_place_done: view.in_place_done,
        at,
        started_at: task.started_at,
        last_health_at: task.last_health_at,
        leased: view.leased,
        listening: view.listening,
        has_anonymous_volumes: task.has_anonymous_volumes,
    }
}
