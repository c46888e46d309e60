//! The run in which a standby loses its power, and with it all that its agent has not synced.
//!
//! Emulation is slow, so the guest has only the standby's agent and its disk. PostgreSQL, its client
//! and the source's agent run in a lab, and this test takes the place of both daemons. After the cut,
//! the lab settles the guest's disk and starts PostgreSQL on it.

pub(super) mod sync;

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::net::Shutdown;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, Scope};
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, bail, ensure};
use jaco_it::data::agent::{self, AgentSocket, Connection, Whole};
use jaco_it::{pause, unix_ms};
use jaco_lab::ledger::{DATA, Database, Entries, Ledger, Writer};
use jaco_lab::{Host, Lab, LabOptions, output, until};
use serde_json::{Value, json};

use super::guest::{self, Root};
use super::initramfs;
use super::packages::System;

/// The filter that selects this run.
pub(crate) const RUN: &str = "power-cut";

/// The name of the server's container, and of its volume.
const SERVER: &str = "db";

/// The server's volume on the host.
const SOURCE: &str = "/srv/db";

const MEGABYTES: u64 = 5;

/// The second point overwrites files that the first has synced.
const POINTS: usize = 2;

/// The time after each point in which only the WAL advances the standby.
const WAL_TIME: Duration = Duration::from_secs(4);

/// The time between two scans of the source.
const SCAN_INTERVAL: Duration = Duration::from_millis(500);

/// A PostgreSQL under load, and the empty disk of its standby.
struct Testbed {
    run: &'static str,
    writer: Writer,
    lab: Lab,
    disk: PathBuf,
}

/// The daemons of both agents.
struct Daemons<'a> {
    host: &'a Host,
    progress: Mutex<Progress>,
}

/// The knowledge of the daemons.
#[derive(Debug, Default)]
struct Progress {
    is_filled: bool,
    /// The start of each pause, in Unix milliseconds.
    pauses: Vec<u64>,
    /// The last news of the standby's agent.
    reported: Option<Whole>,
    failure: Option<String>,
}

pub(super) fn test(cache: &Path, system: &System) -> Result<()> {
    let testbed = Testbed::start(RUN)?;
    let daemons = Daemons { host: testbed.host(), progress: Mutex::default() };
    let reported = testbed
        .cut_after(cache, system, 1, |socket| thread::scope(|scope| daemons.run(scope, socket)))?;

    let (settled, entries) = testbed.promote()?;
    ensure!(settled.time >= reported.time, "it is {settled:?}, but has reported {reported:?}");
    let commits = testbed.writer.commits();
    let rows = commits.len() - entries.check_until(&commits, settled.time)?.len();
    ensure!(rows > 0, "the client has written nothing");
    println!(
        "ok: after its power cut the standby is sound, and has all {rows} rows up to its time"
    );
    testbed.down()
}

impl Testbed {
    fn start(run: &'static str) -> Result<Testbed> {
        let lab = Lab::up(LabOptions::new(run, 1))?;
        let host = &lab.hosts()[0];
        Database::Postgres.import(&lab)?;
        fs::create_dir(host.path(SOURCE))?;
        let volume = format!("--volume={SOURCE}:{DATA}");
        let image = Database::Postgres.image();
        host.run_docker(&["run", "--detach", "--network=none", "--name", SERVER, &volume, image])?;
        let ledger = Ledger::in_container(host, SERVER);
        ledger.fill(MEGABYTES)?;
        let disk = host.data_dir().join("standby.ext4");
        output(Command::new("mkfs.ext4").arg(&disk).arg("1G"))?;
        let writer = ledger.write_every(Duration::from_millis(50), "127.0.0.1")?;
        Ok(Testbed { run, writer, lab, disk })
    }

    fn host(&self) -> &Host {
        &self.lab.hosts()[0]
    }

    /// Boots a guest whose agents `refresh` serves. It loses its power when one of them ends.
    fn cut_after<T>(
        &self,
        cache: &Path,
        system: &System,
        n_agents: usize,
        refresh: impl FnOnce(AgentSocket) -> Result<T>,
    ) -> Result<T> {
        let standby_socket = AgentSocket::listen(self.host())?;
        let jacod = standby_socket.program();
        let socat = system.file("usr/bin/socat")?;
        let programs = BTreeSet::from([jacod.as_path(), socat.as_path()]);
        let script = format!("agents={n_agents}\n{}", include_str!("power_cut.sh"));
        let memory = initramfs::pack_script(cache, system, &script, &programs)?;
        let log = cache.join(format!("serial-{}.log", self.run));
        let socket = standby_socket.path();
        let outcome = thread::scope(|scope| {
            let root = Root::Connected { memory: &memory, disk: &self.disk, socket: &socket };
            let log = &log;
            let guest = scope.spawn(move || guest::boot(log, system, root));
            let outcome = refresh(standby_socket);
            guest.join().map_err(|_| anyhow!("the guest's thread panicked"))??;
            outcome
        })?;
        ensure!(fs::read_to_string(&log)?.contains("wrote the canary"), "the guest has failed");
        Ok(outcome)
    }

    /// Settles the guest's disk, and returns the entries of a server that is started on it.
    fn promote(&self) -> Result<(Whole, Entries)> {
        let host = self.host();
        let standby = Path::new("/srv/standby");
        fs::create_dir(host.path(standby))?;
        output(host.command("mount").args(["-o", "loop"]).arg(&self.disk).arg(standby))?;
        let canary =
            output(host.command("find").arg(standby).args(["-maxdepth", "1", "-name", "canary"]))?;
        ensure!(canary.is_empty(), "a file that was never synced has survived the cut");
        let settled = agent::settle(host, SERVER, standby)?;
        let entries = Database::Postgres.audit_copy(host, &standby.join("data"))?;
        output(host.command("umount").arg(standby))?;
        Ok((settled, entries))
    }

