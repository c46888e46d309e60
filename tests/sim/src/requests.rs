//! API requests of clients and operators. Each is retried with the same request ID until it gets a
//! final response.

use crate::event::{Attempt, Event, HostId, RequestKey, Response};
use crate::host::{Caller, Membership};
use crate::queue::{Key, MILLI, Micros, SECOND};
use crate::rekeys::with_token;
use crate::standbys::Duty;
use crate::world::World;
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
    /// The operator of `data_moves.rs`, `backups`, `moves` or `standbys`.
    DataMover,
    /// The work on volumes with this number, in the host's daemon.
    Volumes(HostId, u64),
    /// The report about a backup of the cluster, in the host's daemon.
    ClusterBackup(HostId),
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

    pub(crate) fn cancel(&mut self, is_meant: impl Fn(Owner) -> bool) {
        self.open.retain(|_, request| !is_meant(request.owner));
    }

    fn current(&mut self, attempt: Attempt) -> Option<&mut Request> {
        self.open.get_mut(&attempt.request).filter(|request| request.attempt == attempt.number)
    }
}

impl World {
    /// Starts a request. If `pin` is set, all attempts go to that host.
    pub(crate) fn start_request(&mut self, owner: Owner, kind: RequestKind, pin: Option<HostId>) {
        self.requests.last += 1;
        let id = RequestKey(self.requests.last);
        let request_id = RequestId(self.random.id());
        let since = self.now;
        let request =
            Request { owner, kind, since, request_id, decided: None, attempt: 1, pin, timer: None };
        self.requests.open.insert(id, request);
        self.send_attempt(Attempt { request: id, number: 1 });
    }

    pub(crate) fn send_attempt(&mut self, attempt: Attempt) {
        let Some(request) = self.requests.current(attempt) else { return };
        let (owner, pin, kind) = (request.owner, request.pin, request.kind.clone());
        let host = pin.or_else(|| match kind {
            RequestKind::Join { .. } | RequestKind::Rejoin { .. } => self.supposed_leader(),
            RequestKind::Command(_) | RequestKind::Read(_) => {
                self.home(owner).or_else(|| self.some_member())
            }
        });
        let timer = self.after(ATTEMPT_TIMEOUT, Event::RequestExpires(attempt));
        if let Some(request) = self.requests.current(attempt) {
            request.timer = Some(timer);
        }
        if let Some(host) = host {
            let delay = self.random.between(100, 3 * MILLI);
            self.after(delay, Event::RequestArrives { attempt, host });
        }
    }

    /// Returns a client's preferred host 70% of the time.
    fn home(&mut self, owner: Owner) -> Option<HostId> {
        let Owner::Client(client) = owner else { return None };
        let home = HostId(client % self.hosts.len());
        let is_usual = self.random.chance(700);
        (is_usual && self.host(home).membership == Membership::Member).then_some(home)
    }

    fn some_member(&mut self) -> Option<HostId> {
        let members: Vec<HostId> = self
            .hosts
            .iter()
            .filter(|host| host.membership == Membership::Member)
            .map(|host| host.id)
            .collect();
        self.random.pick(&members)
    }

    /// Returns the leader according to a random member.
    fn supposed_leader(&mut self) -> Option<HostId> {
        let some = self.some_member()?;
        let leader = self.host(some).running()?.leader.clone()?;
        self.host_of(&leader)
    }

    /// Handles an attempt at a daemon's API.
    pub(crate) fn request_arrives(&mut self, attempt: Attempt, host: HostId) {
        let Some(request) = self.requests.current(attempt) else { return };
        let Request { request_id, kind, owner, .. } = request.clone();
        // The transport refuses a node that follows another lineage.
        if let Owner::Joiner(joiner) = owner
            && let Some(following) = self.host(joiner).following
            && following.target != Some(self.host(host).lineage)
        {
            return;
        }
        let now = self.clock(host);
        let reject = |code, message: &str| Response::Command(Err(Fault::new(code, message)));
        let Some(process) = self.process_mut(host) else {
            return self.respond(attempt, reject(ErrorCode::Unreachable, "connection refused"));
        };
        let Some(state) = process.published.clone() else {
            return self.respond(attempt, reject(ErrorCode::NoLeader, "catching up"));
        };
        let kind = match self.decide_once(attempt, state, WallMs(now.wall.0), kind) {
            Ok(kind) => kind,
            Err(fault) => return self.respond(attempt, Response::Command(Err(fault))),
        };
        let Some(process) = self.process_mut(host) else { return };
        let leads = process.leader.as_ref() == Some(&process.me);
        let call_id = process.call_id(Caller::Client(attempt));
        let command = match kind {
            RequestKind::Read(_) => {
                let steps = process.member.read(now, call_id);
                self.run_steps(host, now, steps);
                return self.run_daemon(host);
            }
            RequestKind::Command(command) => command,
            RequestKind::Join { .. } | RequestKind::Rejoin { .. } if !leads => {
                process.callers.remove(&call_id);
                return self.respond(attempt, reject(ErrorCode::NoLeader, "not the leader"));
            }
            RequestKind::Join { name, secret_hash, key_digest } => {
                let node = self.new_node(name);
                Command::JoinNode(Box::new(JoinNode { secret_hash, key_digest, node }))
            }
            RequestKind::Rejoin { node, old_raft_id } => {
                let raft_id = self.random.next().max(1);
                Command::RejoinNode { node, old_raft_id, raft_id }
            }
        };
        let envelope = with_token(owner, envelope(request_id, WallMs(now.wall.0), command));
        let Some(process) = self.process_mut(host) else { return };
        let steps = process.member.submit(now, call_id, &envelope);
        self.run_steps(host, now, steps);
        self.run_daemon(host);
    }

