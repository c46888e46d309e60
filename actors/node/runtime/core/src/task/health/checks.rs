//! Readiness and liveness of a running container, from Docker's healthcheck and native probes.

use crate::operations::{Operations, Subject};
use crate::task::health::failing_check::Inspections;
use crate::task::health::port_readiness::Listening;
use crate::{Effect, Health};
use jaco_kit_core::{Mono, OpId};
use jaco_model::spec::{HealthcheckTest, Probe, ProbeCheck, ServiceSpec, default_start_limit};
use jaco_model::{ErrorCode, Fault, InstanceId, Millis};
use std::time::Duration;

/// Docker's healthcheck defaults.
const DOCKER_INTERVAL: Millis = Millis::secs(30);
const DOCKER_RETRIES: u32 = 3;

/// Time for which a paused container with checks stays in service. Its connections queue meanwhile.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// The checks of one run of a container's process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checks {
    health: Health,
    output: String,
    streak: u32,
    probes: Vec<ProbeState>,
    pub(crate) listening: Listening,
    pub(crate) inspections: Inspections,
    /// Docker's healthcheck as a probe, if the engine would take long to run it for the first time.
    pub(crate) healthcheck: Option<Probe>,
    /// Time that Docker's healthcheck needs to pass, including settings from the image.
    pub(crate) limit: Millis,
    /// The start limit has passed, and the process was left running.
    pub(crate) is_overdue: bool,
    /// Runs `healthcheck` ahead of the engine until it passes once.
    early: Option<ProbeState>,
    /// The healthcheck has passed, although the engine has not reported that yet.
    passed_early: bool,
    pause: Pause,
    /// The container is paused, whether or not it has checks.
    is_paused: bool,
    hold: Hold,
}

/// The effect of a hold for a backup on Docker's healthcheck.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Hold {
    #[default]
    None,
    /// Neither the pause nor a failure counts.
    Held,
    /// No check has passed since. One failure may be that of a check which the pause has cut.
    Released,
}

/// The state of `docker pause`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Pause {
    #[default]
    None,
    /// Failed checks do not count until this time.
    Tolerated(Mono),
    TooLong,
}

/// The combined result of all checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HealthStatus {
    /// There is no check. Readiness depends on open ports and elapsed time.
    Unchecked,
    /// Some check has not decided yet.
    Undecided,
    /// All pass.
    Healthy,
    /// At least one fails.
    Unhealthy,
}

/// Schedule and results of one probe.
#[derive(Clone, Debug)]
struct ProbeState {
    probe: Probe,
    /// True for a liveness probe, whose failure restarts the container.
    restarts: bool,
    op: Option<OpId>,
    next_at: Mono,
    passes: u32,
    failures: u32,
    verdict: Option<bool>,
    last_error: String,
}

impl ProbeState {
    fn new(probe: Probe, next_at: Mono) -> ProbeState {
        ProbeState {
            probe,
            restarts: false,
            op: None,
            next_at,
            passes: 0,
            failures: 0,
            verdict: None,
            last_error: String::new(),
        }
    }
}

impl Checks {
    /// Creates the checks for a process that started at `started`. `known` is the last reported
    /// health of an adopted container, which the probes start from.
    pub(crate) fn start(service: &ServiceSpec, started: Mono, known: Option<bool>) -> Checks {
        let run = |probe: &Probe, restarts| ProbeState {
            restarts,
            failures: if known == Some(false) { probe.failure_threshold } else { 0 },
            verdict: known,
            ..ProbeState::new(probe.clone(), started.plus(probe.start_interval.std()))
        };
        let mut probes = Vec::new();
        if let Some(spec) = &service.probe {
            // Identical probes run once and serve both purposes.
            let same = spec.readiness == spec.liveness;
            probes.extend(spec.readiness.iter().map(|probe| run(probe, same)));
            probes.extend(spec.liveness.iter().filter(|_| !same).map(|probe| run(probe, true)));
        }
        Checks {
            probes,
            listening: Listening::start(started),
            passed_early: known == Some(true),
            ..Checks::default()
        }
    }

    /// Creates the checks of a ready container whose engine is down: only the network probes.
    pub(crate) fn without_engine(service: &ServiceSpec, now: Mono) -> Checks {
        let mut checks = Checks::start(service, now, Some(true));
        checks.probes.retain(|run| !matches!(run.probe.check, ProbeCheck::Exec { .. }));
        checks
    }

    /// The service's start limit. Unless the user chose it, an image's slower HEALTHCHECK extends
    /// it.
    pub(crate) fn start_limit(&self, service: &ServiceSpec) -> Millis {
        let default =
            default_start_limit(service.container.healthcheck.as_ref(), service.probe.as_ref());
        if service.start_limit == default { default.max(self.limit) } else { service.start_limit }
    }

    /// Returns true if readiness depends on the container's open ports.
    pub(crate) fn needs_ports(&self) -> bool {
        self.verdict() == HealthStatus::Unchecked
            || (self.awaits_engine() && self.healthcheck.is_some())
    }

