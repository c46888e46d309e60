//! Backups of a volume and of the cluster on real servers: SeaweedFS for S3, and Debian's sshd.

mod outages;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Node, Run, list, probe, with_cluster};
use jaco_lab::{S3Server, SftpDisk, SftpServer, until_true};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(90);

/// The server of a target.
enum Remote {
    S3(Box<S3Server>),
    Sftp(SftpServer),
}

impl Remote {
    /// Runs `jaco -o json` with the URL and the login after `args`.
    fn log_in(&self, node: &Node, args: &[&str]) -> Result<Value> {
        let mut command = node.command(&[&["-o", "json"], args].concat());
        match self {
            Remote::S3(server) => command.arg(server.url()).envs(S3Server::KEYS),
            Remote::Sftp(server) => command
                .args([&server.url(), "--host-key", &server.host_key()?, "--identity"])
                .arg(server.identity()),
        };
        Run::of(command.env_remove("AWS_SESSION_TOKEN"))?.exits(0)?.json()
    }

    fn restic(&self, password: &str, args: &[&str]) -> Result<()> {
        let mut command = match self {
            Remote::S3(server) => server.restic("shop/db")?,
            Remote::Sftp(server) => server.restic("shop/db")?,
        };
        Run::of(command.env("RESTIC_PASSWORD", password).args(args))?.exits(0).map(drop)
    }

    fn stop(&mut self) -> Result<()> {
        match self {
            Remote::S3(server) => server.stop(),
            Remote::Sftp(server) => server.stop()?,
        }
        Ok(())
    }

    fn restart(&mut self) -> Result<()> {
        match self {
            Remote::S3(server) => server.restart(),
            Remote::Sftp(server) => server.restart(SftpDisk::Sound),
        }
    }
}

#[test]
fn backups_go_to_s3() -> Result<()> {
    with_cluster("s3", 1, 1, |c| {
        let server = S3Server::start(c.lab().address())?;
        back_up_and_restore(c.node_mut(0), Remote::S3(Box::new(server)))
    })
}

#[test]
fn backups_go_to_sftp() -> Result<()> {
    with_cluster("sftp", 1, 1, |c| {
        let server = SftpServer::start(c.lab().address())?;
        back_up_and_restore(c.node_mut(0), Remote::Sftp(server))
    })
}

fn back_up_and_restore(node: &mut Node, mut remote: Remote) -> Result<()> {
    let target = remote.log_in(node, &["volume", "target", "add", "offsite"])?;
    let password = target["password"].as_str().context("no password")?;
    let db = json!({ "volumes": ["data:/data"], "x-jaco": { "backup": { "to": "offsite" } } });
    let compose = json!({ "services": { "db": probe(db) }, "volumes": { "data": {} } });
    let stack = node.deploy("shop", compose)?;
    let path = |name: &str| format!("{}/{name}", stack.path());
    let volume = || node.container("shop", "db").map(|db| format!("{}:/data/.", db.id));
    write_tree(Path::new(&path("tree")))?;
    node.host().run_docker(&["cp", &path("tree/."), &volume()?])?;

    node.ok(&["volume", "backup", "shop/db"])?;
    remote.restic(password, &["check", "--read-data"])?;
    remote.restic(password, &["restore", "latest", "--target", &path("restic")])?;
    ensure_equal(&path("tree"), &path("restic/volumes/data"))?;

    node.host().run_docker(&["cp", &path("compose.yaml"), &volume()?])?;
    node.ok(&["volume", "restore", "shop/db", "--yes"])?;
    node.host().run_docker(&["cp", &volume()?, &path("restored")])?;
    ensure_equal(&path("tree"), &path("restored"))?;

    let before = node.container("shop", "db")?;
    remote.stop()?;
    let error = node.json(&["volume", "backup", "shop/db"])?.exits(1)?.error()?;
    ensure!(error["code"] == "target_unavailable", "{error:#}");
    let state = node.engine().inspect(&before.id)?["State"].take();
    ensure!(state["Status"] == "running", "{state:#}");
    remote.restart()?;
    let backups = || node.ok(&["volume", "backups", "shop/db"]);
    ensure!(list(&backups()?["backups"])?.len() == 1);
    node.ok(&["volume", "backup", "shop/db"])?;
    ensure!(list(&backups()?["backups"])?.len() == 2);

    the_cluster_is_backed_up_too(node, &mut remote, &path("recovery.key"))?;
    let log = node.log_tail();
    ensure!(!log.contains(password) && !log.contains("X-Amz"), "the log has a secret");
    Ok(())
}

fn the_cluster_is_backed_up_too(node: &mut Node, remote: &mut Remote, key: &str) -> Result<()> {
    let refusal = node.fails(1, &["backup", "--to", "offsite"])?;
    ensure!(refusal["message"].to_string().contains("recovery-key create"), "{refusal:#}");
    node.ok(&["cluster", "recovery-key", "create", "--key-file", key])?;
    let stored = node.ok(&["backup", "--to", "offsite"])?["backup"]["snapshot_index"].take();
    let check = ["restore", "--check", "--key-file", key, "--from"];
    let report = remote.log_in(node, &check)?;
    ensure!(report["snapshot_index"] == stored && report["deployments"] == json!(["shop"]));

    node.daemon().restart_with(&[
        ("JACO_BACKUP_SCHEDULE", "*/3 * * * * *"),
        ("JACO_BACKUP_TO", "offsite"),
    ])?;
    node.wait_until_ready()?;
    let wait_for = |field: &str, text: &str| {
        until_true(&format!("{text} in {field} of the schedule"), TIMEOUT, || {
            let row = node.api().get("/v1/status")?["backups"][0].take();
            Ok(row[field].as_str().is_some_and(|shown| shown.contains(text)))
        })
    };
    wait_for("last_success", "Z")?;
    ensure!(remote.log_in(node, &check)?["snapshot_index"].as_u64() > stored.as_u64());
    remote.stop()?;
    wait_for("error", "backup.to: ")
}

fn write_tree(root: &Path) -> Result<()> {
    fs::create_dir_all(root.join("a directory/empty"))?;
    fs::write(root.join("a directory/note"), "text")?;
    std::os::unix::fs::symlink("a directory/note", root.join("link"))?;
    let mut random = std::io::Read::take(fs::File::open("/dev/urandom")?, 6 << 20);
    std::io::copy(&mut random, &mut fs::File::create(root.join("random"))?)?;
    Ok(())
}

fn ensure_equal(expected: &str, actual: &str) -> Result<()> {
    let arguments = ["--recursive", "--no-dereference", expected, actual];
    Run::of(Command::new("diff").args(arguments))?.exits(0).map(drop)
}
