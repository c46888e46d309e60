//! Injects faults according to the plan's weights.

use crate::check::voter_count;
use crate::cores::ENTRY;
use crate::event::{Event, HostId, Recovery};
use crate::host::{Host, Membership};
use crate::phase::Phase;
use crate::plan::{FAULTS, Fault};
use crate::queue::{MILLI, SECOND};
use crate::world::World;
use jaco_model::command::NodeAction;
use jaco_model::entity::{Drain, Leaving};
use jaco_raft_core::Input;
use jaco_wiring::Delivery;

impl World {
    /// Injects one fault and schedules the next.
    pub(crate) fn next_fault(&mut self) {
        if self.phase != Phase::Chaos {
            return;
        }
        let mean = self.plan.fault_every;
        let pause = self.random.between(mean / 10, mean * 2);
        self.after(pause, Event::Fault);
        let (fault, _) = FAULTS[self.random.weighted(&self.plan.faults)];
        let victim = self.victim();
        let at = self.now;
        self.trace.note(at, &[9, fault as u64, victim.map_or(99, HostId::number)], || {
            format!("--- {fault:?} {}", victim.map_or(String::new(), |host| host.to_string()))
        });
        if let Some(host) = victim {
            self.inject(fault, host);
        }
        // Other faults of the network do not end an outage.
        self.cut_off_outage();
    }

    pub(crate) fn cut_off_outage(&mut self) {
        if let Some(lost) = self.outage {
            let others = self.all().into_iter().filter(|other| *other != lost);
            self.cuts.extend(others.flat_map(|other| [(lost, other), (other, lost)]));
        }
    }

    /// Called after each operation of an engine. Isolates the host, and often removes it by force,
    /// between the creation of the database's first container and its start. Random faults rarely
    /// hit that window.
    pub(crate) fn lose_first_data_host(&mut self, host: HostId) {
        let is_due = self.plan.loses_data_host
            && self.phase == Phase::Chaos
            && self.outage.is_none()
            && self.awaits_first_data(host);
        if is_due && self.random.chance(500) {
            self.plan.loses_data_host = false;
            self.trace.note(self.now, &[15, host.number()], || format!("--- {host} is lost"));
            self.outage = Some(host);
            self.cut_off_outage();
            self.prolong_chaos(12, 30);
            if self.may_remove() && self.random.chance(700) {
                self.begin_removal(host, Leaving::Force);
            }
        }
    }

    /// Returns the first host whose daemon takes itself for the leader.
    pub(crate) fn leader(&self) -> Option<HostId> {
        let leads = |host: &&Host| {
            host.running().is_some_and(|process| process.leader.as_ref() == Some(&process.me))
        };
        self.hosts.iter().find(leads).map(|host| host.id)
    }

    /// Picks a member, with a bias towards the leader.
    fn victim(&mut self) -> Option<HostId> {
        let leader = self.leader();
        if leader.is_some() && self.random.chance(350) {
            return leader;
        }
        let members = self.hosts.iter().filter(|host| host.membership == Membership::Member);
        let members: Vec<HostId> = members.map(|host| host.id).collect();
        self.random.pick(&members)
    }

