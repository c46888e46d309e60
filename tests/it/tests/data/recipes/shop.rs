//! A deployment whose database has rows, and the commands that its operator runs.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Run, Runbook};
use jaco_lab::until_every;
use serde_json::{Value, json};

use crate::server::Server;

const TIMEOUT: Duration = Duration::from_mins(3);

/// Most polls start a process in a container.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// A deployment with the service `db`. Commands of `jaco` run on the first node.
#[derive(Debug)]
pub(crate) struct Shop {
    pub(crate) name: &'static str,
    pub(crate) server: Server,
    /// The service in the compose file of the next apply.
    pub(crate) service: Value,
    /// The node on which the database is expected.
    pub(crate) home: usize,
    pub(crate) operator: Runbook,
}

impl Shop {
    pub(crate) fn new(name: &'static str, server: Server) -> Result<Shop> {
        Ok(Shop { name, server, service: server.service(), home: 0, operator: Runbook::new()? })
    }

    /// Starts the database, and stores order 1.
    pub(crate) fn open(&self, c: &mut Cluster) -> Result<()> {
        self.apply(c)?;
        if self.server.has_sql() {
            self.ask(c, "CREATE TABLE orders (n int)")?;
        }
        self.add_order(c, 1)
    }

    pub(crate) fn apply(&self, c: &mut Cluster) -> Result<()> {
        self.write_compose_file()?;
        self.run(c, "jaco apply")?;
        self.await_server(c)
    }

    /// Applies the service with a second compose file on top.
    pub(crate) fn apply_recipe(&self, c: &mut Cluster, recipe: &str) -> Result<()> {
        self.write_compose_file()?;
        fs::write(self.operator.dir().join("recipe.yaml"), recipe)?;
        self.run(c, "jaco apply -f compose.yaml -f recipe.yaml")?;
        self.await_server(c)
    }

    fn write_compose_file(&self) -> Result<()> {
        let compose = json!({
            "name": self.name,
            "services": { "db": self.service },
            "volumes": { "data": {} },
        });
        Ok(fs::write(self.operator.dir().join("compose.yaml"), format!("{compose:#}\n"))?)
    }

    pub(crate) fn group(&self) -> String {
        format!("{}/db", self.name)
    }

    /// Runs commands in which the service has a name from the manual, and returns their output.
    pub(crate) fn run(&self, c: &mut Cluster, lines: &str) -> Result<String> {
        let lines = lines.replace("shop/db", &self.group()).replace("shop/cache", &self.group());
        Ok(self.operator.shell(c, 0, &format!("set -e\n{lines}"))?.exits(0)?.stdout)
    }

    /// Returns the id of a new backup.
    pub(crate) fn back_up(&self, c: &Cluster) -> Result<String> {
        let operation = c.node(0).ok(&["volume", "backup", &self.group()])?;
        self.await_server(c)?;
        let id = operation["backup"]["id"].as_str();
        Ok(id.with_context(|| format!("no backup in {operation:#}"))?.to_owned())
    }

    /// Checks that a restore with these flags brings back exactly `orders`.
    pub(crate) fn restores(&self, c: &mut Cluster, flags: &str, orders: &str) -> Result<()> {
        self.add_order(c, 99)?;
        self.run(c, &format!("jaco volume restore shop/db {flags}"))?;
        self.has_orders(c, orders).with_context(|| format!("after a restore with {flags}"))
    }

    pub(crate) fn restores_a_new_backup(&self, c: &mut Cluster, orders: &str) -> Result<()> {
        let id = self.back_up(c)?;
        self.restores(c, &format!("--at {id}"), orders)
    }

    pub(crate) fn add_order(&self, c: &Cluster, number: u32) -> Result<()> {
        let statement = if self.server.has_sql() {
            format!("INSERT INTO orders VALUES ({number})")
        } else {
            format!("RPUSH orders {number}")
        };
        self.ask(c, &statement).map(drop)
    }

    /// `expected` has spaces between the numbers.
    pub(crate) fn has_orders(&self, c: &Cluster, expected: &str) -> Result<()> {
        self.await_server(c)?;
        let query = if self.server.has_sql() {
            "SELECT n FROM orders ORDER BY n"
        } else {
            "LRANGE orders 0 -1"
        };
        let orders = self.ask(c, query)?.replace('\n', " ");
        ensure!(orders == expected, "{} has the orders [{orders}], not [{expected}]", self.name);
        Ok(())
    }

    /// An empty database answers too, so that a loss fails at once.
    fn await_server(&self, c: &Cluster) -> Result<()> {
        let query = if self.server.has_sql() { "SELECT 1" } else { "DBSIZE" };
        wait_for("the database", || Ok(self.ask(c, query).is_ok())).with_context(|| {
            let log = c.node(0).jaco(&["logs", &self.group()]);
            format!("{:?}\n{log:?}", self.ask(c, query))
        })
    }

    /// Sends a statement once, and returns the answer.
    pub(crate) fn ask(&self, c: &Cluster, statement: &str) -> Result<String> {
        self.exec(c, &["sh", "-c", self.server.client(), "client", statement])
    }

    /// Runs a command in the container, without the daemon, and returns its output.
    pub(crate) fn exec(&self, c: &Cluster, command: &[&str]) -> Result<String> {
        let id = self.container(c)?;
        let mut docker = c.node(self.home).host().docker(["exec", &id]);
        let run = Run::of(docker.args(command))?.exits(0).context(self.name)?;
        Ok(run.stdout.trim().to_owned())
    }

    /// Returns the id of the running container.
    pub(crate) fn container(&self, c: &Cluster) -> Result<String> {
        let containers = c.node(self.home).containers(self.name)?;
        let running = containers.into_iter().find(|container| container.state == "running");
        Ok(running.with_context(|| format!("{} does not run", self.name))?.id)
    }
}

/// Adds the target that the recipes name.
pub(crate) fn add_target(c: &Cluster) -> Result<()> {
    let node = c.node(0);
    node.add_target("offsite", node)
}

pub(crate) fn wait_for(what: &str, mut is_met: impl FnMut() -> Result<bool>) -> Result<()> {
    until_every(what, TIMEOUT, POLL_INTERVAL, || Ok(is_met()?.then_some(())))
}
