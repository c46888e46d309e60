//! [`Task`]: the node-local state of one instance, and its lifecycle phases.

mod adopt;
pub(crate) mod data_guard;
pub(crate) mod health;
mod inputs;
pub(crate) mod phase;
pub(crate) mod restart_policy;

use crate::engine_outage::Outage;
use crate::task::data_guard::DataCheck;
use crate::task::health::checks::Checks;
use crate::task::phase::stopping::{AfterStop, GracefulStop};
use crate::task::restart_policy::RestartState;
use crate::{ContainerFacts, plan};
use jaco_kit_core::{Mono, Now, OpId};
use jaco_model::entity::{Desired, Instance, InstanceState, RevisionRecord};
use jaco_model::spec::{Isolation, NetworkMode, ServiceSpec};
use jaco_model::{ErrorCode, Fault, InstanceId, ServiceName, WallMs};
use jaco_state::ServiceKey;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

/// The lifecycle phase of an instance on its node.
///
/// | phase | reported | transitions |
/// |---|---|---|
/// | `Unseen` | see `engine_outage.rs` | engine observed: container adopted or found missing |
/// | `Idle` | pending | namespace hosts run, pull permit free → `Pulling` |
/// | `Pulling` | pulling | image present → `Preparing`; error or timeout → `Waiting` |
/// | `Waiting` | pending | back-off over → `Idle` |
/// | `Preparing` | pulling | networks and volumes exist, start permit free → `Creating` |
/// | `Creating` | starting | created → `Created`; error → `Waiting`, if permanent → `Ended` |
/// | `Created` | starting | a stop-first predecessor has ended, lease valid, data recorded and free → `Starting` |
/// | `Starting` | starting | started → `PostStart`, `Inspecting`; error → `Backoff`, `Stopping` |
/// | `PostStart` | starting | last `post_start` exited with 0 → `Inspecting`; else → `Stopping` |
/// | `Inspecting` | starting | running → `Verifying`; exited or gone → `Backoff` or `Ended` |
/// | `Verifying` | starting | checks pass → `Ready`; start limit → `Stopping`; exit → `Backoff` |
/// | `Ready` | running | a check fails → `Degraded`; exit → `Backoff` or `Ended` |
/// | `Degraded` | degraded | checks pass → `Ready`; too long → `Stopping`; exit → `Backoff` |
/// | `Backoff` | pending | back-off over → `Created`, or `Idle` without a container |
/// | `Ended` | completed, failed | restarted by an operator → `Created` or `Idle` |
/// | `Stopping` | pending, draining | stopped → `Created`, `Backoff`, `Ended`, `Idle` or `Gone` |
/// | `Gone` | stopped | never |
///
/// A retired instance moves to `Stopping`, or to `Gone` if it has no container. In `Unseen`,
/// `Creating` and `Starting` it first waits for the engine's response. A job passes through
/// `Verifying` at once; see `job.rs`. A backup can delay each transition; see `hold.rs`.
#[derive(Clone, Debug)]
pub(crate) enum Phase {
    /// The engine has not been observed since it came up.
    Unseen {
        /// The status to report meanwhile.
        last: Box<Status>,
        /// This core tracked the instance before the engine went down.
        after_outage: bool,
    },
    /// There is no container.
    Idle,
    Pulling {
        op: OpId,
        since: Mono,
    },
    /// Back-off after a failed pull or create.
    Waiting {
        until: Mono,
    },
    /// Networks and volumes are being created.
    Preparing,
    Creating {
        op: OpId,
        /// The engine's names of the volumes in the plan.
        volumes: Arc<BTreeSet<String>>,
    },
    /// The container is waiting to be started.
    Created,
    Starting {
        op: OpId,
    },
    /// A `post_start` hook runs.
    PostStart {
        op: OpId,
        index: usize,
    },
    /// The container was started and is being inspected.
    Inspecting {
        op: Option<OpId>,
        /// Time of the retry if the inspection fails.
        at: Mono,
    },
    /// Running, but not ready yet.
    Verifying {
        since: Mono,
    },
    /// Serving traffic.
    Ready {
        since: Mono,
    },
    /// Running, but failing its checks.
    Degraded {
        since: Mono,
        /// The inspection that fetches the healthcheck's output.
        detail: Option<OpId>,
    },
    /// The process exited and will be restarted.
    Backoff {
        until: Mono,
    },
    /// The process exited and will not be restarted.
    Ended {
        completed: bool,
    },
    /// A graceful stop is in progress.
    Stopping(GracefulStop),
    /// The instance is retired and its container removed.
    Gone,
}

