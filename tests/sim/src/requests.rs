//! API requests of clients and operators. Each is retried with the same request ID until it gets a
//! final response.

use crate::event::{Attempt, Event, HostId, RequestKey, Response};
use crate::host::{Caller, Membership};
use crate::queue::{Key, MILLI, Micros, SECOND};
use crate::rekeys::{self, with_token};
use crate::standbys::Duty;
use crate::world::World;
use crate::{admin, client, decisions, work};
use jaco_endpoints::view::RollbackRequest;
use jaco_model::command::{Command, Envelope, JoinNode, Reply};
use jaco_model::entity::{Node, NodeFacts};
use jaco_model::{DeploymentName, ErrorCode, Fault, Identity, NodeId, NodeName, RequestId, WallMs};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Timeout of one attempt.
const ATTEMPT_TIMEOUT: Micros = 3 * SECOND;

/// The originator of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Owner {
    Client(usize),
    /// A joining host.
    Joiner(HostId),
    /// An operator who issues the join token with this serial number.
    Token(u64),
    /// An operator who removes, drains or uncordons a node.
    Operator,
    /// The operator of `data_moves.rs`, `backups`, `moves`, `standbys` or `undos`.
    DataMover,
    /// The operator of `undos/deletions`.
    Deleter,
    /// The work on volumes with this number, in the host's daemon.
    Volumes(HostId, u64),
    /// The report about a backup of the cluster, in the host's daemon.
    ClusterBackup(HostId),
    /// A report about local backups, in the host's daemon.
    LocalBackups(HostId),
    /// A report about the volumes of a retired deployment, in the host's daemon.
    RetiredVolumes(HostId),
    /// A task for standbys, in the host's daemon.
    Standbys(HostId, Duty),
    /// The report about the run with this number, whose command runs in a replica on the host.
    Command(HostId, u64),
    /// The operator of `work`.
    Workload,
    /// The operator of `rekeys`.
    Rekey,
    /// The holder of the token with this number.
    TokenHolder(u64),
    /// The final check that a write through this node succeeds.
    Probe(HostId),
}

/// The content of a request.
#[derive(Clone, Debug)]
pub(crate) enum RequestKind {
    Command(Command),
    /// A rollback as a user asks for it.
    Rollback(DeploymentName, RollbackRequest),
    /// A linearizable read.
    Read(DeploymentName),
    Join {
        name: NodeName,
        secret_hash: String,
        key_digest: String,
    },
    /// A rejoin under a new raft ID.
    Rejoin {
        node: NodeId,
        old_raft_id: u64,
    },
}

/// A request in flight.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) owner: Owner,
    pub(crate) kind: RequestKind,
    pub(crate) since: Micros,
    request_id: RequestId,
    /// The command that a daemon has made of `kind`. It stands for the receipt, which keeps a retry
    /// from being decided anew.
    decided: Option<Command>,
    attempt: u32,
    /// If set, all attempts go to this host.
    pin: Option<HostId>,
    timer: Option<Key>,
}

/// All requests in flight.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    open: BTreeMap<RequestKey, Request>,
    last: u64,
}

impl Requests {
    pub(crate) fn open(&self) -> impl Iterator<Item = &Request> {
        self.open.values()
    }

    /// Cancels the requests of a removed host.
    pub(crate) fn cancel_of(&mut self, host: HostId) {
        let owners = [Owner::Probe(host), Owner::Joiner(host)];
        self.cancel(|owner| owners.contains(&owner));
    }

    /// Cancels the reports about volumes and commands of a daemon that has ended.
    pub(crate) fn cancel_reports_of(&mut self, host: HostId) {
        self.cancel(|owner| match owner {
            Owner::Volumes(of, _)
            | Owner::ClusterBackup(of)
            | Owner::LocalBackups(of)
            | Owner::RetiredVolumes(of)
            | Owner::Standbys(of, _)
            | Owner::Command(of, _) => of == host,
            _ => false,
        });
    }

