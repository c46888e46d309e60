//! The scenario of schedules and a job: its deployments, processes, operator and clock jumps.
//!
//! Two thirds of the seeds begin shortly before a change of daylight saving. `ledger` has the checks,
//! which compare the records with `calendar` and with the starts that the engines see.

mod calendar;
mod ledger;

use crate::client::{apply, service};
use crate::clock::START;
use crate::event::HostId;
use crate::phase::Phase;
use crate::plan::{FAULTS, Fault, Plan};
use crate::queue::{MILLI, Micros, SECOND};
use crate::random::Random;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use calendar::{AUTUMN, DAY, HOUR, MINUTE, SPRING, Times, ZONE};
use jaco_model::command::{Command, RunChange};
use jaco_model::entity::{ImagePin, Leaving};
use jaco_model::spec::{
    Concurrency, JobSpec, RestartCondition, Schedule, ServiceMode, ServiceSpec,
};
use jaco_model::{DeploymentName, InstanceId, Millis};
use ledger::{Ledger, Tracked};

/// The seeds from this one on run the scenario, except those of the later scenarios.
pub const SCHEDULE_SEEDS: u64 = 2_000_000_000;

/// The deployment of the schedules.
const NIGHTLY: &str = "nightly";
/// The deployment whose only service is a job. A fault may make it fail.
pub(crate) const RELEASE: &str = "release";
const JOB: &str = "release-migrate-0";

/// The `job.history` of each schedule.
const HISTORY: u32 = 4;

const KINDS_OF_FAULT: [Fault; 16] = [
    Fault::Crash,
    Fault::CrashAll,
    Fault::Stop,
    Fault::Pause,
    Fault::Suspend,
    Fault::Halves,
    Fault::Isolate,
    Fault::HealNetwork,
    Fault::ClockJump,
    Fault::Remove,
    Fault::EngineRestart,
    Fault::ContainerEnds,
    Fault::Outage,
    Fault::Reboot,
    Fault::DaemonOutage,
    Fault::CorePanic,
];

/// The state of the scenario.
#[derive(Debug)]
pub(crate) struct Schedules {
    /// The true time at which the run begins.
    pub(crate) begins: Micros,
    ledger: Ledger,
    /// The processes of runs, each with the time at which it exits with 0.
    processes: Vec<(Micros, HostId, String)>,
    has_jumps: bool,
    has_pauses: bool,
    /// The offset to which all wall clocks were last set, in milliseconds.
    offset: i64,
}

impl Schedules {
    pub(crate) fn new(random: &mut Random) -> Schedules {
        let change = random.pick(&[SPRING, AUTUMN, START + 150 * DAY]).unwrap_or(SPRING);
        let begins = change - random.between(10_000, 50_000);
        let mut minutely = || Times::Minutely { second: random.below(60) };
        let daily = |hour, minute, second| Times::Daily { hour, minute, second };
        let schedules = [
            ("forbid", minutely(), Concurrency::Forbid),
            ("allow", minutely(), Concurrency::Allow),
            ("replace", minutely(), Concurrency::Replace),
            // Both ends of the hour that is skipped or repeated, and the time after it.
            ("first", daily(2, 0, 10), Concurrency::Allow),
            ("last", daily(2, 59, 55), Concurrency::Forbid),
            ("after", daily(3, 0, 5), Concurrency::Replace),
        ];
        let tracked = schedules.map(|(name, times, how)| Tracked::new(name, times, how, begins));
        Schedules {
            begins: (begins - START) * MILLI,
            ledger: Ledger::new(tracked.into()),
            processes: Vec::new(),
            has_jumps: random.chance(500),
            has_pauses: random.chance(300),
            offset: 0,
        }
    }

    /// Returns the commands that create both deployments.
    pub(crate) fn deployments(&self) -> [Command; 2] {
        let scheduled = |tracked: &Tracked| ServiceSpec {
            mode: ServiceMode::Replicated { replicas: 0 },
            schedules: vec![Schedule {
                name: String::new(),
                expression: tracked.times.expression(),
                timezone: ZONE.to_owned(),
                concurrency: tracked.concurrency,
                // Longer than the interval, so that several times of a gap could still start.
                starting_deadline: (tracked.concurrency == Concurrency::Allow)
                    .then_some(Millis(3 * MINUTE)),
                active_deadline: None,
                command: None,
                user: None,
                in_replica: false,
            }],
            ..job(tracked.key.service.as_str())
        };
        let scheduled = self.ledger.schedules.iter().map(scheduled).collect();
        [deployment(NIGHTLY, scheduled), deployment(RELEASE, vec![job("migrate")])]
    }

    /// Returns the number of scheduled times that have a record.
    pub(crate) fn n_recorded(&self) -> usize {
        self.ledger.schedules.iter().map(Tracked::n_recorded).sum()
    }
}

/// Builds a job with one attempt.
fn job(name: &str) -> ServiceSpec {
    let mut job = ServiceSpec { name: name.into(), ..service(0, 1) };
    job.job = Some(JobSpec { history: HISTORY, ..JobSpec::default() });
    job.restart.condition = RestartCondition::None;
    job
}

