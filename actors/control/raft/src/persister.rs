//! The thread that performs blocking disk I/O for the raft core.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;

use jaco_kit::{Branch, Stopwatch, error_chain, task};
use jaco_raft_core::{Batch, Input, Position};

use crate::error::Error;
use crate::store::{Loaded, Store};

/// Handle of the thread that owns the [`Store`]. Dropping it waits for the queued jobs.
///
/// The queue has no bound of its own: the core has at most one batch and one load outstanding.
#[derive(Debug)]
pub struct Persister {
    jobs: Option<Sender<Job>>,
    thread: Option<JoinHandle<()>>,
}

enum Job {
    Persist(Arc<Batch>),
    Load(Position),
    Read(Box<dyn FnOnce(Result<Loaded, Error>) + Send>),
}

impl Persister {
    /// Starts the thread, which calls `done` with the result of each job.
    pub fn spawn(store: Store, done: impl FnMut(Input) + Send + 'static) -> io::Result<Persister> {
        let (jobs, receiver) = channel();
        let thread =
            task::thread(Branch::Control, "raft-disk", move || run(store, &receiver, done))?;
        Ok(Persister { jobs: Some(jobs), thread: Some(thread) })
    }

    /// Runs the effect `Persist`.
    pub fn persist(&self, batch: Arc<Batch>) {
        self.send(Job::Persist(batch));
    }

    /// Runs the effect `LoadSnapshot`.
    pub fn load_snapshot(&self, at: Position) {
        self.send(Job::Load(at));
    }

    /// Reads the whole log and its snapshot. Writes wait meanwhile.
    pub fn read(&self, done: impl FnOnce(Result<Loaded, Error>) + Send + 'static) {
        self.send(Job::Read(Box::new(done)));
    }

    fn send(&self, job: Job) {
        // The thread outlives this handle unless it panics, which ends the process.
        if self.jobs.as_ref().is_none_or(|jobs| jobs.send(job).is_err()) {
            tracing::error!("the raft disk thread is gone");
        }
    }
}

impl Drop for Persister {
    fn drop(&mut self) {
        // Closing the channel ends the thread's loop.
        self.jobs = None;
        // The thread reports its own panic.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn run(mut store: Store, jobs: &Receiver<Job>, mut done: impl FnMut(Input)) {
    for job in jobs {
        match job {
            Job::Persist(batch) => {
                let stopwatch = Stopwatch::start();
                let result = store.persist(&batch).map_err(|error| error_chain(&error));
                metrics::histogram!("jaco_wal_fsync_seconds").record(stopwatch.elapsed());
                done(Input::Persisted { seq: batch.seq, result });
            }
            Job::Read(done) => done(store.load()),
            Job::Load(at) => {
                let data = match store.load_snapshot(at) {
                    Ok(bytes) => Some(Arc::new(bytes)),
                    Err(error) => {
                        tracing::error!(
                            error = error_chain(&error),
                            index = at.index,
                            "cannot load snapshot"
                        );
                        None
                    }
                };
                done(Input::SnapshotLoaded { at, data });
            }
        }
    }
}
