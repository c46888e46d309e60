//! Daemon lifecycle: start from disk, pause, resume, kill and removal.

use super::proxy_driver::start_proxy_driver;
use super::{ProxyDriver, World, membership};
use crate::backups::{Driver, LocalDirectory};
use crate::check::{self, check_identity};
use crate::cores::Cores;
use crate::disk::Disk;
use crate::entry::{entry_setup, start_entry_driver};
use crate::event::{Event, HostId, Incarnation};
use crate::host::{Host, Membership, Process};
use crate::kernel::Kernel;
use crate::networks::own_address::PeerPort;
use crate::queue::{Micros, SECOND};
use crate::standbys;
use jaco_kit_core::Now;
use jaco_membership_core::lineage::CAMPAIGN_DELAY;
use jaco_model::NodeId;
use jaco_model::entity::Capacity;
use jaco_raft_core::{Config, RaftCore};
use jaco_runtime_core::{Host as RuntimeHost, Settings};
use jaco_state::State;
use jaco_wiring::{EffectRouter, LocalMember, RouterInit, decode_state};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

impl World {
    /// Schedules a restart after a random delay, as systemd would.
    pub(crate) fn boot_later(&mut self, host: HostId) {
        let delay = self.random.between(SECOND / 2, 4 * SECOND);
        self.boot_after(host, delay);
    }

    pub(crate) fn boot_after(&mut self, host: HostId, delay: Micros) {
        let incarnation = self.host(host).current_incarnation();
        self.after(delay, Event::Boot(incarnation));
    }

    /// Starts the daemon from what its disk holds.
    pub(crate) fn boot(&mut self, host: HostId) {
        let this = self.host(host);
        let (Some(disk), Some(node), None) = (&this.disk, &this.node, &this.process) else {
            return;
        };
        let (disk, node) = (disk.clone(), node.clone());
        let at = self.now;
        self.trace.note(at, &[3, host.number(), disk.raft_id], || {
            format!("{host} starts as raft id {:x}", disk.raft_id)
        });
        let bound = check_identity(self, host, disk.raft_id);
        self.require(bound);
        let now = self.clock(host);
        match process(self, now, &disk, node) {
            Ok(process) => self.host_mut(host).process = Some(Box::new(process)),
            Err(what) => return self.violate(format!("{host} cannot start: {what}")),
        }
        self.update_clock(host);
        membership::open_ports(self, host);
        start_proxy_driver(self, host);
        start_entry_driver(self, host);
        check::state_changed(self, host);
        let Some(process) = self.process_mut(host) else { return };
        process.member.expect_mesh();
        let steps = process.member.publish_all();
        self.run_steps(host, now, steps);
        self.connect_engine(host);
        self.run_daemon(host);
    }

    /// Ends the daemon's process, for both SIGKILL and a voluntary exit.
    pub(crate) fn kill(&mut self, host: HostId) {
        if self.host(host).process.is_none() {
            return;
        }
        let at = self.now;
        self.trace.note(at, &[4, host.number()], || format!("{host} ends"));
        self.reset_connections(host);
        self.requests.cancel_reports_of(host);
        let World { hosts, random, .. } = self;
        let this: &mut Host = &mut hosts[host.0];
        let survivor = this.disk.as_mut().and_then(|disk| disk.crash(random));
        let alarm = this.process.take().and_then(|process| process.alarm);
        this.incarnation += 1;
        this.paused_until = None;
        this.stopping = None;
        this.local_backups.forget_unsaved();
        // The senders of these events will time out.
        this.parked.clear();
        if let Some(alarm) = alarm {
            self.queue.cancel(alarm);
        }
        if let Some(batch) = survivor {
            check::became_durable(self, host, &batch);
        }
    }

    /// Pauses the daemon for `time`, unless it is already paused for longer.
    pub(crate) fn pause(&mut self, host: HostId, time: Micros) {
        let until = self.now + time;
        let this = self.host_mut(host);
        if this.process.is_none() || this.paused_until.is_some_and(|at| at >= until) {
            return;
        }
        this.paused_until = Some(until);
        let at = self.now;
        self.trace.note(at, &[10, host.number()], || format!("{host} pauses for {time} us"));
        self.after(time, Event::Resume(host));
    }

    pub(crate) fn resume(&mut self, host: HostId) {
        let now = self.now;
        let this = self.host_mut(host);
        if this.paused_until.is_none_or(|until| until > now) {
            return;
        }
        this.paused_until = None;
        this.kernel.wakes(now);
        // Replay deferred events in order. Client requests use a different socket than peer
        // messages, so they may overtake them.
        let parked = std::mem::take(&mut this.parked);
        let count = parked.len();
        let overtakes = self.random.chance(500);
        let (first, second): (Vec<Event>, Vec<Event>) = parked
            .into_iter()
            .partition(|event| overtakes && matches!(event, Event::RequestArrives { .. }));
        self.trace.note(now, &[11, host.number()], || format!("{host} resumes, {count} deferred"));
        for event in first.into_iter().chain(second) {
            self.queue.push(now, event);
        }
        self.run_daemon(host);
    }

