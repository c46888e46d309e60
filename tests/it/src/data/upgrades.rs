//! A PostgreSQL in a stock image whose major version changes, and the rows that it must keep.
//!
//! The suite `upgrades` asserts what survives. The benchmark `upgrade` records the downtime.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::applications::StockPostgres;
use jaco_lab::until_every;
use serde_json::{Value, json};

use crate::data::sites::describe;
use crate::{Cluster, Container, Node, Run, quick_update};

/// Timeout for a server to answer, also after the loss of its host.
pub const TIMEOUT: Duration = Duration::from_mins(3);

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The number of rows that [`Shop::add_rows`] adds.
const ROWS: u64 = 1000;

/// A deployment with the service `db`. Its project is on the first node, which runs all commands.
#[derive(Clone, Debug)]
pub struct Shop {
    pub name: &'static str,
    /// The compose file, which each apply writes.
    pub compose: Value,
    /// The source of the mount: the volume `postgres`, or a path of the project.
    pub source: &'static str,
    /// The table `orders` must have the rows from 1 to this number.
    pub n_rows: u64,
}

impl Shop {
    /// Returns a project with a named volume. [`Shop::open`] deploys it.
    #[must_use]
    pub fn new(name: &'static str) -> Shop {
        let db = json!({
            "pull_policy": "never",
            "environment": { "POSTGRES_DB": "shop", "POSTGRES_PASSWORD": "example" },
            "healthcheck": {
                "test": ["CMD", "pg_isready", "--host=127.0.0.1"],
                "interval": "10s",
                "start_period": "1m",
                "start_interval": "500ms",
            },
            "stop_grace_period": "1m",
            "deploy": { "update_config": quick_update() },
        });
        let compose =
            json!({ "name": name, "services": { "db": db }, "volumes": { "postgres": {} } });
        Shop { name, compose, source: "postgres", n_rows: 0 }
    }

    /// Returns the keys of the service `db`.
    pub fn db(&mut self) -> &mut Value {
        &mut self.compose["services"]["db"]
    }

    /// Sets the image, and the first mount as that image needs it.
    pub fn set_image(&mut self, image: StockPostgres) {
        let mount = json!(format!("{}:{}", self.source, image.volume()));
        let db = self.db();
        db["image"] = json!(image.tag());
        if db["volumes"].is_null() {
            db["volumes"] = json!([null]);
        }
        db["volumes"][0] = mount;
    }

    /// Deploys the project with this image, and adds the first rows.
    pub fn open(&mut self, c: &Cluster, image: StockPostgres) -> Result<()> {
        self.set_image(image);
        self.apply(c, &[])?.exits(0)?;
        self.sql(c, "CREATE TABLE orders (n bigint PRIMARY KEY, note text)")?;
        self.add_rows(c)
    }

    /// Runs `jaco --yes apply` without checking the exit code.
    pub fn apply(&self, c: &Cluster, flags: &[&str]) -> Result<Run> {
        self.jaco(c, &[&["--yes", "apply"], flags].concat())
    }

    /// Upgrades to this image, and checks the rows.
    pub fn upgrade(&mut self, c: &Cluster, image: StockPostgres) -> Result<()> {
        self.set_image(image);
        self.apply(c, &["--upgrade-data"])?.exits(0)?;
        self.check(c, image.major())
    }

    /// Takes the image and the data back to those before the last change.
    pub fn restore_data(&self, c: &Cluster) -> Result<()> {
        self.jaco(c, &["--yes", "rollback", self.name, "--restore-data"])?.exits(0).map(drop)
    }

    /// Writes the compose file, and runs `jaco` in its directory without checking the exit code.
    pub fn jaco(&self, c: &Cluster, args: &[&str]) -> Result<Run> {
        self.write(c, "compose.yaml", &self.compose.to_string())?;
        Run::of(&mut c.node(0).caller().command_in(&format!("/srv/{}", self.name), args))
    }

    /// Writes a file of the project.
    pub fn write(&self, c: &Cluster, name: &str, text: &str) -> Result<()> {
        fs::create_dir_all(self.directory(c))?;
        Ok(fs::write(self.directory(c).join(name), text)?)
    }

