//! [`StartRecord`]: keeps a standby as it is until its primary has started after a boot.
//!
//! A host that loses its power may return with damaged files, because a disk has lied about a flush or
//! a program has asked for none. The standby is then the last good copy, and a refresh would overwrite
//! it within seconds. JACO cannot check the files of every program, but each program does when it
//! starts. So the source notes which writers run, and after a boot it sends nothing until each of
//! them has finished starting and stayed up.
//!
//! A program can run for minutes before it finds the damage, and most have no health check that would
//! tell. These signs show that it may still be checking its files:
//!
//! | sign | example |
//! |---|---|
//! | it listens on fewer ports than before the boot | MySQL's crash recovery, or a slow entrypoint |
//! | one of its processes has not slept yet | Redis, which listens before it loads its files |
//! | its PostgreSQL is in recovery | that server listens, and may sleep meanwhile |

use jaco_kit_core::Mono;
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault, InstanceId, ServiceName, prose};
use jaco_runtime_core::Activity;
use jaco_state::{DataGroup, State};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time for which a program must run after the last of those signs. A program that gives up
/// ends them too, and the engine learns of its exit a moment later.
const STAYS_UP_FOR: Duration = Duration::from_secs(5);

/// The longest wait for a port or for a sleep, because a sound program may have dropped its port, or
/// compute without a break. It is below the default of `max_age`. PostgreSQL says itself that it
/// is in recovery, so that wait has no limit.
const LONGEST_START: Duration = Duration::from_mins(10);

/// The time after which the ports of a running service are counted again. A slow program opens them
/// long after it is ready.
pub const PORT_COUNT_INTERVAL: Duration = Duration::from_mins(1);

/// The services of a group that write its data on this node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRecord {
    boot_id: String,
    running: BTreeSet<ServiceName>,
    /// Those that ran when an earlier boot ended, and have not finished starting since.
    awaited: BTreeSet<ServiceName>,
    /// The number of listening ports of each running or awaited service that has any. Which ports they
    /// are may change with each start. One open port alone may be that of a sidecar or of the host.
    #[serde(default)]
    port_counts: BTreeMap<ServiceName, usize>,
    #[serde(skip)]
    ports_counted_at: Mono,
    /// The present runs of the awaited services. A new daemon watches them anew.
    #[serde(skip)]
    starts: BTreeMap<InstanceId, Start>,
}

/// The progress of one run of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Start {
    started_at_ms: u64,
    first_seen: Mono,
    phase: Phase,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Phase {
    /// A port is missing, PostgreSQL is in recovery, or the container is stopped or paused.
    Closed,
    /// These processes have been busy at each observation since then. Under load, a service may never
    /// have all of its processes asleep at once, so one sleep of each is enough.
    Busy(BTreeSet<u32>),
    /// No sign has been left since this time.
    Settled(Mono),
}

impl StartRecord {
    /// Takes over the present boot, and the services that run in it.
    pub fn update(&mut self, state: &State, group: &DataGroup, boot_id: &str) {
        if self.boot_id != boot_id {
            boot_id.clone_into(&mut self.boot_id);
            self.awaited.append(&mut self.running);
        }
        // A service that has left the group, or has no data any more, proves nothing by a start.
        self.awaited.retain(|service| writes_data(state, group, service));
        let ready = ready_writers(state, group).into_iter();
        self.running = ready.map(|instance| instance.service.clone()).collect();
        self.port_counts
            .retain(|name, _| self.running.contains(name) || self.awaited.contains(name));
        let candidates = self.candidates(state, group);
        self.starts.retain(|id, _| candidates.iter().any(|instance| instance.id == *id));
    }