impl Phase {
    /// The phase of an instance that has no container and was last reported in `state`.
    pub(crate) fn without_container(state: InstanceState) -> Phase {
        match state {
            InstanceState::Completed => Phase::Ended { completed: true },
            InstanceState::Failed => Phase::Ended { completed: false },
            _ => Phase::Idle,
        }
    }

    /// Begins a graceful stop.
    pub(crate) fn stop(after: AfterStop, now: Now) -> Phase {
        Phase::Stopping(GracefulStop::new(after, now.mono))
    }
}

/// The part of an instance's status whose changes trigger a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) state: InstanceState,
    pub(crate) fault: Option<Fault>,
    pub(crate) container_id: Option<String>,
    pub(crate) addresses: BTreeMap<String, String>,
    pub(crate) restarts: u32,
    pub(crate) exit_code: Option<i64>,
    pub(crate) in_place_done: u64,
    pub(crate) leased: bool,
    pub(crate) listening: Vec<u16>,
}

impl Status {
    /// The status stored in the replicated state.
    pub(crate) fn of(instance: &Instance) -> Status {
        let status = &instance.status;
        Status {
            state: status.state,
            fault: status.fault.clone(),
            container_id: status.container_id.clone(),
            addresses: status.addresses.clone(),
            restarts: status.restarts,
            exit_code: status.exit_code,
            in_place_done: status.in_place_done,
            leased: status.leased,
            listening: status.listening.clone(),
        }
    }
}

/// The container of an instance.
#[derive(Clone, Debug, Default)]
pub(crate) struct Container {
    /// The engine's id.
    pub(crate) id: String,
    pub(crate) running: bool,
    /// The OOM killer killed a process during this run.
    pub(crate) oom_killed: bool,
    /// Code of an exit that was reported before the start was confirmed.
    pub(crate) ended: Option<i64>,
    /// Start of the process, by the engine's clock.
    pub(crate) started_at_ms: Option<u64>,
    /// End of the process, if an inspection has found it ended.
    pub(crate) finished_at: Option<WallMs>,
    /// Address by compose key of the network.
    pub(crate) addresses: BTreeMap<String, String>,
    /// The engine's names of the volumes that it mounts.
    pub(crate) volumes: Arc<BTreeSet<String>>,
}