    pub(crate) fn inject(&mut self, fault: Fault, host: HostId) {
        match fault {
            Fault::Crash => self.crash(host),
            Fault::CrashAll => {
                for host in self.all() {
                    self.crash(host);
                }
            }
            Fault::Stop => self.stop(host),
            Fault::Pause => {
                let time = self.random.between(300 * MILLI, 8 * SECOND);
                self.pause(host, time);
            }
            Fault::Suspend => {
                let time = self.random.between(SECOND, 8 * SECOND);
                if self.host(host).paused_until.is_none() && self.host(host).process.is_some() {
                    self.host_mut(host).clock.sleep(time);
                    self.pause(host, time);
                }
            }
            Fault::Halves => self.cut_groups(true),
            Fault::OneWay => self.cut_groups(false),
            Fault::Isolate => self.isolate(host),
            Fault::Bridge => self.bridge(host),
            Fault::HealNetwork => self.cuts.clear(),
            Fault::DiskFull | Fault::SyncFails | Fault::SlowDisk => {
                self.inject_disk_fault(fault, host)
            }
            Fault::ClockJump => self.jump_clock(host),
            Fault::Wipe => {
                if self.may_lose_disk(host) {
                    self.wipe(host);
                }
            }
            Fault::Join => self.join(),
            Fault::Remove => self.remove(host),
            Fault::EngineRestart => {
                let time = self.random.between(500 * MILLI, 5 * SECOND);
                self.stop_engine(host, time);
            }
            Fault::EngineHang => {
                let time = self.random.between(SECOND, 15 * SECOND);
                self.hang_engine(host, time);
            }
            Fault::EngineOutage => self.lose_engine(host),
            Fault::Reboot => self.reboot(host),
            Fault::ContainerPause => self.pause_container(host),
            Fault::DaemonOutage => self.lose_daemon(host),
            Fault::CorePanic => self.break_cores(host),
            Fault::ContainerEnds => self.end_container(host),
            Fault::FlushFirewall => self.flush_firewall(host),
            Fault::DropTunnel => self.drop_tunnel(host),
            Fault::Outage => self.begin_outage(host),
            Fault::Drain => self.toggle_drain(host),
            Fault::CrashLoop => {
                self.host_mut(host).crashes = 4;
                self.end_container(host);
            }
        }
    }

    /// Isolates the singleton's host, or else `victim`, until all faults end.
    fn begin_outage(&mut self, victim: HostId) {
        if self.outage.is_none() && self.plan.level > 1 {
            self.outage = Some(self.singleton_hosts().first().copied().unwrap_or(victim));
            self.prolong_chaos(12, 30);
        }
    }

    /// Kills the daemon of the singleton's host, or else of `victim`, for longer than a lease lasts.
    /// Its containers and the kernel's state stay.
    fn lose_daemon(&mut self, victim: HostId) {
        let mut members = self.hosts.iter().filter(|host| host.membership == Membership::Member);
        if members.all(|host| host.process.is_some()) {
            let host = self.singleton_hosts().first().copied().unwrap_or(victim);
            self.kill(host);
            let time = self.random.between(15, 35) * SECOND;
            self.boot_after(host, time);
        }
    }

    fn break_cores(&mut self, host: HostId) {
        let n_cores = ENTRY + usize::from(self.entry.is_some());
        let World { hosts, random, .. } = self;
        let Some(process) = hosts[host.0].process.as_deref_mut() else { return };
        for shell in process.cores.all().into_iter().take(n_cores) {
            if random.chance(400) {
                shell.panic_at_next_step();
            }
        }
    }

    fn toggle_drain(&mut self, host: HostId) {
        if self.plan.level <= 1 {
            return;
        }
        let node = self.host(host).node.as_ref();
        let Some(node) = node.and_then(|node| self.ledger.newest.nodes.get(node)).cloned() else {
            return;
        };
        let drain = if self.random.chance(500) { Drain::Move } else { Drain::Stop };
        let action =
            if node.drain.is_some() { NodeAction::Uncordon } else { NodeAction::Drain { drain } };
        self.manage(node.id.clone(), action);
    }

    pub(crate) fn all(&self) -> Vec<HostId> {
        self.hosts.iter().map(|host| host.id).collect()
    }

    fn crash(&mut self, host: HostId) {
        if self.host(host).process.is_some() {
            self.kill(host);
            self.boot_later(host);
        }
    }

    /// Simulates SIGTERM: transfers leadership, notifies the peers, then exits.
    pub(crate) fn stop(&mut self, host: HostId) {
        self.announce_stop(host);
        let time = self.random.between(100 * MILLI, 2 * SECOND);
        self.after(time, Event::Stopped(self.host(host).current_incarnation()));
    }

    pub(crate) fn announce_stop(&mut self, host: HostId) {
        let incarnation = self.host(host).current_incarnation();
        let leave = Delivery::Raft(Input::TransferLeadership);
        self.after(0, Event::Deliver(incarnation, Box::new(leave)));
        let pause = Delivery::Liveness(jaco_liveness_core::Input::Pausing);
        self.after(0, Event::Deliver(incarnation, Box::new(pause)));
    }