    /// Replaces a command by the one that the first daemon to receive it has decided on.
    fn decide_once(
        &mut self,
        attempt: Attempt,
        state: Arc<State>,
        now: WallMs,
        kind: RequestKind,
    ) -> Result<RequestKind, Fault> {
        let RequestKind::Command(wish) = kind else { return Ok(kind) };
        if let Some(Request { decided: Some(command), .. }) = self.requests.current(attempt) {
            return Ok(RequestKind::Command(command.clone()));
        }
        let command = self.decide(state, now, wish)?;
        if let Some(request) = self.requests.current(attempt) {
            request.decided = Some(command.clone());
        }
        Ok(RequestKind::Command(command))
    }

    /// Builds the record of a joining node with random IDs, as the leader does.
    pub(crate) fn new_node(&mut self, name: NodeName) -> Node {
        let address = format!("{name}:7001");
        Node {
            facts: NodeFacts { address, ..NodeFacts::default() },
            joined_at: WallMs(crate::clock::START),
            ..Node::new(
                NodeId::new(format!("{:032x}", self.random.id())),
                name,
                self.random.next().max(1),
            )
        }
    }

    pub(crate) fn response_arrives(&mut self, attempt: Attempt, response: Response) {
        let Some(request) = self.requests.current(attempt) else { return };
        let timer = request.timer.take();
        let number = u64::from(attempt.number);
        let (owner, at) = (request.owner, self.now);
        self.trace.note(at, &[6, attempt.request.0, number], || {
            format!("{owner:?} receives {response:?} for {attempt:?}")
        });
        if let Some(timer) = timer {
            self.queue.cancel(timer);
        }
        match &response {
            Response::Command(Err(fault)) | Response::Read(Err(fault)) if is_retryable(fault) => {
                self.retry_request(attempt);
            }
            Response::Command(answer) => {
                let answer = answer.clone();
                self.finish_request(attempt, |world, request| world.command_ends(request, answer));
            }
            Response::Read(seen) => {
                let seen = seen.clone();
                self.finish_request(attempt, |world, request| world.read_ends(request, seen));
            }
        }
    }

    pub(crate) fn request_expires(&mut self, attempt: Attempt) {
        if self.requests.current(attempt).is_some() {
            self.retry_request(attempt);
        }
    }

    fn retry_request(&mut self, attempt: Attempt) {
        let next = Attempt { number: attempt.number + 1, ..attempt };
        if let Some(request) = self.requests.current(attempt) {
            request.attempt = next.number;
            let delay = self.random.between(10, 400) * MILLI;
            self.after(delay, Event::Request(next));
        }
    }

    fn finish_request(&mut self, attempt: Attempt, end: impl FnOnce(&mut World, Request)) {
        if let Some(request) = self.requests.open.remove(&attempt.request) {
            end(self, request);
        }
    }

    /// Cancels the requests of a removed host.
    pub(crate) fn cancel_requests_of(&mut self, host: HostId) {
        let owners = [Owner::Probe(host), Owner::Joiner(host)];
        self.requests.cancel(|owner| owners.contains(&owner));
    }

    /// Cancels the reports about volumes and commands of a daemon that has ended.
    pub(crate) fn cancel_reports_of(&mut self, host: HostId) {
        self.requests.cancel(|owner| match owner {
            Owner::Volumes(of, _)
            | Owner::ClusterBackup(of)
            | Owner::Standbys(of, _)
            | Owner::Command(of, _) => of == host,
            _ => false,
        });
    }

    fn command_ends(&mut self, request: Request, answer: Result<Reply, Fault>) {
        match request.owner {
            Owner::Client(client) => self.write_ends(client, &request, answer),
            Owner::Joiner(host) => self.join_ends(host, &request, answer),
            Owner::Token(serial) => self.token_ends(serial, &answer),
            Owner::Probe(_) => {
                let refused = |fault: Fault| self.violate(format!("a probing write: {fault}"));
                answer.map_or_else(refused, |_| ());
            }
            Owner::Workload => self.operator_answered(answer.err()),
            Owner::TokenHolder(_) => self.token_holder_answered(&answer),
            Owner::Operator
            | Owner::Rekey
            | Owner::DataMover
            | Owner::Volumes(..)
            | Owner::ClusterBackup(_)
            | Owner::Standbys(..)
            | Owner::Command(..) => {}
        }
    }

    fn read_ends(&mut self, request: Request, seen: Result<Option<(u64, u64)>, Fault>) {
        match (request.owner, seen) {
            (Owner::Client(client), Ok(seen)) => self.read_seen(client, &request, seen),
            (owner, seen) => self.violate(format!("{owner:?} reads {seen:?}")),
        }
    }

    /// Reads the revision and value of the requested deployment from a daemon's published state.
    pub(crate) fn look_up(&mut self, host: HostId, attempt: Attempt) -> Option<(u64, u64)> {
        let Some(Request { kind: RequestKind::Read(name), .. }) = self.requests.current(attempt)
        else {
            return None;
        };
        let name = name.clone();
        let state = self.host(host).running()?.published.clone()?;
        let record = state.current(&name)?;
        Some((record.number.0, crate::client::value_of(&record.documents)))
    }
}

fn envelope(request_id: RequestId, at: WallMs, command: Command) -> Envelope {
    let is_ours = matches!(
        command,
        Command::JoinNode(_)
            | Command::RejoinNode { .. }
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
