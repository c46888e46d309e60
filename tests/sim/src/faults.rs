//! Injects faults according to the plan's weights.

use crate::admin;
use crate::check::{self, voter_count};
use crate::cores::ENTRY;
use crate::event::{Event, HostId, Recovery};
use crate::host::Membership;
use crate::phase::{self, Phase};
use crate::plan::{FAULTS, Fault};
use crate::queue::{MILLI, SECOND};
use crate::world::{World, mesh, network_drivers};
use jaco_model::command::NodeAction;
use jaco_model::entity::{Drain, Leaving};
use jaco_raft_core::Input;
use jaco_wiring::Delivery;

/// Injects one fault and schedules the next.
pub(crate) fn next_fault(world: &mut World) {
    if world.phase != Phase::Chaos {
        return;
    }
    let mean = world.plan.fault_every;
    let pause = world.random.between(mean / 10, mean * 2);
    world.after(pause, Event::Fault);
    let (fault, _) = FAULTS[world.random.weighted(&world.plan.faults)];
    let victim = victim(world);
    let at = world.now;
    world.trace.note(at, &[9, fault as u64, victim.map_or(99, HostId::number)], || {
        format!("--- {fault:?} {}", victim.map_or(String::new(), |host| host.to_string()))
    });
    if let Some(host) = victim {
        inject(world, fault, host);
    }
    // Other faults of the network do not end an outage.
    cut_off_outage(world);
}

pub(crate) fn cut_off_outage(world: &mut World) {
    if let Some(lost) = world.outage {
        let others = world.host_ids().into_iter().filter(|other| *other != lost);
        world.cuts.extend(others.flat_map(|other| [(lost, other), (other, lost)]));
    }
}

/// Called after each operation of an engine. Isolates the host, and often removes it by force,
/// between the creation of the database's first container and its start. Random faults rarely
/// hit that window.
pub(crate) fn lose_first_data_host(world: &mut World, host: HostId) {
    let is_due = world.plan.loses_data_host
        && world.phase == Phase::Chaos
        && world.outage.is_none()
        && check::awaits_first_data(world, host);
    if is_due && world.random.chance(500) {
        world.plan.loses_data_host = false;
        world.trace.note(world.now, &[15, host.number()], || format!("--- {host} is lost"));
        world.outage = Some(host);
        cut_off_outage(world);
        phase::prolong_chaos(world, 12, 30);
        if may_remove(world) && world.random.chance(700) {
            admin::begin_removal(world, host, Leaving::Force);
        }
    }
}

/// Picks a member, with a bias towards the leader.
fn victim(world: &mut World) -> Option<HostId> {
    let leader = world.leader();
    if leader.is_some() && world.random.chance(350) {
        return leader;
    }
    let members = world.hosts.iter().filter(|host| host.membership == Membership::Member);
    let members: Vec<HostId> = members.map(|host| host.id).collect();
    world.random.pick(&members)
}

