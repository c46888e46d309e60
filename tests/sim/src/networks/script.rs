//! The faults of one seed: a long one, and up to three short ones that may overlap with it.

use super::site::{self, Program};
use crate::bug::Bug;
use crate::event::HostId;
use crate::faults;
use crate::plan::Fault;
use crate::queue::{Micros, SECOND};
use crate::random::Random;
use crate::world::World;
use jaco_model::entity::PathTraffic;
use std::collections::BTreeSet;

/// The duration of the long fault. It exceeds the two minutes within which a problem is due.
const LONG: Micros = 135 * SECOND;

const N_KINDS: u64 = 8;

/// The faults that have not ended.
#[derive(Debug, Default)]
pub(super) struct Script {
    /// The time at which the site first served.
    pub(super) started_at: Option<Micros>,
    /// The last time at which a fault began or ended.
    pub(super) changed_at: Micros,
    planned: Vec<Episode>,
    active: Vec<Episode>,
}

/// A fault with its times, which count from the start of the script.
#[derive(Debug)]
struct Episode {
    begins: Micros,
    ends: Micros,
    fault: NetworkFault,
}

#[derive(Debug)]
enum NetworkFault {
    /// The hosts lack their addresses on the LAN. They or their daemons may restart without them.
    LostAddresses { hosts: BTreeSet<HostId>, restart: Option<Fault> },
    /// The hosts get other addresses on the LAN for good.
    NewAddresses(BTreeSet<HostId>),
    /// The blocked directions between two hosts, as (from, to, traffic).
    BrokenPath(Vec<(HostId, HostId, PathTraffic)>),
    /// The `programs` of `web` that run on the hosts at the onset stop listening.
    ClosedPorts { hosts: BTreeSet<HostId>, programs: BTreeSet<Program> },
    /// An operator applies a version of `web` that listens only on loopback.
    LoopbackUpdate,
}

impl Script {
    pub(super) fn draw(
        seed: u64,
        hosts: &[HostId],
        has_names: bool,
        random: &mut Random,
    ) -> Script {
        // Without names, two hosts that both have new addresses cannot find each other.
        let movable = if has_names { hosts.to_vec() } else { Vec::from_iter(random.pick(hosts)) };
        let long = NetworkFault::draw(seed % N_KINDS, hosts, &movable, random);
        let mut planned = vec![Episode::new(random.below(15 * SECOND), LONG, long)];
        let long_ends = planned[0].ends;
        for _ in 0..random.between(0, 3) {
            let fault = NetworkFault::draw(random.below(N_KINDS), hosts, &movable, random);
            let begins = random.below(long_ends + 20 * SECOND);
            planned.push(Episode::new(begins, random.between(2 * SECOND, 50 * SECOND), fault));
        }
        Script { planned, ..Script::default() }
    }

    /// Returns the one fault that exposes a bug of this scenario.
    pub(super) fn exposing(bug: Option<Bug>, hosts: &[HostId]) -> Option<Script> {
        let hosts = BTreeSet::from_iter(hosts.iter().copied());
        let (duration, fault) = match bug? {
            Bug::UnreportedRoutes => (LONG, NetworkFault::closed_ports(hosts)),
            Bug::UnprovenAddress => {
                (50 * SECOND, NetworkFault::LostAddresses { hosts, restart: None })
            }
            Bug::UntriedPorts => (0, NetworkFault::LoopbackUpdate),
            _ => return None,
        };
        Some(Script { planned: vec![Episode::new(0, duration, fault)], ..Script::default() })
    }

    pub(super) fn is_over(&self) -> bool {
        self.planned.is_empty() && self.active.is_empty()
    }

    pub(super) fn blocks(&self, from: HostId, to: HostId, traffic: PathTraffic) -> bool {
        self.active.iter().any(|episode| match &episode.fault {
            NetworkFault::BrokenPath(blocked) => blocked.contains(&(from, to, traffic)),
            _ => false,
        })
    }

    pub(super) fn closes_port_of(&self, program: &Program) -> bool {
        self.active.iter().any(|episode| match &episode.fault {
            NetworkFault::ClosedPorts { programs, .. } => programs.contains(program),
            _ => false,
        })
    }

    fn takes_address_of(&self, host: HostId) -> bool {
        self.active.iter().any(|episode| match &episode.fault {
            NetworkFault::LostAddresses { hosts, .. } => hosts.contains(&host),
            _ => false,
        })
    }
}

