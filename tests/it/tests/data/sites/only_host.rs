//! The only host of an application is destroyed under load, and a new one has it back from its frequent
//! backups.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::sites::{Keys, TIMEOUT, Website, await_writes};
use jaco_it::{Cluster, Node, Run, now, pause, unix_ms, with_disks};
use jaco_lab::applications::Application;
use jaco_lab::{SftpServer, until_every};
use jaco_model::WallMs;
use serde_json::{Value, json};

/// The goal for `every: 1m`.
const LOSS_MAX: Duration = Duration::from_secs(75);

/// The time after a backup at which the loss costs most: the next one has not quite ended.
const WORST_DELAY: Duration = Duration::from_secs(55);

#[test]
fn gitea_returns_on_a_new_host_with_all_but_its_last_minute() -> Result<()> {
    with_disks("only-host", 2, 1, |c| {
        let target = SftpServer::start(c.lab().address())?;
        let added = add_target(c.node(0), &target, &[])?;
        let password_file = c.node(1).host().data_dir().join("password");
        fs::write(&password_file, added["password"].as_str().context("no password")?)?;
        let keys = json!({ "backup": { "to": "offsite", "every": "1m" } });
        let mut site = Website::prepare(c, Application::GiteaWithPostgres, Keys::Project)?;
        site.project.apply(c, &keys)?;
        site.install(c)?;

        let writer = site.user.write()?;
        await_writes(&writer, now())?;
        await_continued_backup(c)?;
        pause(WORST_DELAY);
        let lost_at = c.node_mut(0).daemon().pull_plug()?;
        let writes = writer.commits();
        drop(writer);

        c.swap_nodes(0, 1);
        c.node(0).init("new")?;
        let flags = ["--take-over", "--password-file", &password_file.to_string_lossy()];
        add_target(c.node(0), &target, &flags)?;
        Website::announce(c)?;
        site.project.try_apply(c, &keys, &["--restore-from", "offsite"])?.exits(0)?;
        let findings = site.audit(c, &writes, lost_at - LOSS_MAX)?;
        let oldest = findings.lost.first().map_or(lost_at, |write| write.acknowledged_at);
        let lost_time = lost_at.duration_since(oldest).unwrap_or_default();
        println!("lost {lost_time:.1?}, {} of {} writes", findings.lost.len(), writes.len());
        ensure!(findings.lost.len() < writes.len(), "no write has returned");
        findings.check_files()
    })
}

fn add_target(node: &Node, target: &SftpServer, flags: &[&str]) -> Result<Value> {
    let mut command = node.command(&["-o", "json", "--yes", "volume", "target", "add", "offsite"]);
    command.args([&target.url(), "--host-key", &target.host_key()?, "--identity"]);
    Run::of(command.arg(target.identity()).args(flags))?.exits(0)?.json()
}

/// Waits for a backup of a time after this call that has not paused PostgreSQL.
fn await_continued_backup(c: &Cluster) -> Result<()> {
    let called_at = WallMs(unix_ms());
    let mut view = Value::Null;
    until_every("a continued backup", TIMEOUT, Duration::from_millis(500), || {
        view = c.node(0).api().get("/v1/status")?["deployments"][0]["frequent_backups"][0].take();
        let until = view["saved_until"].as_str().and_then(WallMs::parse_rfc3339);
        Ok((until > Some(called_at) && view["full_backup_cause"].is_null()).then_some(()))
    })
    .with_context(|| format!("{view:#}"))
}
