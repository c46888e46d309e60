//! A site on one host has `every: 1m`. A user takes back a `DELETE` and an overwritten upload, first to
//! the second and then to the minute. Then a new host takes the site over from the target.

use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::data::frequent_backups::{await_backup, await_next_second};
use jaco_it::{Cluster, Node, Runbook, list, with_cluster};
use jaco_lab::{Release, SftpServer, until_true};

use super::TIMEOUT;
use super::database::{open_shop, sql};

const FIRST: usize = 0;
const SECOND: usize = 1;

const PROJECT: &str = r#"
name: shop
x-jaco:
  backup: {to: offsite, every: 1m}
services:
  db:
    image: postgres:15
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    volumes: [data:/var/lib/postgresql/data]
    x-jaco:
      backup: {dump: {command: [pg_dump, --username=postgres, postgres], name: shop.sql}}
  web:
    image: postgres:15
    entrypoint: [sh, -c, "while sleep 1; do :; done"]
    stop_grace_period: 1s
    volumes: [uploads:/uploads]
volumes: {data: {}, uploads: {}}
secrets: {password: {file: password.txt}}
"#;

const ORDERS: &str = "SELECT string_agg(n::text, ' ' ORDER BY n) FROM orders";

#[test]
fn one_host_goes_back_to_a_minute_and_is_replaced_from_its_frequent_backups() -> Result<()> {
    with_cluster("frequent", 2, 1, |c| {
        let server = SftpServer::start(c.lab().address())?;
        let manual = open_shop(c, &server, PROJECT)?;
        sql(c, "shop", "CREATE TABLE orders AS SELECT 1 AS n")?;
        // It takes the repository from the first frequent backup, which may still run.
        output(c, &manual, "jaco volume backup shop/")?;
        sql(c, "shop", "INSERT INTO orders VALUES (2)")?;
        output(c, &manual, "jaco exec web sh -c 'echo tea > /uploads/tea.txt'")?;
        let before = await_backup(c.node(FIRST))?;
        sql(c, "shop", "INSERT INTO orders VALUES (20)")?;
        let last_good_second = await_next_second()?.to_string();
        sql(c, "shop", "DELETE FROM orders")?;
        output(c, &manual, "jaco exec web sh -c 'echo lost > /uploads/tea.txt'")?;

        // That second is in no backup yet, so the command must wait for the next one.
        let query =
            format!("jaco run --at {last_good_second} db psql -U postgres -Atc \"{ORDERS}\"");
        ensure!(output(c, &manual, &query)? == "1 2 20\n");
        the_past_is_read_beside_production(c, &manual, &before).context("reading")?;
        await_backup(c.node(FIRST))?;
        the_lists_show_how_far_back(c, &manual).context("the lists")?;
        the_database_goes_back(c, &manual, &last_good_second).context("a replay")?;
        the_project_goes_back(c, &manual, &before).context("a restore")?;
        a_new_host_takes_over(c, &manual).context("a total loss")
    })
}

fn output(c: &mut Cluster, manual: &Runbook, line: &str) -> Result<String> {
    Ok(manual.shell(c, FIRST, line)?.exits(0)?.stdout)
}

fn error(c: &mut Cluster, manual: &Runbook, line: &str) -> Result<String> {
    let run = manual.shell(c, FIRST, line)?;
    ensure!(run.code != Some(0), "{line} has succeeded: {}", run.stdout);
    Ok(run.stderr)
}

fn the_past_is_read_beside_production(c: &mut Cluster, manual: &Runbook, time: &str) -> Result<()> {
    let server = c.node(FIRST).container("shop", "db")?.id;
    let file = format!("jaco cp --at {time} web:/uploads/tea.txt . && cat tea.txt");
    ensure!(output(c, manual, &file)? == "tea\n");
    let query = format!("jaco run --at {time} db psql -U postgres -Atc \"{ORDERS}\"");
    ensure!(output(c, manual, &query)? == "1 2\n");
    let write = "'echo changed > /uploads/tea.txt; read line < /uploads/tea.txt; echo $line'";
    let run = format!("jaco run --at {time} --entrypoint sh web -c {write}");
    ensure!(output(c, manual, &run)? == "changed\n");
    let absent = error(c, manual, &format!("jaco cp --at {time} web:/uploads/absent ."))?;
    ensure!(absent.contains("/uploads/absent"), "{absent}");

    ensure!(c.node(FIRST).container("shop", "db")?.id == server);
    ensure!(sql(c, "shop", ORDERS)?.trim().is_empty());
    ensure!(output(c, manual, "jaco cp web:/uploads/tea.txt . && cat tea.txt")? == "lost\n");
    until_true("the removal of the scratch volumes", TIMEOUT, || {
        Ok(work_owners(c.node(FIRST))?.iter().all(|owner| !owner.starts_with("session ")))
    })
}

