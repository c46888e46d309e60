//! The hub, which routes messages between shells and drivers on the daemon's main thread.
//!
//! `jaco_wiring` turns each effect of a core into steps; the hub only delivers messages and calls
//! drivers. Other threads, such as the API and the log writer, reach it through channels and
//! mailboxes.

mod borrowed_state;
mod clocks;
mod cores;
mod entry;
mod fatal_error;
mod follow;
mod handle;
mod health;
mod host_checks;
mod image_follow;
mod load_sampling;
mod membership;
mod network_drivers;
mod notify;
mod packet_check;
mod peer_calls;
mod publish;
mod quiesce;
mod reach;
mod recovery;
mod runtime_watch;
mod settings;
mod snapshot_encoder;
mod status_channels;
mod traces;
mod why_facts;

pub(crate) use borrowed_state::LendState;
pub(crate) use cores::{Cores, Mailboxes};
pub(crate) use entry::{DescribeEntryHost, FindStranger, remove_entry_address};
pub(crate) use follow::{FollowDriver, ReadFollowPolls};
pub(crate) use handle::{HubHandle, HubTask};
use network_drivers::NetworkDrivers;
pub(crate) use notify::DigestChannels;
pub(crate) use packet_check::ReachContainers;
use publish::publish;
pub(crate) use snapshot_encoder::{SnapshotEncoder, start_encoder};
pub(crate) use status_channels::StatusChannels;

use crate::metrics::RaftMeter;
use crate::sys::KernelClock;
use crate::traces::ChangeTraces;
use jaco_api::Membership;
use jaco_kit::Clock;
use jaco_kit_core::Mono;
use jaco_liveness_core::Heartbeat;
use jaco_model::command::{Envelope, Reply};
use jaco_model::event::Event;
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_peers::transport::Peers;
use jaco_raft::Persister;
use jaco_raft_core::RaftCore;
use jaco_runtime::{DriverHandle, Watchdog};
use jaco_state::State;
use jaco_wiring::{CallId, EffectRouter, Io, Routed, Step};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use tokio::sync::oneshot;

/// A command's log index (0 if nothing was written) and its result.
pub(crate) type CommandResult = (u64, Result<Reply, Fault>);

/// A handle shared by the drivers of all shells. It is confined to the main thread.
#[derive(Clone)]
pub(crate) struct Hub {
    inner: Rc<RefCell<Inner>>,
}

struct Inner {
    me: NodeId,
    member: EffectRouter,
    shells: Mailboxes,
    data_dir: PathBuf,
    disk: Persister,
    encoder: SnapshotEncoder,
    engine: DriverHandle,
    watchdog: Watchdog,
    witness: Vec<String>,
    membership: jaco_membership::Driver,
    drivers: NetworkDrivers,
    channels: StatusChannels,
    pending_commands: BTreeMap<CallId, oneshot::Sender<CommandResult>>,
    pending_reads: BTreeMap<CallId, oneshot::Sender<Result<u64, Fault>>>,
    raft_meter: RaftMeter,
    last_ticket: u64,
    peers: Option<Peers>,
    /// Snapshots from the leader that are being installed, by index.
    installing: Vec<(u64, oneshot::Sender<bool>)>,
    /// The last heartbeat sent, which is reused in replies to probes.
    last_heartbeat: Heartbeat,
    /// The deadline that the timer is armed for.
    timer: Option<Mono>,
    clock: Clock,
    kernel_clock: KernelClock,
    /// `None` if tracing is off.
    traces: Option<ChangeTraces>,
    /// The current leader, if known.
    leader: Option<NodeId>,
    /// True once a state has been published.
    is_published: bool,
    /// An error that must stop the raft shell.
    fatal: Option<jaco_wiring::Error>,
    /// Raft stopped because a disk write failed. The published state is still valid.
    has_write_failed: bool,
}

impl Inner {
    /// Publishes the membership and leader, but only after the first state has been published.
    fn publish_membership(&self) {
        if self.is_published {
            let node = self.me.clone();
            let leader = self.leader.clone();
            self.channels.membership.send_replace(Membership::Member { node, leader });
        }
    }

