//! Inserts rows into a real PostgreSQL wherever it runs, and checks that none is lost.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use jaco_lab::{Host, until};

use crate::pause::pause;
use crate::run::Run;

/// Timeout for a server to start, recover and accept rows.
const TIMEOUT: Duration = Duration::from_secs(120);

const INTERVAL: Duration = Duration::from_millis(50);

/// The number of rows that shows that a server works.
const ROWS: usize = 20;

/// A client with one session, which stays with its server for as long as that accepts rows.
#[derive(Debug)]
pub struct Inserts {
    hosts: Vec<Host>,
    acknowledged: Mutex<BTreeSet<u64>>,
    is_done: AtomicBool,
}

impl Inserts {
    /// Runs `work` under inserts into the container of `postgres:15` on these hosts. Returns the
    /// number of acknowledged rows.
    ///
    /// # Errors
    /// Fails if two servers ran at once, or if an acknowledged row is missing at the end.
    pub fn during(hosts: &[Host], work: impl FnOnce(&Inserts) -> Result<()>) -> Result<usize> {
        let inserts = Inserts {
            hosts: hosts.to_vec(),
            acknowledged: Mutex::default(),
            is_done: AtomicBool::new(false),
        };
        thread::scope(|scope| {
            let threads = [scope.spawn(|| inserts.write()), scope.spawn(|| inserts.watch())];
            let worked = work(&inserts);
            inserts.is_done.store(true, Ordering::Relaxed);
            let ended =
                threads.map(|client| client.join().map_err(|_| anyhow!("the client panicked"))?);
            ended.into_iter().collect::<Result<()>>().and(worked)
        })?;
        inserts.verify()
    }

    /// Waits until the server has acknowledged more rows, and checks that it has all earlier ones.
    pub fn go_on(&self, after: &str) -> Result<()> {
        let enough = self.acknowledged().len() + ROWS;
        until("more rows", TIMEOUT, || Ok((self.acknowledged().len() >= enough).then_some(())))
            .and_then(|()| self.verify().map(drop))
            .with_context(|| format!("after {after}"))
    }

    /// Sends a statement to the server if one runs, whatever becomes of it.
    pub fn attempt(&self, statement: &str) -> Result<()> {
        match self.psql() {
            Some(mut psql) => Run::of(psql.args(["--command", statement])).map(drop),
            None => Ok(()),
        }
    }

    fn verify(&self) -> Result<usize> {
        let acknowledged = self.acknowledged().clone();
        let mut psql = self.psql().context("no server runs")?;
        let rows = Run::of(psql.args(["--command", "SELECT n FROM numbers"]))?.exits(0)?.stdout;
        let rows = rows.lines().map(str::parse).collect::<Result<BTreeSet<u64>, _>>()?;
        let lost = acknowledged.difference(&rows).count();
        ensure!(lost == 0, "{lost} of {} acknowledged rows are lost", acknowledged.len());
        Ok(acknowledged.len())
    }

    fn write(&self) -> Result<()> {
        let mut numbers = 0_u64..;
        while self.goes_on() {
            let Some(mut psql) = self.psql() else { continue };
            psql.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
            let mut session = psql.spawn()?;
            let mut input = session.stdin.take().context("no stdin")?;
            let mut replies = BufReader::new(session.stdout.take().context("no stdout")?).lines();
            // A session that has ended gives no reply, so errors of writing add nothing.
            let _ = writeln!(input, "CREATE TABLE IF NOT EXISTS numbers (n bigint);");
            for number in numbers.by_ref().take_while(|_| self.goes_on()) {
                let _ = writeln!(input, "INSERT INTO numbers VALUES ({number}) RETURNING n;");
                if replies.next().and_then(Result::ok) != Some(number.to_string()) {
                    break;
                }
                self.acknowledged().insert(number);
            }
            drop(input);
            session.wait()?;
        }
        Ok(())
    }

    fn watch(&self) -> Result<()> {
        while self.goes_on() {
            for host in &self.hosts {
                let servers = servers_on(host);
                ensure!(servers.len() < 2, "two servers run on {}: {servers:?}", host.name());
            }
        }
        Ok(())
    }

    /// Pauses, and returns false once the work is done.
    fn goes_on(&self) -> bool {
        pause(INTERVAL);
        !self.is_done.load(Ordering::Relaxed)
    }

    fn psql(&self) -> Option<Command> {
        let (host, id) =
            self.hosts.iter().find_map(|host| Some((host, servers_on(host).pop()?)))?;
        let mut psql = host.docker(["exec", "--interactive", &id, "psql", "--username=postgres"]);
        psql.args(["--quiet", "--tuples-only", "--no-align", "--set=ON_ERROR_STOP=1"]);
        Some(psql)
    }

    fn acknowledged(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner)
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