/// One instance on this node.
#[derive(Clone, Debug)]
pub(crate) struct Task {
    pub(crate) instance: Arc<Instance>,
    pub(crate) record: Arc<RevisionRecord>,
    pub(crate) service: Arc<ServiceSpec>,
    /// The instance is still in the replicated state.
    pub(crate) listed: bool,
    /// The instance is a job or a run, which its exit code judges.
    pub(crate) is_job: bool,
    /// The time at which an attached run fails for lack of a client.
    pub(crate) client_due: Option<Mono>,
    pub(crate) phase: Phase,
    pub(crate) container: Option<Container>,
    /// Id of the last removed container, which a stale observation may still list.
    pub(crate) removed_container: Option<String>,
    /// The container's addresses. They stay reserved while it is being created or is stopped, and
    /// after a failed create.
    pub(crate) reserved_addresses: BTreeSet<Ipv4Addr>,
    /// The stopped container refers to a network that was replaced.
    pub(crate) has_stale_network: bool,
    /// In the last observation, the container ran without one of its networks.
    pub(crate) is_disconnected: bool,
    /// Its container has anonymous volumes that it shares with the other instances of its replica.
    pub(crate) has_anonymous_volumes: bool,
    /// The process received a signal through the engine.
    pub(crate) is_signalled: bool,
    /// A job counts as signalled only because the engine or the host has restarted.
    pub(crate) is_end_unknown: bool,
    /// The container is created, and waits for its predecessor to stop.
    pub(crate) is_staged: bool,
    pub(crate) data_check: DataCheck,
    /// Container id and start time of each host whose namespaces were joined.
    pub(crate) joined: Vec<(String, Option<u64>)>,
    pub(crate) checks: Checks,
    pub(crate) retries: RestartState,
    pub(crate) outage: Outage,
    /// The current or most recent reason for not running.
    pub(crate) fault: Option<Fault>,
    /// A restart for failed checks is in progress, which counts against the restart budget.
    pub(crate) is_health_restart: bool,
    pub(crate) restarts: u32,
    pub(crate) exit_code: Option<i64>,
    pub(crate) in_place_done: u64,
    pub(crate) started_at: Option<WallMs>,
    pub(crate) last_health_at: Option<WallMs>,
    /// It is reported as a singleton under the lease.
    pub(crate) leased: bool,
    /// Time that the instance may run after the last lease renewal; `None` is unlimited.
    pub(crate) lease_term: Option<Duration>,
    /// The open ports that are reported.
    pub(crate) listening: Vec<u16>,
    /// The input count at the last change. Observations requested earlier are stale.
    pub(crate) changed_at: u64,
}

impl Task {
    /// Creates a task from the replicated state. Returns `None` if `record` lacks the service.
    pub(crate) fn new(
        instance: Arc<Instance>,
        record: Arc<RevisionRecord>,
        retries: RestartState,
        is_job: bool,
    ) -> Option<Task> {
        let service = Arc::new(instance.spec_in(&record.spec)?.clone());
        let status = &instance.status;
        Some(Task {
            phase: Phase::Unseen { last: Box::new(Status::of(&instance)), after_outage: false },
            service,
            listed: true,
            is_job,
            client_due: None,
            container: None,
            removed_container: None,
            reserved_addresses: BTreeSet::new(),
            has_stale_network: false,
            is_disconnected: false,
            has_anonymous_volumes: false,
            is_signalled: false,
            is_end_unknown: false,
            is_staged: false,
            data_check: DataCheck::default(),
            joined: Vec::new(),
            checks: Checks::default(),
            retries,
            outage: Outage::default(),
            fault: status.fault.clone(),
            is_health_restart: false,
            restarts: status.restarts,
            exit_code: status.exit_code,
            in_place_done: status.in_place_done,
            started_at: status.started_at,
            last_health_at: status.last_health_at,
            leased: status.leased,
            lease_term: None,
            listening: status.listening.clone(),
            changed_at: 0,
            record,
            instance,
        })
    }

    pub(crate) fn id(&self) -> &InstanceId {
        &self.instance.id
    }

    pub(crate) fn service_key(&self) -> ServiceKey {
        (self.instance.deployment.clone(), self.instance.service.clone())
    }

    /// Returns true if the instance should be running.
    pub(crate) fn is_wanted(&self) -> bool {
        self.listed && self.instance.desired == Desired::Run
    }

    /// Returns the container if it is running.
    pub(crate) fn running(&self) -> Option<&Container> {
        self.container.as_ref().filter(|container| container.running)
    }

    /// Forgets a container that no longer exists, and releases its addresses.
    pub(crate) fn forget_container(&mut self) {
        self.reserved_addresses.clear();
        self.has_stale_network = false;
        if let Some(container) = self.container.take() {
            self.removed_container = Some(container.id);
        }
    }