    fn call_id(&mut self) -> CallId {
        self.last_ticket += 1;
        CallId(self.last_ticket)
    }

    /// Performs local I/O steps.
    fn io(&mut self, io: Io) {
        match io {
            Io::Persist(batch) => self.disk.persist(batch),
            Io::EncodeSnapshot { at, members, state } => {
                drop(self.encoder.send((at, members, state)))
            }
            Io::LoadSnapshot(at) => self.disk.load_snapshot(at),
            Io::Runtime(effect) => self.run_on_engine(effect),
            Io::Applied(entry) => self.trace_entry(&entry),
            Io::SetKillList(list) => self.tell_watchdog(list, Watchdog::set),
            Io::AmendKillList(list) => self.tell_watchdog(list, Watchdog::amend),
            Io::Netmesh(effect) => self.netmesh(effect),
            Io::Firewall(effect) => {
                if let Some(driver) = &self.drivers.firewall {
                    driver.run(effect);
                }
            }
            Io::Dns(effect) => self.dns(effect),
            Io::Ingress(effect) => self.ingress(effect),
            Io::Entry(effect) => self.entry(effect),
            Io::Follow(effect) => self.channels.follows.run(effect, &self.shells.follow),
            Io::Acme { op, at, call } => {
                if let Some(driver) = &self.drivers.acme {
                    driver.start_call(op, at, call);
                }
            }
            Io::Reply { call_id, index, result: answer } => {
                if let Some(reply_tx) = self.pending_commands.remove(&call_id) {
                    // The caller may have disconnected.
                    let _ = reply_tx.send((index, answer));
                }
            }
            Io::ReplyToRead { call_id, result } => {
                if let Some(reply_tx) = self.pending_reads.remove(&call_id) {
                    let _ = reply_tx.send(result);
                }
            }
            Io::Publish { state, events } => self.publish_state(state, &events),
            Io::PublishLeader(leader) => {
                self.leader = leader;
                self.publish_membership();
            }
            Io::PublishSuspects(suspects) => _ = self.channels.suspects.send_replace(suspects),
            Io::PublishTagChecks(checks) => _ = self.channels.tag_checks.send_replace(checks),
            Io::PublishHealth(status) => self.publish_health(status),
            Io::Membership(effect) => self.membership.perform(effect),
            Io::Send(messages) => match &self.peers {
                Some(peers) => peers.send(messages),
                None => tracing::debug!(count = messages.len(), "no peers to send to"),
            },
            Io::Violation { from, what } => tracing::warn!(from, what, "peer violation"),
            Io::Diverged { index, same, against, is_minority } => {
                tracing::error!(index, same, against, "the states of members differ");
                if is_minority {
                    self.fail(jaco_wiring::Error::Diverged { index });
                }
            }
            Io::Fatal(error) => self.fail(error),
            // Handled by `Hub::io`, because they spawn tasks that call other hosts.
            Io::Forward { .. }
            | Io::RequestReadIndex { .. }
            | Io::Probe { .. }
            | Io::ProbeWitness
            | Io::Check(_)
            | Io::BorrowState(_)
            | Io::LookUpTag { .. }
            | Io::Notify { .. }
            | Io::CallHeartbeat { .. }
            | Io::Survey { .. }
            | Io::NotifyRemoved(_) => {}
        }
    }

    fn publish_state(&mut self, state: Arc<State>, events: &[Event]) {
        let traced = self.traces.as_mut().map(|traces| traces.state_published(&state));
        let is_leader = self.leader.as_ref() == Some(&self.me);
        publish(&self.channels, state, events, &traced.unwrap_or_default(), is_leader);
        self.is_published = true;
        self.publish_membership();
        self.tell_proxy_if_alone();
    }

    fn tell_watchdog(
        &self,
        list: BTreeMap<String, Mono>,
        store: impl FnOnce(&Watchdog, &BTreeMap<String, u64>) -> std::io::Result<()>,
    ) {
        // The watchdog is another process, so convert the deadlines to time since boot.
        let start = Clock::since_boot().saturating_sub(self.clock.mono().0);
        let list = list.into_iter().map(|(container, at)| (container, start + at.0)).collect();
        if let Err(error) = store(&self.watchdog, &list) {
            tracing::error!(%error, "no lease watchdog: only the daemon can stop singletons");
        }
    }
}

