//! The programs in the containers. The code writes numbered rows to each store that it reaches, and the
//! simulator remembers the writer of each row.

use super::blog::{self, JOB, USED_STORES, Version, WEB};
use super::oracle;
use crate::clock::START;
use crate::event::HostId;
use crate::phase::Phase;
use crate::queue::{MILLI, Micros, SECOND};
use crate::sites::append_row;
use crate::world::World;
use jaco_model::{InstanceId, ServiceName};
use jaco_runtime_core::Effect;

/// Per mille of the ticks at which a container writes.
const WRITE_RATE: u64 = 200;

/// The run time of a job, and of a process that crashes.
const RUN_TIME: Micros = 1_500 * MILLI;

/// Per mille of the pulls that are slow.
const SLOW_PULL_RATE: u64 = 120;

/// The behaviour of a version until the faults end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    /// The job fails after some writes.
    FailingJob,
    Crash,
}

/// The writer of a row.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) version: Version,
    pub(super) service: ServiceName,
    pub(super) instance: InstanceId,
}

/// A container of the deployment, as its engine has it.
#[derive(Clone, Debug)]
pub(super) struct Program {
    pub(super) host: HostId,
    pub(super) container: String,
    pub(super) instance: InstanceId,
    pub(super) service: ServiceName,
    /// `None` for a store without the code.
    pub(super) version: Option<Version>,
    /// Only a store has one.
    pub(super) volume: Option<String>,
    /// `None` unless it has a process.
    pub(super) started_at: Option<Micros>,
    is_paused: bool,
}

/// Returns every container of the deployment, running or not.
pub(super) fn programs(world: &World) -> Vec<Program> {
    let name = blog::name();
    let mut programs = Vec::new();
    for host in &world.hosts {
        for (facts, origin) in host.engine.origins().filter(|(_, own)| own.spec.name == name) {
            let Some(instance) = facts.instance.clone() else { continue };
            let started_at_ms = if facts.running { facts.started_at_ms } else { None };
            programs.push(Program {
                host: host.id,
                container: facts.id.clone(),
                instance,
                service: origin.service.clone(),
                version: Version::of_container(origin),
                volume: facts.volumes.first().cloned(),
                started_at: started_at_ms.map(|time| (time - START) * MILLI),
                is_paused: facts.paused,
            });
        }
    }
    programs
}

/// Lets new code write at once, as a migration does.
pub(crate) fn start_code(world: &mut World, host: HostId, container: &str) {
    if world.undos.is_none() {
        return;
    }
    let all = programs(world);
    let Some(program) = all.iter().find(|own| own.host == host && own.container == container)
    else {
        return;
    };
    oracle::check_start(world, program, &all);
    write_rows(world, program, &all);
}

pub(super) fn run_programs(world: &mut World, all: &[Program]) {
    for program in all {
        if world.random.chance(WRITE_RATE) {
            write_rows(world, program, all);
        }
    }
    for program in all {
        end_if_due(world, program);
    }
}

/// Returns the further time that an operation of the engine takes in this scenario.
pub(crate) fn pull_delay(world: &mut World, effect: &Effect) -> Micros {
    let may_be_slow = world.undos.is_some()
        && world.phase == Phase::Chaos
        && matches!(effect, Effect::Pull { .. });
    if may_be_slow && world.random.chance(SLOW_PULL_RATE) {
        return world.random.between(3 * SECOND, 15 * SECOND);
    }
    0
}

fn write_rows(world: &mut World, writer: &Program, all: &[Program]) {
    let Some(version) = writer.version else { return };
    for store in all {
        let Some(volume) = &store.volume else { continue };
        if !can_write(world, writer, store) {
            continue;
        }
        let World { hosts, undos: Some(scenario), .. } = world else { return };
        let Some(disk) = hosts[store.host.0].engine.files.get_mut(volume) else { continue };
        let row = scenario.writes.len() as u64;
        let Program { host, instance, service, .. } = writer;
        let write = Write { version, service: service.clone(), instance: instance.clone() };
        scenario.writes.push(write);
        let written = append_row(disk, row);
        world.trace.note(world.now, &[18, host.number(), row], || {
            format!("{host}   {instance} of {version:?} writes {row} to {volume} of {}", store.host)
        });
        world.require(written.map_err(|fault| format!("{host} cannot write to {volume}: {fault}")));
    }
}

/// A link that is cut in one direction stops only the daemons. So code can write to a node that lags.
fn can_write(world: &World, writer: &Program, store: &Program) -> bool {
    let is_active = |program: &Program| program.started_at.is_some() && !program.is_paused;
    let is_used = match writer.volume {
        Some(_) => writer.instance == store.instance,
        None => USED_STORES.contains(&store.service.as_str()),
    };
    let ways = [(writer.host, store.host), (store.host, writer.host)];
    is_used
        && is_active(writer)
        && is_active(store)
        && !ways.iter().all(|way| world.cuts.contains(way))
        && !world.host(store.host).is_disk_full()
}

fn end_if_due(world: &mut World, program: &Program) {
    let Some(scenario) = &world.undos else { return };
    let Some((version, started_at)) = program.version.zip(program.started_at) else { return };
    if world.now < started_at + RUN_TIME || program.is_paused {
        return;
    }
    let flaw = if world.phase == Phase::Chaos { scenario.flaws.get(&version) } else { None };
    let exit_code = match (program.service.as_str(), flaw) {
        (JOB, Some(Flaw::FailingJob)) | (WEB, Some(Flaw::Crash)) => 1,
        (JOB, _) => 0,
        _ => return,
    };
    if exit_code == 0 {
        world.one_shot.ended.insert(program.instance.clone());
    }
    world.end_process(program.host, program.container.clone(), exit_code);
}