    /// Returns true in the phases before the container is created.
    pub(crate) fn is_before_create(&self) -> bool {
        matches!(
            self.phase,
            Phase::Idle | Phase::Pulling { .. } | Phase::Waiting { .. } | Phase::Preparing
        )
    }

    /// Returns true if an operator's in-place restart is pending.
    pub(crate) fn is_restart_requested(&self) -> bool {
        self.instance.in_place > self.in_place_done
    }

    /// The engine's names of its networks, and the spec's names of its volumes.
    pub(crate) fn resource_names(&self) -> Vec<String> {
        let container = &self.service.container;
        let networks = plan::network_names(&self.record.spec, container);
        let mounts = container
            .mounts
            .iter()
            .filter_map(|mount| plan::mounted_volume(&self.instance, &self.record.spec, mount));
        networks.into_values().chain(mounts).collect()
    }

    /// The services whose namespaces it shares: network, IPC, PID.
    pub(crate) fn shares(&self) -> [Option<&ServiceName>; 3] {
        let security = &self.service.container.security;
        let network = match &self.service.container.network_mode {
            NetworkMode::Service(service) => Some(service),
            NetworkMode::Networks | NetworkMode::None | NetworkMode::Host => None,
        };
        [network, service_of(&security.ipc), service_of(&security.pid)]
    }

    /// Updates the task from an inspection of its container.
    pub(crate) fn update_container(&mut self, facts: &ContainerFacts) {
        let container = &self.service.container;
        let names = plan::network_names(&self.record.spec, container);
        let address =
            |(key, name): (String, String)| Some((key, facts.addresses.get(&name)?.clone()));
        self.reserved_addresses = facts.all_addresses();
        self.has_anonymous_volumes = facts.has_anonymous_volumes;
        let old = self.container.take();
        let mut addresses: BTreeMap<_, _> = names.into_iter().filter_map(address).collect();
        if !facts.running {
            // The engine lists no addresses for a stopped container, so keep the previous ones.
            addresses = old.as_ref().map(|c| c.addresses.clone()).unwrap_or_default();
            if old.is_none() {
                addresses.clone_from(&self.instance.status.addresses);
            }
        }
        self.container = Some(Container {
            id: facts.id.clone(),
            running: facts.running,
            oom_killed: facts.oom_killed,
            ended: None,
            started_at_ms: facts.started_at_ms,
            finished_at: facts.finished_at_ms.filter(|_| !facts.running).map(WallMs),
            addresses,
            volumes: facts.volumes.clone(),
        });
        if facts.running || self.is_job {
            self.started_at = facts.started_at_ms.map(WallMs).or(self.started_at);
        }
        self.checks.healthcheck.clone_from(&facts.slow_healthcheck);
        self.checks.limit = facts.healthcheck_limit;
        self.checks
            .set_docker_health(facts.health, Some((&facts.health_output, facts.failing_streak)));
    }

    /// The status to report.
    pub(crate) fn view(&self) -> Status {
        if let Phase::Unseen { last, .. } = &self.phase {
            return self.outage.status.as_ref().unwrap_or(last).clone();
        }
        let mut fault = self.fault.clone();
        match &self.phase {
            Phase::Ready { .. } => fault = self.checks.pause_fault(),
            Phase::Gone => fault = None,
            Phase::Waiting { .. } | Phase::Backoff { .. } | Phase::Stopping(_) => {}
            // No retry is scheduled in these phases.
            _ => fault.iter_mut().for_each(|fault| _ = fault.details.remove("next_attempt_at")),
        }
        Status {
            state: self.state(),
            fault,
            container_id: self.container.as_ref().map(|container| container.id.clone()),
            addresses: self.container.as_ref().map(|c| c.addresses.clone()).unwrap_or_default(),
            restarts: self.restarts,
            exit_code: self.exit_code,
            in_place_done: self.in_place_done,
            leased: self.leased,
            listening: self.listening.clone(),
        }
    }

