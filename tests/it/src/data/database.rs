//! Inserts rows into a real PostgreSQL wherever it runs, and checks that none is lost.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::ledger::Writer;
use jaco_lab::{Host, until_true};

use crate::pause::pause;
use crate::repeat_during;

/// Timeout for a server to start, recover and accept rows.
const TIMEOUT: Duration = Duration::from_mins(2);

const INTERVAL: Duration = Duration::from_millis(50);

/// The number of rows that shows that a server works.
const ROWS: usize = 20;

/// Opens a session in the server of the engine `$1`, with the tables that a [`Writer`] needs.
const SESSION: &str = r#"
export DOCKER_HOST="$1"
id=$(docker ps --no-trunc --format '{{.Command}} {{.ID}}' | sed -n 's/.*postgres" //p')
[ -n "$id" ] || exec sleep 0.2
exec docker exec --interactive "$id" psql --username=postgres -qtA --set=ON_ERROR_STOP=1 \
    --command 'CREATE TABLE IF NOT EXISTS accounts AS SELECT 1 AS id' \
    --command 'CREATE TABLE IF NOT EXISTS entries (n bigint, account int)' --file -
"#;

/// A [`Writer`] with one session, which stays with its server for as long as that accepts rows.
#[derive(Debug)]
pub struct Inserts {
    hosts: Vec<Host>,
    writer: Writer,
}

impl Inserts {
    /// Runs `work` under inserts into the container of `postgres:15` on these hosts. Returns the
    /// number of acknowledged rows.
    ///
    /// # Errors
    /// Fails if two servers ran at once, or if an acknowledged row is missing at the end.
    pub fn during(hosts: &[Host], work: impl FnOnce(&Inserts) -> Result<()>) -> Result<usize> {
        let engines = Vec::from_iter(hosts.iter().map(Host::docker_host));
        let writer = Writer::through(SESSION, &engines, INTERVAL)?;
        let inserts = Inserts { hosts: hosts.to_vec(), writer };
        let watch = || {
            pause(INTERVAL);
            for host in hosts {
                let servers = servers_on(host);
                ensure!(servers.len() < 2, "two servers run on {}: {servers:?}", host.name());
            }
            Ok(())
        };
        repeat_during(watch, || work(&inserts))?;
        inserts.verify()
    }

    /// Waits until the server has acknowledged more rows, and checks that it has all earlier ones.
    pub fn go_on(&self, after: &str) -> Result<()> {
        let enough = self.writer.commits().len() + ROWS;
        until_true("more rows", TIMEOUT, || Ok(self.writer.commits().len() >= enough))
            .and_then(|()| self.verify().map(drop))
            .with_context(|| format!("after {after}"))
    }

    /// Sends a statement to the server if one runs, whatever becomes of it.
    pub fn attempt(&self, statement: &str) {
        let _ = self.query(statement);
    }

    fn verify(&self) -> Result<usize> {
        let acknowledged = self.writer.commits();
        let rows = self.query("SELECT n FROM entries")?;
        let rows = rows.lines().map(str::parse).collect::<Result<BTreeSet<u64>, _>>()?;
        let lost = acknowledged.iter().filter(|commit| !rows.contains(&commit.number)).count();
        ensure!(lost == 0, "{lost} of {} acknowledged rows are lost", acknowledged.len());
        Ok(acknowledged.len())
    }

    fn query(&self, statement: &str) -> Result<String> {
        let server = self.hosts.iter().find_map(|host| Some((host, servers_on(host).pop()?)));
        let (host, id) = server.context("no server runs")?;
        let psql = ["psql", "--username=postgres", "-qtA", "--command", statement];
        host.exec_between_pauses(&id, &psql)
    }
}

/// Returns the IDs of the running containers whose command is `postgres`.
fn servers_on(host: &Host) -> Vec<String> {
    let running = host.engine().get("/containers/json").unwrap_or_default();
    let running = running.as_array().into_iter().flatten();
    let servers = running.filter(|container| {
        container["Command"].as_str().is_some_and(|command| command.ends_with("postgres"))
    });
    servers.filter_map(|server| server["Id"].as_str().map(str::to_owned)).collect()
}
