//! One node, a git server, and a service that answers with its version.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_lab::site::PROBE_IMAGE;
use jaco_lab::{GitRepository, GitServer, Host, Lab, until_every};
use serde_json::json;

use crate::measure::TIMED_POLL;
use crate::raft::jaco::Jaco;

pub(super) const DEPLOYMENT: &str = "shop";
pub(super) const INTERVAL_SECONDS: f64 = 10.0;

const PORT: u16 = 8000;

const TIMEOUT: Duration = Duration::from_secs(90);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(200);

pub(super) struct Testbed {
    pub(super) host: Host,
    pub(super) jaco: Jaco,
    pub(super) repository: GitRepository,
    pub(super) server: GitServer,
}

impl Testbed {
    /// Starts the node with a first version, which follows nothing yet.
    pub(super) fn start(binary: &Path, lab: &Lab) -> Result<Testbed> {
        let server = GitServer::start(lab.address())?;
        let repository = server.create(DEPLOYMENT)?;
        let mut jaco = Jaco::start(binary, lab.hosts())?;
        let daemon = jaco.daemon_mut(0).context("no daemon")?;
        daemon.set_env("SSL_CERT_FILE", &server.certificate().to_string_lossy());
        daemon.stop()?;
        daemon.start_again()?;
        jaco.wait_until_healthy()?;
        let testbed = Testbed { host: lab.hosts()[0].clone(), jaco, repository, server };
        testbed.commit("first")?;
        testbed.apply()?;
        testbed.await_rollout()?;
        Ok(testbed)
    }

    /// Commits all files, with a new version of the service.
    pub(super) fn commit(&self, version: &str) -> Result<()> {
        let web = json!({
            "image": PROBE_IMAGE,
            "pull_policy": "never",
            "environment": { "VERSION": version },
            "ports": [format!("{PORT}:8080")],
            "deploy": { "update_config": { "monitor": "500ms" } },
        });
        let compose = json!({ "name": DEPLOYMENT, "services": { "web": web } });
        self.repository.write("compose.yaml", compose.to_string())?;
        self.repository.commit(version).map(drop)
    }

    pub(super) fn apply(&self) -> Result<()> {
        self.jaco.run(&["apply", "--detach", &self.repository.path().to_string_lossy()])
    }

    pub(super) fn follow(&self) -> Result<()> {
        self.repository.push()?;
        self.jaco.run(&[
            "follow",
            "add",
            &self.repository.path().to_string_lossy(),
            &format!("--every={INTERVAL_SECONDS}s"),
            &format!("--user={}", GitServer::USER),
            &format!("--password-file={}", self.server.password_file().display()),
        ])
    }

    /// Waits until the server has answered the next poll.
    pub(super) fn await_poll(&self) -> Result<()> {
        let before = self.server.listings()?;
        until_every("a poll", TIMEOUT, TIMED_POLL, || {
            Ok((self.server.listings()? > before).then_some(()))
        })
    }

    pub(super) fn await_rollout(&self) -> Result<()> {
        self.jaco.run(&["wait", DEPLOYMENT])
    }

    pub(super) fn await_serving(&self, version: &str) -> Result<()> {
        until_every(&format!("the version {version}"), TIMEOUT, TIMED_POLL, || {
            Ok(self.ask_version().is_ok_and(|response| response.ends_with(version)).then_some(()))
        })
    }

    fn ask_version(&self) -> Result<String> {
        let address = (self.host.address(), PORT).into();
        let mut connection = TcpStream::connect_timeout(&address, REQUEST_TIMEOUT)?;
        connection.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        connection.write_all(
            b"GET /env?name=VERSION HTTP/1.1\r\nHost: shop\r\nConnection: close\r\n\r\n",
        )?;
        let mut response = String::new();
        connection.read_to_string(&mut response)?;
        Ok(response)
    }
}