pub(crate) fn inject(world: &mut World, fault: Fault, host: HostId) {
    match fault {
        Fault::Crash => crash(world, host),
        Fault::CrashAll => {
            for host in world.host_ids() {
                crash(world, host);
            }
        }
        Fault::Stop => stop(world, host),
        Fault::Pause => {
            let time = world.random.between(300 * MILLI, 8 * SECOND);
            world.pause(host, time);
        }
        Fault::Suspend => {
            let time = world.random.between(SECOND, 8 * SECOND);
            if world.host(host).paused_until.is_none() && world.host(host).process.is_some() {
                world.host_mut(host).clock.sleep(time);
                world.pause(host, time);
            }
        }
        Fault::Halves => cut_groups(world, true),
        Fault::OneWay => cut_groups(world, false),
        Fault::Isolate => isolate(world, host),
        Fault::Bridge => bridge(world, host),
        Fault::HealNetwork => world.cuts.clear(),
        Fault::DiskFull | Fault::SyncFails | Fault::SlowDisk => {
            inject_disk_fault(world, fault, host)
        }
        Fault::ClockJump => world.jump_clock(host),
        Fault::Wipe => {
            if may_lose_disk(world, host) {
                admin::wipe(world, host);
            }
        }
        Fault::Join => join(world),
        Fault::Remove => remove(world, host),
        Fault::EngineRestart => {
            let time = world.random.between(500 * MILLI, 5 * SECOND);
            world.stop_engine(host, time);
        }
        Fault::EngineHang => {
            let time = world.random.between(SECOND, 15 * SECOND);
            world.hang_engine(host, time);
        }
        Fault::EngineOutage => world.lose_engine(host),
        Fault::Reboot => world.reboot(host),
        Fault::ContainerPause => world.pause_container(host),
        Fault::DaemonOutage => lose_daemon(world, host),
        Fault::CorePanic => break_cores(world, host),
        Fault::ContainerEnds => end_container(world, host),
        Fault::FlushFirewall => network_drivers::flush_firewall(world, host),
        Fault::DropTunnel => mesh::drop_tunnel(world, host),
        Fault::Outage => begin_outage(world, host),
        Fault::Drain => toggle_drain(world, host),
        Fault::CrashLoop => {
            world.host_mut(host).crashes = 4;
            end_container(world, host);
        }
    }
}

/// Isolates the singleton's host, or else `victim`, until all faults end.
fn begin_outage(world: &mut World, victim: HostId) {
    if world.outage.is_none() {
        world.outage = Some(check::singleton_hosts(world).first().copied().unwrap_or(victim));
        phase::prolong_chaos(world, 12, 30);
    }
}

/// Kills the daemon of the singleton's host, or else of `victim`, for longer than a lease lasts.
/// Its containers and the kernel's state stay.
fn lose_daemon(world: &mut World, victim: HostId) {
    let mut members = world.hosts.iter().filter(|host| host.membership == Membership::Member);
    if members.all(|host| host.process.is_some()) {
        let host = check::singleton_hosts(world).first().copied().unwrap_or(victim);
        world.kill(host);
        let time = world.random.between(15, 35) * SECOND;
        world.boot_after(host, time);
    }
}

fn break_cores(world: &mut World, host: HostId) {
    let n_cores = ENTRY + usize::from(world.entry.is_some());
    let World { hosts, random, .. } = world;
    let Some(process) = hosts[host.0].process.as_deref_mut() else { return };
    for shell in process.cores.all().into_iter().take(n_cores) {
        if random.chance(400) {
            shell.panic_at_next_step();
        }
    }
}

fn toggle_drain(world: &mut World, host: HostId) {
    let node = world.host(host).node.as_ref();
    let Some(node) = node.and_then(|node| world.ledger.newest.nodes.get(node)).cloned() else {
        return;
    };
    let drain = if world.random.chance(500) { Drain::Move } else { Drain::Stop };
    let action =
        if node.drain.is_some() { NodeAction::Uncordon } else { NodeAction::Drain { drain } };
    admin::manage(world, node.id.clone(), action);
}

fn crash(world: &mut World, host: HostId) {
    if world.host(host).process.is_some() {
        world.kill(host);
        world.boot_later(host);
    }
}

/// Simulates SIGTERM: transfers leadership, notifies the peers, then exits.
pub(crate) fn stop(world: &mut World, host: HostId) {
    announce_stop(world, host);
    let time = world.random.between(100 * MILLI, 2 * SECOND);
    world.after(time, Event::Stopped(world.host(host).current_incarnation()));
}

pub(crate) fn announce_stop(world: &mut World, host: HostId) {
    let incarnation = world.host(host).current_incarnation();
    let leave = Delivery::Raft(Input::TransferLeadership);
    world.after(0, Event::Deliver(incarnation, Box::new(leave)));
    let pause = Delivery::Liveness(jaco_liveness_core::Input::Pausing);
    world.after(0, Event::Deliver(incarnation, Box::new(pause)));
}

