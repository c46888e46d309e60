//! The steps that many labs take on a [`Node`]: applies, backup targets and settings.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use jaco_lab::SmallDisk;
use serde_json::{Value, json};

use crate::{Node, Stack, jaco_binary, list};

impl Node {
    /// Creates the project of a deployment, and applies it.
    pub fn deploy(&self, name: &str, compose: Value) -> Result<Stack> {
        let stack = Stack::new(name, compose)?;
        self.apply(&stack)?;
        Ok(stack)
    }

    /// Replaces the compose file of a project, and applies it.
    pub fn redeploy(&self, stack: &Stack, compose: Value) -> Result<Value> {
        stack.write(compose)?;
        self.apply(stack)
    }

    /// Applies a project, and waits for its rollout to succeed.
    pub fn apply(&self, stack: &Stack) -> Result<Value> {
        self.ok(&["apply", &stack.path()])
    }

    /// Returns the `deploy.placement` that allows only this node.
    #[must_use]
    pub fn placement(&self) -> Value {
        json!({ "constraints": [format!("node.hostname == {}", self.name())] })
    }

    /// Returns the `deploy.placement` that allows all other nodes.
    #[must_use]
    pub fn placement_elsewhere(&self) -> Value {
        json!({ "constraints": [format!("node.hostname != {}", self.name())] })
    }

    /// Adds `/srv/backups` on the host of `store` as a backup target.
    pub fn add_target(&self, name: &str, store: &Node) -> Result<()> {
        self.add_target_in(name, store, Path::new("/srv/backups"))
    }

    /// Creates a directory on the host of `store`, and adds it as a backup target.
    pub fn add_target_in(&self, name: &str, store: &Node, directory: &Path) -> Result<()> {
        fs::create_dir_all(store.host().path(directory))?;
        let url = format!("dir://{}{}", store.name(), directory.display());
        self.ok(&["volume", "target", "add", name, &url]).map(drop)
    }

    /// Restarts the daemon with this `jacod.yaml`.
    pub fn configure(&mut self, settings: &str) -> Result<()> {
        let file = self.host().data_dir().join("jacod.yaml");
        fs::write(&file, settings)?;
        self.daemon().restart_with(&[("JACO_CONFIG", &file.to_string_lossy())])
    }

    /// Restarts the daemon with an empty data directory on a disk of this size.
    pub fn restart_on_small_disk(&mut self, bytes: u64) -> Result<SmallDisk> {
        self.daemon().kill()?;
        fs::remove_dir_all(self.daemon_dir())?;
        let disk = self.host().small_disk(bytes)?;
        self.daemon().start_again()?;
        Ok(disk)
    }

    /// Returns the directory in `/proc` of a container's main process.
    pub fn process_directory(&self, container: &str) -> Result<PathBuf> {
        let inspected = self.engine().inspect(container)?;
        Ok(format!("/proc/{}", inspected["State"]["Pid"]).into())
    }

    /// Returns the files of a running container, as the machine sees them.
    pub fn root_of(&self, deployment: &str, service: &str) -> Result<PathBuf> {
        let container = self.container(deployment, service)?;
        Ok(self.process_directory(&container.id)?.join("root"))
    }

    /// Returns the files of a volume, as the machine sees them.
    pub fn volume_directory(&self, volume: &str) -> Result<PathBuf> {
        let found = self.engine().get(&format!("/volumes/{volume}"))?;
        Ok(self.host().path(found["Mountpoint"].as_str().context("no mount point")?))
    }

    /// Returns the problems of one kind in the overview.
    pub fn problems(&self, kind: &str) -> Result<Vec<Value>> {
        let overview = self.api().get("/v1/overview")?;
        let problems = list(&overview["problems"])?.iter();
        Ok(problems.filter(|problem| problem["kind"] == kind).cloned().collect())
    }

    /// Builds a script that runs in `/srv`, with the binary under test in `$JACO`.
    pub fn bash(&self, script: &str) -> Result<Command> {
        let mut command = self.host().command("bash");
        command.args(["-ec", &format!("set -o pipefail; cd /srv; {script}")]);
        command.env("JACO", jaco_binary()?).env("JACO_SOCKET", self.socket());
        command.env_remove("JACO_OUTPUT");
        Ok(command)
    }
}
