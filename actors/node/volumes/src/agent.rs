//! Runs one task in an agent, and answers the agent's requests.

mod connection;
mod mounts;
mod socket;

pub(crate) use connection::Connection;
pub(crate) use mounts::Mounts;
pub(crate) use socket::Socket;

use crate::volumes::Volumes;
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use jaco_agents::engine_fault;
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::{AgentContainer, AgentEnd, AgentPlan, AgentWeight, PostgresProcess};
use jaco_targets::Store;
use jaco_wire::agent::{Answer, Outcome, Reply, Request, StoreRequest, Task, VERB};
use std::io;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// The path of the socket in the container.
const SOCKET: &str = "/agent.sock";
/// The time in which a started agent must ask for its task.
const CONNECT_TIMEOUT: Duration = Duration::from_mins(2);
/// The time in which the engine must tell why an agent has ended.
const EXPLAIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The bytes of the files that one agent moves to and from its target at a time.
const BYTES_IN_FLIGHT: u32 = 64 << 20;
/// The least share of those that a request takes, which limits their number to 16.
const REQUEST_BYTES_MIN: u32 = BYTES_IN_FLIGHT / 16;

/// The answers to the requests that only some tasks make.
pub(crate) trait Session: Sync {
    fn answer(
        &self,
        request: Request,
        payload: Bytes,
    ) -> impl Future<Output = Result<(Answer, Bytes), Fault>> + Send;

    /// Returns true if an agent with a pipe is told the error of this request, and goes on.
    fn tells_refusal(_: &Request) -> bool {
        false
    }
}

impl Session for () {
    async fn answer(&self, request: Request, _: Bytes) -> Result<(Answer, Bytes), Fault> {
        Err(unexpected(&request))
    }
}

/// An agent that has its task. Dropping it ends the agent and removes its container.
#[derive(Debug)]
pub(crate) struct Agent {
    /// Carries only the task and its result, and closes when the agent dies.
    first: Connection,
    socket: Socket,
    container: AgentContainer,
    /// The code of the error if the agent dies.
    failure: ErrorCode,
}

/// An agent that waits for its task. Dropping it ends the agent and removes its container.
#[derive(Debug)]
pub(crate) struct IdleAgent {
    agent: Agent,
    mounts: Mounts,
}

impl IdleAgent {
    /// Starts an agent with the rights for tasks of the kind of `task`.
    pub(crate) async fn start(
        volumes: &Volumes,
        mounts: Mounts,
        task: &Task,
    ) -> Result<IdleAgent, Fault> {
        IdleAgent::start_with(volumes, mounts, task, None).await
    }

    async fn start_with(
        volumes: &Volumes,
        mounts: Mounts,
        task: &Task,
        beside: Option<PostgresProcess>,
    ) -> Result<IdleAgent, Fault> {
        let failure = failure_code(task);
        let engine = volumes.engine().await?;
        let socket = Socket::listen(volumes.agents.files())?;
        let mut all_mounts = mounts.clone();
        all_mounts.socket(socket.path(), SOCKET);
        let plan = AgentPlan {
            name: socket.name().to_owned(),
            owner: volumes.agents.files().owner().to_owned(),
            arguments: vec![VERB.to_owned(), SOCKET.to_owned()],
            mounts: all_mounts.into_list(),
            may_write: may_write(task),
            has_trusted_attributes: needs_trusted_attributes(task),
            scratch: None,
            beside,
            confirms_commits: matches!(task, Task::WalReceiver(_) | Task::StoreWal(_)),
        };
        let mut container = engine.start_agent(plan).await.map_err(engine_fault)?;
        let greeted = tokio::select! {
            greeted = timeout(CONNECT_TIMEOUT, greet(&socket)) => greeted,
            end = container.ended() => return Err(death(failure, Some(end))),
        };
        let Ok(Ok(first)) = greeted else {
            return Err(explain_death(failure, &mut container).await);
        };
        Ok(IdleAgent { agent: Agent { first, socket, container, failure }, mounts })
    }

    pub(crate) fn has_mounts(&self, mounts: &Mounts) -> bool {
        self.mounts == *mounts
    }