    /// Returns the instances about which [`StartRecord::observe`] has to be told. The state alone will
    /// not do, because right after a boot it still shows the processes that have ended.
    pub fn candidates<'a>(&self, state: &'a State, group: &DataGroup) -> Vec<&'a Instance> {
        let mut ready = ready_writers(state, group);
        ready.retain(|instance| self.awaited.contains(&instance.service));
        ready
    }

    /// Takes the activity of a candidate's container, or `None` if that is stopped or paused.
    pub fn observe(&mut self, instance: &Instance, activity: Option<&Activity>, now: Mono) {
        let Some(activity) = activity else {
            // A backup may pause the container each minute, which must not renew `LONGEST_START`.
            if let Some(start) = self.starts.get_mut(&instance.id) {
                start.phase = Phase::Closed;
            }
            return;
        };
        let earlier = self.starts.remove(&instance.id);
        let started_at_ms = activity.started_at_ms;
        let same_run = earlier.filter(|start| start.started_at_ms == started_at_ms);
        let mut start =
            same_run.unwrap_or(Start { started_at_ms, first_seen: now, phase: Phase::Closed });
        let earlier_ports = self.port_counts.get(&instance.service).copied().unwrap_or(0);
        start.advance(activity, earlier_ports, now);
        if !start.has_finished(now) {
            self.starts.insert(instance.id.clone(), start);
            return;
        }
        self.awaited.remove(&instance.service);
        self.note_ports(instance, activity.n_ports);
    }

    /// Returns true if [`StartRecord::observe`] is due again soon, also without a new state.
    pub fn watches_a_start(&self) -> bool {
        !self.starts.is_empty()
    }

    /// Returns the instances about which [`StartRecord::note_ports`] has to be told now.
    pub fn begin_port_count<'a>(
        &mut self,
        state: &'a State,
        group: &DataGroup,
        now: Mono,
    ) -> Vec<&'a Instance> {
        let mut due = ready_writers(state, group);
        // An awaited service keeps the count of the earlier boot.
        due.retain(|instance| !self.awaited.contains(&instance.service));
        if now.since(self.ports_counted_at) >= PORT_COUNT_INTERVAL {
            self.ports_counted_at = now;
        } else {
            due.retain(|instance| !self.port_counts.contains_key(&instance.service));
        }
        due
    }

    /// Notes on how many ports the service of an instance has to listen again after a boot.
    pub fn note_ports(&mut self, instance: &Instance, n_ports: usize) {
        if n_ports == 0 {
            self.port_counts.remove(&instance.service);
        } else {
            self.port_counts.insert(instance.service.clone(), n_ports);
        }
    }

    /// Fails while the data of the group must not replace its standby.
    pub fn check(&self, group: &DataGroup) -> Result<(), Fault> {
        if self.awaited.is_empty() {
            return Ok(());
        }
        let message = format!(
            "{} has not finished starting since its host booted, so its files may be damaged, and \
             the standby stays as it is",
            prose::list(&self.awaited)
        );
        let deployment = &group.key.deployment;
        let hint = format!(
            "`jaco why {deployment}` and `jaco logs {deployment}` show how far it is; if its files \
             are damaged, `jaco volume ls` shows the number of the standby's copy, and `{} --copy N` \
             goes on from that",
            group.promote_command()
        );
        Err(Fault::new(ErrorCode::VolumeWaiting, message).with("hint", hint))
    }
}

impl Start {
    fn advance(&mut self, activity: &Activity, earlier_ports: usize, now: Mono) {
        let is_overdue = now.since(self.first_seen) >= LONGEST_START;
        let lacks_port = activity.n_ports < earlier_ports;
        if activity.is_postgres_recovering || (lacks_port && !is_overdue) {
            self.phase = Phase::Closed;
            return;
        }
        let busy = match &self.phase {
            Phase::Closed => activity.busy_processes.clone(),
            Phase::Busy(earlier) => earlier & &activity.busy_processes,
            Phase::Settled(_) => return,
        };
        self.phase =
            if busy.is_empty() || is_overdue { Phase::Settled(now) } else { Phase::Busy(busy) };
    }

    fn has_finished(&self, now: Mono) -> bool {
        matches!(self.phase, Phase::Settled(since) if now.since(since) >= STAYS_UP_FOR)
    }
}

fn ready_writers<'a>(state: &'a State, group: &DataGroup) -> Vec<&'a Instance> {
    let mut instances = state.group_instances(group);
    instances.retain(|instance| {
        Some(&instance.node) == group.node.as_ref()
            && instance.status.state.is_ready()
            && instance.run.is_none()
            && state.job_of(instance).is_none()
            && writes_data(state, group, &instance.service)
    });
    instances
}

fn writes_data(state: &State, group: &DataGroup, name: &ServiceName) -> bool {
    let Some(revision) = state.current(&group.key.deployment) else { return false };
    let Some(service) = revision.spec.services.get(name) else { return false };
    let has_anonymous_volumes = revision.with_anonymous_volumes.contains(name);
    group.services.contains(name) && (service.writes_data() || has_anonymous_volumes)
}