impl Episode {
    fn new(begins: Micros, duration: Micros, fault: NetworkFault) -> Episode {
        let is_instant =
            matches!(fault, NetworkFault::NewAddresses(_) | NetworkFault::LoopbackUpdate);
        Episode { begins, ends: if is_instant { begins } else { begins + duration }, fault }
    }
}

impl NetworkFault {
    fn draw(kind: u64, hosts: &[HostId], movable: &[HostId], random: &mut Random) -> NetworkFault {
        match kind {
            0 => NetworkFault::closed_ports(victims(hosts, random)),
            1 => NetworkFault::LoopbackUpdate,
            2 => NetworkFault::NewAddresses(victims(movable, random)),
            3 | 5 | 7 if hosts.len() > 1 => NetworkFault::broken_path(hosts, random),
            _ => NetworkFault::LostAddresses {
                hosts: victims(hosts, random),
                restart: [None, Some(Fault::Crash), Some(Fault::Reboot)]
                    [random.weighted(&[2, 1, 1])],
            },
        }
    }

    fn closed_ports(hosts: BTreeSet<HostId>) -> NetworkFault {
        NetworkFault::ClosedPorts { hosts, programs: BTreeSet::new() }
    }

    fn broken_path(hosts: &[HostId], random: &mut Random) -> NetworkFault {
        let from = random.pick(hosts).expect("there are two hosts");
        let others = Vec::from_iter(hosts.iter().copied().filter(|other| *other != from));
        let to = random.pick(&others).expect("there are two hosts");
        let kinds: &[PathTraffic] = match random.below(3) {
            0 => &[PathTraffic::Mesh],
            1 => &[PathTraffic::Control],
            _ => &[PathTraffic::Mesh, PathTraffic::Control],
        };
        let mut blocked = Vec::new();
        for traffic in kinds {
            blocked.push((from, to, *traffic));
            if random.chance(700) {
                blocked.push((to, from, *traffic));
            }
        }
        NetworkFault::BrokenPath(blocked)
    }
}

/// Returns one of the hosts, some, or all.
fn victims(hosts: &[HostId], random: &mut Random) -> BTreeSet<HostId> {
    let per_mille = 500 * random.between(0, 2);
    let mut chosen = some_of(hosts, per_mille, random);
    chosen.extend(random.pick(hosts));
    chosen
}

pub(super) fn some_of(hosts: &[HostId], per_mille: u64, random: &mut Random) -> BTreeSet<HostId> {
    let mut chosen = BTreeSet::new();
    for host in hosts {
        if random.chance(per_mille) {
            chosen.insert(*host);
        }
    }
    chosen
}

/// Begins and ends the faults that are due.
pub(super) fn advance_script(world: &mut World) {
    let Some(scenario) = &mut world.networks else { return };
    let script = &mut scenario.script;
    let Some(started_at) = script.started_at else { return };
    let time = world.now - started_at;
    let ended = Vec::from_iter(script.active.extract_if(.., |episode| episode.ends <= time));
    let mut begun = Vec::from_iter(script.planned.extract_if(.., |episode| episode.begins <= time));
    if ended.is_empty() && begun.is_empty() {
        return;
    }
    for Episode { fault, .. } in &ended {
        world.trace.note(world.now, &[61], || format!("--- end of {fault:?}"));
    }
    for episode in &mut begun {
        begin_fault(world, &mut episode.fault);
    }
    let Some(scenario) = &mut world.networks else { return };
    scenario.script.changed_at = world.now;
    scenario.script.active.extend(begun);
    for host in &mut world.hosts {
        host.addresses.has_lan = !scenario.script.takes_address_of(host.id);
    }
}

fn begin_fault(world: &mut World, fault: &mut NetworkFault) {
    world.trace.note(world.now, &[60], || format!("--- {fault:?}"));
    match fault {
        NetworkFault::LostAddresses { hosts, restart: Some(restart) } => {
            hosts.iter().for_each(|host| faults::inject(world, *restart, *host));
        }
        NetworkFault::NewAddresses(hosts) => {
            hosts.iter().for_each(|host| world.host_mut(*host).addresses.renumber());
        }
        NetworkFault::ClosedPorts { hosts, programs } => {
            *programs = site::web_programs(world, hosts);
        }
        NetworkFault::LoopbackUpdate => site::apply_loopback_update(world),
        NetworkFault::LostAddresses { restart: None, .. } | NetworkFault::BrokenPath(_) => {}
    }
}
