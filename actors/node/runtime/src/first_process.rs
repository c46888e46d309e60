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
        let is_awaited = member.caught.contains(signal) || member.blocked.contains(signal);
        // An init such as `tini` waits in `sigwait(3)`, during which the signal shows in no mask.
        let may_be_init = !member.is_shell && !children_of(self.pid).is_empty();
        member.is_first && !is_awaited && !may_be_init
    }
}
