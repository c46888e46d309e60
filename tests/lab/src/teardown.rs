//! Removes a lab in any state.
//!
//! Each step needs only the lab's number, is idempotent, and runs even if an earlier step failed.
//! Processes go first because they hold mounts and namespaces. Links go before namespaces, because
//! a namespace that is still held would leave its veth end behind.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use rustix::process::Signal;

use crate::layout::{LabLayout, NUMBERS, RUN_ROOT};
use crate::network::links;
use crate::process::{self, Namespace, Process};
use crate::run::run;
use crate::until_true;
use crate::wait::until;

/// Timeout for dockerd or containerd to exit after SIGTERM, with all containers already dead.
const DAEMON_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for killed processes to disappear.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Engine programs, which are stopped after all other processes.
const ENGINE_PROGRAMS: [&str; 5] =
    ["dockerd", "containerd", "containerd-shim", "docker-proxy", "runc"];

/// Ends the lab's processes and removes its links, mounts, control groups and data.
pub(crate) fn clear(lab: &LabLayout) -> Result<()> {
    let steps = [
        thaw_disks(lab),
        end_processes(lab),
        remove_links(lab),
        unmount_below(&lab.run_dir()),
        unmount_below(&lab.data_dir),
        remove_control_groups(lab),
        remove_directory(&lab.data_dir),
    ];
    let failures: Vec<String> =
        steps.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect();
    if failures.is_empty() { Ok(()) } else { Err(anyhow!("{}", failures.join("; "))) }
}

/// Unregisters a cleared lab. The caller must hold the inventory lock.
///
/// A lab that could not be cleared keeps its state file, so that the next sweep tries again.
pub(crate) fn unregister(lab: &LabLayout) -> Result<()> {
    remove_directory(&lab.run_dir())?;
    let mut others = NUMBERS.map(|number| Path::new(RUN_ROOT).join(number.to_string()));
    if others.all(|run_dir| !run_dir.is_dir()) {
        links::restore_bridge_filter()?;
    }
    Ok(())
}

/// Removes only the data directory, before a lab number is reused.
pub(crate) fn remove_data(lab: &LabLayout) -> Result<()> {
    unmount_below(&lab.data_dir)?;
    remove_directory(&lab.data_dir)
}

/// A process that waits for a frozen disk cannot be killed.
fn thaw_disks(lab: &LabLayout) -> Result<()> {
    let table = fs::read_to_string("/proc/self/mountinfo").context("mount table")?;
    let small_disks =
        table.lines().filter(|line| line.contains(" /dev/loop")).flat_map(mount_points);
    for point in small_disks.filter(|point| point.starts_with(&lab.data_dir)) {
        crate::hosts::disk::thaw(&point);
    }
    Ok(())
}

fn end_processes(lab: &LabLayout) -> Result<()> {
    let orderly = end_processes_in_order(lab);
    // Also after a failure: nobody can find an engine once its namespace is unmounted.
    orderly.and(kill(lab, |_| true))
}

fn end_processes_in_order(lab: &LabLayout) -> Result<()> {
    // Kill the tests' daemons, which would restart containers, and the containers. Stop the engines
    // last, so that they clean up and leave no shim behind.
    kill(lab, |process| !is_engine(process))?;
    for program in ["dockerd", "containerd"] {
        let select = |process: &Process| process.program == program;
        for daemon in processes(lab).iter().filter(|process| select(process)) {
            process::signal(daemon, Signal::TERM);
            // A paused daemon would not see the signal.
            process::signal(daemon, Signal::CONT);
        }
        if wait_for_end(lab, DAEMON_TIMEOUT, select).is_err() {
            kill(lab, select)?;
        }
    }
    Ok(())
}

/// The kernel cuts program names to 15 bytes, so `containerd-shim-runc-v2` is matched by prefix.
fn is_engine(process: &Process) -> bool {
    ENGINE_PROGRAMS.iter().any(|program| process.program.starts_with(program))
}