    /// Begins to run the healthcheck ahead of the engine, once the container listens. Not before:
    /// while PostgreSQL and MySQL initialise, a temporary server on a unix socket passes the usual
    /// checks.
    pub(crate) fn begin_early_check(&mut self, now: Mono) {
        if self.awaits_engine() && self.early.is_none() {
            self.early = self.healthcheck.clone().map(|probe| ProbeState::new(probe, now));
        }
    }

    /// Returns true if Docker's healthcheck has no result yet.
    pub(crate) fn awaits_engine(&self) -> bool {
        self.health == Health::Starting && !(self.passed_early && self.healthcheck.is_some())
    }

    /// Records Docker's health status and, if available, the check's output and failing streak.
    pub(crate) fn set_docker_health(&mut self, health: Health, details: Option<(&str, u32)>) {
        match (self.hold, health) {
            (Hold::Held, Health::Unhealthy) => return,
            (Hold::Released, Health::Unhealthy) if details.is_none_or(|(_, streak)| streak < 2) => {
                return;
            }
            (Hold::Released, Health::Healthy) => self.hold = Hold::None,
            _ => {}
        }
        let is_undecided = self.health == Health::Starting || self.health == Health::None;
        self.health = match health {
            Health::Suspended if is_undecided && !self.passed_early => Health::Starting,
            Health::Suspended => Health::Healthy,
            other => other,
        };
        self.early.take_if(|_| self.health != Health::Starting);
        if let Some((output, streak)) = details {
            self.set_docker_results(output, streak);
        }
    }

    /// Records the last output and the failing streak of Docker's healthcheck.
    pub(crate) fn set_docker_results(&mut self, output: &str, streak: u32) {
        output.clone_into(&mut self.output);
        self.streak = streak;
    }

    /// Suspends the checks for a hold, and drops the results of the probes in flight.
    pub(crate) fn hold(&mut self) {
        self.hold = Hold::Held;
        self.probes.iter_mut().chain(&mut self.early).for_each(|run| run.op = None);
    }

    pub(crate) fn release(&mut self) {
        if self.hold == Hold::Held {
            self.hold = Hold::Released;
        }
    }

    pub(crate) fn set_paused(&mut self, is_paused: bool, now: Mono) {
        if is_paused && self.hold == Hold::Held {
            return;
        }
        let has_checks = self.health != Health::None || !self.probes.is_empty();
        self.is_paused = is_paused;
        if !is_paused {
            self.pause = Pause::None;
        } else if self.pause == Pause::None && has_checks {
            self.pause = Pause::Tolerated(now.plus(PAUSE_MAX));
        }
    }

    /// The fault that tells users about a pause, also while the container stays in service.
    pub(crate) fn pause_fault(&self) -> Option<Fault> {
        let fault = || Fault::new(ErrorCode::Unhealthy, "its container is paused");
        self.is_paused.then(|| fault().with("hint", "run `docker unpause` on its node"))
    }

    pub(crate) fn verdict(&self) -> HealthStatus {
        if self.pause == Pause::TooLong {
            return HealthStatus::Unhealthy;
        }
        if self.health == Health::Unhealthy || self.probes.iter().any(|p| p.verdict == Some(false))
        {
            return HealthStatus::Unhealthy;
        }
        if self.health == Health::None && self.probes.is_empty() {
            return HealthStatus::Unchecked;
        }
        let decided = self.probes.iter().all(|p| p.verdict == Some(true));
        if decided && !self.awaits_engine() {
            HealthStatus::Healthy
        } else {
            HealthStatus::Undecided
        }
    }

    /// Returns when to restart a replica that became unhealthy at `since`: after `unhealthy_grace`,
    /// and only once it has failed twice as often as its threshold. Returns `None` if only the
    /// readiness probe fails, which stops traffic but causes no restart.
    pub(crate) fn restart_at(
        &self,
        service: &ServiceSpec,
        since: Mono,
        unhealthy_grace: Duration,
    ) -> Option<Mono> {
        if self.health == Health::Unhealthy || self.pause == Pause::TooLong {
            return Some(since.plus(unhealthy_grace.max(docker_failure_time(service))));
        }
        let failing = |run: &&ProbeState| run.restarts && run.verdict == Some(false);
        let run = self.probes.iter().find(failing)?;
        let enough = run.failures >= run.probe.failure_threshold.saturating_mul(2);
        enough.then(|| since.plus(unhealthy_grace))
    }

    /// Starts every probe that is due.
    pub(crate) fn drive(
        &mut self,
        now: Mono,
        ready: bool,
        ops: &mut Operations,
        at: (&InstanceId, &str, &str),
    ) {
        let (id, container, address) = at;
        if matches!(self.pause, Pause::Tolerated(until) if now >= until) {
            self.pause = Pause::TooLong;
        }
        for run in self.probes.iter_mut().chain(&mut self.early) {
            if run.op.is_some() || now < run.next_at {
                continue;
            }
            let wait = if ready { run.probe.interval } else { run.probe.start_interval };
            run.next_at = now.plus(wait.std().max(Duration::from_millis(100)));
            run.op = Some(ops.issue(Subject::Task(id.clone()), |op| Effect::Probe {
                op,
                address: address.to_owned(),
                check: run.probe.check.clone(),
                timeout: run.probe.timeout,
                container: container.to_owned(),
            }));
        }
    }