    pub(crate) fn cancel(&mut self, is_meant: impl Fn(Owner) -> bool) {
        self.open.retain(|_, request| !is_meant(request.owner));
    }

    fn current(&mut self, attempt: Attempt) -> Option<&mut Request> {
        self.open.get_mut(&attempt.request).filter(|request| request.attempt == attempt.number)
    }
}

/// Starts a request. If `pin` is set, all attempts go to that host.
pub(crate) fn start_request(
    world: &mut World,
    owner: Owner,
    kind: RequestKind,
    pin: Option<HostId>,
) {
    world.requests.last += 1;
    let id = RequestKey(world.requests.last);
    let request_id = RequestId(world.random.id());
    let since = world.now;
    let request =
        Request { owner, kind, since, request_id, decided: None, attempt: 1, pin, timer: None };
    world.requests.open.insert(id, request);
    send_attempt(world, Attempt { request: id, number: 1 });
}

/// Proposes a daemon's own command. Its request is never open, so the response is ignored.
pub(crate) fn propose_once(world: &mut World, host: HostId, command: Command) {
    world.requests.last += 1;
    let attempt = Attempt { request: RequestKey(world.requests.last), number: 1 };
    let now = world.clock(host);
    let envelope = envelope(RequestId(world.random.id()), WallMs(now.wall.0), command);
    let Some(process) = world.process_mut(host) else { return };
    let call_id = process.call_id(Caller::Client(attempt));
    let steps = process.member.submit(now, call_id, &envelope);
    world.run_steps(host, now, steps);
    world.run_daemon(host);
}

pub(crate) fn send_attempt(world: &mut World, attempt: Attempt) {
    let Some(request) = world.requests.current(attempt) else { return };
    let (owner, pin, kind) = (request.owner, request.pin, request.kind.clone());
    let host = pin.or_else(|| match kind {
        RequestKind::Join { .. } | RequestKind::Rejoin { .. } => supposed_leader(world),
        RequestKind::Command(_) | RequestKind::Rollback(..) | RequestKind::Read(_) => {
            home(world, owner).or_else(|| some_member(world))
        }
    });
    let timer = world.after(ATTEMPT_TIMEOUT, Event::RequestExpires(attempt));
    if let Some(request) = world.requests.current(attempt) {
        request.timer = Some(timer);
    }
    if let Some(host) = host {
        let delay = world.random.between(100, 3 * MILLI);
        world.after(delay, Event::RequestArrives { attempt, host });
    }
}

/// Returns a client's preferred host 70% of the time.
fn home(world: &mut World, owner: Owner) -> Option<HostId> {
    let Owner::Client(client) = owner else { return None };
    let home = HostId(client % world.hosts.len());
    let is_usual = world.random.chance(700);
    (is_usual && world.host(home).membership == Membership::Member).then_some(home)
}

fn some_member(world: &mut World) -> Option<HostId> {
    let members: Vec<HostId> = world
        .hosts
        .iter()
        .filter(|host| host.membership == Membership::Member)
        .map(|host| host.id)
        .collect();
    world.random.pick(&members)
}

/// Returns the leader according to a random member.
fn supposed_leader(world: &mut World) -> Option<HostId> {
    let some = some_member(world)?;
    let leader = world.host(some).running()?.leader.clone()?;
    world.host_of(&leader)
}