    pub(crate) async fn assign(self, task: Task) -> Result<Agent, Fault> {
        let mut agent = self.agent;
        if agent.first.send(&Reply::Ok(Answer::Task(Box::new(task))), &[]).await.is_err() {
            return Err(explain_death(agent.failure, &mut agent.container).await);
        }
        Ok(agent)
    }

    /// Performs a task that makes no requests, as [`Agent::run_promptly`] does.
    pub(crate) async fn perform_promptly(self, task: Task) -> Result<Outcome, Fault> {
        self.assign(task).await?.run_promptly(|_| std::future::pending()).await
    }

    /// Performs a task that only reads its repository. After a success the agent can take another.
    pub(crate) async fn read(
        self,
        task: Task,
        store: &dyn Store,
    ) -> Result<(Outcome, IdleAgent), Fault> {
        let mounts = self.mounts.clone();
        let mut agent = self.assign(task).await?;
        let Agent { first, socket, container, failure } = &mut agent;
        let work = serve_all(socket, Some(store), &());
        match await_result(first, container, *failure, work).await {
            Ok(outcome) => Ok((outcome, IdleAgent { agent, mounts })),
            Err(fault) => {
                let Agent { first, container, .. } = agent;
                drop(first);
                container.remove().await;
                Err(fault)
            }
        }
    }
}

impl Agent {
    pub(crate) async fn start(
        volumes: &Volumes,
        mounts: Mounts,
        task: Task,
    ) -> Result<Agent, Fault> {
        let idle = IdleAgent::start(volumes, mounts, &task).await?;
        idle.assign(task).await
    }

    /// Starts an agent as the user of a server, in the PID namespace of its replica.
    pub(crate) async fn start_beside(
        volumes: &Volumes,
        server: PostgresProcess,
        task: Task,
    ) -> Result<Agent, Fault> {
        let idle = IdleAgent::start_with(volumes, Mounts::default(), &task, Some(server)).await?;
        idle.assign(task).await
    }

    pub(crate) fn weight(&self) -> AgentWeight {
        self.container.weight()
    }

    /// Answers the requests of the task until it ends. `store` has the task's repository.
    pub(crate) async fn run(
        self,
        store: Option<&dyn Store>,
        session: &impl Session,
    ) -> Result<Outcome, Fault> {
        self.run_with(|socket| async move { serve_all(&socket, store, session).await }).await
    }

    /// Performs a task that only reads its repository, as [`Agent::run_promptly`] does.
    pub(crate) async fn read_promptly(self, store: &dyn Store) -> Result<Outcome, Fault> {
        self.run_promptly(|socket| async move { serve_all(&socket, Some(store), &()).await }).await
    }

    /// Runs `work` on the further connections until it or the task ends.
    pub(crate) async fn run_with<F: Future<Output = Result<Outcome, Fault>>>(
        self,
        work: impl FnOnce(Socket) -> F,
    ) -> Result<Outcome, Fault> {
        let (result, container) = self.finish(work).await;
        container.remove().await;
        result
    }

    /// Like [`Agent::run_with`], but after a success the container is removed in the background.
    pub(crate) async fn run_promptly<F: Future<Output = Result<Outcome, Fault>>>(
        self,
        work: impl FnOnce(Socket) -> F,
    ) -> Result<Outcome, Fault> {
        let (result, container) = self.finish(work).await;
        if result.is_err() {
            container.remove().await;
        }
        result
    }

    async fn finish<F: Future<Output = Result<Outcome, Fault>>>(
        self,
        work: impl FnOnce(Socket) -> F,
    ) -> (Result<Outcome, Fault>, AgentContainer) {
        let Agent { mut first, socket, mut container, failure } = self;
        let result = await_result(&mut first, &mut container, failure, work(socket)).await;
        // The agent exits once this connection closes.
        drop(first);
        (result, container)
    }
}

/// Runs `work` until it ends, or until the agent sends the result of its task on `first`.
async fn await_result(
    first: &mut Connection,
    container: &mut AgentContainer,
    failure: ErrorCode,
    work: impl Future<Output = Result<Outcome, Fault>>,
) -> Result<Outcome, Fault> {
    let result = tokio::select! {
        biased;
        last = first.receive() => match last {
            Ok((Request::Finish(result), _)) => Some(*result),
            _ => None,
        },
        result = work => Some(result),
    };
    match result {
        Some(result) => result,
        None => Err(explain_death(failure, container).await),
    }
}

