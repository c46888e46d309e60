//! The programs of `writer.py`, which write to a directory while an agent reads it.

use jaco_lab::Program;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use std::io::{BufRead, BufReader, Lines, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

pub(crate) fn python(verb: &str, directory: &Path) -> Command {
    let mut python = Program::fetch("python3", "python3").expect("Python").command();
    python.args(["-c", include_str!("writer.py"), verb]).arg(directory);
    python
}

pub(crate) struct Writer {
    child: Child,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Writer {
    pub(crate) fn start(verb: &str, directory: &Path) -> Writer {
        let child = python(verb, directory).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.expect("Python starts");
        let answers = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let mut writer = Writer { child, answers };
        writer.answers.next().and_then(Result::ok).expect("the writer is ready");
        writer
    }

    /// Returns true if the write has changed the stamp.
    pub(crate) fn write(&mut self, line: &str) -> bool {
        let mut input = self.child.stdin.as_ref().expect("it is piped");
        writeln!(input, "{line}").expect("the writer runs");
        self.answers.next().and_then(Result::ok).expect("the writer answers") == "True"
    }

    pub(crate) fn stop(&self) {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, Signal::STOP).expect("the writer runs");
        waitpid(Some(pid), WaitOptions::UNTRACED).expect("the writer stops");
    }

    pub(crate) fn resume(&self) {
        kill_process(Pid::from_child(&self.child), Signal::CONT).expect("the writer exists");
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Waits until the stamps of all files can be trusted.
#[expect(clippy::disallowed_methods, reason = "a ctime cannot be set")]
pub(crate) fn settle() {
    std::thread::sleep(Duration::from_millis(2050));
}
