//! The words for the end of a process, for a kill for lack of memory, and for an unclean stop.
//!
//! Every message about an exit comes from [`Exit`]. Code 137 alone proves no lack of memory: a
//! `docker kill` and the end of a grace period have it too.

use crate::spec::ServiceSpec;
use crate::{ErrorCode, Fault, WallMs};
use std::collections::BTreeMap;
use std::fmt;

/// The detail of a fault that is `true` if a kill for lack of memory has caused it.
const OOM_KILLED: &str = "oom_killed";
const EXIT_CODE: &str = "exit_code";
const SIGNAL: &str = "signal";
const UNCLEAN_STOP: &str = "unclean_stop";

/// The end of a process. Displayed as a predicate: `ended with code 3`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exit {
    /// 128 + n for signal n.
    pub code: i64,
    pub memory_kill: Option<MemoryKill>,
}

/// A kill for lack of memory that has led to an exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryKill {
    /// It has ended the process.
    Fatal(MemoryLimit),
    /// It has hit a process of the same container before.
    Earlier(MemoryLimit),
}

/// The bound on a container's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemoryLimit {
    Bytes(u64),
    /// The container has no limit of its own.
    Node,
}

impl Exit {
    /// The code of a process that SIGKILL has ended.
    pub const KILLED: i64 = 137;

    pub const fn with_code(code: i64) -> Exit {
        Exit { code, memory_kill: None }
    }

    /// Returns the number of the signal that the code stands for.
    pub fn signal(self) -> Option<i64> {
        (129..=192).contains(&self.code).then(|| self.code - 128)
    }

    /// Builds the error of `subject`, such as `process`, with the remedy for a lack of memory.
    pub fn fault(self, code: ErrorCode, subject: &str) -> Fault {
        let mut fault = Fault::new(code, format!("{subject} {self}")).with(EXIT_CODE, self.code);
        if let Some(signal) = self.signal() {
            fault = fault.with(SIGNAL, signal);
        }
        match self.memory_kill {
            Some(MemoryKill::Fatal(limit) | MemoryKill::Earlier(limit)) => limit.blame(fault),
            None => fault,
        }
    }

    /// Returns true if the error with these details says no more than its exit code.
    pub fn is_plain(details: &BTreeMap<String, String>) -> bool {
        let code = details.get(EXIT_CODE).and_then(|code| code.parse().ok());
        code.is_some_and(|code| Exit::with_code(code).meaning().is_none())
            && !is_for_memory(details)
    }

    /// Returns the conventional meaning of the code. The signals have the numbers of Linux.
    fn meaning(self) -> Option<String> {
        let meaning = match self.code {
            126 => "as for a command that cannot be executed",
            127 => "as for a command or library that is not found",
            129 => "SIGHUP",
            130 => "SIGINT",
            131 => "SIGQUIT",
            132 => "SIGILL, an instruction that this processor lacks",
            133 => "SIGTRAP",
            134 => "SIGABRT, the program has aborted",
            135 => "SIGBUS, as when /dev/shm or a mapped file has no room",
            136 => "SIGFPE, an arithmetic error",
            137 => "SIGKILL",
            139 => "SIGSEGV, a segmentation fault",
            141 => "SIGPIPE",
            143 => "SIGTERM",
            152 => "SIGXCPU, the `cpu` of its ulimits",
            153 => "SIGXFSZ, the `fsize` of its ulimits",
            159 => "SIGSYS, a forbidden system call",
            _ => return self.signal().map(|signal| format!("signal {signal}")),
        };
        Some(meaning.to_owned())
    }
}

/// Returns true for the fault of an exit with code 0.
pub fn is_success(fault: &Fault) -> bool {
    fault.detail(EXIT_CODE) == Some("0")
}

/// Returns true for the error of a process that SIGKILL has ended.
pub fn is_kill(fault: &Fault) -> bool {
    fault.detail(SIGNAL) == Some("9")
}

/// Marks the error as one of a requested stop: a failed hook, or a kill after the grace period. It
/// becomes an event, and is no failure of the instance.
pub fn unclean_stop(fault: Fault) -> Fault {
    fault.with(UNCLEAN_STOP, true)
}