/// Returns the code of the error if the agent of a task dies.
fn failure_code(task: &Task) -> ErrorCode {
    match task {
        Task::BackUp(_)
        | Task::BackUpFrequently(..)
        | Task::Estimate(_)
        | Task::Retain { .. }
        | Task::RemoveSpools { .. } => ErrorCode::BackupFailed,
        Task::Serve { .. } => ErrorCode::TargetUnavailable,
        // A move starts another agent after an error with this code.
        Task::Send(_)
        | Task::Receive(_)
        | Task::WalReceiver(_)
        | Task::Feed(_)
        | Task::StoreWal(_)
        | Task::Maintain(_)
        | Task::Clone(_)
        | Task::Settle(_) => ErrorCode::DockerError,
        Task::Measure(_) | Task::MeasureRoom(_) => ErrorCode::MoveFailed,
        Task::List(_)
        | Task::Check(_)
        | Task::Export { .. }
        | Task::FindWrites { .. }
        | Task::Fingerprint(_)
        | Task::Restore(_)
        | Task::Overwrite(_)
        | Task::Extract(_)
        | Task::Change(_) => ErrorCode::RestoreFailed,
    }
}

fn may_write(task: &Task) -> bool {
    matches!(
        task,
        Task::Restore(_)
            | Task::Overwrite(_)
            | Task::Extract(_)
            | Task::Receive(_)
            | Task::Maintain(_)
            | Task::Clone(_)
            | Task::Settle(_)
            | Task::Change(_)
            | Task::Serve { .. }
    )
}

fn needs_trusted_attributes(task: &Task) -> bool {
    matches!(
        task,
        Task::BackUp(_)
            | Task::BackUpFrequently(..)
            | Task::Estimate(_)
            | Task::Restore(_)
            | Task::Overwrite(_)
            | Task::Extract(_)
            | Task::Send(_)
            | Task::Receive(_)
            | Task::Feed(_)
            | Task::Maintain(_)
            | Task::Clone(_)
            | Task::Settle(_)
    )
}

/// Waits for the first connection, and for the request for a task on it.
async fn greet(socket: &Socket) -> io::Result<Connection> {
    let mut first = socket.accept().await.map_err(io::Error::other)?;
    first.receive::<Request>().await?;
    Ok(first)
}

/// Answers the requests of all further connections. It completes only with an error.
async fn serve_all(
    socket: &Socket,
    store: Option<&dyn Store>,
    session: &impl Session,
) -> Result<Outcome, Fault> {
    let room = &Semaphore::new(BYTES_IN_FLIGHT as usize);
    let mut open = FuturesUnordered::new();
    loop {
        tokio::select! {
            accepted = socket.accept() => open.push(serve(accepted?, store, room, session)),
            // The first connection tells whether the agent has died.
            Some(_) = open.next() => {}
        }
    }
}

/// Answers the requests of one connection until it closes.
async fn serve(
    mut connection: Connection,
    store: Option<&dyn Store>,
    room: &Semaphore,
    session: &impl Session,
) -> io::Result<()> {
    loop {
        let (request, length) = connection.receive_message::<Request>().await?;
        // The payload waits in the agent until there is room for it.
        let _room = room.acquire_many(weight(&request, length)).await;
        let payload = connection.receive_payload(length).await?;
        let reply = match (request, store) {
            (Request::Store(request), Some(store)) => store.call(request, payload).await,
            (request, _) => session.answer(request, payload).await,
        };
        let (reply, payload) = split(reply);
        connection.send(&reply, &payload).await?;
    }
}

/// Returns a request's share of [`BYTES_IN_FLIGHT`]. Only those for the target have one, so that the
/// end of a pause never waits for the network.
fn weight(request: &Request, payload: usize) -> u32 {
    let bytes = match request {
        Request::Store(StoreRequest::Read { range: Some((_, length)), .. }) => *length,
        Request::Store(_) => payload as u64,
        _ => return 0,
    };
    u32::try_from(bytes).unwrap_or(u32::MAX).clamp(REQUEST_BYTES_MIN, BYTES_IN_FLIGHT)
}

