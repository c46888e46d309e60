//! Executes the core's operations on one thread and monitors nftables on another.

use crate::conntrack;
use crate::encode;
use crate::error::Error;
use crate::monitor::Monitor;
use crate::readback;
use crate::socket::{Batch, Socket};
use jaco_firewall_core::{Effect, FirewallError, Input, Isolation, Report, Written};
use jaco_kit::{Branch, task};
use rustix::event::{EventfdFlags, eventfd};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

/// A shared handle to the running driver. After the last clone is dropped, the threads finish the
/// queued operations and exit.
#[derive(Clone, Debug)]
pub struct DriverHandle {
    operations: Sender<Effect>,
    _stop: Arc<Stop>,
}

impl DriverHandle {
    /// Starts the driver in the network namespace of the calling thread. `deliver` is called from
    /// two threads and must not block.
    ///
    /// # Errors
    /// Fails if a netlink socket or a thread cannot be created.
    pub fn spawn(deliver: impl Fn(Input) + Send + Sync + 'static) -> Result<DriverHandle, Error> {
        let deliver: Arc<dyn Fn(Input) + Send + Sync> = Arc::new(deliver);
        let socket = Socket::open()?;
        let monitor = Monitor::open(socket.port())?;
        let failed = |what| move |source| Error::Socket { what, source };
        let stop = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)
            .map_err(|error| failed("create an eventfd")(error.into()))?;
        let stop = Arc::new(Stop(stop));
        let (operations, received) = channel();
        let deliver_result = deliver.clone();
        task::thread(Branch::Network, "firewall-writer", move || {
            run_worker(socket, &received, &*deliver_result)
        })
        .map_err(failed("start a thread"))?;
        let stopped = stop.0.try_clone().map_err(failed("duplicate an eventfd"))?;
        task::thread(Branch::Network, "firewall-watch", move || monitor.run(&stopped, &*deliver))
            .map_err(failed("start a thread"))?;
        Ok(DriverHandle { operations, _stop: stop })
    }

    /// Queues an operation. Operations run in order, and each yields exactly one input. Reports are
    /// only logged.
    pub fn run(&self, effect: Effect) {
        if self.operations.send(effect).is_err() {
            tracing::error!("the firewall driver has stopped");
        }
    }
}

/// An eventfd that stops the monitor thread when dropped.
#[derive(Debug)]
struct Stop(OwnedFd);

impl Drop for Stop {
    fn drop(&mut self) {
        if let Err(error) = rustix::io::write(&self.0, &1_u64.to_ne_bytes()) {
            tracing::debug!(%error, "cannot stop listening for nftables changes");
        }
    }
}

fn run_worker(mut socket: Socket, operations: &Receiver<Effect>, deliver: &dyn Fn(Input)) {
    while let Ok(effect) = operations.recv() {
        if let Some(input) = execute(&mut socket, effect) {
            deliver(input);
        }
    }
}

fn execute(socket: &mut Socket, effect: Effect) -> Option<Input> {
    Some(match effect {
        Effect::Write { op, ruleset } => {
            let result = write(socket, encode::replace_table(&ruleset));
            Input::Written { op, result }
        }
        Effect::WriteElements { op, delta, generation } => {
            let written = socket.transact(Some(generation), encode::elements(&delta));
            let result = written.map(|()| Written { generation: next_generation(generation) });
            Input::Written { op, result: result.map_err(FirewallError::from) }
        }
        Effect::ReadBack { op } => {
            Input::ReadBack { op, result: readback::read(socket).map_err(FirewallError::from) }
        }
        Effect::EndFlows { op, flows } => {
            let result = conntrack::delete_matching(socket, &flows).map_err(FirewallError::from);
            Input::FlowsEnded { op, result }
        }
        Effect::Report(report) => {
            log_report(&report);
            return None;
        }
    })
}

/// Makes the write conditional on the current generation, so that the next one is known to be ours.
fn write(socket: &mut Socket, batch: Batch) -> Result<Written, FirewallError> {
    let generation = socket.generation()?;
    socket.transact(Some(generation), batch)?;
    Ok(Written { generation: next_generation(generation) })
}

/// The kernel increments the generation for each transaction and skips zero.
fn next_generation(generation: u32) -> u32 {
    generation.wrapping_add(1).max(1)
}

fn log_report(report: &Report) {
    match report {
        Report::Isolation(Isolation::Available) => {
            tracing::info!(target: "firewall", "the firewall is installed");
        }
        Report::Isolation(Isolation::Unavailable { reason, exposed }) => {
            tracing::warn!(target: "firewall", %reason, exposed, "isolation is unavailable");
        }
        Report::SelfTestFailed { difference } => {
            tracing::error!(target: "firewall", difference, "firewall self-test failed");
        }
        Report::Reconciled { difference, by, took, count } => {
            let by = by.as_deref().unwrap_or("unknown");
            let ms = took.as_millis();
            tracing::warn!(
                target: "firewall", difference, by, ms, count,
                "the firewall had been changed and was repaired"
            );
        }
    }
}
