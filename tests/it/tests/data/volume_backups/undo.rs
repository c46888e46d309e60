//! A bad migration of a real PostgreSQL is undone by the manual's steps, under inserts. Then that
//! restore is undone.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};
use jaco_it::{Cluster, Runbook, with_cluster};
use jaco_lab::until;

use super::TIMEOUT;
use super::database::{copies, sql};

const PAGE: &str = "reference/backups.md";

/// Inserts 1, 2, 3 and so on, and prints each number whose commit was acknowledged.
const WRITER: &str = r#"
services:
  writer:
    image: postgres:15
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: secret, PGCONNECT_TIMEOUT: "2"}
    stop_grace_period: 1s
    command:
      - sh
      - -c
      - n=0; while sleep 0.05; do n=$$((n+1)); psql -qc "INSERT INTO orders VALUES ($$n)" 2>/dev/null && echo $$n; done
"#;

const MIGRATION: &str = r#"
services:
  migrate:
    image: postgres:15
    environment: {PGHOST: db, PGUSER: postgres, PGPASSWORD: secret}
    command: [psql, -c, DELETE FROM orders]
    depends_on: [db]
    deploy: {mode: replicated-job}
"#;

type Rows = BTreeSet<u64>;

#[test]
fn a_bad_migration_is_undone_and_so_is_its_restore() -> Result<()> {
    with_cluster("undo", 3, 3, |c| {
        let manual = start_shop(c)?;
        let before_backup = await_more(c)?;
        c.node(0).ok(&["volume", "backup", "shop/db"])?;
        let after_backup = await_more(c)?;
        manual
            .shell(c, 0, "jaco apply -f compose.yaml -f writer.yaml -f migration.yaml")?
            .exits(0)?;
        let before_migration = acknowledged(c)?;
        let before_restore = await_more(c)?;
        ensure!(stored(c)?.is_disjoint(&after_backup), "the migration has done no damage");

        let output = manual.run(c, "reference/backups.md#Go back to before a migration", &[0])?;
        ensure!(output.contains("Jobs that are skipped: migrate."), "{output}");
        ensure!(output.contains("To undo it: jaco promote shop/db --copy 0"), "{output}");
        let restored = acknowledged(c)?;
        let on_restored = &await_more(c)? - &restored;
        has_all(c, &before_backup)?;
        has_all(c, &on_restored)?;

        manual.run(c, "reference/backups.md#Undo a restore", &[0])?;
        let promoted = acknowledged(c)?;
        let on_promoted = &await_more(c)? - &promoted;
        has_all(c, &(&before_restore - &before_migration))?;
        has_all(c, &on_promoted)?;
        ensure!(stored(c)?.is_disjoint(&on_restored), "it runs on the restored data");
        let retired = copies(c, 0, "retired")?;
        ensure!(retired.len() == 1 && retired[0]["copy"] == 1, "{retired:#?}");

        // The retired copy has lost nothing either.
        manual.shell(c, 1, "jaco promote shop/db --copy 1")?.exits(0)?;
        has_all(c, &(&before_backup | &on_restored))
    })
}

/// Applies the manual's database and the writer, with a target on the last host.
fn start_shop(c: &mut Cluster) -> Result<Runbook> {
    c.lab().import_postgres()?;
    let manual = Runbook::new()?;
    c.node(0).add_target("offsite", c.node(2))?;
    let database = Runbook::file(PAGE, "compose.yaml")?;
    for (name, text) in [
        ("password.txt", "secret"),
        ("compose.yaml", &database),
        ("writer.yaml", WRITER),
        ("migration.yaml", MIGRATION),
    ] {
        fs::write(manual.dir().join(name), text)?;
    }
    manual.shell(c, 0, "jaco apply -f compose.yaml -f writer.yaml")?.exits(0)?;
    sql(c, "shop", "CREATE TABLE orders (n bigint)")?;
    Ok(manual)
}

fn numbers(text: &str) -> Rows {
    text.lines().filter_map(|line| line.trim().parse().ok()).collect()
}

/// Returns the rows whose commits the writer has seen so far.
fn acknowledged(c: &Cluster) -> Result<Rows> {
    let mut printed = String::new();
    for node in c.nodes() {
        if let Ok(writer) = node.container("shop", "writer") {
            printed += &node.host().docker_output(&["logs", &writer.id])?;
        }
    }
    Ok(numbers(&printed))
}

/// Waits until the database has acknowledged some more rows, and returns all.
fn await_more(c: &Cluster) -> Result<Rows> {
    let wanted = acknowledged(c)?.len() + 10;
    until(
        "more inserts",
        TIMEOUT,
        || Ok(Some(acknowledged(c)?).filter(|rows| rows.len() >= wanted)),
    )
}

fn stored(c: &Cluster) -> Result<Rows> {
    Ok(numbers(&sql(c, "shop", "SELECT n FROM orders")?))
}

fn has_all(c: &Cluster, rows: &Rows) -> Result<()> {
    let lost = rows - &stored(c)?;
    ensure!(lost.is_empty(), "of {} acknowledged rows, these are lost: {lost:?}", rows.len());
    Ok(())
}