    fn down(self) -> Result<()> {
        drop(self.writer);
        self.lab.down()
    }
}

/// Starts the source's agent, and connects it with the standby's, which awaits its task on
/// `maintaining`. Returns the socket and the first connection of the source's.
fn start_feed<'scope>(
    scope: &'scope Scope<'scope, '_>,
    host: &Host,
    standby_socket: &AgentSocket,
    maintaining: &Connection,
) -> Result<(AgentSocket, Connection)> {
    let copies = agent::standby_copies(SERVER, Path::new("/disk"));
    let maintain = json!({ "Follow": { "marks": [], "copies": copies, "is_whole": false } });
    maintaining.answer(&json!({ "Task": maintain }), &[])?;
    let source_socket = AgentSocket::start(host)?;
    let place = json!({ "part": agent::part(SERVER), "directory": SOURCE, "subpath": "", "work": "/srv/work" });
    let feed = json!({ "places": [place], "histories": ["/srv/history"] });
    let feeding = source_socket.assign(&json!({ "Lead": feed }))?;
    let pipes = [standby_socket.accept()?.1.0, source_socket.accept()?.1.0];
    for (from, to) in [(0, 1), (1, 0)] {
        let mut from = pipes[from].try_clone()?;
        let mut to = pipes[to].try_clone()?;
        scope.spawn(move || {
            // Either end is the end of the stream.
            let _ = io::copy(&mut from, &mut to);
            let _ = to.shutdown(Shutdown::Both);
        });
    }
    Ok((source_socket, feeding))
}

impl Daemons<'_> {
    /// Returns right after a report of the standby. The first connections then close, which ends
    /// both agents.
    fn run<'scope>(
        &'scope self,
        scope: &'scope Scope<'scope, '_>,
        standby_socket: AgentSocket,
    ) -> Result<Whole> {
        let (_, maintaining) = standby_socket.accept()?;
        let (source_socket, feeding) = start_feed(scope, self.host, &standby_socket, &maintaining)?;
        for first in [&maintaining, &feeding] {
            first.0.set_nonblocking(true)?;
        }
        let reported = until("the standby's WAL", agent::TIMEOUT, || {
            for socket in [&standby_socket, &source_socket] {
                if let Some(connection) = socket.try_accept()? {
                    scope.spawn(move || self.serve(&connection));
                }
            }
            if let Ok(result) = maintaining.receive().or_else(|_| feeding.receive()) {
                bail!("an agent has ended: {result}");
            }
            let progress = self.progress();
            ensure!(progress.failure.is_none(), "a request has failed");
            let is_done = progress.pauses.len() == POINTS && progress.has_wal_after_point();
            Ok(if is_done { progress.reported } else { None })
        });
        reported.with_context(|| format!("{:?}", self.progress()))
    }

    fn serve(&self, connection: &Connection) {
        while let Ok(request) = connection.receive() {
            let answered = self.answer(&request);
            if let Err(error) = answered
                .and_then(|(answer, payload)| connection.answer(&answer, payload.as_bytes()))
            {
                self.progress().failure = Some(format!("{request}: {error:#}"));
            }
        }
    }

    /// Returns the answer and its payload.
    fn answer(&self, request: &Value) -> Result<(Value, String)> {
        let mut answer = json!("Done");
        let mut payload = String::new();
        if request == "NextLook" {
            pause(SCAN_INTERVAL);
            answer = json!({ "Look": self.progress().next_scan() });
        } else if request == "Pause" {
            self.host.run_docker(&["pause", SERVER])?;
            let now = unix_ms();
            self.progress().pauses.push(now);
            answer = json!({ "Time": now });
        } else if request == "Resume" {
            self.host.run_docker(&["unpause", SERVER])?;
            let began = *self.progress().pauses.last().context("no pause")?;
            answer = json!({ "Held": unix_ms() - began });
        } else if request == "ServerStart" {
            "the only start".clone_into(&mut payload);
        } else if let Some(directory) = request["ControlData"]["directory"].as_str() {
            payload = output(&mut self.host.docker(["exec", SERVER, "pg_controldata", directory]))?;
        } else if let Some(news) = request.get("Followed") {
            self.progress().reported = Whole::of_state(&news["state"]);
        } else if let Some(scanned) = request.get("Looked") {
            ensure!(scanned["finding"]["Failed"].is_null(), "the scan has failed");
            self.progress().is_filled = true;
        }
        Ok((answer, payload))
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Progress {
    fn next_scan(&self) -> Value {
        let is_point_due = match self.pauses.len() {
            0 => self.is_filled,
            POINTS.. => false,
            _ => self.has_wal_after_point(),
        };
        let capture = is_point_due.then(|| json!({ "pause": { "max_pause": 60_000 } }));
        json!({ "now": unix_ms(), "is_quiet_allowed": true, "capture": capture, "is_forced": is_point_due })
    }

    fn has_wal_after_point(&self) -> bool {
        let (Some(paused), Some(reported)) = (self.pauses.last(), self.reported) else {
            return false;
        };
        reported.is_covered_by_wal
            && reported.time >= UNIX_EPOCH + Duration::from_millis(*paused) + WAL_TIME
    }
}