    /// Returns the project's directory, as the machine sees it.
    #[must_use]
    pub fn directory(&self, c: &Cluster) -> PathBuf {
        c.node(0).host().path(format!("/srv/{}", self.name))
    }

    pub fn add_rows(&mut self, c: &Cluster) -> Result<()> {
        let numbers = format!("generate_series({}, {})", self.n_rows + 1, self.n_rows + ROWS);
        self.sql(c, &format!("INSERT INTO orders SELECT n, md5(n::text) FROM {numbers} n"))?;
        self.n_rows += ROWS;
        Ok(())
    }

    /// Waits for the server, and fails unless it has this version and exactly the expected rows.
    pub fn check(&self, c: &Cluster, major: u8) -> Result<()> {
        let query = "SELECT current_setting('server_version_num')::int / 10000, count(*), max(n), \
                     bool_and(note = md5(n::text)) FROM orders";
        let mut failure = String::new();
        let found = until_every("the server", TIMEOUT, POLL_INTERVAL, || {
            Ok(self.sql(c, query).inspect_err(|error| failure = format!("{error:#}")).ok())
        })
        .context(failure)?;
        let expected = format!("{major}|{0}|{0}|t", self.n_rows);
        ensure!(
            found == expected,
            "version, count, last row and content are {found}, not {expected}"
        );
        Ok(())
    }

    /// Runs statements in one transaction as the superuser, and returns the rows of the last.
    pub fn sql(&self, c: &Cluster, statements: &str) -> Result<String> {
        let script = r#"psql -qtA -U "${POSTGRES_USER:-postgres}" -d "$POSTGRES_DB" -c "$1""#;
        self.shell(c, script, statements)
    }

    /// Runs a script as root in the server's container, with `argument` as `$1`.
    pub fn shell(&self, c: &Cluster, script: &str, argument: &str) -> Result<String> {
        let (node, server) = self.server(c)?;
        let command = ["sh", "-ec", script, "sh", argument];
        Ok(node.host().exec_between_pauses(&server.id, &command)?.trim().to_owned())
    }

    /// Returns the container of `db` with its node. Fails unless exactly one runs.
    pub fn server<'a>(&self, c: &'a Cluster) -> Result<(&'a Node, Container)> {
        let mut servers = self.servers(c)?;
        ensure!(servers.len() == 1, "{} servers run", servers.len());
        Ok(servers.remove(0))
    }

    /// Returns the running containers of `db` on the hosts that have power.
    pub fn servers<'a>(&self, c: &'a Cluster) -> Result<Vec<(&'a Node, Container)>> {
        let mut servers = Vec::new();
        for node in c.nodes().iter().filter(|node| node.host().engine_pid().is_ok()) {
            for container in node.containers(self.name)? {
                let is_running = ["running", "paused"].contains(&container.state.as_str());
                if is_running && container.service == "db" {
                    servers.push((node, container));
                }
            }
        }
        Ok(servers)
    }

    /// Requires that a command fails with these words, and that the server has not stopped for it.
    pub fn refuses(&self, c: &Cluster, args: &[&str], words: &[&str]) -> Result<()> {
        let start = "SELECT pg_postmaster_start_time()";
        let before = self.sql(c, start)?;
        let run = self.jaco(c, &[&["--yes"], args].concat())?;
        ensure!(run.code != Some(0), "it has succeeded: {}{}", run.stdout, run.stderr);
        has_words(&run.stderr, words)?;
        let after = self.sql(c, start).with_context(|| run.stderr.clone())?;
        ensure!(after == before, "the server was stopped before this refusal: {}", run.stderr);
        Ok(())
    }

    /// Returns the status, the copies and the last output, for an error.
    #[must_use]
    pub fn describe(&self, c: &Cluster) -> String {
        describe(c, self.name)
    }
}

/// Fails unless a message has each of these words, in any case.
pub fn has_words(message: &str, words: &[&str]) -> Result<()> {
    let lowercase = message.to_lowercase();
    for word in words {
        ensure!(lowercase.contains(&word.to_lowercase()), "no {word:?} in: {message}");
    }
    Ok(())
}
