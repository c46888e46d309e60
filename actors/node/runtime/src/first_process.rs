//! [`FirstProcess`]: the process to which the engine sends a container's stop signal.

use crate::engine::Engine;
use crate::member::{Member, parse_signal};
use crate::process::pid_of;
use crate::processes::children_of;
use jaco_kit::task;
use rustix::process::{Pid, Signal};

/// The first process of a running container.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FirstProcess {
    pub(crate) pid: Pid,
    /// `None` for a signal that ends no program.
    pub(crate) stop_signal: Option<Signal>,
}

impl Engine {
    /// Returns `None` if the container does not run, or the engine fails.
    pub(crate) async fn first_process(&self, container: &str) -> Option<FirstProcess> {
        let found = self.inspect_container(container).await.ok()?;
        Some(FirstProcess {
            pid: pid_of(found.state?.pid)?,
            stop_signal: parse_signal(&found.config?.stop_signal.unwrap_or_default()),
        })
    }

    /// Returns true if the kernel would drop the stop signal of a running container, which then
    /// takes its whole grace period. In doubt it returns false.
    pub async fn ignores_stop_signal(&self, container: &str) -> bool {
        let Some(first) = self.first_process(container).await else { return false };
        task::blocking(move || first.ignores_stop_signal()).await
    }
}

impl FirstProcess {
    fn ignores_stop_signal(self) -> bool {
        let Some((member, signal)) = Member::read(self.pid).zip(self.stop_signal) else {
            return false;
        };
        is_dropped(signal, member, !children_of(self.pid).is_empty())
    }
}

fn is_dropped(signal: Signal, receiver: Member, has_children: bool) -> bool {
    let is_awaited = receiver.caught.contains(signal) || receiver.blocked.contains(signal);
    // An init such as `tini` waits in `sigwait(3)`, during which the signal shows in no mask.
    let may_be_init = !receiver.is_shell && has_children;
    receiver.is_first && !is_awaited && !may_be_init
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::SignalSet;

    #[test]
    fn only_a_first_process_that_cannot_be_waiting_for_its_signal_ignores_it() {
        let none = SignalSet::default();
        let term = SignalSet::of(Signal::TERM);
        let own = Member::read(rustix::process::getpid()).unwrap();
        let plain = Member { is_first: true, is_shell: false, caught: none, blocked: none, ..own };
        for (name, member, has_children, expected) in [
            ("sleep", plain, false, true),
            ("a shell", Member { is_shell: true, ..plain }, true, true),
            ("a shell with a trap", Member { is_shell: true, caught: term, ..plain }, true, false),
            ("a thread in sigwait", Member { blocked: term, ..plain }, false, false),
            ("tini", plain, true, false),
            ("in the host's namespace", Member { is_first: false, ..plain }, false, false),
        ] {
            assert_eq!(is_dropped(Signal::TERM, member, has_children), expected, "{name}");
        }
    }
}
