//! Control groups that share out and count CPU time, with cgroup v1 or v2.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

const ROOT: &str = "/sys/fs/cgroup";

/// A group of processes that competes for the CPU as one.
#[derive(Debug)]
pub struct CpuGroup {
    /// The group's directory in the hierarchy that has the weights.
    scheduling: PathBuf,
    /// Its directory in the one that counts the time, which may be the same.
    accounting: PathBuf,
    is_v2: bool,
}

impl CpuGroup {
    /// Creates the group at this path below the root, unless it exists.
    pub fn create(path: &str) -> Result<CpuGroup> {
        let group = CpuGroup::at(path);
        for directory in group.directories() {
            fs::create_dir_all(directory).context(directory.display().to_string())?;
        }
        Ok(group)
    }

    /// Returns the groups directly below the root, with their names.
    pub fn list() -> impl Iterator<Item = (String, CpuGroup)> {
        let directories = crate::process::directories_in(&CpuGroup::at("").scheduling);
        directories.into_iter().filter_map(|directory| {
            let name = directory.file_name()?.to_str()?;
            Some((name.to_owned(), CpuGroup::at(name)))
        })
    }

    fn at(path: &str) -> CpuGroup {
        let root = Path::new(ROOT);
        let is_v2 = root.join("cgroup.controllers").is_file();
        let hierarchies = if is_v2 { ["", ""] } else { ["cpu", "cpuacct"] };
        let [scheduling, accounting] = hierarchies.map(|name| root.join(name).join(path));
        CpuGroup { scheduling, accounting, is_v2 }
    }

    fn directories(&self) -> [&Path; 2] {
        [&self.scheduling, &self.accounting]
    }

    /// Sets the group's share of a busy CPU, from 1 to 10,000. A new group has 100.
    pub fn set_weight(&self, weight: u32) -> Result<()> {
        let write = |file: &str, text: &str| {
            let path = self.scheduling.join(file);
            fs::write(&path, text).context(path.display().to_string())
        };
        if self.is_v2 {
            write("../cgroup.subtree_control", "+cpu")?;
            return write("cpu.weight", &weight.to_string());
        }
        write("cpu.shares", &(weight * 1024 / 100).to_string())
    }

    /// Returns a command that joins the group and becomes `inner`.
    #[must_use]
    pub fn command(&self, inner: &Command) -> Command {
        const JOIN: &str = r#"echo 0 >"$1"; echo 0 >"$2"; shift 2; exec "$@""#;
        // A thread that moves only itself does not hold up every fork on the machine.
        let members = if self.is_v2 { "cgroup.procs" } else { "tasks" };
        let mut command = Command::new("sh");
        command.args(["-ec", JOIN, "sh"]);
        command.args(self.directories().map(|directory| directory.join(members)));
        crate::wrapped(command, inner)
    }

    /// Returns the CPU time of all processes that have run in the group or below it.
    pub fn time(&self) -> Result<Duration> {
        if self.is_v2 {
            let counters = fs::read_to_string(self.accounting.join("cpu.stat"))?;
            let micros = counters.lines().find_map(|line| line.strip_prefix("usage_usec "));
            return Ok(Duration::from_micros(micros.context("no usage_usec")?.parse()?));
        }
        let nanos = fs::read_to_string(self.accounting.join("cpuacct.usage"))?;
        Ok(Duration::from_nanos(nanos.trim().parse()?))
    }

    /// Removes the group, unless a process is still in it.
    pub fn remove_if_empty(self) {
        for directory in self.directories() {
            let _in_use_or_gone = fs::remove_dir(directory);
        }
    }
}