    /// The time of the next probe or port poll, or the end of a tolerated pause.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let runs = self.probes.iter().chain(&self.early).filter(|run| run.op.is_none());
        let pause = if let Pause::Tolerated(until) = self.pause { Some(until) } else { None };
        runs.map(|run| run.next_at)
            .chain(pause)
            .chain(self.listening.poll_at.filter(|_| self.needs_ports()))
            .chain(self.inspections.next_at.filter(|_| self.verdict() != HealthStatus::Healthy))
            .min()
    }

    /// Records a probe result. Returns false if `op` is not one of these probes.
    pub(crate) fn probed(&mut self, op: OpId, result: Result<(), String>) -> bool {
        if self.early.take_if(|run| run.op == Some(op) && result.is_ok()).is_some() {
            self.passed_early = true;
            return true;
        }
        let Some(run) =
            self.probes.iter_mut().chain(&mut self.early).find(|run| run.op == Some(op))
        else {
            return false;
        };
        run.op = None;
        match result {
            Ok(()) => {
                run.failures = 0;
                run.passes = run.passes.saturating_add(1);
                if run.passes >= run.probe.success_threshold {
                    run.verdict = Some(true);
                }
            }
            Err(_) if self.pause != Pause::None => {}
            Err(last_error) => {
                run.last_error = last_error;
                run.passes = 0;
                // Before the first success only the start limit ends the wait.
                run.failures = run.failures.saturating_add(1);
                if run.verdict.is_some() && run.failures >= run.probe.failure_threshold {
                    run.verdict = Some(false);
                }
            }
        }
        true
    }

    /// Returns true if Docker's healthcheck fails.
    pub(crate) fn is_docker_unhealthy(&self) -> bool {
        self.health == Health::Unhealthy
    }

    /// Returns true if a check of a process that is `age` old has failed more than a normal start
    /// explains. Docker counts no failure during `start_period`.
    pub(crate) fn fails_at_start(&self, age: Duration) -> bool {
        let fails = |run: &ProbeState| {
            let (probe, enough) = (&run.probe, run.probe.failure_threshold.max(DOCKER_RETRIES));
            let allowed = probe.start_period.std() + probe.interval.std().saturating_mul(enough);
            run.failures >= enough && age >= allowed
        };
        self.has_docker_failed() || self.probes.iter().chain(&self.early).any(fails)
    }

    /// Returns true if Docker has counted a failure, and its healthcheck has not passed since.
    fn has_docker_failed(&self) -> bool {
        self.streak > 0 && (self.is_docker_unhealthy() || self.awaits_engine())
    }

    /// The kind and the last output of a check that does not pass.
    fn last_failure(&self) -> Option<(&'static str, &str)> {
        let probe = self.probes.iter().find(|run| run.verdict != Some(true) && run.failures > 0);
        let early = self.early.as_ref().filter(|run| run.failures > 0);
        match (probe, early) {
            _ if self.pause == Pause::TooLong => Some(("healthcheck", "the container is paused")),
            _ if self.health == Health::Unhealthy => Some(("healthcheck", &self.output)),
            (Some(run), _) => Some(("probe", &run.last_error)),
            (None, Some(run)) => Some(("healthcheck", &run.last_error)),
            (None, None) => self.has_docker_failed().then_some(("healthcheck", &self.output)),
        }
    }

    /// The last output of a check that does not pass.
    pub(crate) fn output(&self) -> &str {
        self.last_failure().map_or(&self.output, |(_, output)| output)
    }

    /// Describes a check that does not pass. The output is put on one line, and cannot send escape
    /// sequences to a terminal.
    pub(crate) fn failure(&self) -> Option<String> {
        let (kind, output) = self.last_failure()?;
        Some(match output.replace(char::is_control, " ").trim() {
            "" => format!("its {kind} fails"),
            output => format!("its {kind} fails: {output}"),
        })
    }

    /// The fault of a failing check. The failing streak is the one at the transition, so that
    /// further failures cause no further reports.
    pub(crate) fn fault(&self) -> Fault {
        let failing = self.probes.iter().find(|run| run.verdict == Some(false));
        let streak = match failing {
            Some(run) if self.health != Health::Unhealthy => run.probe.failure_threshold,
            _ => self.streak,
        };
        let message = self.failure().unwrap_or_else(|| "its healthcheck fails".to_owned());
        Fault::new(ErrorCode::Unhealthy, message)
            .with("output", self.output())
            .with("failing_streak", streak)
    }
}

/// Time that Docker's healthcheck takes to fail `retries` times.
fn docker_failure_time(service: &ServiceSpec) -> Duration {
    let check = service.container.healthcheck.as_ref();
    let check = check.filter(|check| check.test != HealthcheckTest::Disabled);
    let interval = check.and_then(|check| check.interval).unwrap_or(DOCKER_INTERVAL);
    let retries = check.and_then(|check| check.retries).unwrap_or(DOCKER_RETRIES).max(1);
    interval.std().saturating_mul(retries)
}
