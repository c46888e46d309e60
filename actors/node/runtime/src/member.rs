//! A process of a container and its handling of signals, as `/proc` shows them.

use crate::processes;
use rustix::process::{Pid, Signal};

/// A process of a container.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Member {
    pub(crate) pid: Pid,
    pub(crate) parent: Pid,
    /// It is process 1 of its PID namespace.
    pub(crate) is_first: bool,
    pub(crate) is_shell: bool,
    pub(crate) is_suspended: bool,
    pub(crate) caught: SignalSet,
    pub(crate) blocked: SignalSet,
    pub(crate) ignored: SignalSet,
    pub(crate) pending: SignalSet,
}

/// A mask of `proc_pid_status(5)`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SignalSet(u64);

impl Member {
    pub(crate) fn read(pid: Pid) -> Option<Member> {
        let status = std::fs::read(format!("/proc/{}/status", pid.as_raw_nonzero())).ok()?;
        let status = String::from_utf8_lossy(&status);
        let field = |name| status.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
        let set = |name| u64::from_str_radix(field(name)?, 16).ok().map(SignalSet);
        Some(Member {
            pid,
            parent: Pid::from_raw(field("PPid:")?.parse().ok()?)?,
            is_first: field("NSpid:").is_some_and(|pids| pids.ends_with("\t1")),
            is_shell: processes::shell_arguments(pid).is_some(),
            is_suspended: field("State:")?.starts_with('T'),
            caught: set("SigCgt:")?,
            blocked: set("SigBlk:")?,
            ignored: set("SigIgn:")?,
            pending: set("ShdPnd:")?,
        })
    }
}

impl SignalSet {
    pub(crate) fn of(signal: Signal) -> SignalSet {
        SignalSet(1 << (signal.as_raw() - 1))
    }

    pub(crate) fn contains(self, signal: Signal) -> bool {
        self.0 & SignalSet::of(signal).0 != 0
    }
}

pub(crate) fn members_of(container: &str) -> impl Iterator<Item = Member> {
    processes::of(container).filter_map(Member::read)
}

/// Parses the engine's name of a stop signal. Returns `None` for one that ends no program.
pub(crate) fn parse_signal(name: &str) -> Option<Signal> {
    let name = name.to_ascii_uppercase();
    match name.trim_start_matches("SIG") {
        "" | "TERM" => Some(Signal::TERM),
        "HUP" => Some(Signal::HUP),
        "INT" => Some(Signal::INT),
        "QUIT" => Some(Signal::QUIT),
        "USR1" => Some(Signal::USR1),
        "USR2" => Some(Signal::USR2),
        number => Signal::from_named_raw(number.parse().ok()?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_signal_has_a_name_or_a_number() {
        for name in ["", "SIGTERM", "term", "15"] {
            assert_eq!(parse_signal(name), Some(Signal::TERM), "{name}");
        }
        assert_eq!(parse_signal("SIGQUIT"), Some(Signal::QUIT));
        assert_eq!(parse_signal("SIGRTMIN+3"), None);
    }
}
