//! A real PostgreSQL is backed up to sshd, and restored in each way that the manual has.

use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::data::moves::await_end;
use jaco_it::{Cluster, Run, Runbook, list, with_cluster};
use jaco_lab::{SftpServer, until, until_true};
use serde_json::{Value, json};

use super::{TIMEOUT, backups, begin_backup};

const PAGE: &str = "reference/backups.md";
const MEMBERS: [usize; 3] = [0, 1, 2];
/// The hosts that replace all others, with and without a backup of the cluster.
const RESTORED: usize = 3;
const NEW: usize = 4;

#[test]
fn postgresql_is_restored_in_every_way() -> Result<()> {
    with_cluster("restores", 5, 3, |c| {
        let server = SftpServer::start(c.lab().address())?;
        let manual = open_shop(c, &server, &Runbook::file(PAGE, "compose.yaml")?)?;
        sql(c, "shop", "CREATE TABLE orders AS SELECT 1 AS n")?;
        manual.run(c, "reference/backups.md#Back up a service", &[0])?;

        in_place(c, &manual).context("in place")?;
        with_a_dump(c, &manual).context("with a dump")?;
        with_an_empty_dump(c, &manual).context("with an empty dump")?;
        into_staging(c, &manual).context("into another deployment")?;
        while_the_leader_is_lost(c).context("a lost leader")?;
        on_another_node(c).context("on another node")?;
        after_a_total_loss(c, &manual).context("a total loss")?;
        let mut restic = server.restic("shop/db")?;
        restic.arg("--password-file").arg(manual.dir().join("offsite.password"));
        Run::of(restic.args(["check", "--read-data"]))?.exits(0).map(drop)
    })
}

/// Adds the target as the manual does, and applies a compose file, on the first host.
pub(crate) fn open_shop(c: &mut Cluster, server: &SftpServer, compose: &str) -> Result<Runbook> {
    c.lab().import_postgres()?;
    let manual = Runbook::with_target(&server.url())?;
    fs::copy(server.identity(), manual.dir().join("backup.key"))?;
    fs::write(manual.dir().join("password.txt"), "secret")?;
    fs::write(manual.dir().join("compose.yaml"), compose)?;
    let added = manual.run(c, "reference/backups.md#Add a target", &[0])?;
    let password = added.lines().find_map(|line| line.strip_prefix("Password: "));
    fs::write(manual.dir().join("offsite.password"), password.context("no password")?)?;
    manual.shell(c, 0, "jaco apply")?.exits(0)?;
    Ok(manual)
}

/// Returns the hosts on which the database of a deployment runs, with its containers.
fn servers(c: &Cluster, deployment: &str) -> Vec<(usize, String)> {
    let running = c.nodes().iter().map(|node| node.container(deployment, "db").ok());
    let running = running.map(|container| container.filter(|db| db.state == "running"));
    running.enumerate().filter_map(|(node, db)| Some((node, db?.id))).collect()
}

fn home(c: &Cluster) -> Result<usize> {
    Ok(servers(c, "shop").first().context("the database does not run")?.0)
}

/// Runs a statement as soon as the only server accepts it.
pub(crate) fn sql(c: &Cluster, deployment: &str, statement: &str) -> Result<String> {
    until("the database", TIMEOUT, || {
        let servers = servers(c, deployment);
        ensure!(servers.len() <= 1, "several servers run: {servers:?}");
        let Some((node, id)) = servers.first() else { return Ok(None) };
        let psql = ["exec", id, "psql", "--username=postgres", "-qtA", "--command", statement];
        Ok(c.node(*node).host().docker_output(&psql).ok())
    })
}

fn add_order(c: &Cluster, number: u32) -> Result<()> {
    sql(c, "shop", &format!("INSERT INTO orders VALUES ({number})")).map(drop)
}

