//! A site on one host with Docker Compose or Docker Swarm, and the operations that these have.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_it::data::sites::planned::{Operation, Site};
use jaco_it::data::sites::{DEPLOYMENT, TIMEOUT};
use jaco_lab::applications::User;
use jaco_lab::{EngineRelease, Host, Lab, LabOptions, Program, output, until_every};
use serde_json::json;

use super::{Report, Trial};
use crate::raft::swarm::Swarm;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Peer {
    Compose,
    Swarm,
}

/// The commands of a peer on its host.
struct Runner<'a> {
    peer: Peer,
    host: &'a Host,
}

impl Peer {
    pub(super) fn name(self) -> &'static str {
        match self {
            Peer::Compose => "Docker Compose",
            Peer::Swarm => "Docker Swarm",
        }
    }

    /// Neither moves, backs up, restores or upgrades data, and Swarm only replaces containers.
    pub(super) fn has(self, operation: Operation) -> bool {
        operation.is_update()
            || matches!(operation, Operation::Setting | Operation::Restart)
            || (operation == Operation::RestartInPlace && self == Peer::Compose)
    }

    pub(super) fn run(self, trial: &Trial, report: Report<'_>) -> Result<()> {
        // Health checks need Engine 25 for `start_interval`.
        let options = LabOptions::new("bench-planned", 1).with_engines(&[EngineRelease::Current]);
        let lab = Lab::up(options)?;
        trial.application.import(&lab)?;
        let host = &lab.hosts()[0];
        let user = User::new(trial.application, lab.add_outsider()?, host.address().into());
        let mut site = Site::new(trial.application, user)?;
        let mut swarm = None;
        if self == Peer::Swarm {
            swarm = Some(Swarm::start(lab.hosts())?);
            adapt_to_swarm(&mut site);
        }

        let runner = Runner { peer: self, host };
        let locate = |service: &str| -> Result<(Host, String)> {
            Ok((host.clone(), runner.await_container(service, "")?))
        };
        runner.deploy(&site)?;
        site.install(&locate, trial.megabytes)?;
        for &operation in &trial.operations {
            site.edit(operation, host)?;
            let outcome = site.measure(operation, &locate, || runner.perform(operation, &site));
            report(operation, &outcome.context(operation.name())?);
        }
        drop(swarm);
        lab.down()
    }
}

/// Swarm has no `depends_on` with conditions. As in the suite `compare`, it runs without its routing
/// mesh and virtual addresses, which need IPVS.
fn adapt_to_swarm(site: &mut Site) {
    let lines = site.compose.lines().filter(|line| !line.contains("depends_on"));
    site.compose = Vec::from_iter(lines).join("\n");
    let web = site.web_service();
    let port = json!({
        "target": site.web_port(),
        "published": site.user.published_port(),
        "mode": "host",
    });
    let services = &mut site.overlay["services"];
    services[web]["ports"] = json!([port]);
    let mut names = vec![web, "db"];
    if site.application.has_postgres() {
        names.extend(["migrate", "pgbouncer"]);
        services["migrate"]["deploy"]["restart_policy"] = json!({ "condition": "on-failure" });
    }
    for name in names {
        services[name]["deploy"]["endpoint_mode"] = json!("dnsrr");
    }
}

impl Runner<'_> {
    /// Returns once the stopped service runs again, for which Swarm's commands do not wait.
    fn perform(&self, operation: Operation, site: &Site) -> Result<()> {
        if operation == Operation::RestartInPlace {
            return self.compose(&["restart", "--no-deps", "db"]);
        }
        let service = if operation.is_update() { site.web_service() } else { "db" };
        let old = self.await_container(service, "")?;
        match (operation, self.peer) {
            (Operation::Restart, Peer::Compose) => {
                self.compose(&["up", "--detach", "--force-recreate", "--no-deps", "db"])?;
            }
            (Operation::Restart, Peer::Swarm) => {
                let db = format!("{DEPLOYMENT}_db");
                self.host.run_docker(&["service", "update", "--detach", "--force", &db])?;
            }
            _ => self.deploy(site)?,
        }
        self.await_container(service, &old).map(drop)
    }

    fn deploy(&self, site: &Site) -> Result<()> {
        let [compose, overlay] = self.files();
        fs::write(&compose, &site.compose)?;
        fs::write(&overlay, site.overlay.to_string())?;
        match self.peer {
            Peer::Compose => self.compose(&["up", "--detach", "--pull", "never"]),
            Peer::Swarm => {
                let deploy = ["stack", "deploy", "--detach", "--resolve-image", "never"];
                let files = ["-c", compose.as_str(), "-c", overlay.as_str(), DEPLOYMENT];
                self.host.run_docker(&[deploy, files].concat())
            }
        }
    }

    /// Waits until a service has a running container other than `except`, and returns its id.
    fn await_container(&self, service: &str, except: &str) -> Result<String> {
        let (label, value) = match self.peer {
            Peer::Compose => ("com.docker.compose.service", service.to_owned()),
            Peer::Swarm => ("com.docker.swarm.service.name", format!("{DEPLOYMENT}_{service}")),
        };
        until_every(&format!("a container of {service}"), TIMEOUT, POLL_INTERVAL, || {
            let containers = self.host.engine().containers()?;
            let found = containers.iter().find(|container| {
                container["Labels"][label] == value.as_str()
                    && container["State"] == "running"
                    && container["Id"] != except
            });
            Ok(found.and_then(|container| container["Id"].as_str()).map(str::to_owned))
        })
    }

    fn compose(&self, args: &[&str]) -> Result<()> {
        let mut command = self.host.command(Program::compose()?.path());
        for file in self.files() {
            command.arg("--file").arg(file);
        }
        output(command.args(["--project-name", DEPLOYMENT]).args(args)).map(drop)
    }

    fn files(&self) -> [String; 2] {
        let directory = self.host.data_dir().display();
        ["compose.yaml", "overlay.yaml"].map(|name| format!("{directory}/{name}"))
    }
}