/// The arguments of [`Hub::new`].
pub(crate) struct HubParts {
    /// This node.
    pub(crate) me: NodeId,
    /// The state machine.
    pub(crate) member: EffectRouter,
    pub(crate) data_dir: PathBuf,
    /// The log writer.
    pub(crate) disk: Persister,
    pub(crate) encoder: SnapshotEncoder,
    /// The engine driver.
    pub(crate) engine: DriverHandle,
    /// Kills singletons whose lease has expired.
    pub(crate) watchdog: Watchdog,
    /// The configured witnesses of a cluster of two.
    pub(crate) witness: Vec<String>,
    pub(crate) channels: StatusChannels,
    pub(crate) clock: Clock,
    pub(crate) membership: jaco_membership::Driver,
}

impl Hub {
    /// Creates a hub that delivers to `shells` once they are started.
    pub(crate) fn new(parts: HubParts, shells: Mailboxes) -> Hub {
        let HubParts {
            me,
            mut member,
            data_dir,
            disk,
            encoder,
            engine,
            watchdog,
            witness,
            channels,
            clock,
            membership,
        } = parts;
        let inner = Inner {
            traces: traces::attach(&me, &mut member),
            me,
            member,
            shells,
            data_dir,
            disk,
            encoder,
            engine,
            watchdog,
            witness,
            drivers: NetworkDrivers::default(),
            channels,
            pending_commands: BTreeMap::new(),
            pending_reads: BTreeMap::new(),
            raft_meter: RaftMeter::default(),
            last_ticket: 0,
            peers: None,
            membership,
            installing: Vec::new(),
            last_heartbeat: Heartbeat::default(),
            timer: None,
            clock,
            kernel_clock: KernelClock::new(),
            leader: None,
            is_published: false,
            fatal: None,
            has_write_failed: false,
        };
        Hub { inner: Rc::new(RefCell::new(inner)) }
    }

    pub(crate) fn mailboxes(&self) -> Mailboxes {
        self.inner.borrow().shells.clone()
    }

    /// Submits a local command and sends its result to `reply_tx`.
    pub(crate) fn submit(&self, envelope: &Envelope, reply_tx: oneshot::Sender<CommandResult>) {
        if let Some(fault) = self.storage_error() {
            let _ = reply_tx.send((0, Err(fault)));
            return;
        }
        let now = self.now();
        let steps = {
            let mut inner = self.inner.borrow_mut();
            let call_id = inner.call_id();
            inner.pending_commands.insert(call_id, reply_tx);
            inner.member.submit(now, call_id, envelope)
        };
        self.run(steps);
    }

    /// Starts a consistent read, which sees all writes acknowledged before it. With `forwarded`,
    /// the caller expects this node to be the leader.
    pub(crate) fn read(&self, forwarded: bool, reply_tx: oneshot::Sender<Result<u64, Fault>>) {
        if let Some(fault) = self.storage_error() {
            let _ = reply_tx.send(Err(fault));
            return;
        }
        let now = self.now();
        let steps = {
            let mut inner = self.inner.borrow_mut();
            let call_id = inner.call_id();
            inner.pending_reads.insert(call_id, reply_tx);
            if forwarded {
                inner.member.read_forwarded(call_id)
            } else {
                inner.member.read(now, call_id)
            }
        };
        self.run(steps);
    }

    /// Attaches the peer transport.
    pub(crate) fn connect(&self, port: &jaco_membership::PeerPort) {
        let mut inner = self.inner.borrow_mut();
        let peers = port.peers.clone();
        inner.member.set_key(port.identity.id().key);
        inner.channels.peers.send_replace(Some(peers.clone()));
        inner.channels.rpc.set_transport(peers.clone());
        inner.peers = Some(peers);
    }

    /// Returns a snapshot of the replicated state.
    pub(crate) fn state(&self) -> Arc<State> {
        Arc::new(self.inner.borrow().member.state().clone())
    }

