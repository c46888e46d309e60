//! Runs code and programs in the network namespace of another process.

use std::fs;
use std::process::{Command, Stdio};
use std::sync::mpsc::{Sender, channel};

use anyhow::{Context, Result, ensure};
use jaco_lab::ChildGuard;
use nix::sched::{CloneFlags, setns};
use rustix::thread::{CpuSet, sched_setaffinity};

type Job = Box<dyn FnOnce() + Send>;

/// A network namespace with a thread that runs jobs in it.
pub(crate) struct Netns {
    jobs: Sender<Job>,
}

impl Netns {
    /// Joins the namespace of a process.
    pub(crate) fn of_process(pid: i64) -> Result<Netns> {
        let namespace = fs::File::open(format!("/proc/{pid}/ns/net"))?;
        let (jobs, queue) = channel::<Job>();
        let (sender, receiver) = channel();
        std::thread::spawn(move || {
            let entered = setns(namespace, CloneFlags::CLONE_NEWNET);
            let is_entered = entered.is_ok();
            if sender.send(entered).is_ok() && is_entered {
                queue.into_iter().for_each(|job| job());
            }
        });
        receiver.recv()?.context("a network namespace needs root")?;
        Ok(Netns { jobs })
    }

    /// Runs `job` in the namespace and waits for its result.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let (done, result) = channel();
        let job = Box::new(move || drop(done.send(job())));
        ensure!(self.jobs.send(job).is_ok(), "the thread of a namespace has ended");
        result.recv().context("the thread of a namespace panicked")?
    }

    /// Sets a sysctl below `net`.
    pub(crate) fn sysctl(&self, name: &str, value: &'static str) -> Result<()> {
        let path = format!("/proc/sys/net/{name}");
        self.run(move || fs::write(&path, value).with_context(|| path))
    }

    /// Pins the worker thread, and everything that it starts later, to one CPU.
    pub(crate) fn pin(&self, processor: usize) -> Result<()> {
        self.run(move || pin_this_thread(processor))
    }

    /// Starts a program in the namespace.
    pub(crate) fn start(&self, mut command: Command) -> Result<ChildGuard> {
        let name = command.get_program().to_string_lossy().into_owned();
        let child = self.run(move || Ok(command.stdin(Stdio::null()).spawn()?));
        Ok(ChildGuard(child.with_context(|| format!("cannot start {name}"))?))
    }
}

/// Restricts the calling thread, and the processes that it starts, to one CPU.
pub(crate) fn pin_this_thread(processor: usize) -> Result<()> {
    let mut only = CpuSet::new();
    only.set(processor);
    sched_setaffinity(None, &only).context("cannot set the CPU affinity")
}
