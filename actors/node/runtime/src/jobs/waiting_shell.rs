//! Passes the stop signal of a job to the programs that its shell runs.
//!
//! The engine signals only the first process. A shell there drops a signal for which it has no trap,
//! and runs a trap only after the program in the foreground has ended. That program would be killed
//! without any signal. The shell is suspended while its programs end, so it starts no next one.

use crate::first_process::FirstProcess;
use crate::member::{Member, members_of};
use crate::processes::{self, POLL_EVERY, signal_each};
use jaco_runtime_core::Recipients;
use rustix::process::{Pid, Signal};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Programs that pass a signal to their only child.
const INITS: [&str; 2] = ["docker-init", "tini"];
/// The time for the engine to send the stop signal.
const SIGNAL_WITHIN: Duration = Duration::from_secs(2);

/// A suspended shell whose programs have got the signal. Dropping it resumes a shell with a trap.
/// Any other would start its next program, so it is left to the kill or to the next daemon.
#[derive(Debug)]
pub(crate) struct WaitingShell {
    container: String,
    shell: Member,
    programs: Vec<Pid>,
    signal: Signal,
}

impl WaitingShell {
    /// Signals the recipients other than the first process. Returns the shell that waits for them.
    pub(crate) fn signal_others(
        container: &str,
        first: FirstProcess,
        recipients: Recipients,
    ) -> Option<WaitingShell> {
        let signal = signal_for_others(first, recipients)?;
        let shell = find_shell(container, first.pid)
            .and_then(|shell| WaitingShell::suspend(container, shell, signal));
        if recipients == Recipients::Terminal {
            signal_each(container, &Vec::from_iter(processes::of(container)), signal);
        } else if let Some(shell) = &shell {
            signal_each(container, &shell.programs, signal);
        }
        shell
    }

    /// Returns the shell that an earlier daemon has left suspended. Its programs have the signal.
    pub(crate) fn adopt(
        container: &str,
        first: FirstProcess,
        recipients: Recipients,
    ) -> Option<WaitingShell> {
        let signal = signal_for_others(first, recipients)?;
        let shell = find_shell(container, first.pid).filter(|shell| shell.is_suspended)?;
        WaitingShell::suspend(container, shell, signal)
    }

    /// Suspends the shell of a container, unless it ignores the signal.
    fn suspend(container: &str, shell: Member, signal: Signal) -> Option<WaitingShell> {
        if shell.ignored.contains(signal) {
            return None;
        }
        signal_each(container, &[shell.pid], Signal::STOP);
        let programs = programs_of(&shell, &Vec::from_iter(members_of(container)), signal);
        Some(WaitingShell { container: container.to_owned(), shell, programs, signal })
    }

    /// Waits for the end of the programs. Then the shell runs its trap, or is killed if it has none.
    pub(crate) async fn release(self) {
        processes::until_gone(&self.container, &self.programs).await;
        if !self.shell.caught.contains(self.signal) {
            return signal_each(&self.container, &[self.shell.pid], Signal::KILL);
        }
        let lacks_signal = |shell: Member| !shell.pending.contains(self.signal);
        let signalled = async {
            while Member::read(self.shell.pid).is_some_and(lacks_signal) {
                sleep(POLL_EVERY).await;
            }
        };
        let _ = timeout(SIGNAL_WITHIN, signalled).await;
    }
}

impl Drop for WaitingShell {
    fn drop(&mut self) {
        if self.shell.caught.contains(self.signal) {
            signal_each(&self.container, &[self.shell.pid], Signal::CONT);
        }
    }
}

/// Returns the signal for the processes other than the first, if they are to get one.
fn signal_for_others(first: FirstProcess, recipients: Recipients) -> Option<Signal> {
    match recipients {
        Recipients::FirstProcess => None,
        Recipients::Terminal => Some(Signal::HUP),
        Recipients::BehindShell => first.stop_signal,
    }
}

/// Returns the shell that is the first process of a container, or the child of its init.
fn find_shell(container: &str, first: Pid) -> Option<Member> {
    let (program, _) = processes::command_line(first)?;
    let main = if INITS.contains(&program.as_str()) {
        members_of(container).find(|member| member.parent == first)
    } else {
        members_of(container).find(|member| member.pid == first)
    };
    main.filter(|member| member.is_shell)
}

/// Returns the processes below a shell to which it does not pass the signal, parents first. A trap
/// is left to deal with those in the background, which POSIX marks by an ignored SIGINT.
fn programs_of(shell: &Member, members: &[Member], signal: Signal) -> Vec<Pid> {
    let has_trap = shell.caught.contains(signal);
    let mut programs = Vec::new();
    for child in members.iter().filter(|member| member.parent == shell.pid) {
        if has_trap && child.ignored.contains(Signal::INT) {
            continue;
        }
        programs.push(child.pid);
        if child.is_shell {
            programs.extend(programs_of(child, members, signal));
        }
    }
    programs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::member::SignalSet;
    use rustix::process::{WaitOptions, kill_process, waitpid};
    use std::process::{Command, Stdio};

    fn program(pid: i32, parent: i32) -> Member {
        Member {
            pid: Pid::from_raw(pid).unwrap(),
            parent: Pid::from_raw(parent).unwrap(),
            is_first: false,
            is_shell: false,
            is_suspended: false,
            caught: SignalSet::default(),
            blocked: SignalSet::default(),
            ignored: SignalSet::default(),
            pending: SignalSet::default(),
        }
    }

    #[test]
    fn the_signal_passes_shells_but_no_programs_and_a_trap_keeps_its_background() {
        let members = [
            Member { ignored: SignalSet::of(Signal::INT), ..program(11, 10) },
            Member { is_shell: true, ..program(12, 10) },
            program(13, 12),
            program(14, 13),
        ];
        let signalled = |caught| {
            let shell = Member { is_shell: true, caught, ..program(10, 1) };
            Vec::from_iter(
                programs_of(&shell, &members, Signal::TERM).into_iter().map(Pid::as_raw_pid),
            )
        };
        assert_eq!(signalled(SignalSet::default()), [11, 12, 13]);
        assert_eq!(signalled(SignalSet::of(Signal::TERM)), [12, 13]);
    }

    #[test]
    fn a_shell_that_was_left_suspended_is_told_from_one_that_runs() {
        let mut shell = Command::new("sh").stdin(Stdio::piped()).spawn().unwrap();
        let pid = Pid::from_child(&shell);
        let is_suspended = || Member::read(pid).map(|member| member.is_suspended);
        let before = is_suspended();
        kill_process(pid, Signal::STOP).unwrap();
        waitpid(Some(pid), WaitOptions::UNTRACED).unwrap();
        let after = is_suspended();
        shell.kill().unwrap();
        shell.wait().unwrap();
        assert_eq!((before, after), (Some(false), Some(true)));
    }
}