fn has_orders(c: &Cluster, deployment: &str, expected: &str) -> Result<()> {
    let orders = sql(c, deployment, "SELECT string_agg(n::text, ' ' ORDER BY n) FROM orders")?;
    ensure!(orders.trim() == expected, "{deployment} has the orders {orders}, not {expected}");
    Ok(())
}

pub(crate) fn copies(c: &Cluster, node: usize, role: &str) -> Result<Vec<Value>> {
    let volumes = c.node(node).ok(&["volume", "ls"])?;
    let rows = list(&volumes)?.iter();
    Ok(rows.filter(|row| row["name"] == "jaco_shop_data" && row["role"] == role).cloned().collect())
}

fn in_place(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    add_order(c, 2)?;
    manual.run(c, "reference/backups.md#Restore", &[0])?;
    has_orders(c, "shop", "1")?;
    let (primary, retired) = (copies(c, 0, "primary")?, copies(c, 0, "retired")?);
    ensure!(primary.len() == 1 && primary[0]["last_backup"].is_string(), "{primary:#?}");
    ensure!(retired.len() == 1 && retired[0]["copy"] == 0, "{retired:#?}");

    let engine = c.node(home(c)?).engine();
    let old = c.node(home(c)?).volume_directory("jaco_shop_data")?;
    ensure!(old.join("PG_VERSION").try_exists()?, "the replaced data is gone");
    manual.shell(c, 0, "jaco volume rm jaco_shop_data --copy 0")?.exits(0)?;
    until("the removal", TIMEOUT, || Ok(engine.get("/volumes/jaco_shop_data").err().map(drop)))
}

/// Applies a recipe of the manual on top of the compose file, which replaces no container.
fn apply_recipe(c: &mut Cluster, manual: &Runbook, name: &str) -> Result<()> {
    let before = servers(c, "shop");
    fs::write(manual.dir().join(name), Runbook::file(PAGE, name)?)?;
    manual.shell(c, 0, &format!("jaco apply -f compose.yaml -f {name}"))?.exits(0)?;
    ensure!(servers(c, "shop") == before, "{name} has replaced the container");
    Ok(())
}

fn with_a_dump(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    add_order(c, 3)?;
    apply_recipe(c, manual, "dump.yaml")?;
    c.node(0).ok(&["volume", "backup", "shop/db"])?;
    let exports = "jaco volume restore shop/db --output - --dump && \
                   jaco volume restore shop/db --output shop.tar && tar -tf shop.tar";
    let output = manual.shell(c, 1, exports)?.exits(0)?.stdout;
    for part in ["FROM stdin;\n1\n3\n\\.", "\nvolumes/data/PG_VERSION\n", "dumps/shop.sql\n"] {
        ensure!(output.contains(part), "the exports lack {part:?}");
    }
    Ok(())
}

/// The pipeline succeeds, although its first program cannot log in.
fn with_an_empty_dump(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    // The image may lack gzip, so this prints what gzip does for no input.
    let gzip = r"printf '\037\213\010\0\0\0\0\0\0\003\003\0\0\0\0\0\0\0\0\0'";
    let command = ["sh", "-c", &format!("pg_dump -U nobody | {{ cat; {gzip}; }}")];
    let backup = json!({ "to": "offsite", "dump": { "command": command } });
    let file = json!({ "services": { "db": { "x-jaco": { "backup": backup } } } });
    fs::write(manual.dir().join("empty.yaml"), file.to_string())?;
    manual.shell(c, 0, "jaco apply -f compose.yaml -f empty.yaml")?.exits(0)?;
    let said = manual.shell(c, 0, "jaco volume backup shop/db")?.exits(1)?.stderr;
    for part in ["the dump is empty; the files are in backup ", "role \"nobody\" does not exist"] {
        ensure!(said.contains(part), "the error lacks {part:?}: {said}");
    }
    let export = "jaco volume restore shop/db --output files.tar && tar -tf files.tar";
    let files = manual.shell(c, 0, export)?.exits(0)?.stdout;
    ensure!(files.contains("PG_VERSION") && !files.contains("dumps/"), "{files}");
    Ok(())
}

