//! A user deletes rows and overwrites an upload, and gets both back with commands that are taken from
//! the page and given to a shell as they are. `actors/edge/dashboard/tools/browser/way-back.js` looks
//! at the page.

use std::fs;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use jaco_it::data::frequent_backups::{await_backup, await_next_second};
use jaco_it::{Cluster, Runbook, with_cluster};
use jaco_lab::{Browser, Ui, until_true};
use serde_json::json;

const SERVER: usize = 0;
/// The host of the browser and of `jaco ui`. It is no member.
const LAPTOP: usize = 1;

const TIMEOUT: Duration = Duration::from_mins(2);

/// The rows are not in the default database, and the path of the uploads needs quotes.
const PROJECT: &str = r#"
name: shop
x-jaco:
  backup: {to: local, every: 1m}
services:
  db:
    image: postgres:15
    environment: {POSTGRES_DB: shop, POSTGRES_PASSWORD_FILE: /run/secrets/password}
    secrets: [password]
    volumes: [data:/var/lib/postgresql/data]
  web:
    image: postgres:15
    entrypoint: [sh, -c, "while sleep 1; do :; done"]
    stop_grace_period: 1s
    volumes: ["uploads:/my uploads"]
volumes: {data: {}, uploads: {}}
secrets: {password: {file: password.txt}}
"#;

const ORDERS: &str = "SELECT 'orders: ' || string_agg(n::text, ' ' ORDER BY n) FROM orders";

#[test]
fn the_commands_of_the_page_bring_deleted_rows_back() -> Result<()> {
    with_cluster("way-back", 2, 1, |c| {
        let user = &open_shop(c)?;
        sql(c, user, "CREATE TABLE orders AS SELECT 1 AS n")?;
        shell(c, user, "jaco exec shop/web sh -c 'echo tea > \"/my uploads/tea.txt\"'")?;
        await_backup(c.node(SERVER))?;
        sql(c, user, "INSERT INTO orders VALUES (2)")?;
        let last_good_second = await_next_second()?;
        sql(c, user, "DELETE FROM orders")?;
        shell(c, user, "jaco exec shop/web sh -c 'echo lost > \"/my uploads/tea.txt\"'")?;

        let socket = c.node(SERVER).socket();
        let mut ui = Ui::start(c.node(LAPTOP).command(&[]).env("JACO_SOCKET", socket))?;
        let browser = &mut Browser::start(c.node(LAPTOP).host(), "way-back.js")?;
        browser.call("open", json!([[ui.address()?, ui.address()?]]))?;
        await_backup(c.node(SERVER))?;
        browser.call("showsTheRanges", json!([]))?;
        browser.call("refusesTimesOutsideOfTheRanges", json!([]))?;
        browser.call("tellsARepeatedHourApart", json!([ui.address()?]))?;
        let mut commands_for = |data: &str, outcome: &str| -> Result<Vec<String>> {
            let shown = browser.call("commandsFor", json!([data, last_good_second.0, outcome]))?;
            Ok(serde_json::from_value(shown)?)
        };
        let project = commands_for("@project", "You get the backup of")?;
        let web = commands_for("web", "You get the backup of")?;
        let db = commands_for("db", "PostgreSQL gets each commit before")?;
        let ([restore_all], [look, download, ..], [query, _, restore]) =
            (&project[..], &web[..], &db[..])
        else {
            bail!("other commands than expected: {project:?}, {web:?}, {db:?}");
        };

        ensure!(shell(c, user, &format!("echo 'cat /my*/tea.txt' | {look}"))? == "tea\n");
        ensure!(shell(c, user, &format!("{download} && cat my*/tea.txt"))? == "tea\n");
        let rows = shell(c, user, &format!("echo \"{ORDERS}\" | {query}"))?;
        ensure!(rows.contains("orders: 1 2\n"), "{rows}");
        ensure!(sql(c, user, ORDERS)?.trim().is_empty(), "reading has changed the database");

        shell(c, user, restore)?;
        ensure!(sql(c, user, ORDERS)? == "orders: 1 2\n");
        let upload = "jaco exec shop/web cat '/my uploads/tea.txt'";
        ensure!(shell(c, user, upload)? == "lost\n", "the restore of db has changed web");
        shell(c, user, restore_all)?;
        ensure!(shell(c, user, upload)? == "tea\n");
        Ok(())
    })
}

fn open_shop(c: &mut Cluster) -> Result<Runbook> {
    c.lab().import_postgres()?;
    let user = Runbook::new()?;
    fs::write(user.dir().join("compose.yaml"), PROJECT)?;
    fs::write(user.dir().join("password.txt"), "secret")?;
    c.node(SERVER).add_target("local", c.node(SERVER))?;
    shell(c, &user, "jaco apply")?;
    until_true("PostgreSQL", TIMEOUT, || {
        let probe = "jaco exec shop/db pg_isready -h 127.0.0.1";
        Ok(user.shell(c, SERVER, probe)?.code == Some(0))
    })?;
    shell(c, &user, "jaco exec shop/db psql -U postgres -c 'CREATE DATABASE shop'")?;
    Ok(user)
}

fn shell(c: &mut Cluster, user: &Runbook, line: &str) -> Result<String> {
    Ok(user.shell(c, SERVER, line)?.exits(0)?.stdout)
}

fn sql(c: &mut Cluster, user: &Runbook, query: &str) -> Result<String> {
    shell(c, user, &format!("jaco exec shop/db psql -U postgres shop -Atc \"{query}\""))
}