    /// Stops a removed node and resets its host to a spare.
    pub(crate) fn removed(&mut self, incarnation: Incarnation) {
        let host = incarnation.host;
        self.kill(host);
        let this = self.host_mut(host);
        this.membership = Membership::Spare;
        this.disk = None;
        this.node = None;
        this.engine.clear();
        this.hold_notes.clear();
        this.local_backups = LocalDirectory::default();
        this.kernel = Kernel::new();
        this.proxies.running.clear();
        this.port.addresses.clear();
        this.known_peers.clear();
        standbys::forgive_loss(self);
        self.requests.cancel_of(host);
        self.admin.forget(host);
        let at = self.now;
        self.trace.note(at, &[5, host.number()], || format!("{host} was removed"));
    }

    /// Completes a graceful stop, whether or not leadership has been transferred.
    pub(crate) fn stopped(&mut self, incarnation: Incarnation) {
        self.kill(incarnation.host);
        self.boot_later(incarnation.host);
    }
}

fn process(world: &mut World, now: Now, disk: &Disk, node: NodeId) -> Result<Process, String> {
    let at = disk.durable.snapshot.at;
    let state = if at.index == 0 {
        State::default()
    } else {
        let file = disk.snapshot(at).ok_or("the newest snapshot is missing")?;
        decode_state(at.index, &file).map_err(|error| format!("{error}: {error:?}"))?
    };
    let mut start = RouterInit {
        state,
        term: at.term,
        members: disk.durable.snapshot.members.clone(),
        last_index: disk.durable.last_command_index(),
        is_only_voter: disk.durable.is_only_voter(disk.raft_id),
        session: world.random.next(),
        clock: super::clocks::SETTINGS,
    };
    if world.plan.bug == Some(crate::bug::Bug::EarlyTable) {
        start.is_only_voter = true;
        start.last_index = 0;
    }
    let has_peers = world.host_of(&node).is_some_and(|host| world.host(host).known_peers.len() > 1);
    let raft = raft(world, disk, has_peers)?;
    let me = LocalMember { node: node.clone(), raft_id: disk.raft_id };
    Ok(Process {
        raft_id: disk.raft_id,
        member: EffectRouter::new(now, me, start),
        cores: Cores::new(
            raft,
            disk.raft_id,
            runtime_host(world, &node),
            runtime_settings(world),
            liveness_settings(world),
            entry_setup(world, world.host_of(&node)),
            world.random.next(),
        ),
        volumes: Driver::new(),
        proxy: ProxyDriver::default(),
        mesh: Arc::default(),
        zones: Arc::default(),
        me: node,
        published: None,
        leader: None,
        peers: BTreeMap::new(),
        peer_port: PeerPort::default(),
        callers: BTreeMap::new(),
        last_ticket: 0,
        calls: BTreeMap::new(),
        alarm: None,
        snapshots_out: BTreeMap::new(),
        snapshot_serial: 0,
        snapshot_in: None,
        steps: 0,
    })
}

fn raft(world: &mut World, disk: &Disk, has_peers: bool) -> Result<RaftCore, String> {
    let mut config = Config::new(disk.raft_id, world.random.next());
    config.tick = world.plan.tick;
    config.campaign_delay = if has_peers { CAMPAIGN_DELAY } else { Duration::ZERO };
    config.snapshots = world.plan.snapshots.clone();
    inject_bug(world, &mut config);
    RaftCore::new(config, disk.durable.clone()).map_err(|error| format!("{error}: {error:?}"))
}

fn inject_bug(world: &World, config: &mut Config) {
    use crate::bug::Bug;
    use jaco_raft_core::InjectedBug;
    config.injected_bug = match world.plan.bug {
        Some(Bug::AckBeforeFsync) => Some(InjectedBug::AckBeforeFsync),
        Some(Bug::CommitNotRaised) => Some(InjectedBug::CommitNotRaisedWithSnapshot),
        Some(Bug::MessagesEarly) => Some(InjectedBug::PersistedMessagesEarly),
        Some(Bug::SkipEmptyConf) => Some(InjectedBug::SkipEmptyConfEntry),
        Some(Bug::LeaseReads) => Some(InjectedBug::LeaseReads),
        _ => None,
    };
}

fn runtime_settings(world: &World) -> Settings {
    Settings {
        needs_isolation: !starts_unfiltered(world),
        has_dns: true,
        engine_loss_after: Duration::from_secs(12),
        port_wait: Duration::from_secs(1),
        retry: (Duration::from_millis(500), Duration::from_secs(10)),
        ..Settings::default()
    }
}

fn liveness_settings(world: &World) -> jaco_liveness_core::Settings {
    let mut settings = jaco_liveness_core::Settings::default();
    if world.plan.bug == Some(crate::bug::Bug::NeverSilent) {
        settings.silent_after = Duration::MAX;
    }
    settings
}

fn starts_unfiltered(world: &World) -> bool {
    world.plan.bug == Some(crate::bug::Bug::UnfilteredStarts)
}

fn runtime_host(world: &World, node: &NodeId) -> RuntimeHost {
    let host = world.host_of(node).map(|id| world.host(id));
    RuntimeHost {
        node: node.clone(),
        cluster: world.cluster.clone(),
        address: host.map(|host| host.addresses.peer()).unwrap_or_default(),
        api_address: host.map(|host| host.addresses.api()).unwrap_or_default(),
        version: jaco_model::level::first_version(world.plan.level),
        reserved: Capacity::default(),
        labels: BTreeMap::new(),
    }
}