/// Partitions the hosts into two random groups, in one or both directions.
fn cut_groups(world: &mut World, both_ways: bool) {
    world.cuts.clear();
    let all = world.host_ids();
    let (left, right): (Vec<HostId>, Vec<HostId>) =
        all.into_iter().partition(|_| world.random.chance(500));
    for a in &left {
        for b in &right {
            world.cuts.insert((*a, *b));
            if both_ways {
                world.cuts.insert((*b, *a));
            }
        }
    }
}

fn isolate(world: &mut World, host: HostId) {
    world.cuts.clear();
    let direction = world.random.below(4);
    for other in world.host_ids().into_iter().filter(|other| *other != host) {
        if direction != 0 {
            world.cuts.insert((host, other));
        }
        if direction != 1 {
            world.cuts.insert((other, host));
        }
    }
}

/// Partitions the hosts into two groups that can both reach `host`.
fn bridge(world: &mut World, host: HostId) {
    cut_groups(world, true);
    world.cuts.retain(|(a, b)| *a != host && *b != host);
}

fn inject_disk_fault(world: &mut World, fault: Fault, host: HostId) {
    let time = world.random.between(SECOND, 10 * SECOND);
    let this = world.host_mut(host);
    match (fault, &mut this.disk) {
        (Fault::DiskFull, Some(disk)) => disk.is_full = true,
        (Fault::SyncFails, Some(disk)) => disk.fails_once = true,
        _ => this.is_slow = true,
    }
    let recovery = if fault == Fault::DiskFull { Recovery::Space } else { Recovery::Speed };
    world.after(time, Event::Recover(host, recovery));
}

pub(crate) fn free_space(world: &mut World, host: HostId) {
    if let Some(disk) = &mut world.host_mut(host).disk {
        disk.is_full = false;
    }
}

/// Returns true if the cluster can survive wiping this host: membership is stable, all voters
/// have their disks, and the host is a learner or one of at least three voters.
fn may_lose_disk(world: &World, host: HostId) -> bool {
    let members = world.ledger.members();
    let state = &world.ledger.newest;
    let Some(raft_id) = world.host(host).disk.as_ref().map(|disk| disk.raft_id) else {
        return false;
    };
    let is_quiet = state.nodes.values().all(|node| node.leaving.is_none())
        && members.voters.len() == voter_count(state.nodes.len())
        && members.voters.len() + members.learners.len() == state.nodes.len();
    let voters_are_there = members.voters.iter().all(|voter| {
        let mut disks = world.hosts.iter().filter_map(|host| host.disk.as_ref());
        disks.any(|disk| disk.raft_id == *voter)
    });
    let is_learner = members.learners.contains(&raft_id);
    is_quiet && voters_are_there && (is_learner || members.voters.len() >= 3)
}

/// A spare host joins; sometimes two try with the same token.
fn join(world: &mut World) {
    let mut spares = phase::spares(world);
    let both = world.random.chance(300);
    spares.truncate(if both { 2 } else { 1 });
    if !spares.is_empty() {
        admin::begin_join(world, spares);
    }
}

pub(crate) fn may_remove(world: &World) -> bool {
    let members = world.hosts.iter().filter(|host| host.membership == Membership::Member).count();
    let leaving = world.ledger.newest.nodes.values().filter(|n| n.leaving.is_some()).count();
    // A removal could leave too few members to outvote a wrong clock.
    members > leaving + 2 && !world.has_wrong_clock()
}

fn remove(world: &mut World, host: HostId) {
    if may_remove(world) {
        let force = world.random.chance(400);
        admin::begin_removal(world, host, if force { Leaving::Force } else { Leaving::Drain });
    }
}

fn end_container(world: &mut World, host: HostId) {
    let running = world.host(host).engine.running();
    let Some(id) = world.random.pick(&running) else { return };
    world.end_process(host, id, 1);
}