    pub(crate) fn set_scheduling(&self, settings: jaco_scheduler::Settings) {
        self.inner.borrow().shells.scheduler.send(jaco_scheduler::Input::Settings(settings));
    }

    pub(crate) fn is_leader(&self) -> bool {
        let inner = self.inner.borrow();
        inner.leader.as_ref() == Some(&inner.me)
    }

    /// Transfers leadership, if this node has it, before a planned stop.
    pub(crate) fn transfer_leadership(&self) {
        let inner = self.inner.borrow();
        inner.shells.raft.send(jaco_raft_core::Input::TransferLeadership);
    }

    /// Announces a planned stop of the daemon, or of the whole host, to the peers.
    pub(crate) fn announce_stop(&self, host_stops: bool) {
        use jaco_liveness_core::Input::{Leaving, Pausing};
        self.inner.borrow().shells.liveness.send(if host_stops { Leaving } else { Pausing });
    }

    pub(crate) fn set_plan(&self, plan: jaco_runtime_core::DaemonPlan) {
        self.inner.borrow().shells.runtime.send(jaco_runtime_core::Input::DaemonPlan(plan));
    }

    pub(crate) fn standby_confirmed(&self, record: u64, asked_at: Mono) {
        let input = jaco_runtime_core::Input::StandbyConfirmed { record, asked_at };
        self.inner.borrow().shells.runtime.send(input);
    }

    pub(crate) fn node_id(&self) -> NodeId {
        self.inner.borrow().me.clone()
    }

    /// Makes the runtime remove all containers.
    pub(crate) fn stop_all_instances(&self) {
        let step = self.inner.borrow_mut().member.stop_all_instances();
        self.run(vec![step]);
    }

    /// Sends the current state to all shells and watchers. Does nothing during log replay.
    pub(crate) fn publish_state(&self) {
        let steps = self.inner.borrow_mut().member.publish_all();
        self.run(steps);
    }

    fn route<C: Routed>(&self, effect: C::Effect) {
        let now = self.now();
        let steps = C::route(&mut self.inner.borrow_mut().member, now, effect);
        self.run(steps);
    }

    fn route_raft(&self, effect: jaco_raft_core::Effect) {
        self.inner.borrow_mut().raft_meter.record_effect(&effect);
        self.inner.borrow_mut().traces.iter_mut().for_each(ChangeTraces::batch_begins);
        self.route::<RaftCore>(effect);
    }

    /// Executes the steps in order. A delivery only fills a mailbox.
    fn run(&self, steps: Vec<Step>) {
        for step in steps {
            self.inner.borrow_mut().raft_meter.record_step(&step);
            match step {
                Step::Deliver(delivery) => {
                    let refusal = self.inner.borrow().shells.deliver(*delivery);
                    refusal.into_iter().for_each(|effect| self.route_raft(effect));
                }
                Step::Io(io) => self.io(io),
            }
        }
        self.arm();
    }

    fn io(&self, io: Io) {
        match io {
            Io::Forward { op, to, data } => self.forward(op, to, data),
            Io::RequestReadIndex { op, to } => self.request_read_index(op, to),
            Io::Probe { op, to, heartbeat } => self.probe(op, to, *heartbeat),
            Io::ProbeWitness => self.probe_witness(),
            Io::Check(check) => self.run_check(check),
            Io::BorrowState(peer) => self.borrow_state(&peer),
            Io::LookUpTag { op, lookup } => self.look_up_tag(op, lookup),
            Io::Notify { op, channel, alert } => self.send_alert(op, channel, *alert),
            Io::CallHeartbeat { op } => self.call_heartbeat(op),
            Io::Survey { op } => self.survey(op),
            Io::NotifyRemoved(node) => self.notify_removed(node),
            Io::Runtime(jaco_runtime_core::Effect::Quiesce { op, nodes, call }) => {
                self.quiesce(op, nodes, call);
            }
            other => self.inner.borrow_mut().io(other),
        }
    }
}

/// Returns the error for a request that found the main thread's queue full.
pub(crate) fn overloaded() -> Fault {
    Fault::new(ErrorCode::TooManyRequests, "too many changes are queued")
        .with_retry_after_seconds(1)
}