pub fn is_unclean_stop(fault: &Fault) -> bool {
    fault.detail(UNCLEAN_STOP).is_some()
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let code = self.code;
        match (self.memory_kill, self.meaning()) {
            (Some(MemoryKill::Fatal(limit)), _) => {
                write!(f, "was killed for lack of memory (code {code}; {limit})")
            }
            (Some(MemoryKill::Earlier(limit)), _) => write!(
                f,
                "ended with code {code} after a process of its container was killed for lack of \
                 memory ({limit})"
            ),
            (None, Some(meaning)) => write!(f, "ended with code {code} ({meaning})"),
            (None, None) => write!(f, "ended with code {code}"),
        }
    }
}

impl MemoryLimit {
    /// Reads the engine's value, in which 0 is no limit.
    pub fn new(bytes: Option<i64>) -> MemoryLimit {
        match bytes.and_then(|bytes| u64::try_from(bytes).ok()) {
            None | Some(0) => MemoryLimit::Node,
            Some(bytes) => MemoryLimit::Bytes(bytes),
        }
    }

    pub fn of(service: &ServiceSpec) -> MemoryLimit {
        MemoryLimit::new(service.container.resources.memory)
    }

    /// Describes a kill that the container may have survived.
    pub fn kill_at(self, time: WallMs) -> Fault {
        let message = format!("a process was killed for lack of memory at {time} ({self})");
        self.blame(Fault::new(ErrorCode::ContainerExited, message))
    }

    /// Returns the advice after a kill.
    pub const fn remedy(self) -> &'static str {
        match self {
            MemoryLimit::Bytes(_) => {
                "raise `mem_limit` or `deploy.resources.limits.memory` of the service and apply, \
                 or make the program use less"
            }
            MemoryLimit::Node => {
                "`jaco stats` shows what uses the node's memory; set `mem_limit` for those \
                 services, reserve memory for this one, or give the node more"
            }
        }
    }

    fn blame(self, fault: Fault) -> Fault {
        let fault = fault.with(OOM_KILLED, true).with("hint", self.remedy());
        match self {
            MemoryLimit::Bytes(bytes) => fault.with("memory_limit", bytes),
            MemoryLimit::Node => fault,
        }
    }
}

impl fmt::Display for MemoryLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let MemoryLimit::Bytes(bytes) = *self else {
            return f.write_str("it has no limit, and its node ran out");
        };
        let units = [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
        let exact = units.into_iter().find(|(_, size)| bytes.is_multiple_of(*size));
        let (unit, size) = exact.unwrap_or(("bytes", 1));
        write!(f, "its limit is {} {unit}", bytes / size)
    }
}

/// Returns true if a kill for lack of memory has caused the error with these details.
pub fn is_for_memory(details: &BTreeMap<String, String>) -> bool {
    details.get(OOM_KILLED).is_some_and(|value| value == "true")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fault(code: i64, memory_kill: Option<MemoryKill>) -> Fault {
        Exit { code, memory_kill }.fault(ErrorCode::ContainerExited, "it")
    }

    #[test]
    fn a_code_alone_names_its_signal_and_never_memory() {
        for (code, message) in [
            (3, "it ended with code 3"),
            (127, "it ended with code 127 (as for a command or library that is not found)"),
            (137, "it ended with code 137 (SIGKILL)"),
            (139, "it ended with code 139 (SIGSEGV, a segmentation fault)"),
            (162, "it ended with code 162 (signal 34)"),
            (255, "it ended with code 255"),
        ] {
            let fault = fault(code, None);
            assert_eq!(fault.message, message);
            assert_eq!(Exit::is_plain(&fault.details), !message.contains('('));
            assert!(!is_for_memory(&fault.details) && fault.detail("hint").is_none());
        }
    }

    #[test]
    fn a_kill_for_memory_names_the_limit_or_the_node() {
        for (bytes, words) in [
            (Some(64 << 20), "its limit is 64 MiB"),
            (Some(3 << 29), "its limit is 1536 MiB"),
            (Some(2 << 30), "its limit is 2 GiB"),
            (Some(10_000_001), "its limit is 10000001 bytes"),
            (Some(0), "it has no limit, and its node ran out"),
            (None, "it has no limit, and its node ran out"),
        ] {
            let limit = MemoryLimit::new(bytes);
            let fault = fault(137, Some(MemoryKill::Fatal(limit)));
            let message = format!("it was killed for lack of memory (code 137; {words})");
            assert_eq!(fault.message, message);
            assert_eq!(fault.detail("hint"), Some(limit.remedy()));
        }
        let later = fault(1, Some(MemoryKill::Earlier(MemoryLimit::Node)));
        assert!(later.message.starts_with("it ended with code 1 after a process of its container"));
        assert!(is_for_memory(&later.details) && !Exit::is_plain(&later.details));
    }
}