/// Handles an attempt at a daemon's API.
pub(crate) fn request_arrives(world: &mut World, attempt: Attempt, host: HostId) {
    let Some(request) = world.requests.current(attempt) else { return };
    let Request { request_id, kind, owner, .. } = request.clone();
    // The transport refuses a node that follows another lineage.
    if let Owner::Joiner(joiner) = owner
        && let Some(rejoining) = world.host(joiner).rejoining
        && rejoining.target != Some(world.host(host).lineage)
    {
        return;
    }
    let now = world.clock(host);
    let reject = |code, message: &str| Response::Command(Err(Fault::new(code, message)));
    let Some(process) = world.process_mut(host) else {
        return world.respond(attempt, reject(ErrorCode::Unreachable, "connection refused"));
    };
    let Some(state) = process.published.clone() else {
        return world.respond(attempt, reject(ErrorCode::NoLeader, "catching up"));
    };
    let kind = match decide_once(world, attempt, state, WallMs(now.wall.0), kind) {
        Ok(kind) => kind,
        Err(fault) => return world.respond(attempt, Response::Command(Err(fault))),
    };
    let Some(process) = world.process_mut(host) else { return };
    let leads = process.leader.as_ref() == Some(&process.me);
    let call_id = process.call_id(Caller::Client(attempt));
    let command = match kind {
        RequestKind::Read(_) => {
            let steps = process.member.read(now, call_id);
            world.run_steps(host, now, steps);
            return world.run_daemon(host);
        }
        RequestKind::Command(command) => command,
        RequestKind::Rollback(..) => unreachable!("the daemon has decided on its command"),
        RequestKind::Join { .. } | RequestKind::Rejoin { .. } if !leads => {
            process.callers.remove(&call_id);
            return world.respond(attempt, reject(ErrorCode::NoLeader, "not the leader"));
        }
        RequestKind::Join { name, secret_hash, key_digest } => {
            let node = new_node(world, name);
            Command::JoinNode(Box::new(JoinNode { secret_hash, key_digest, node }))
        }
        RequestKind::Rejoin { node, old_raft_id } => {
            let raft_id = world.random.next().max(1);
            Command::RejoinNode { node, old_raft_id, raft_id }
        }
    };
    let envelope = with_token(owner, envelope(request_id, WallMs(now.wall.0), command));
    let Some(process) = world.process_mut(host) else { return };
    let steps = process.member.submit(now, call_id, &envelope);
    world.run_steps(host, now, steps);
    world.run_daemon(host);
}

/// Replaces a command by the one that the first daemon to receive it has decided on.
fn decide_once(
    world: &mut World,
    attempt: Attempt,
    state: Arc<State>,
    now: WallMs,
    kind: RequestKind,
) -> Result<RequestKind, Fault> {
    if let Some(Request { decided: Some(command), .. }) = world.requests.current(attempt) {
        return Ok(RequestKind::Command(command.clone()));
    }
    let command = match kind {
        RequestKind::Command(wish) => decisions::decide_command(world, state, now, wish)?,
        RequestKind::Rollback(name, request) => {
            decisions::decide_rollback(world, state, now, &name, &request)?
        }
        other => return Ok(other),
    };
    if let Some(request) = world.requests.current(attempt) {
        request.decided = Some(command.clone());
    }
    Ok(RequestKind::Command(command))
}

/// Builds the record of a joining node with random IDs, as the leader does.
pub(crate) fn new_node(world: &mut World, name: NodeName) -> Node {
    let address = format!("{name}:7001");
    Node {
        facts: NodeFacts { address, ..NodeFacts::default() },
        joined_at: WallMs(crate::clock::START),
        ..Node::new(
            NodeId::new(format!("{:032x}", world.random.id())),
            name,
            world.random.next().max(1),
        )
    }
}

pub(crate) fn response_arrives(world: &mut World, attempt: Attempt, response: Response) {
    let Some(request) = world.requests.current(attempt) else { return };
    let timer = request.timer.take();
    let number = u64::from(attempt.number);
    let (owner, at) = (request.owner, world.now);
    world.trace.note(at, &[6, attempt.request.0, number], || {
        format!("{owner:?} receives {response:?} for {attempt:?}")
    });
    if let Some(timer) = timer {
        world.queue.cancel(timer);
    }
    match &response {
        Response::Command(Err(fault)) | Response::Read(Err(fault)) if is_retryable(fault) => {
            retry_request(world, attempt);
        }
        Response::Command(answer) => {
            let answer = answer.clone();
            finish_request(world, attempt, |world, request| command_ends(world, request, answer));
        }
        Response::Read(seen) => {
            let seen = seen.clone();
            finish_request(world, attempt, |world, request| read_ends(world, request, seen));
        }
    }
}

