//! The peer: Debian's pgBackRest, with its server in a container of plain Docker.

use std::env::consts::ARCH;
use std::fs;
use std::os::unix::fs::chown;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_lab::ledger::{DATA, FILES, Ledger};
use jaco_lab::{Host, S3Server, output, unpack_packages, until_every};
use serde_json::Value;

use super::{DATABASE, MAX_WAL_SIZE};
use crate::measure::TIMED_POLL;

const PROGRAM: &str = "/debian/usr/bin/pgbackrest";

/// The user of the ledger's server.
const OWNER: u32 = 999;

/// The names of the two containers, and of their directories.
const ORIGINAL: &str = "original";
const RESTORED: &str = "restored";

/// The containers share the host's network.
const PORT: u16 = 5433;

const RECOVERY_TIMEOUT: Duration = Duration::from_mins(10);

pub(super) struct PgBackRest {
    host: Host,
    packages: PathBuf,
    /// The variables of each container.
    environment: Vec<String>,
}

impl PgBackRest {
    /// Starts a server of this size that archives its WAL, and takes a full backup.
    pub(super) fn start(host: &Host, server: &S3Server, megabytes: u64) -> Result<PgBackRest> {
        let packages = unpack_packages("pgbackrest", "bookworm", &["pgbackrest"])?;
        let peer = PgBackRest { host: host.clone(), packages, environment: environment(server)? };
        peer.serve(ORIGINAL)?;
        let ledger = peer.ledger();
        ledger.fill(megabytes)?;
        let archive_command = format!("archive_command = '{PROGRAM} archive-push %p'");
        for setting in ["archive_mode = on", "archive_timeout = 60", &archive_command] {
            ledger.query(&format!("ALTER SYSTEM SET {setting}"))?;
        }
        host.run_docker(&["restart", "--time=60", ORIGINAL])?;
        ledger.query("SELECT 1")?;
        peer.run(&["stanza-create"])?;
        peer.run(&["backup", "--type=full", "--start-fast"])?;
        Ok(peer)
    }

    pub(super) fn ledger(&self) -> Ledger {
        Ledger::in_container(&self.host, ORIGINAL)
    }

    /// Has the server archive all its WAL, and returns the size of the archive.
    pub(super) fn archived_bytes(&self) -> Result<u64> {
        self.run(&["check"])?;
        let listing = self.run(&["repo-ls", "--recurse", "--output=json", "archive/shop"])?;
        let listing: Value = serde_json::from_str(&listing)?;
        let files = listing.as_object().context("no files")?.values();
        Ok(files.filter_map(|file| file["size"].as_u64()).sum())
    }

    /// Replaces the server by one with the data of a time in RFC 3339, and returns it once it takes writes.
    pub(super) fn restore(&self, time: &str) -> Result<Ledger> {
        self.host.run_docker(&["kill", ORIGINAL])?;
        let target = format!("--target={}", time.replace('T', " ").replace('Z', "+00"));
        let mut docker = self.container(RESTORED, &["--rm", &format!("--user={OWNER}")])?;
        output(docker.args([
            PROGRAM,
            "restore",
            "--type=time",
            &target,
            "--target-action=promote",
        ]))?;
        self.serve(RESTORED)?;
        let ledger = Ledger::in_container(&self.host, RESTORED);
        until_every("the end of the recovery", RECOVERY_TIMEOUT, TIMED_POLL, || {
            Ok((ledger.query("SELECT pg_is_in_recovery()")?.trim() == "f").then_some(()))
        })?;
        Ok(ledger)
    }

    fn serve(&self, name: &str) -> Result<()> {
        // PostgreSQL as the first process would take the end of an orphan for a crash.
        output(&mut self.container(name, &["--detach", "--init", "--name", name])?).map(drop)
    }

    /// Builds a `docker run` up to the image, with the data directory of this name.
    fn container(&self, name: &str, flags: &[&str]) -> Result<Command> {
        let directory = self.host.data_dir().join(name);
        fs::create_dir_all(&directory)?;
        chown(&directory, Some(OWNER), Some(OWNER))?;
        let mut docker = self.host.docker(["run", "--network=host"]);
        docker.arg(format!("--volume={}:/debian:ro", self.packages.display()));
        docker.arg(format!("--volume={}:{DATA}", directory.display()));
        docker.args(self.environment.iter().map(|variable| format!("--env={variable}")));
        docker.args(flags).arg(DATABASE.image());
        Ok(docker)
    }

    fn run(&self, args: &[&str]) -> Result<String> {
        let exec = ["exec", &format!("--user={OWNER}"), ORIGINAL, PROGRAM];
        self.host.docker_output(&[&exec[..], args].concat())
    }
}

fn environment(server: &S3Server) -> Result<Vec<String>> {
    let [(_, key), (_, secret)] = S3Server::KEYS;
    let address = server.tls_address().context("pgBackRest speaks only HTTPS")?;
    let options = [
        ("STANZA", "shop"),
        ("PG1_PATH", FILES),
        ("PG1_PORT", &PORT.to_string()),
        ("PG1_USER", "postgres"),
        ("COMPRESS_TYPE", "zst"),
        ("LOCK_PATH", "/dev/shm"),
        ("LOG_LEVEL_FILE", "off"),
        ("REPO1_TYPE", "s3"),
        ("REPO1_PATH", "/pgbackrest"),
        ("REPO1_RETENTION_FULL", "1"),
        ("REPO1_S3_BUCKET", S3Server::BUCKET),
        ("REPO1_S3_ENDPOINT", &address.ip().to_string()),
        ("REPO1_S3_KEY", key),
        ("REPO1_S3_KEY_SECRET", secret),
        ("REPO1_S3_REGION", "us-east-1"),
        ("REPO1_S3_URI_STYLE", "path"),
        ("REPO1_STORAGE_PORT", &address.port().to_string()),
        ("REPO1_STORAGE_VERIFY_TLS", "n"),
    ];
    let mut variables =
        Vec::from(options.map(|(name, value)| format!("PGBACKREST_{name}={value}")));
    // The image's libraries come first, because its loader works only with its own libc.
    let libraries = ["/lib", "/usr/lib", "/debian/lib", "/debian/usr/lib"]
        .map(|directory| format!("{directory}/{ARCH}-linux-gnu"));
    variables.extend([
        format!("LD_LIBRARY_PATH={}", libraries.join(":")),
        format!("MAX_WAL_SIZE={MAX_WAL_SIZE}"),
        format!("PORT={PORT}"),
    ]);
    Ok(variables)
}
