//! Keeps the keys and secrets in this process's memory from core dumps and debuggers.

use rustix::process::{DumpableBehavior, Resource, Rlimit, set_dumpable_behavior, setrlimit};

/// Disables core dumps, and tracing without `CAP_SYS_PTRACE`. The limit alone does not stop a dump
/// to a pipe, as `systemd-coredump` uses. `execve` makes a process dumpable again, so each helper
/// calls this too.
///
/// Root then owns the files in `/proc/PID`. The process can still follow its own `exe` and `ns`
/// links, and `cmdline` and `status` stay readable for all.
pub fn protect_memory() {
    let limited = setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) });
    if let Err(error) = limited.and(set_dumpable_behavior(DumpableBehavior::NotDumpable)) {
        crate::eprint_line(&format!("warning: cannot disable core dumps: {error}"));
    }
}
