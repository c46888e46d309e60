//! A [`Site`] on three nodes of JACO, and the commands of each operation.

use anyhow::Result;
use jaco_lab::Host;
use jaco_lab::applications::{Application, User};
use serde_json::{Value, json};

use super::{NEW_POSTGRES, Operation, Outcome, Site};
use crate::Cluster;
use crate::data::sites::project::apply_files;
use crate::data::sites::{DEPLOYMENT, Keys, Project, container_of, jaco};

/// The node through which the visitors come. It has the backups, and the other two have the data.
pub const FRONT: usize = 2;

const DOMAIN: &str = "site.test";

const TARGET: &str = "offsite";

/// The deployment `site`, with a route and a user outside the cluster.
#[derive(Debug)]
pub struct ClusterSite {
    pub site: Site,
}

impl ClusterSite {
    /// Gives the cluster the images and a backup target. The caller may still add to the overlay.
    pub fn prepare(c: &Cluster, application: Application) -> Result<ClusterSite> {
        application.import(c.lab())?;
        let front = c.node(FRONT);
        front.add_target_in(TARGET, front, &front.host().data_dir().join("target"))?;
        let user = User::new(application, c.lab().add_outsider()?, front.host().address().into());
        let mut site = Site::new(application, user.with_domain(DOMAIN))?;
        for service in application.services() {
            site.overlay["services"][*service]["deploy"]["placement"] = front.placement_elsewhere();
        }
        let route = json!({ "domain": DOMAIN, "port": site.web_port(), "tls": "off" });
        let web = site.web_service();
        site.overlay["services"][web]["x-jaco"] = json!({ "routes": [route] });
        Ok(ClusterSite { site })
    }

    /// Deploys and installs the site, with a database of this size.
    pub fn open(&mut self, c: &Cluster, megabytes: u64) -> Result<()> {
        // The last release would spread the data over two nodes, and then refuse the project's keys.
        let spare = c.node(0).name();
        succeed(c, &["node", "cordon", spare])?;
        self.apply(c, &[])?;
        succeed(c, &["node", "uncordon", spare])?;
        self.site.install(&|service| locate(c, service), megabytes)
    }

    /// Prepares an operation, and performs it under load. It needs none of the others before it.
    pub fn measure(&mut self, c: &Cluster, operation: Operation) -> Result<Outcome> {
        self.set_keys(c, operation)?;
        let all_data = format!("{DEPLOYMENT}/");
        let db = format!("{DEPLOYMENT}/db");
        if operation == Operation::Switchover {
            self.project().await_standbys(c)?;
        } else if operation == Operation::Restore {
            succeed(c, &["volume", "backup", &all_data])?;
        } else if operation == Operation::Upgrade {
            NEW_POSTGRES.import(c.lab())?;
        }
        self.site.edit(operation, c.node(0).host())?;

        let (home, _) = container_of(c, "db")?;
        let source = c.node(home).name();
        let destination = c.node(1 - home).name();
        let perform = || match operation {
            Operation::Update | Operation::SlowUpdate | Operation::Setting => self.apply(c, &[]),
            Operation::Restart => succeed(c, &["restart", &db]),
            Operation::RestartInPlace => succeed(c, &["restart", "--in-place", &db]),
            Operation::StoppedBackup => succeed(c, &["volume", "backup", &db]),
            Operation::Move => succeed(c, &["move", &all_data, "--to", destination]),
            Operation::Switchover => succeed(c, &["promote", &all_data]),
            Operation::Drain => succeed(c, &["node", "drain", source, "--with-data"]),
            Operation::Restore => succeed(c, &["volume", "restore", &all_data]),
            Operation::Upgrade => self.apply(c, &["--upgrade-data"]),
        };
        let outcome = self.site.measure(operation, &|service| locate(c, service), perform)?;
        if operation == Operation::Drain {
            succeed(c, &["node", "uncordon", source])?;
        }
        Ok(outcome)
    }

    /// Applies the keys of JACO that an operation needs, and removes those of the one before.
    fn set_keys(&mut self, c: &Cluster, operation: Operation) -> Result<()> {
        // No scheduled backup may come between.
        let backup = json!({ "to": TARGET, "schedule": "0 3 29 2 *" });
        let mut of_project = json!({});
        let mut of_db = json!({});
        match operation {
            Operation::Update
            | Operation::SlowUpdate
            | Operation::Setting
            | Operation::Restart
            | Operation::RestartInPlace
            | Operation::Upgrade => {}
            Operation::StoppedBackup => of_db = json!({ "backup": backup, "capture": "stop" }),
            Operation::Move | Operation::Drain | Operation::Restore => {
                of_project = json!({ "backup": backup });
            }
            Operation::Switchover => of_project = json!({ "backup": backup, "standby": "manual" }),
        }
        let before = self.site.overlay.clone();
        set_or_remove_keys(&mut self.site.overlay, of_project);
        set_or_remove_keys(&mut self.site.overlay["services"]["db"], of_db);
        if self.site.overlay != before {
            self.apply(c, &[])?;
        }
        Ok(())
    }

    fn apply(&self, c: &Cluster, flags: &[&str]) -> Result<()> {
        let overlay = self.site.overlay.to_string();
        apply_files(c, &[&self.site.compose, &overlay], flags)?.exits(0).map(drop)
    }

    fn project(&self) -> Project {
        Project {
            compose: self.site.compose.clone(),
            members: self.site.application.services(),
            keys: Keys::Project,
            has_wal: self.site.application.has_postgres(),
        }
    }
}

/// Sets the `x-jaco` of a compose file or of a service, unless `keys` is empty.
fn set_or_remove_keys(parent: &mut Value, keys: Value) {
    if keys != json!({}) {
        parent["x-jaco"] = keys;
    } else if let Some(fields) = parent.as_object_mut() {
        fields.remove("x-jaco");
    }
}

fn succeed(c: &Cluster, args: &[&str]) -> Result<()> {
    jaco(c, args)?.exits(0).map(drop)
}

fn locate(c: &Cluster, service: &str) -> Result<(Host, String)> {
    let (node, container) = container_of(c, service)?;
    Ok((c.node(node).host().clone(), container))
}
