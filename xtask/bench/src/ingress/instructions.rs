//! Counts the instructions that the daemon's proxy executes for one request.
//!
//! Virtual machines often have no performance counters, and Valgrind cannot run a program that
//! starts itself as `/proc/self/exe`. So the proxy's thread is single-stepped with `ptrace`.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use anyhow::{Context, Result, anyhow, bail, ensure};
use nix::libc::{SYS_sendmsg, SYS_sendto, SYS_writev};
use nix::sys::ptrace;
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use super::load::{HttpProtocol, send_requests};
use super::proxies::Proxy;
use super::testbed::{MEASURED_CPU, Testbed};
use crate::netns::pin_this_thread;
use crate::{Figure, Goal, Reporter};

pub(super) const METHOD: &str = "The proxy's thread is single-stepped while one client \
    sends requests in turn to nginx in a replica. The figure is the difference between two numbers \
    of requests, which excludes the handshakes. Instructions of the kernel do not count, and the \
    load of the machine hardly matters.";

const PROXY_THREAD: &str = "ingress-http";

const FEW_REQUESTS: u32 = 5;
const MANY_REQUESTS: u32 = 45;

pub(super) fn measure(testbed: &Testbed, reporter: &mut Reporter) -> Result<()> {
    let process = testbed.node.proxy;
    let _serving = Proxy::Jaco.start(testbed)?;
    let proxy = find_thread(process, PROXY_THREAD)?;
    // A step is quickest on the proxy's CPU. A thread of its own keeps later parts unpinned.
    thread::scope(|scope| {
        let tracer = scope.spawn(|| {
            pin_this_thread(MEASURED_CPU)?;
            measure_protocols(testbed, proxy, reporter)
        });
        tracer.join().map_err(|_| anyhow!("the tracer panicked"))?
    })
}

fn measure_protocols(testbed: &Testbed, proxy: Pid, reporter: &mut Reporter) -> Result<()> {
    for protocol in HttpProtocol::ALL {
        // The first requests connect to the upstream and grow the buffers.
        send_requests(testbed, protocol, MANY_REQUESTS)?;
        let few = count_instructions(testbed, proxy, protocol, FEW_REQUESTS)?;
        let many = count_instructions(testbed, proxy, protocol, MANY_REQUESTS)?;

        let each = f64::from(many.saturating_sub(few)) / f64::from(MANY_REQUESTS - FEW_REQUESTS);
        let name = format!("{}, one request", protocol.name());
        reporter.record(&Figure::new(name, each, "instructions", Goal::None))?;
    }
    Ok(())
}

fn find_thread(process: u32, name: &str) -> Result<Pid> {
    for entry in fs::read_dir(format!("/proc/{process}/task"))? {
        let entry = entry?;
        // A thread may have ended since the listing.
        let thread_name = fs::read_to_string(entry.path().join("comm")).unwrap_or_default();
        if thread_name.trim_end() == name {
            return Ok(Pid::from_raw(entry.file_name().to_string_lossy().parse()?));
        }
    }
    bail!("the proxy has no thread {name}")
}

fn count_instructions(
    testbed: &Testbed,
    proxy: Pid,
    protocol: HttpProtocol,
    requests: u32,
) -> Result<u32> {
    ptrace::seize(proxy, ptrace::Options::empty()).context("cannot trace the proxy")?;
    ptrace::interrupt(proxy)?;
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        let client = scope.spawn(|| {
            let sent = send_requests(testbed, protocol, requests);
            is_done.store(true, Ordering::Relaxed);
            // An idle proxy takes no step, so a connection wakes it.
            sent.and(testbed.wait_for(Proxy::Jaco.http()))
        });
        let steps = step_until(proxy, &is_done);
        client.join().map_err(|_| anyhow!("the client panicked"))??;
        steps
    })
}

/// Steps a traced thread from its first message until `is_done` is set, lets it go, and returns the
/// number of steps. Stepping through a TLS key exchange would take longer than the proxy allows.
fn step_until(thread: Pid, is_done: &AtomicBool) -> Result<u32> {
    let mut steps = 0;
    loop {
        let signal_to_deliver = match waitpid(thread, Some(WaitPidFlag::__WALL))? {
            WaitStatus::Stopped(_, Signal::SIGTRAP) | WaitStatus::PtraceEvent(..) => None,
            WaitStatus::Stopped(_, signal) => Some(signal),
            status => bail!("the proxy has ended: {status:?}"),
        };
        if is_done.load(Ordering::Relaxed) {
            ptrace::detach(thread, signal_to_deliver)?;
            ensure!(steps > 0, "the proxy has sent nothing");
            return Ok(steps);
        }
        if steps == 0 && !is_sending(thread)? {
            ptrace::syscall(thread, signal_to_deliver)?;
        } else {
            ptrace::step(thread, signal_to_deliver)?;
            steps += 1;
        }
    }
}

fn is_sending(stopped: Pid) -> Result<bool> {
    let call = fs::read_to_string(format!("/proc/{stopped}/syscall"))?;
    let number = call.split_whitespace().next().context("no system call")?.parse()?;
    Ok([SYS_sendto, SYS_sendmsg, SYS_writev].contains(&number))
}