fn into_staging(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    add_order(c, 4)?;
    apply_recipe(c, manual, "live.yaml")?;
    let backup = c.node(0).ok(&["volume", "backup", "shop/db"])?["backup"].take();
    ensure!(backup["capture"] == "postgres" && backup["paused_ms"].is_null(), "{backup:#}");
    let staging = "jaco apply && jaco apply --name staging && \
                   jaco volume restore staging/db --from shop/db";
    manual.shell(c, 0, staging)?.exits(0)?;
    has_orders(c, "staging", "1 3 4")?;
    manual.shell(c, 0, "jaco delete staging")?.exits(0).map(drop)
}

/// The backup succeeds, or fails if the leader was also its node. The list agrees with that.
fn while_the_leader_is_lost(c: &mut Cluster) -> Result<()> {
    let (leader, home) = (c.healthy(&MEMBERS)?, home(c)?);
    let before = backups(c.node(0), "shop/db")?;
    let id = begin_backup(c.node(leader), "shop/db")?;
    c.node_mut(leader).daemon().kill()?;
    c.leader(&Vec::from_iter(MEMBERS.into_iter().filter(|node| *node != leader)))?;
    c.node_mut(leader).daemon().start_again()?;
    let operation = await_end(c.node(leader), id)?;
    let has_succeeded = operation["phase"] == "succeeded";
    ensure!(has_succeeded || leader == home, "{operation:#}");
    c.healthy(&MEMBERS)?;
    let listed = backups(c.node(0), "shop/db")?;
    let made = has_succeeded.then_some(&operation["backup"]);
    let expected = before.iter().chain(made).map(|backup| &backup["id"]);
    ensure!(
        listed.iter().map(|backup| &backup["id"]).eq(expected),
        "{listed:#?}, after {operation:#}"
    );
    has_orders(c, "shop", "1 3 4")
}

fn on_another_node(c: &mut Cluster) -> Result<()> {
    add_order(c, 5)?;
    let old = home(c)?;
    let new = (old + 1) % MEMBERS.len();
    c.lose(old)?;
    c.leader(&Vec::from_iter(MEMBERS.into_iter().filter(|node| *node != old)))?;
    c.node(new).ok(&["--yes", "volume", "restore", "shop/db", "--node", c.node(new).name()])?;
    has_orders(c, "shop", "1 3 4")?;
    add_order(c, 6)?;

    c.bring_back(old)?;
    until_true("the end of the old server", TIMEOUT, || {
        Ok(c.node(old).containers("shop")?.is_empty())
    })?;
    c.healthy(&MEMBERS)?;
    let retired = copies(c, new, "retired")?;
    ensure!(retired.iter().any(|copy| copy["host"] == c.node(old).name()), "{retired:#?}");
    has_orders(c, "shop", "1 3 4 6")
}

fn after_a_total_loss(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    c.node(0).ok(&["volume", "backup", "shop/db"])?;
    manual.run(c, "reference/backups.md#Back up the cluster", &[0])?;
    manual.run(c, "reference/backups.md#Back up the cluster to a target", &[0])?;
    MEMBERS.into_iter().try_for_each(|node| c.lose(node))?;

    let restored = manual.run(c, "reference/failures.md#Total loss with data", &[RESTORED])?;
    ensure!(restored.contains("--take-over"), "{restored}");
    c.node(RESTORED)
        .replica_until("shop-db-0", TIMEOUT, |replica| replica["code"] == "volume_waiting")?;
    manual.run(c, "reference/failures.md#Total loss with data#2", &[RESTORED])?;
    has_orders(c, "shop", "1 3 4 6")?;
    add_order(c, 7)?;
    c.node(RESTORED).ok(&["volume", "backup", "shop/db"])?;

    c.lose(RESTORED)?;
    manual.run(c, "reference/failures.md#Total loss with data#3", &[NEW])?;
    has_orders(c, "shop", "1 3 4 6 7")
}
