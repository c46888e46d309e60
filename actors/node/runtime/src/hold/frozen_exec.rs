//! Ends the deadlock of a pause that has met the start of a command.
//!
//! `runc exec` puts a child into the container, and waits until that has become the command. A pause
//! can freeze the child before then. The shim of containerd 1.6.20, which Debian 12 has, handles no
//! request during that wait, not even the unpause, so the container would stay frozen for ever.
//!
//! The daemon's own commands wait for a pause (`exec_gate.rs`), but healthchecks and a user's
//! `docker exec` do not. Killing the runtime and its child lets the unpause through. The command has
//! not run, and the engine reports that it could not start.

use crate::processes;
use jaco_kit::task;
use rustix::process::{Pid, Signal, kill_process};
use std::pin::pin;
use std::time::Duration;
use tokio::time::timeout;

/// Many times what an unpause takes, so that a start is rarely aborted for a slow engine.
const ANSWER_WITHIN: Duration = Duration::from_millis(500);

/// Completes `unpause`, and aborts the starts of commands in the container while it gets no answer.
pub(super) async fn without_deadlock<T>(container: &str, unpause: impl Future<Output = T>) -> T {
    let mut unpause = pin!(unpause);
    loop {
        if let Ok(answer) = timeout(ANSWER_WITHIN, &mut unpause).await {
            return answer;
        }
        let container = container.to_owned();
        task::blocking(move || abort_starts(&container)).await;
    }
}

fn abort_starts(container: &str) {
    let starts: Vec<(Pid, Pid)> = processes::of(container)
        .filter_map(|child| Some((starting_runtime(container, child)?, child)))
        .collect();
    // The children come first. One that outlived its runtime would run the command after the pause.
    for (_, child) in &starts {
        processes::signal_each(container, &[*child], Signal::KILL);
    }
    for (runtime, _) in starts {
        tracing::warn!(container, "aborting the start of a command, which blocks an unpause");
        // A failure is tried again at the next check.
        let _ = kill_process(runtime, Signal::KILL);
    }
}

/// Returns the runtime that waits for a process of the container to become a command.
fn starting_runtime(container: &str, child: Pid) -> Option<Pid> {
    let parent = processes::parent_of(child)?;
    if processes::belongs_to(container, parent) {
        return None;
    }
    let (runtime, arguments) = processes::command_line(parent)?;
    let (program, _) = processes::command_line(child)?;
    let has_argument = |wanted: &str| arguments.iter().any(|argument| argument == wanted);
    // The child is a copy of the runtime until it has become the command.
    if program == runtime && has_argument("exec") && has_argument(container) {
        Some(parent)
    } else {
        None
    }
}
