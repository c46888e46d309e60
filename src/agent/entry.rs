//! The life of an agent: it fetches its task, performs it on another thread, and sends the result.
//!
//! Meanwhile the first thread waits on the first connection. So the agent ends as soon as its daemon
//! does, whatever the task is blocked on. The daemon may answer a result with a further task.

use crate::daemon::{Connection, Daemon};
use crate::{
    backup, catalog, change, damage, export, measure, present, refresh, restore, serve,
    wal_receiver,
};
use jaco_kit::Branch;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{Answer, Outcome, Reply, Request, Task};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Runs the agent as a process. It succeeds if the daemon has the task's result, good or bad.
pub fn run(socket: &Path) -> ExitCode {
    // Each level of a deep directory takes a descriptor.
    let limit = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    let ended = Agent::connect(socket).and_then(|agent| {
        // The other threads of rustic_core could wait forever for one that has panicked.
        let reporter = Arc::clone(&agent);
        std::panic::set_hook(Box::new(move |panic| {
            reporter.finish(Err(defect(&panic.to_string().replace('\n', " "))));
        }));
        agent.work()
    });
    if ended.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Like [`run`], inside another program.
///
/// # Errors
/// Fails if the daemon has not received the result. The task may then still be running.
pub fn perform(socket: &Path) -> Result<(), Fault> {
    Agent::connect(socket)?.work()
}

struct Agent {
    socket: PathBuf,
    first: Connection,
    has_finished: AtomicBool,
}

impl Agent {
    fn connect(socket: &Path) -> Result<Arc<Agent>, Fault> {
        let first = Daemon::at(socket).connect()?;
        let socket = socket.to_owned();
        Ok(Arc::new(Agent { socket, first, has_finished: AtomicBool::new(false) }))
    }

    fn work(self: Arc<Self>) -> Result<(), Fault> {
        self.first.send(&Request::Task, &[])?;
        let (reply, _) = self.first.receive::<Reply>()?;
        let Answer::Task(mut task) = reply? else { return Err(defect("it has received no task")) };
        loop {
            let is_server = matches!(*task, Task::Serve { .. });
            self.begin(task);
            task = match self.first.receive::<Reply>() {
                Ok((Ok(Answer::Task(next)), _)) => next,
                Ok((reply, _)) => return reply.map(drop),
                // A server has no result: the daemon ends it by closing this connection.
                Err(_) if is_server => return Ok(()),
                Err(fault) => return Err(fault),
            };
        }
    }

    /// Starts the thread of a task. It gets new connections, because the daemon closes those of the
    /// task before.
    fn begin(self: &Arc<Self>, task: Box<Task>) {
        self.has_finished.store(false, Ordering::SeqCst);
        let agent = Arc::clone(self);
        let started = jaco_kit::task::thread(Branch::Root, "task", move || {
            let result = jaco_kit::task::catch(|| dispatch(&Daemon::at(&agent.socket), *task));
            agent.finish(result.unwrap_or_else(|panic| Err(defect(&panic))));
        });
        if let Err(error) = started {
            self.finish(Err(defect(&format!("it cannot start a thread: {error}"))));
        }
    }

    /// Sends the result, unless another thread has sent one.
    fn finish(&self, result: Result<Outcome, Fault>) {
        if !self.has_finished.swap(true, Ordering::SeqCst) {
            // If the connection is broken, the first thread ends the agent.
            let _ = self.first.send(&Request::Finish(Box::new(result)), &[]);
        }
    }
}

fn dispatch(daemon: &Daemon, task: Task) -> Result<Outcome, Fault> {
    let done = |()| Outcome::Done;
    match task {
        Task::BackUp(task) => backup::run(daemon, task),
        Task::BackUpFrequently(task, options) => {
            backup::frequent::run(daemon, &task, &options).map(done)
        }
        Task::Estimate(task) => Ok(Outcome::Estimated(backup::local::estimate(task))),
        Task::Retain { repository, backups, may_repack } => {
            backup::local::retain(daemon, &repository, &backups, may_repack).map(done)
        }
        Task::RemoveSpools { group, work } => backup::local::remove_spools(&group, &work).map(done),
        Task::List(repository) => catalog::list(daemon, &repository).map(Outcome::Listed),
        Task::Check(repository) => catalog::check(daemon, &repository).map(Outcome::Listed),
        Task::Restore(task) => {
            let restored = restore::run(daemon, &task);
            restored.map(done).map_err(|fault| damage::note_cause(daemon, &task.repository, fault))
        }
        Task::Overwrite(task) => {
            let written = restore::overwrite(daemon, &task);
            written.map(done).map_err(|fault| damage::note_cause(daemon, &task.repository, fault))
        }
        Task::Extract(task) => {
            let written = restore::extract(daemon, &task);
            written.map(done).map_err(|fault| damage::note_cause(daemon, &task.repository, fault))
        }
        Task::Send(task) => refresh::send(daemon, task).map(done),
        Task::Receive(task) => refresh::receive(daemon, task).map(done),
        Task::Feed(task) => refresh::feed(daemon, task).map(done),
        Task::Maintain(task) => refresh::maintain(daemon, task).map(Outcome::Standby),
        Task::StoreWal(work) => refresh::store_wal(daemon, &work).map(Outcome::Standby),
        Task::WalReceiver(task) => wal_receiver::run(daemon, &task).map(done),
        Task::Settle(copies) => refresh::settle(&copies),
        Task::Clone(task) => refresh::clone_standby(&task).map(Outcome::Standby),
        Task::Measure(directories) => measure::sizes(&directories),
        Task::MeasureRoom(directories) => measure::rooms(&directories),
        Task::Fingerprint(parts) => refresh::fingerprint(&parts).map(Outcome::Fingerprint),
        Task::FindWrites { directory, since } => present::find_writes(&directory, since),
        Task::Export { repository, backup, form } => {
            let exported = export::run(daemon, &repository, &backup, &form);
            exported.map(done).map_err(|fault| damage::note_cause(daemon, &repository, fault))
        }
        Task::Change(actions) => change::run(&actions).map(done),
        Task::Serve { directory, connections } => {
            serve::run(daemon, &directory, connections).map(done)
        }
    }
}

pub(crate) fn defect(cause: &str) -> Fault {
    Fault::new(ErrorCode::Internal, format!("the volume agent has failed: {cause}"))
}
