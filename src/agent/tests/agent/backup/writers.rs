//! Points of SQLite and of a writer through mmap, with SIGSTOP as the pause.

use super::{Site, settle};
use jaco_lab::Program;
use jaco_wire::agent::Request;
use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use std::io::{BufRead, BufReader, Lines, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

fn python(verb: &str, directory: &Path) -> Command {
    let mut python = Program::fetch("python3", "python3").expect("Python").command();
    python.args(["-c", include_str!("writers.py"), verb]).arg(directory);
    python
}

struct Writer {
    child: Child,
    answers: Lines<BufReader<ChildStdout>>,
}

impl Writer {
    fn start(verb: &str, site: &Site) -> Writer {
        let child = python(verb, &site.data).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.expect("Python starts");
        let answers = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let mut writer = Writer { child, answers };
        writer.answers.next().and_then(Result::ok).expect("the writer is ready");
        writer
    }

    /// Returns true if the write has changed the stamp.
    fn write(&mut self, line: &str) -> bool {
        let mut input = self.child.stdin.as_ref().expect("it is piped");
        writeln!(input, "{line}").expect("the writer runs");
        self.answers.next().and_then(Result::ok).expect("the writer answers") == "True"
    }

    fn stop(&self) {
        let pid = Pid::from_child(&self.child);
        kill_process(pid, Signal::STOP).expect("the writer runs");
        waitpid(Some(pid), WaitOptions::UNTRACED).expect("the writer stops");
    }

    fn resume(&self) {
        kill_process(Pid::from_child(&self.child), Signal::CONT).expect("the writer exists");
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Makes a backup, and returns true if it has succeeded and its files pass their check.
fn is_sound(site: &Site, writer: &Writer, is_paused: bool) -> bool {
    let backup = site.run_with(site.task(), |request, _| {
        match request {
            Request::Opened => writer.resume(),
            Request::Pause if is_paused => writer.stop(),
            // After the point the writer would only take the test's time.
            Request::Resume if !is_paused => writer.stop(),
            _ => {}
        }
        None
    });
    let Ok((backup, _)) = backup else { return false };
    python("check", &site.restore(&backup)).status().expect("Python starts").success()
}

#[test]
fn points_of_busy_writers_are_sound_only_with_the_pause() {
    let site = Site::new();
    let writer = Writer::start("busy", &site);
    assert!((0..4).all(|_| is_sound(&site, &writer, true)));
    assert!(!(0..200).all(|_| is_sound(&site, &writer, false)));
}

/// `others` files are read first.
fn a_write_to_a_dirty_page_is_in_the_next_backup(others: usize) {
    let site = Site::new();
    (0..others).for_each(|index| site.write(index.to_string(), ""));
    let mut writer = Writer::start("quiet", &site);
    assert!((0..10).any(|_| !writer.write("old")), "without a flush the stamp stays");
    settle();
    site.back_up();
    writer.write("new");
    assert!(site.restored(&site.back_up(), "mapped").starts_with("new"));
}

#[test]
fn the_flush_of_a_file_reveals_writes_through_mmap() {
    a_write_to_a_dirty_page_is_in_the_next_backup(0);
}

#[test]
fn the_flush_of_the_file_system_reveals_writes_through_mmap() {
    a_write_to_a_dirty_page_is_in_the_next_backup(70);
}
