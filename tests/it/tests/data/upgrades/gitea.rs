//! Gitea goes from PostgreSQL 13 to 18 and back under load. Its project has one standby in sync and
//! backups, and the same apply brings a migration.

use anyhow::{Context, Result, ensure};
use jaco_it::data::sites::{
    DEPLOYMENT, Keys, TIMEOUT, Website, await_writes, container_of, jaco, with_three_nodes,
};
use jaco_it::data::sync::{await_entry, await_outage};
use jaco_it::data::upgrades::has_words;
use jaco_it::{Cluster, jaco_binary, list, now, only};
use jaco_lab::applications::StockPostgres::{self, V13, V18};
use jaco_lab::applications::{Application, check_data};
use jaco_lab::ledger::Commit;
use jaco_lab::until_every;
use serde_json::{Value, json};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A service that notes the version on which it runs. It fails if it runs twice.
const MIGRATION: &str = r#"
services:
  migrate:
    image: postgres:18
    restart: "no"
    networks: [gitea]
    depends_on: [db]
    tmpfs: [/var/lib/postgresql]
    environment: {PGHOST: db, PGUSER: gitea, PGPASSWORD: example}
    command:
      - sh
      - -c
      - until pg_isready; do sleep 1; done;
        psql -c "CREATE TABLE migrated AS SELECT current_setting('server_version_num')::int / 10000"
"#;

const WAIT_FOR_MIGRATION: &str = "depends_on: {db: {condition: service_started}, migrate: {condition: service_completed_successfully}}";

#[test]
fn gitea_goes_from_13_to_18_and_back() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "upgrade-gitea", |c| {
        let mut site = Website::prepare(c, Application::GiteaWithPostgres, Keys::Project)?;
        V13.import(c.lab())?;
        V18.import(c.lab())?;
        let store = c.node(2);
        store.add_target_in("offsite", store, &store.host().data_dir().join("target"))?;
        site.project.compose = compose(V13)?;
        site.project.apply(c, &keys())?;
        site.install(c)?;
        await_entry(c).context("on 13")?;
        let uploads = await_writes(&site.user.write()?, now())?;

        let (earlier, later) = upgrade(c, &mut site).context("the upgrade")?;
        let all = [&earlier[..], &later].concat();
        check(c, &site, 18, &uploads, &all).context("after the upgrade")?;
        is_protected_again(c).context("after the upgrade")?;

        let refusal = jaco(c, &["rollback", DEPLOYMENT])?.exits(1)?;
        has_words(&refusal.stderr, &["--restore-data"])?;
        jaco(c, &["rollback", DEPLOYMENT, "--restore-data"])?.exits(0).context("the way back")?;
        check(c, &site, 13, &uploads, &earlier).context("after the way back")?;
        ensure!(site.user.issues()?.missing(&later) == later, "13 has issues that 18 took");
        await_entry(c).context("after the way back")?;

        jaco(c, &["rollback", DEPLOYMENT, "--restore-data"])?
            .exits(0)
            .context("the way forward")?;
        check(c, &site, 18, &uploads, &all).context("after the way forward")?;
        survives_its_host(c, &site, &uploads, &all).context("a lost host on 18")
    })
}

fn keys() -> Value {
    json!({ "standby": "sync", "backup": { "to": "offsite", "schedule": "0 3 29 2 *" } })
}

fn compose(image: StockPostgres) -> Result<String> {
    let usual = Application::GiteaWithPostgres.compose()?;
    Ok(usual.replace("postgres:15", image.tag()).replace(V13.volume(), image.volume()))
}

/// Returns the issues from before the upgrade, and some from after it. None between may be lost.
fn upgrade(c: &Cluster, site: &mut Website) -> Result<(Vec<Commit>, Vec<Commit>)> {
    let with_wait = compose(V18)?.replace("depends_on: [db]", WAIT_FOR_MIGRATION);
    site.project.compose = with_wait.replace("services:\n", MIGRATION);
    let writer = site.user.open_issues()?;
    let earlier = await_writes(&writer, now())?;
    let run = site.project.try_apply(c, &keys(), &["--upgrade-data"])?;
    let ended_at = now();
    run.exits(0)?;
    let all = await_writes(&writer, ended_at)?;
    drop(writer);
    println!("no issue for {:.1?}", Commit::longest_gap(&all));

    let lost = site.user.issues()?.missing(&all);
    ensure!(lost.is_empty(), "these issues are lost: {lost:?}");
    let version = sql(c, "TABLE migrated")?;
    ensure!(version == "18", "the migration has run on {version}");
    Ok((earlier, all[Commit::before(&all, ended_at).len()..].to_vec()))
}

/// Waits for the standby, and for a backup of the new revision that nobody has asked for.
fn is_protected_again(c: &Cluster) -> Result<()> {
    await_entry(c)?;
    let history = c.node(0).api().get(&format!("/v1/deployments/{DEPLOYMENT}/history"))?;
    let mut listing = Value::Null;
    until_every("a backup", TIMEOUT, POLL_INTERVAL, || {
        listing = jaco(c, &["volume", "backups", &format!("{DEPLOYMENT}/")])?.exits(0)?.json()?;
        let mut backups = list(&only(&listing)?["backups"])?.iter();
        Ok(backups.any(|backup| backup["revision"] == history[0]["revision"]).then_some(()))
    })
    .with_context(|| format!("{listing:#}"))
}

/// Only a takeover shows that the standby has the data of the new version.
fn survives_its_host(
    c: &mut Cluster,
    site: &Website,
    uploads: &[Commit],
    issues: &[Commit],
) -> Result<()> {
    await_entry(c)?;
    let writer = site.user.open_issues()?;
    await_writes(&writer, now())?;
    let loss = site.project.cut_power(c, Duration::ZERO)?;
    await_outage(&writer, loss.time)?;
    let issues = [issues, &writer.commits()].concat();
    drop(writer);
    check(c, site, 18, uploads, &issues)
}

fn check(
    c: &Cluster,
    site: &Website,
    major: u8,
    uploads: &[Commit],
    issues: &[Commit],
) -> Result<()> {
    site.user.await_answer()?;
    let version = sql(c, "SELECT current_setting('server_version_num')::int / 10000")?;
    ensure!(version == major.to_string(), "version {version} runs");
    site.user.rows()?.check_all(uploads)?;
    let lost = site.user.issues()?.missing(issues);
    ensure!(lost.is_empty(), "these issues are lost: {lost:?}");
    let (node, server) = container_of(c, "db")?;
    check_data(c.node(node).host(), &server)
}

fn sql(c: &Cluster, query: &str) -> Result<String> {
    let (node, server) = container_of(c, "db")?;
    let psql = ["psql", "-tA", "--username=gitea", "--command", query];
    Ok(c.node(node).host().exec_between_pauses(&server, &psql)?.trim().to_owned())
}
