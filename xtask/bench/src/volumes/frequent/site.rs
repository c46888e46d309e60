//! JACO's side: a project with a database and uploads, whose target is behind a relay.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail};
use jaco_it::{Run, unix_ms};
use jaco_lab::ledger::Ledger;
use jaco_lab::{Host, HttpRelay, S3Server, until_every};
use jaco_model::WallMs;
use serde_json::{Value, json};

use super::{DATABASE, EVERY, MAX_WAL_SIZE};
use crate::measure::watching_agents;
use crate::raft::jaco::Jaco;
use crate::volumes::ledgers::{container_of, ledger_of, times_between};
use crate::volumes::{agents, files};

/// The path of the project's repository in the target.
pub(super) const REPOSITORY: &str = "shop/@project";

/// Adds a file of 50 kB every two seconds while `busy` exists. It runs in the service, so that it is paused.
const UPLOADER: &str = "\
import itertools, os, pathlib, time
for number in itertools.count():
    if os.path.exists('/uploads/busy'):
        pathlib.Path(f'/uploads/{number}').write_bytes(os.urandom(50_000))
    time.sleep(2)
";

/// It includes a full backup.
const BACKUP_TIMEOUT: Duration = Duration::from_mins(15);

const STATUS_POLL: Duration = Duration::from_millis(250);

/// After its last commit, a server still writes some WAL of its own.
const BACKUPS_UNTIL_IDLE_MAX: usize = 10;

pub(super) struct Site {
    jaco: Jaco,
    host: Host,
    pub(super) relay: HttpRelay,
    /// The password of the target's repositories.
    pub(super) password: String,
}

/// One frequent backup.
pub(super) struct Round {
    /// The loss that the death of the host would have cost just before this backup was known.
    pub(super) age_of_previous: Duration,
    pub(super) n_requests: usize,
    pub(super) bytes: u64,
    pub(super) agent_mb: f64,
    pub(super) full_backup_cause: Option<String>,
}

impl Site {
    /// Starts the project without backups.
    pub(super) fn start(binary: &Path, host: &Host, server: &S3Server) -> Result<Site> {
        let jaco = Jaco::start(binary, std::slice::from_ref(host))?;
        let relay = HttpRelay::start(*server.address().ip(), server.address().into())?;
        let url = server.url().replace(&server.address().to_string(), &relay.address().to_string());
        let mut add = jaco.node(0).command(&["-o", "json", "volume", "target", "add", "s3", &url]);
        add.envs(S3Server::KEYS).env_remove("AWS_SESSION_TOKEN");
        let target = Run::of(&mut add)?.exits(0)?.json()?;
        let password = target["password"].as_str().context("no password")?.to_owned();
        let site = Site { jaco, host: host.clone(), relay, password };
        site.jaco.apply_compose("shop", site.compose(), true)?;
        Ok(site)
    }

    fn compose(&self) -> Value {
        let mut db = DATABASE.server("data");
        db["environment"] = json!({ "MAX_WAL_SIZE": MAX_WAL_SIZE });
        let mut web = DATABASE.client(self.host.name());
        web["command"] = json!(["python3", "-c", UPLOADER]);
        web["volumes"] = json!(["uploads:/uploads"]);
        // The first local backup would count as idle load. The project's target still gets both.
        db["x-jaco"]["backup"] = json!(false);
        web["x-jaco"]["backup"] = json!(false);
        json!({ "services": { "db": db, "web": web }, "volumes": { "data": {}, "uploads": {} } })
    }

    pub(super) fn add_backups(&self) -> Result<()> {
        let mut compose = self.compose();
        let backup = json!({ "to": "s3", "schedule": "0 0 29 2 *", "every": "1m" });
        compose["x-jaco"] = json!({ "backup": backup });
        self.jaco.apply_compose("shop", compose, true)
    }

    pub(super) fn ledger(&self) -> Result<Ledger> {
        ledger_of(&self.host, "db")
    }

    pub(super) fn sync_disk(&self) -> Result<()> {
        Ok(rustix::fs::syncfs(File::open(self.host.data_dir())?)?)
    }

    pub(super) fn start_uploads(&self) -> Result<()> {
        Ok(fs::write(self.uploads()?.join("busy"), "")?)
    }

    /// Returns the bytes of all uploads.
    pub(super) fn stop_uploads(&self) -> Result<u64> {
        let uploads = self.uploads()?;
        fs::remove_file(uploads.join("busy"))?;
        files::size_below(&uploads)
    }

    fn uploads(&self) -> Result<PathBuf> {
        let web = container_of(&self.host, "web")?;
        let mut mounts = web["Mounts"].as_array().into_iter().flatten();
        let volume = mounts.find_map(|mount| mount["Name"].as_str()).context("no volume")?;
        self.jaco.node(0).volume_directory(volume)
    }

    /// Waits for the next backup. It has the requests since the last call.
    pub(super) fn await_backup(&self) -> Result<Round> {
        let api = self.jaco.node(0).api();
        let view = move || -> Result<Value> {
            Ok(api.get("/v1/status")?["deployments"][0]["frequent_backups"][0].take())
        };
        let before = view()?["saved_until"].take();
        let previous = before.as_str().and_then(WallMs::parse_rfc3339).unwrap_or_default();
        let (cost, (after, seen_at)) = watching_agents(agents::VERB, move || {
            let after = until_every("a backup", BACKUP_TIMEOUT, STATUS_POLL, || {
                Ok(Some(view()?).filter(|view| view["saved_until"] != before))
            });
            Ok((after.with_context(|| format!("{:?}", view()))?, unix_ms()))
        })?;
        let requests = self.relay.take_requests();
        let round = Round {
            age_of_previous: Duration::from_millis(seen_at.saturating_sub(previous.0)),
            n_requests: requests.len(),
            bytes: requests.iter().map(|request| request.bytes).sum(),
            agent_mb: cost.memory_mb,
            full_backup_cause: after["full_backup_cause"].as_str().map(str::to_owned),
        };
        eprintln!("a backup has sent {} bytes in {} requests", round.bytes, round.n_requests);
        Ok(round)
    }

    /// Waits for a backup that uploads nothing.
    pub(super) fn await_idle_backup(&self) -> Result<()> {
        for _ in 0..BACKUPS_UNTIL_IDLE_MAX {
            let round = self.await_backup()?;
            if round.bytes == 0 && round.age_of_previous < 2 * EVERY {
                return Ok(());
            }
        }
        bail!("each backup of the idle project uploads something")
    }

    /// Returns the time from the creation of each agent to its end.
    pub(super) fn agent_lengths(&self, since: SystemTime) -> Result<Vec<Duration>> {
        times_between(&self.host, "jaco-agent-", ["create", "die"], since)
    }

    /// Returns the server once it answers.
    pub(super) fn restore(&self, time: &str) -> Result<Ledger> {
        self.jaco.run(&["volume", "restore", "shop/db", "--at", time, "--yes"])?;
        let ledger = self.ledger()?;
        ledger.query("SELECT 1")?;
        Ok(ledger)
    }
}
