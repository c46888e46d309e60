//! Backups to SeaweedFS and MinIO through a relay that refuses and cuts requests.

#![expect(clippy::disallowed_methods, reason = "an outage lasts in real time")]

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use jaco_it::{Node, Run, Stack, list, probe, with_cluster};
use jaco_lab::{HttpRelay, Relayed, S3Server, Treatment, until_true};
use serde_json::{Value, json};

use super::TIMEOUT;

/// The new data of each backup, which fills a dozen packs.
const NEW_BYTES: u64 = 56 << 20;

/// A request with a larger body carries a pack of data.
const PACK_BYTES_MIN: u64 = 1 << 20;

/// The trees, the index, the snapshot and the overhead of encryption.
const OVERHEAD_BYTES: u64 = 256 << 10;

/// The packs that an agent uploads at the same time.
const UPLOADS: usize = 4;

const OUTAGE: Duration = Duration::from_mins(1);

const BACK_UP: [&str; 3] = ["volume", "backup", "shop/db"];

/// A service whose backups go through a relay.
struct Site<'a> {
    node: &'a Node,
    relay: HttpRelay,
    /// The volume's directory on the machine.
    data: PathBuf,
}

#[test]
fn backups_to_seaweedfs_outlast_outages() -> Result<()> {
    with_cluster("seaweed", 1, 1, |cluster| {
        let address = cluster.lab().address();
        outlast_outages(cluster.node(0), &S3Server::start(address)?)
    })
}

#[test]
fn backups_to_minio_outlast_outages() -> Result<()> {
    with_cluster("minio", 1, 1, |cluster| {
        let address = cluster.lab().address();
        outlast_outages(cluster.node(0), &S3Server::start_minio(address)?)
    })
}

fn outlast_outages(node: &Node, server: &S3Server) -> Result<()> {
    let relay = HttpRelay::start(*server.address().ip(), server.address().into())?;
    let url = server.url().replace(&server.address().to_string(), &relay.address().to_string());
    let mut add = node.command(&["-o", "json", "volume", "target", "add", "offsite", &url]);
    let target =
        Run::of(add.envs(S3Server::KEYS).env_remove("AWS_SESSION_TOKEN"))?.exits(0)?.json()?;
    apply(node, &json!({ "to": "offsite" }))?;
    let mounts = node.engine().inspect(&node.container("shop", "db")?.id)?["Mounts"].take();
    // Docker lists the mounts in any order.
    let volume = list(&mounts)?.iter().find(|mount| mount["Destination"] == "/data");
    let data = volume.and_then(|mount| mount["Source"].as_str()).context("no volume")?.into();
    let site = Site { node, relay, data };

    site.a_backup_outlasts_two_cuts_and_a_minute_of_refusals()?;
    site.a_backup_after_a_cancelled_one_sends_only_the_rest()?;
    site.a_service_between_its_hooks_does_not_wait()?;

    let mut restic = server.restic("shop/db")?;
    restic.env("RESTIC_PASSWORD", target["password"].as_str().context("no password")?);
    Run::of(restic.args(["check", "--read-data"]))?.exits(0).map(drop)
}

fn apply(node: &Node, backup: &Value) -> Result<()> {
    let db = json!({ "volumes": ["data:/data"], "x-jaco": { "backup": backup } });
    let compose = json!({ "services": { "db": probe(db) }, "volumes": { "data": {} } });
    node.ok(&["apply", &Stack::new("shop", compose)?.path()]).map(drop)
}

