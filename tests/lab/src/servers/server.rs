//! Servers of Debian's packages on a host, such as a registry for images.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Result;
use serde_json::json;

use crate::{ChildGuard, Host, Program, until_true};

/// A running server, killed on drop.
#[derive(Debug)]
pub struct Server(ChildGuard);

impl Server {
    /// Starts a program with `config` in a file as its last argument, and waits until it listens.
    pub fn start(
        host: &Host,
        program: &Program,
        args: &[&str],
        config: &str,
        port: u16,
    ) -> Result<Server> {
        let file = host.data_dir().join(format!("server-{port}.conf"));
        fs::write(&file, config)?;
        let mut command = host.command(program.path());
        command.envs(program.environment());
        Server::spawn(host, command.args(args).arg(file), port)
    }

    /// Starts a command of `host`, and waits until it listens.
    pub fn spawn(host: &Host, command: &mut Command, port: u16) -> Result<Server> {
        let server = Server::from(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?);
        until_true(&format!("{command:?} to listen"), Duration::from_secs(30), || {
            let listed = host.command("ss").args(["-Hltn", &format!("sport = {port}")]).output()?;
            Ok(!listed.stdout.is_empty())
        })?;
        Ok(server)
    }

    /// Starts an open registry on port 5000.
    pub fn registry(host: &Host) -> Result<Server> {
        let storage =
            json!({ "filesystem": { "rootdirectory": host.data_dir().join("registry") } });
        let config = json!({ "version": "0.1", "http": { "addr": ":5000" }, "storage": storage });
        Server::start(
            host,
            &Program::fetch("docker-registry", "docker-registry")?,
            &["serve"],
            &config.to_string(),
            5000,
        )
    }

    pub(crate) fn pid(&self) -> u32 {
        self.0.id()
    }
}

impl From<Child> for Server {
    fn from(process: Child) -> Server {
        Server(ChildGuard(process))
    }
}