/// Returns the message and the payload of a reply's frame.
pub(crate) fn split(reply: Result<(Answer, Bytes), Fault>) -> (Reply, Bytes) {
    match reply {
        Ok((answer, payload)) => (Ok(answer), payload),
        Err(fault) => (Err(fault), Bytes::new()),
    }
}

pub(crate) fn unexpected(message: &impl std::fmt::Debug) -> Fault {
    Fault::new(ErrorCode::Internal, format!("the volume agent has sent {message:?} out of turn"))
}

/// Waits for the engine to tell why an agent has ended without a result.
async fn explain_death(code: ErrorCode, container: &mut AgentContainer) -> Fault {
    let end = timeout(EXPLAIN_TIMEOUT, container.ended()).await.ok();
    death(code, end)
}

/// Describes an agent that has ended without a result.
fn death(code: ErrorCode, end: Option<AgentEnd>) -> Fault {
    let fault = |cause: &str| Fault::new(code, format!("the volume agent {cause}"));
    match end {
        Some(AgentEnd::OutOfMemory) => fault("ran out of memory").with("hint", memory_hint(code)),
        Some(AgentEnd::Exited { code: code @ 129.., printed }) if printed.is_empty() => {
            fault(&format!("was killed by signal {}", code - 128))
        }
        Some(AgentEnd::Exited { code, printed }) => {
            fault(format!("exited with code {code}: {printed}").trim_end_matches([':', ' ']))
        }
        Some(AgentEnd::Removed) => fault("was removed while it ran"),
        None => fault("does not answer, and the Docker Engine reports no cause"),
    }
}

fn memory_hint(code: ErrorCode) -> String {
    let hint = format!("it may use {} MiB; free memory on the node", AgentPlan::MEMORY_MAX >> 20);
    if matches!(code, ErrorCode::BackupFailed | ErrorCode::RestoreFailed) {
        return format!("{hint}, or use `backup.exclude` if the data has millions of files");
    }
    hint
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::{BoxFuture, pending};
    use std::assert_matches;

    /// A target that never answers.
    struct Away;

    impl Store for Away {
        fn call(&self, _: StoreRequest, _: Bytes) -> BoxFuture<'_, Result<(Answer, Bytes), Fault>> {
            Box::pin(pending())
        }
    }

    struct Obliging;

    impl Session for Obliging {
        async fn answer(&self, _: Request, _: Bytes) -> Result<(Answer, Bytes), Fault> {
            Ok((Answer::Done, Bytes::new()))
        }
    }

    #[tokio::test]
    async fn a_pause_ends_while_the_target_has_all_the_room() {
        let room = Semaphore::new(BYTES_IN_FLIGHT as usize);
        let [(mut reader, first), (mut pauser, second)] = [(); 2].map(|()| Connection::pair());
        let agent = async {
            let read = StoreRequest::Read { path: "pack".into(), range: Some((0, u64::MAX)) };
            reader.send(&Request::Store(read), &[]).await.unwrap();
            while room.available_permits() > 0 {
                tokio::task::yield_now().await;
            }
            pauser.send(&Request::Resume, &[]).await.unwrap();
            pauser.receive::<Reply>().await.unwrap().0
        };
        tokio::select! {
            reply = agent => assert_matches!(reply, Ok(Answer::Done)),
            _ = serve(first, Some(&Away), &room, &Obliging) => panic!("the connection has closed"),
            _ = serve(second, Some(&Away), &room, &Obliging) => panic!("the connection has closed"),
        }
    }

    #[test]
    fn the_deaths_of_an_agent_are_told_apart() {
        let exited = |code, printed: &str| AgentEnd::Exited { code, printed: printed.to_owned() };
        for (end, expected) in [
            (AgentEnd::OutOfMemory, "the volume agent ran out of memory"),
            (exited(137, ""), "the volume agent was killed by signal 9"),
            (exited(1, ""), "the volume agent exited with code 1"),
            (exited(127, "no libc"), "the volume agent exited with code 127: no libc"),
        ] {
            assert_eq!(death(ErrorCode::BackupFailed, Some(end)).message, expected);
        }
    }
}