fn work_owners(node: &Node) -> Result<Vec<String>> {
    let volumes = node.engine().get("/volumes")?;
    let owners = list(&volumes["Volumes"])?.iter().map(|volume| &volume["Labels"]["jaco.work_of"]);
    Ok(owners.filter_map(|owner| Some(owner.as_str()?.to_owned())).collect())
}

fn the_lists_show_how_far_back(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    let status = output(c, manual, "jaco status")?;
    ensure!(status.contains("shop/@project: can go back to "), "{status}");
    ensure!(status.contains("losing all hosts would cost the last "), "{status}");
    let backups = output(c, manual, "jaco volume backups shop/ --check")?;
    ensure!(backups.contains("requested") && backups.contains("all, for 2 hours"), "{backups}");
    ensure!(backups.contains("any second of db"), "{backups}");
    ensure!(!status.contains("full backup"), "{status}");
    let dump = output(c, manual, "jaco volume restore shop/db --output - --dump")?;
    ensure!(dump.contains("FROM stdin;\n1\n\\."), "{dump}");
    Ok(())
}

fn the_database_goes_back(c: &mut Cluster, manual: &Runbook, second: &str) -> Result<()> {
    let restored = output(c, manual, &format!("jaco volume restore shop/db --at {second}"))?;
    ensure!(restored.contains(&format!("commits up to {second}")), "{restored}");
    ensure!(sql(c, "shop", ORDERS)?.trim() == "1 2 20");
    ensure!(output(c, manual, "jaco cp web:/uploads/tea.txt . && cat tea.txt")? == "lost\n");
    Ok(())
}

fn the_project_goes_back(c: &mut Cluster, manual: &Runbook, time: &str) -> Result<()> {
    let refusal = error(c, manual, "jaco volume restore shop/")?;
    ensure!(refusal.contains("may already have what you want to undo"), "{refusal}");
    output(c, manual, &format!("jaco volume restore shop/ --at {time}"))?;
    ensure!(sql(c, "shop", ORDERS)?.trim() == "1 2");
    ensure!(output(c, manual, "jaco cp web:/uploads/tea.txt . && cat tea.txt")? == "tea\n");
    Ok(())
}

fn a_new_host_takes_over(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    sql(c, "shop", "INSERT INTO orders VALUES (3)")?;
    await_backup(c.node(FIRST))?;
    c.lose(FIRST)?;
    manual.run(c, "reference/failures.md#Total loss with data#3", &[SECOND])?;
    ensure!(sql(c, "shop", ORDERS)?.trim() == "1 2 3");

    let has_cache = |node: &Node| Ok(work_owners(node)?.contains(&"cache shop/@project".into()));
    until_true("a frequent backup of the new host", TIMEOUT, || has_cache(c.node(SECOND)))?;
    fs::write(manual.dir().join("compose.yaml"), PROJECT.replace(", every: 1m", ""))?;
    manual.shell(c, SECOND, "jaco apply")?.exits(0)?;
    until_true("the removal of the cache", TIMEOUT, || Ok(!has_cache(c.node(SECOND))?))
}

#[test]
fn release_0_9_takes_over_the_frequent_backups_of_this_version() -> Result<()> {
    with_cluster("frequent-last", 2, 1, |c| {
        c.node_mut(SECOND).daemon().restart_as(&Release::LAST.binary()?)?;
        let server = SftpServer::start(c.lab().address())?;
        let manual = open_shop(c, &server, PROJECT)?;
        sql(c, "shop", "CREATE TABLE orders AS SELECT 1 AS n")?;
        output(c, &manual, "jaco volume backup shop/")?;
        sql(c, "shop", "INSERT INTO orders VALUES (2)")?;
        await_backup(c.node(FIRST))?;
        a_new_host_takes_over(c, &manual)
    })
}