pub(crate) fn request_expires(world: &mut World, attempt: Attempt) {
    if world.requests.current(attempt).is_some() {
        retry_request(world, attempt);
    }
}

fn retry_request(world: &mut World, attempt: Attempt) {
    let next = Attempt { number: attempt.number + 1, ..attempt };
    if let Some(request) = world.requests.current(attempt) {
        request.attempt = next.number;
        let delay = world.random.between(10, 400) * MILLI;
        world.after(delay, Event::Request(next));
    }
}

fn finish_request(world: &mut World, attempt: Attempt, end: impl FnOnce(&mut World, Request)) {
    if let Some(request) = world.requests.open.remove(&attempt.request) {
        end(world, request);
    }
}

fn command_ends(world: &mut World, request: Request, answer: Result<Reply, Fault>) {
    match request.owner {
        Owner::Client(client) => client::write_ends(world, client, &request, answer),
        Owner::Joiner(host) => admin::join_ends(world, host, &request, answer),
        Owner::Token(serial) => admin::token_ends(world, serial, &answer),
        Owner::Probe(_) => {
            let refused = |fault: Fault| world.violate(format!("a probing write: {fault}"));
            answer.map_or_else(refused, |_| ());
        }
        Owner::Workload => work::operator_answered(world, answer.err()),
        Owner::TokenHolder(_) => rekeys::token_holder_answered(world, &answer),
        Owner::Operator
        | Owner::Rekey
        | Owner::DataMover
        | Owner::Deleter
        | Owner::Volumes(..)
        | Owner::ClusterBackup(_)
        | Owner::LocalBackups(_)
        | Owner::RetiredVolumes(_)
        | Owner::Standbys(..)
        | Owner::Command(..) => {}
    }
}

fn read_ends(world: &mut World, request: Request, seen: Result<Option<(u64, u64)>, Fault>) {
    match (request.owner, seen) {
        (Owner::Client(client), Ok(seen)) => client::read_seen(world, client, &request, seen),
        (owner, seen) => world.violate(format!("{owner:?} reads {seen:?}")),
    }
}

/// Reads the revision and value of the requested deployment from a daemon's published state.
pub(crate) fn look_up(world: &mut World, host: HostId, attempt: Attempt) -> Option<(u64, u64)> {
    let Some(Request { kind: RequestKind::Read(name), .. }) = world.requests.current(attempt)
    else {
        return None;
    };
    let name = name.clone();
    let state = world.host(host).running()?.published.clone()?;
    let record = state.current(&name)?;
    Some((record.number.0, client::value_of(&record.documents)))
}

fn envelope(request_id: RequestId, at: WallMs, command: Command) -> Envelope {
    let is_ours = matches!(
        command,
        Command::JoinNode(_)
            | Command::RejoinNode { .. }
            | Command::ReportNode { .. }
            | Command::ReportData { .. }
            | Command::ReportClusterBackup { .. }
            | Command::ReportExec { .. }
    );
    Envelope {
        request_id,
        at,
        identity: Identity::from(if is_ours { "system" } else { "local" }),
        os_user: None,
        token: None,
        receipt: None,
        trace: None,
        command,
    }
}

/// Returns true if a retry may have a different outcome.
fn is_retryable(fault: &Fault) -> bool {
    matches!(
        fault.code,
        ErrorCode::NoLeader
            | ErrorCode::QuorumLost
            | ErrorCode::TooManyRequests
            | ErrorCode::Unreachable
            | ErrorCode::Forbidden
    )
}