    /// Partitions the hosts into two random groups, in one or both directions.
    fn cut_groups(&mut self, both_ways: bool) {
        self.cuts.clear();
        let all = self.all();
        let (left, right): (Vec<HostId>, Vec<HostId>) =
            all.into_iter().partition(|_| self.random.chance(500));
        for a in &left {
            for b in &right {
                self.cuts.insert((*a, *b));
                if both_ways {
                    self.cuts.insert((*b, *a));
                }
            }
        }
    }

    fn isolate(&mut self, host: HostId) {
        self.cuts.clear();
        let direction = self.random.below(4);
        for other in self.all().into_iter().filter(|other| *other != host) {
            if direction != 0 {
                self.cuts.insert((host, other));
            }
            if direction != 1 {
                self.cuts.insert((other, host));
            }
        }
    }

    /// Partitions the hosts into two groups that can both reach `host`.
    fn bridge(&mut self, host: HostId) {
        self.cut_groups(true);
        self.cuts.retain(|(a, b)| *a != host && *b != host);
    }

    fn inject_disk_fault(&mut self, fault: Fault, host: HostId) {
        let time = self.random.between(SECOND, 10 * SECOND);
        let this = self.host_mut(host);
        match (fault, &mut this.disk) {
            (Fault::DiskFull, Some(disk)) => disk.is_full = true,
            (Fault::SyncFails, Some(disk)) => disk.fails_once = true,
            _ => this.is_slow = true,
        }
        let recovery = if fault == Fault::DiskFull { Recovery::Space } else { Recovery::Speed };
        self.after(time, Event::Recover(host, recovery));
    }

    pub(crate) fn free_space(&mut self, host: HostId) {
        if let Some(disk) = &mut self.host_mut(host).disk {
            disk.is_full = false;
        }
    }

    /// Returns true if the cluster can survive wiping this host: membership is stable, all voters
    /// have their disks, and the host is a learner or one of at least three voters.
    fn may_lose_disk(&self, host: HostId) -> bool {
        let members = self.ledger.members();
        let state = &self.ledger.newest;
        let Some(raft_id) = self.host(host).disk.as_ref().map(|disk| disk.raft_id) else {
            return false;
        };
        let is_quiet = state.nodes.values().all(|node| node.leaving.is_none())
            && members.voters.len() == voter_count(state.nodes.len())
            && members.voters.len() + members.learners.len() == state.nodes.len();
        let voters_are_there = members.voters.iter().all(|voter| {
            let mut disks = self.hosts.iter().filter_map(|host| host.disk.as_ref());
            disks.any(|disk| disk.raft_id == *voter)
        });
        let is_learner = members.learners.contains(&raft_id);
        is_quiet && voters_are_there && (is_learner || members.voters.len() >= 3)
    }

    /// A spare host joins; sometimes two try with the same token.
    fn join(&mut self) {
        let mut spares = self.spares();
        let both = self.random.chance(300);
        spares.truncate(if both { 2 } else { 1 });
        if !spares.is_empty() {
            self.begin_join(spares);
        }
    }

    pub(crate) fn may_remove(&self) -> bool {
        let members =
            self.hosts.iter().filter(|host| host.membership == Membership::Member).count();
        let leaving = self.ledger.newest.nodes.values().filter(|n| n.leaving.is_some()).count();
        // A removal could leave too few members to outvote a wrong clock.
        members > leaving + 2 && !self.has_wrong_clock()
    }

    fn remove(&mut self, host: HostId) {
        if self.may_remove() {
            let force = self.random.chance(400);
            self.begin_removal(host, if force { Leaving::Force } else { Leaving::Drain });
        }
    }

    fn end_container(&mut self, host: HostId) {
        let running = self.host(host).engine.running();
        let Some(id) = self.random.pick(&running) else { return };
        self.end_process(host, id, 1);
    }
}