fn deployment(name: &str, services: Vec<ServiceSpec>) -> Command {
    let mut request = apply(&DeploymentName::from(name), 0, 0, 0, None);
    let pin = ImagePin::registry("web:0", "sha256:web:0");
    request.images = services.iter().map(|service| (service.name.clone(), pin.clone())).collect();
    request.spec.services =
        services.into_iter().map(|service| (service.name.clone(), service)).collect();
    Command::Apply(Box::new(request))
}

impl Plan {
    /// Leaves out the clients and the other deployments, because a run lasts for minutes.
    pub(crate) fn with_schedules(self, random: &mut Random) -> Plan {
        let founders = [1, 3, 4][random.weighted(&[2, 6, 1])];
        let weight = |(fault, weight)| {
            weight * u64::from(KINDS_OF_FAULT.contains(&fault) && random.chance(600))
        };
        Plan {
            faults: FAULTS.map(weight).into(),
            chaos: random.between(60, 90) * SECOND,
            fault_every: random.between(2, 10) * SECOND,
            clients: 0,
            ..self.with_plain_cluster(founders)
        }
    }
}

/// Ends the processes that are due, and now and then pauses a schedule or sets the clocks.
pub(crate) fn advance_schedules(world: &mut World) {
    let Some(mut scenario) = world.schedules.take() else { return };
    let (now, is_chaos) = (world.now, world.phase == Phase::Chaos);
    // Long runs would only delay the end.
    let due = scenario.processes.extract_if(.., |(ends, ..)| *ends <= now || !is_chaos);
    for (_, host, container) in due {
        let facts = world.host(host).engine.inspect(&container).filter(|facts| facts.running);
        world.one_shot.ended.extend(facts.and_then(|facts| facts.instance));
        world.end_process(host, container, 0);
    }
    if is_chaos && scenario.has_jumps && world.random.chance(20) {
        scenario.offset = jump_all_clocks(world, scenario.offset);
    }
    let pauses = is_chaos && scenario.has_pauses && world.random.chance(10);
    let resumes = !is_chaos || world.random.chance(10);
    world.schedules = Some(scenario);
    if pauses || resumes {
        pause_schedules(world, pauses);
    }
}

/// Sets all wall clocks right, or so far off that cluster time steps. Returns their offset.
fn jump_all_clocks(world: &mut World, offset: i64) -> i64 {
    let distance = world.random.pick(&[15 * MINUTE, HOUR, 7 * DAY]).unwrap_or(0).cast_signed();
    let direction = if world.random.chance(600) { 1 } else { -1 };
    let offset = if offset == 0 { direction * distance } else { 0 };
    for host in (0..world.hosts.len()).map(HostId) {
        world.set_wall(host, offset, true);
    }
    offset
}

/// Pauses or resumes one of the schedules that are in the other state.
fn pause_schedules(world: &mut World, paused: bool) {
    let others =
        world.ledger.newest.schedules.values().filter(|schedule| schedule.paused != paused);
    let others = Vec::from_iter(others.map(|schedule| schedule.key.clone()));
    let is_busy = world.requests.open().any(|request| request.owner == Owner::Operator);
    if let Some(key) = world.random.pick(&others)
        && !is_busy
    {
        let change = Box::new(RunChange::Pause { schedules: vec![key], paused });
        let command = RequestKind::Command(Command::ChangeRuns { change });
        start_request(world, Owner::Operator, command, None);
    }
}

/// Checks the start of a process, and plans its end. Some outlast the next time.
pub(crate) fn run_started(world: &mut World, host: HostId, container: &str) {
    if world.schedules.is_none() {
        return;
    }
    let instance = world.host(host).engine.inspect(container).and_then(|facts| facts.instance);
    let Some(instance) = instance else { return };
    let is_long = instance.replica.as_str() == JOB || world.random.chance(300);
    let seconds = if is_long { world.random.between(30, 90) } else { world.random.below(10) };
    let running = running_on_members(world);
    let Some(scenario) = &mut world.schedules else { return };
    scenario.processes.push((world.now + seconds * SECOND, host, container.to_owned()));
    let check = scenario.ledger.record_start(&instance, &running);
    world.require(check);
}

/// Ignores removed hosts, because a forced removal asserts that the host is powered off.
fn running_on_members(world: &World) -> Vec<InstanceId> {
    let members =
        world.ledger.newest.nodes.values().filter(|node| node.leaving != Some(Leaving::Force));
    let hosts = members.filter_map(|node| world.host_of(&node.id));
    let containers = hosts.flat_map(|host| world.host(host).engine.containers());
    containers
        .filter(|container| container.running)
        .filter_map(|container| container.instance.clone())
        .collect()
}

/// Checks the records of the newest state.
pub(crate) fn check_records(world: &mut World) {
    let healed_at = matches!(world.phase, Phase::Heal { .. }).then(|| world.true_time());
    let Some(scenario) = &mut world.schedules else { return };
    let check = scenario.ledger.record_state(&world.ledger.newest, healed_at);
    world.require(check);
}

/// Checks that the schedules work again and the job has ended.
pub(crate) fn check_schedules_recovered(world: &World) -> Result<(), String> {
    let Some(scenario) = &world.schedules else { return Ok(()) };
    scenario.ledger.check_recovered(&world.ledger.newest)
}