    fn state(&self) -> InstanceState {
        match &self.phase {
            Phase::Unseen { last, .. } => last.state,
            Phase::Idle | Phase::Waiting { .. } | Phase::Backoff { .. } => InstanceState::Pending,
            Phase::Pulling { .. } | Phase::Preparing => InstanceState::Pulling,
            Phase::Created if self.is_staged || self.is_blocked() => InstanceState::Pending,
            Phase::Creating { .. }
            | Phase::Created
            | Phase::Starting { .. }
            | Phase::PostStart { .. }
            | Phase::Inspecting { .. }
            | Phase::Verifying { .. } => InstanceState::Starting,
            Phase::Ready { .. } => InstanceState::Running,
            Phase::Degraded { .. } => InstanceState::Degraded,
            Phase::Ended { completed: true } => InstanceState::Completed,
            Phase::Ended { completed: false } => InstanceState::Failed,
            Phase::Stopping(stop) if stop.is_final() => InstanceState::Draining,
            Phase::Stopping(_) => InstanceState::Pending,
            Phase::Gone => InstanceState::Stopped,
        }
    }

    /// The next time at which the task can advance without an input.
    pub(crate) fn deadline(&self, settings: &crate::Settings) -> Option<Mono> {
        match &self.phase {
            Phase::Pulling { since, .. } => Some(since.plus(settings.pull_timeout)),
            Phase::Waiting { until } | Phase::Backoff { until } => Some(*until),
            Phase::Ready { .. } if self.is_job => None,
            Phase::Verifying { .. } if self.checks.is_overdue => self.checks.deadline(),
            Phase::Verifying { since } => {
                let limit = since.plus(self.checks.start_limit(&self.service).std());
                Some(self.checks.deadline().map_or(limit, |probe| probe.min(limit)))
            }
            Phase::Ready { .. } => self.checks.deadline(),
            Phase::Degraded { since, .. } => {
                let restart =
                    self.checks.restart_at(&self.service, *since, settings.unhealthy_grace);
                restart.into_iter().chain(self.checks.deadline()).min()
            }
            Phase::Inspecting { op: None, at } => Some(*at),
            Phase::Stopping(stop) => stop.deadline(),
            Phase::Created => self.client_due.or(self.data_check.deadline()),
            Phase::Unseen { .. }
            | Phase::Idle
            | Phase::Preparing
            | Phase::Creating { .. }
            | Phase::Starting { .. }
            | Phase::PostStart { .. }
            | Phase::Inspecting { op: Some(_), .. }
            | Phase::Ended { .. }
            | Phase::Gone => None,
        }
    }

    /// Marks the container's state as unknown after the engine connection was lost.
    pub(crate) fn mark_unknown(&mut self) {
        if matches!(self.phase, Phase::Unseen { .. } | Phase::Gone) {
            return;
        }
        // The timeout of a start leads to `Backoff`.
        let has_open_start = matches!(self.phase, Phase::Starting { .. } | Phase::Backoff { .. });
        self.phase = Phase::Unseen { last: Box::new(self.view()), after_outage: true };
        self.outage = Outage::new(has_open_start);
        self.retries.refund();
    }

    /// Clears the fault if it has one of these codes.
    pub(crate) fn clear_fault(&mut self, codes: &[ErrorCode]) {
        if self.fault.as_ref().is_some_and(|fault| codes.contains(&fault.code)) {
            self.fault = None;
        }
    }

    pub(crate) fn mark_healthy(&mut self, now: Now) {
        self.last_health_at = Some(WallMs(now.wall.0));
    }
}

fn service_of(isolation: &Isolation) -> Option<&ServiceName> {
    match isolation {
        Isolation::Service(service) => Some(service),
        Isolation::Default
        | Isolation::Private
        | Isolation::Shareable
        | Isolation::None
        | Isolation::Host => None,
    }
}