fn kill(lab: &LabLayout, select: impl Fn(&Process) -> bool) -> Result<()> {
    until_true("killed processes to end", KILL_TIMEOUT, || {
        let left: Vec<_> = processes(lab).into_iter().filter(&select).collect();
        for process in &left {
            process::signal(process, Signal::KILL);
        }
        Ok(left.is_empty())
    })
}

fn wait_for_end(lab: &LabLayout, limit: Duration, select: impl Fn(&Process) -> bool) -> Result<()> {
    until_true("a daemon to end", limit, || Ok(!processes(lab).iter().any(&select)))
}

/// All live processes of the lab: by network namespace, and in containers by control group.
fn processes(lab: &LabLayout) -> BTreeSet<Process> {
    let hosts = process::directories_in(&lab.run_dir());
    let namespaces = hosts.iter().filter_map(|host| Namespace::mounted_on(&host.join("net")));
    let mut found = BTreeSet::from_iter(Namespace::processes_in(&Vec::from_iter(namespaces)));
    for group in process::control_groups(&lab.cgroup()) {
        found.extend(process::processes_below(&group));
    }
    found
}

fn remove_links(lab: &LabLayout) -> Result<()> {
    links::links(lab).iter().try_for_each(|link| links::remove_link(link))
}

/// Unmounts everything at and below a directory, the latest mount first.
fn unmount_below(directory: &Path) -> Result<()> {
    let table = fs::read_to_string("/proc/self/mountinfo").context("mount table")?;
    let mut points: Vec<PathBuf> = mount_points(&table).collect();
    points.reverse();
    for point in points.iter().filter(|point| point.starts_with(directory)) {
        // Lazy: a process of another mount namespace may still hold a copy.
        run(Command::new("umount").arg("--lazy").arg(point))?;
    }
    Ok(())
}

/// Mount points of a mountinfo table, in the order in which they were mounted.
fn mount_points(table: &str) -> impl Iterator<Item = PathBuf> {
    table.lines().filter_map(|line| line.split(' ').nth(4)).map(|field| {
        // The kernel writes white space and backslashes in octal.
        let plain = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
        PathBuf::from(
            plain.iter().fold(field.to_owned(), |text, (octal, byte)| text.replace(octal, byte)),
        )
    })
}

fn remove_control_groups(lab: &LabLayout) -> Result<()> {
    process::control_groups(&lab.cgroup()).iter().try_for_each(|group| remove_group(group))
}

/// Removes cgroups bottom-up with `rmdir`, because their files cannot be deleted.
fn remove_group(group: &Path) -> Result<()> {
    process::directories_in(group).iter().try_for_each(|child| remove_group(child))?;
    // The threads of a process can outlive its entry in /proc for a moment.
    until("an empty control group", KILL_TIMEOUT, || {
        match ignore_not_found(fs::remove_dir(group)) {
            Err(error) if error.kind() == ErrorKind::ResourceBusy => Ok(None),
            removed => Ok(Some(removed?)),
        }
    })
    .with_context(|| format!("{}", group.display()))
}

pub(crate) fn remove_directory(directory: &Path) -> Result<()> {
    ignore_not_found(fs::remove_dir_all(directory))
        .with_context(|| format!("{}", directory.display()))
}

fn ignore_not_found(outcome: std::io::Result<()>) -> std::io::Result<()> {
    outcome.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mount_points_are_unescaped() {
        let table =
            "1 2 0:3 / /a\\040b rw - tmpfs t rw\n4 5 0:6 net:[7] /run/x/net rw - nsfs n rw\n";
        let points: Vec<_> = mount_points(table).collect();
        assert_eq!(points, [PathBuf::from("/a b"), PathBuf::from("/run/x/net")]);
    }

    #[test]
    fn engines_are_distinguished_from_other_programs() {
        let process = |program: &str| Process { pid: 1, program: program.to_owned() };
        assert!(is_engine(&process("containerd-shim")));
        assert!(!is_engine(&process("jacod")));
    }
}