impl Site<'_> {
    fn a_backup_outlasts_two_cuts_and_a_minute_of_refusals(&self) -> Result<()> {
        self.write_new_file("first")?;
        let mut packs = 0;
        let mut outage = None;
        self.relay.set_rule(move |bytes| {
            let is_pack = bytes >= PACK_BYTES_MIN;
            packs += usize::from(is_pack);
            match packs {
                1 if is_pack => Treatment::CutRequest,
                2 if is_pack => Treatment::CutResponse,
                8.. if outage.get_or_insert_with(Instant::now).elapsed() < OUTAGE => {
                    Treatment::SlowDown
                }
                _ => Treatment::Forward,
            }
        });
        let started = Instant::now();
        let Run { stderr, .. } = self.node.jaco(&BACK_UP)?.exits(0)?;
        ensure!(started.elapsed() >= OUTAGE);
        ensure!(
            stderr.contains("waiting for the target") && stderr.contains("SlowDown"),
            "{stderr}"
        );
        let requests = self.relay.take_requests();
        let arrived = arrived_bytes(&requests);
        let is_refused_pack = |request: &&Relayed| {
            request.treatment == Treatment::SlowDown && request.bytes >= PACK_BYTES_MIN
        };
        let refused = requests.iter().filter(is_refused_pack).count();
        println!("{stderr}{arrived} bytes have arrived, and {refused} packs were refused");
        ensure!((NEW_BYTES..NEW_BYTES + OVERHEAD_BYTES).contains(&arrived) && refused <= UPLOADS);
        Ok(())
    }

    fn a_backup_after_a_cancelled_one_sends_only_the_rest(&self) -> Result<()> {
        self.write_new_file("second")?;
        self.refuse_after_packs(6);
        let id = self.node.ok(&[&BACK_UP[..], &["--detach"]].concat())?["id"].to_string();
        until_true("the wait to show", TIMEOUT, || {
            let operation = self.node.api().get(&format!("/v1/operations/{id}"))?;
            Ok(operation["target_wait"].is_object())
        })?;
        self.node.ok(&[&BACK_UP[..], &["--cancel"]].concat())?;
        until_true("the agent to end", Duration::from_secs(10), || {
            let agents = Run::of(&mut self.node.host().docker([
                "ps",
                "--quiet",
                "--filter=name=jaco-agent-",
            ]))?;
            Ok(agents.exits(0)?.stdout.is_empty())
        })?;
        let before = arrived_bytes(&self.relay.take_requests());

        self.relay.set_rule(|_| Treatment::Forward);
        self.node.ok(&BACK_UP)?;
        let after = arrived_bytes(&self.relay.take_requests());
        println!("{before} bytes have arrived before the cancellation, and {after} after it");
        ensure!(before > NEW_BYTES / 3 && before + after < NEW_BYTES + OVERHEAD_BYTES);
        Ok(())
    }

    fn a_service_between_its_hooks_does_not_wait(&self) -> Result<()> {
        let hook = "/probe job 0 0";
        apply(self.node, &json!({ "to": "offsite", "before": hook, "after": hook }))?;
        self.write_new_file("third")?;
        self.refuse_after_packs(0);
        let started = Instant::now();
        let error = self.node.json(&BACK_UP)?.exits(1)?.error()?;
        ensure!(error["code"] == "target_unavailable" && started.elapsed() < OUTAGE, "{error:#}");
        self.relay.set_rule(|_| Treatment::Forward);
        self.node.ok(&BACK_UP).map(drop)
    }

    /// Refuses all requests from the pack that follows the first `count`.
    fn refuse_after_packs(&self, count: usize) {
        let mut packs = 0;
        self.relay.set_rule(move |bytes| {
            packs += usize::from(bytes >= PACK_BYTES_MIN);
            if packs > count { Treatment::SlowDown } else { Treatment::Forward }
        });
    }

    /// Waits until the file counts as settled, so that a backup uploads it before the pause.
    fn write_new_file(&self, name: &str) -> Result<()> {
        let path = self.data.join(name);
        io::copy(&mut File::open("/dev/urandom")?.take(NEW_BYTES), &mut File::create(&path)?)?;
        let written = fs::metadata(&path)?.modified()?;
        until_true("the file to settle", TIMEOUT, || {
            Ok(written.elapsed()? > Duration::from_secs(3))
        })?;
        let _earlier = self.relay.take_requests();
        Ok(())
    }
}

/// Returns the bytes of the bodies that have reached the server.
fn arrived_bytes(requests: &[Relayed]) -> u64 {
    let has_arrived = |request: &&Relayed| {
        matches!(request.treatment, Treatment::Forward | Treatment::CutResponse)
    };
    requests.iter().filter(has_arrived).map(|request| request.bytes).sum()
}
