//! Ends the processes of a command children first, so that none becomes an orphan.
//!
//! An orphan is reaped by the first process of its container. PostgreSQL takes one that a signal has
//! ended for a crashed backend, drops all connections and runs its crash recovery. There, each
//! parent is therefore resumed to reap its children before it gets the signal itself. A parent other
//! than `dash` or `ash` may begin its next step in that moment, so other containers are spared this.

use crate::member::{Member, members_of};
use crate::processes::{self, POLL_EVERY, signal_each};
use jaco_kit::Clock;
use jaco_model::Millis;
use jaco_postgres::container::PROGRAMS;
use rustix::process::{Pid, Signal};
use tokio::time::sleep;

/// The time for a resumed parent to reap its children.
const REAP_WITHIN: Millis = Millis(200);
/// After this time, a kill takes the remaining processes at once.
const KILL_WITHIN: Millis = Millis(1000);

/// A signal on its way to the processes of a command. Those that wait for it are suspended.
#[derive(Debug)]
pub(crate) struct Delivery {
    container: String,
    signal: Signal,
    waiting: Vec<Pid>,
}

/// Returns true if an orphan that a signal has ended harms the container's first process.
pub(crate) fn is_needed(container: &str) -> bool {
    let first = members_of(container).find(|member| member.is_first);
    let program = first.and_then(|first| processes::command_line(first.pid));
    program.is_some_and(|(program, _)| PROGRAMS.contains(&program.as_str()))
}

impl Delivery {
    /// Takes the suspended processes of a command. All get the signal at once, unless the container
    /// needs the children to end first.
    pub(crate) fn begin(container: &str, suspended: Vec<Pid>, signal: Signal) -> Delivery {
        let mut delivery = Delivery { container: container.to_owned(), signal, waiting: suspended };
        if !delivery.waiting.is_empty() && is_needed(container) {
            delivery.advance();
        } else {
            let all = std::mem::take(&mut delivery.waiting);
            delivery.signal_and_resume(&all);
        }
        delivery
    }

    /// Completes when each process has got the signal.
    pub(crate) async fn finish(mut self) {
        while !self.waiting.is_empty() {
            sleep(POLL_EVERY).await;
            self.advance();
        }
    }

    /// Like [`Delivery::finish`] for SIGKILL, which needs no long wait. It blocks.
    pub(crate) fn finish_now(mut self) {
        spin_until(KILL_WITHIN, || {
            self.advance();
            self.waiting.is_empty()
        });
        signal_each(&self.container, &self.waiting, self.signal);
    }

    /// Signals the processes whose turn it is.
    fn advance(&mut self) {
        let mut ready = Vec::new();
        for pid in std::mem::take(&mut self.waiting) {
            let Some(member) = Member::read(pid) else { continue };
            let children = processes::children_of(pid);
            // A program with a handler ends its children itself. A shell runs a trap after them.
            let has_handler = member.caught.contains(self.signal);
            if children.is_empty() || (has_handler && !member.is_shell) {
                ready.push(pid);
            } else if children.iter().any(|child| processes::runs_in(&self.container, *child)) {
                self.waiting.push(pid);
            } else if has_handler {
                ready.push(pid);
            } else {
                ready.extend(self.let_reap(&member, &children));
            }
        }
        self.signal_and_resume(&ready);
    }

    /// Resumes none before all have the signal, or the reader of a pipe might see its end.
    fn signal_and_resume(&self, pids: &[Pid]) {
        signal_each(&self.container, pids, self.signal);
        signal_each(&self.container, pids, Signal::CONT);
    }

    /// Resumes a parent until it has reaped `children`. Returns it, suspended again, with all that it
    /// has started meanwhile.
    fn let_reap(&self, parent: &Member, children: &[Pid]) -> Vec<Pid> {
        // After SIGINT, `dash` and `ash` reap their programs and exit without a next step.
        if parent.is_shell && parent.caught.contains(Signal::INT) {
            signal_each(&self.container, &[parent.pid], Signal::INT);
        }
        signal_each(&self.container, &[parent.pid], Signal::CONT);
        spin_until(REAP_WITHIN, || !children.iter().any(|child| processes::exists(*child)));
        signal_each(&self.container, &[parent.pid], Signal::STOP);
        processes::suspend_command(&self.container, parent.pid)
    }
}

/// Polls without a pause, because a resumed parent must be suspended again at once.
fn spin_until(limit: Millis, mut is_done: impl FnMut() -> bool) {
    let deadline = Clock::since_boot().saturating_add(limit.0);
    while !is_done() && Clock::since_boot() < deadline {
        std::thread::yield_now();
    }
}
