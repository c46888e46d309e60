//! Upgrades that succeed, with the images, users and mounts that projects have.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::fs::MetadataExt;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use jaco_it::data::upgrades::{Shop, TIMEOUT, has_words};
use jaco_it::{Cluster, Run, list, probe};
use jaco_lab::applications::StockPostgres::{
    Pgvector16, Pgvector18, SelfUpgrading18, V13, V13Alpine, V18, V18Alpine,
};
use jaco_lab::{GitServer, until_true};
use serde_json::json;

use crate::cases::{expect, last_error, with_cases};
use crate::trial::{Phase, Trial, is_cleaned_up, is_unchanged, roles};

/// Leaves a table for each version in which the init scripts have run.
const INIT_SCRIPT: &str = r#"psql --command="CREATE TABLE initialized_by_$PG_MAJOR ()""#;

/// Puts files into the data directory that are not PostgreSQL's own.
const FOREIGN_FILES: &str = r#"
    cd "$PGDATA"
    mkdir conf.d
    echo "include_dir = 'conf.d'" >>postgresql.conf
    echo "temp_buffers = 17MB" >conf.d/tuning.conf
    echo early >server.key
    chmod 600 server.key
    chown -R postgres conf.d server.key"#;

#[test]
fn each_layout_is_upgraded_with_all_that_it_has() -> Result<()> {
    let images = [V13, V13Alpine, V18, V18Alpine, Pgvector16, Pgvector18, SelfUpgrading18];
    with_cases("upgrade-layouts", 1, &images, |cases| {
        let git = cases.cluster.start_git_server()?;
        cases.cluster.healthy(&[0])?;
        cases.run_alone("from Alpine to Debian", "alpine", from_alpine_to_debian);
        cases.run_alone("pgvector", "vectors", pgvector);
        cases.run_alone("./pgdata, from Debian to Alpine", "path", project_path);
        cases.run_alone("a hardened service with its own PGDATA", "hardened", hardened_service);
        cases.run_alone("a way back without the old copy", "backup", way_back_by_backup);
        cases.run_alone("an image that upgrades its own data", "auto", self_upgrading_image);
        cases.run_alone("a rollout that fails after the switch", "failing", failing_rollout);
        cases.run_alone("a follow", "followed", |c, shop| follow(c, shop, &git));
        Ok(())
    })
}

fn from_alpine_to_debian(c: &Cluster, shop: &mut Shop) -> Result<()> {
    shop.write(c, "init.sh", INIT_SCRIPT)?;
    shop.db()["volumes"] = json!([null, "./init.sh:/docker-entrypoint-initdb.d/init.sh:ro"]);
    shop.db()["environment"]["POSTGRES_USER"] = json!("Shop Owner");
    shop.open(c, V13Alpine)?;
    shop.sql(c, "CREATE ROLE app LOGIN PASSWORD 'secret'")?;
    shop.sql(c, "ALTER SYSTEM SET work_mem = '13MB'")?;
    shop.shell(c, FOREIGN_FILES, "")?;
    expect("the old owner", &shop.shell(c, r#"stat -c %u "$PGDATA/server.key""#, "")?, "70")?;

    shop.set_image(V18);
    let trial = Trial::hold(c, shop, Phase::Stopping)?;
    shop.shell(c, r#"echo late >>"$PGDATA/server.key""#, "")?;
    trial.release()?;
    let ended = trial.await_end(c)?;
    ensure!(ended["phase"] == "succeeded", "{ended:#}");
    shop.jaco(c, &["wait", shop.name])?.exits(0)?;
    shop.check(c, 18)?;
    has_its_files_and_settings(c, shop)?;
    has_its_logins(c, shop)?;
    is_cleaned_up(c)?;
    expect("the copies", &roles(c, shop.name)?.join(" "), "primary retired")
}

fn has_its_files_and_settings(c: &Cluster, shop: &Shop) -> Result<()> {
    let key = shop.shell(c, r#"cd "$PGDATA"; stat -c '%u %a' server.key; cat server.key"#, "")?;
    expect("the foreign file", &key, "999 600\nearly\nlate")?;
    let strangers = shop.shell(c, r#"find "$PGDATA" ! -user postgres"#, "")?;
    expect("the files of other owners", &strangers, "")?;
    for (what, query, expected) in [
        ("the value of ALTER SYSTEM", "SHOW work_mem", "13MB"),
        ("the value of an included file", "SHOW temp_buffers", "17MB"),
        ("fsync", "SHOW fsync", "on"),
        ("the locale", "SELECT DISTINCT datcollate FROM pg_database", "en_US.utf8"),
        ("the superusers", "SELECT oid, rolname FROM pg_roles WHERE rolsuper", "10|Shop Owner"),
        ("the statistics", "SELECT count(*) FROM pg_stats WHERE tablename = 'orders'", "2"),
        (
            "the runs of the init script",
            "SELECT tablename FROM pg_tables WHERE tablename LIKE 'initialized%'",
            "initialized_by_13",
        ),
    ] {
        expect(what, &shop.sql(c, query)?, expected)?;
    }
    Ok(())
}

/// The passwords are MD5 hashes, and from version 15 on a new `public` gives nobody `CREATE`.
fn has_its_logins(c: &Cluster, shop: &Shop) -> Result<()> {
    let address = shop.server(c)?.1.address;
    let run_as = |login: &str, statement: &str| {
        let script = format!(r#"psql -w "host={address} dbname=shop {login}" -c "$1""#);
        shop.shell(c, &script, statement)
    };
    expect(
        "a hash",
        &shop.sql(c, "SELECT left(passwd, 3) FROM pg_shadow WHERE usename = 'app'")?,
        "md5",
    )?;
    run_as("user='Shop Owner' password=example", "SELECT").context("the superuser's password")?;
    run_as("user=app password=secret", "SELECT").context("an MD5 password")?;
    run_as("user=app password=secret", "CREATE TABLE carts ()").context("CREATE on public")?;
    ensure!(run_as("user=app password=wrong", "SELECT").is_err(), "a wrong password is accepted");
    Ok(())
}

/// The database also has another encoding and locale than the image's.
fn project_path(c: &Cluster, shop: &mut Shop) -> Result<()> {
    shop.source = "./pgdata";
    shop.compose["volumes"] = json!({});
    shop.db()["environment"]["POSTGRES_INITDB_ARGS"] = json!("--encoding=LATIN1 --locale=C");
    shop.open(c, V13)?;
    shop.db()["image"] = json!(V18Alpine.tag());
    shop.refuses(c, &["apply"], &["./pgdata:/var/lib/postgresql"])?;
    shop.upgrade(c, V18Alpine)?;
    let query = "SELECT DISTINCT pg_encoding_to_char(encoding), datcollate FROM pg_database";
    expect("the encodings and locales", &shop.sql(c, query)?, "LATIN1|C")?;
    let data = shop.directory(c).join("pgdata");
    let owner = fs::metadata(data.join("18/docker/PG_VERSION")).context("the new data")?.uid();
    ensure!(owner == 70, "the owner is {owner}");

    shop.restore_data(c).context("the way back")?;
    shop.check(c, 13)?;
    expect("./pgdata/PG_VERSION", fs::read_to_string(data.join("PG_VERSION"))?.trim(), "13")
}

/// The mount stays as it is, and so the volume of the new image is an anonymous one.
fn hardened_service(c: &Cluster, shop: &mut Shop) -> Result<()> {
    shop.write(c, "password", "example")?;
    shop.compose["secrets"] = json!({ "password": { "file": "./password" } });
    let db = shop.db();
    db["user"] = json!("postgres");
    db["read_only"] = json!(true);
    db["cap_drop"] = json!(["ALL"]);
    db["tmpfs"] = json!(["/tmp", "/run/postgresql"]);
    db["secrets"] = json!(["password"]);
    db["environment"] = json!({
        "PGDATA": "/var/lib/postgresql/data/pgdata",
        "POSTGRES_DB": "shop",
        "POSTGRES_PASSWORD_FILE": "/run/secrets/password",
    });
    shop.open(c, V13)?;
    shop.db()["image"] = json!(V18.tag());
    upgrade_and_wait(c, shop)?;
    shop.check(c, 18)?;
    shop.restore_data(c).context("the way back")?;
    shop.check(c, 13)
}

/// `jaco wait` begins during the load, and must outlast the change of the revision.
fn upgrade_and_wait(c: &Cluster, shop: &mut Shop) -> Result<()> {
    let trial = Trial::hold(c, shop, Phase::Finishing)?;
    let mut wait = c.node(0).command(&["wait", shop.name]);
    let mut wait = wait.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    let mut progress = BufReader::new(wait.stderr.take().context("no stderr")?);
    let mut text = String::new();
    progress.read_line(&mut text)?;
    trial.release()?;
    progress.read_to_string(&mut text)?;
    ensure!(wait.wait()?.success(), "the wait has failed: {text}");
    expect("the version after the wait", &shop.sql(c, "SHOW server_version_num")?[..2], "18")
}

fn way_back_by_backup(c: &Cluster, shop: &mut Shop) -> Result<()> {
    c.node(0).add_target("local", c.node(0))?;
    shop.db()["x-jaco"] = json!({ "backup": { "to": "local", "schedule": "0 3 29 2 *" } });
    shop.open(c, V13)?;
    let backup = c.node(0).ok(&["volume", "backup", "backup/db"])?;
    let backup = backup["backup"]["id"].as_str().context("no id")?;
    shop.upgrade(c, V18)?;
    // A backup follows the upgrade by itself, and would refuse the restore while it runs.
    until_true("the second backup", TIMEOUT, || {
        Ok(list(&c.node(0).ok(&["volume", "backups", "backup/db"])?["backups"])?.len() > 1)
    })?;
    let query = "SELECT current_setting('server_version_num')::int / 10000, count(*) FROM orders";
    let run = [
        "run",
        "-T",
        "--at",
        backup,
        "backup/db",
        "psql",
        "-qtAU",
        "postgres",
        "-c",
        query,
        "shop",
    ];
    let found = shop.jaco(c, &run)?.exits(0)?.stdout;
    expect("the old backup", found.trim(), &format!("13|{}", shop.n_rows))?;
    c.node(0).ok(&["--yes", "volume", "rm", "jaco_backup_postgres", "--copy", "0"])?;
    shop.refuses(c, &["rollback", "--restore-data"], &["jaco volume restore backup/db --at"])?;
    let restore = shop.jaco(c, &["--yes", "volume", "restore", "backup/db", "--at", backup])?;
    shop.jaco(c, &["--yes", "rollback", "backup", "--to", "1"])?
        .exits(0)
        .context(restore.stderr.clone())?;
    shop.check(c, 13)?;
    has_words(last_error(&restore), &["jaco rollback backup --to 1"])
}

fn pgvector(c: &Cluster, shop: &mut Shop) -> Result<()> {
    let nearest =
        "SET enable_seqscan = off; SELECT n FROM items ORDER BY place <-> '[7,7]' LIMIT 1";
    let statements = "
        CREATE EXTENSION vector;
        CREATE TABLE items AS SELECT n, ARRAY[n, n]::vector(2) place FROM generate_series(1, 200) n;
        CREATE INDEX ON items USING hnsw (place vector_l2_ops)";
    shop.open(c, Pgvector16)?;
    shop.sql(c, statements)?;
    // With these, the index would be built in more shared memory than a container has.
    shop.sql(c, "ALTER TABLE items SET (parallel_workers = 2)")?;
    shop.sql(c, "ALTER SYSTEM SET maintenance_work_mem = '256MB'")?;
    shop.set_image(V18);
    shop.refuses(c, &["apply", "--upgrade-data"], &["extension", "vector (in shop)"])
        .context("an image without the extension")?;
    is_unchanged(c, shop, 16)?;
    shop.set_image(Pgvector18);
    shop.refuses(c, &["apply"], &["--upgrade-data"])?;
    shop.upgrade(c, Pgvector18)?;
    expect("the nearest item", &shop.sql(c, nearest)?, "7")
}

fn self_upgrading_image(c: &Cluster, shop: &mut Shop) -> Result<()> {
    shop.open(c, V13)?;
    shop.set_image(SelfUpgrading18);
    let run = shop.apply(c, &[])?.exits(0)?;
    shop.check(c, 18)?;
    expect("the copies", &roles(c, shop.name)?.join(" "), "primary")?;
    has_words(&format!("{}{}", run.stdout, run.stderr), &["notice", "its data is of 13"])
        .context("the notice")
}

/// A rollback would start version 13 on the new data, or drop what was written since.
fn failing_rollout(c: &Cluster, shop: &mut Shop) -> Result<()> {
    shop.compose["services"]["web"] = probe(json!({ "depends_on": ["db"] }));
    shop.open(c, V13)?;
    shop.compose["services"]["web"]["entrypoint"] = json!(["/missing"]);
    shop.set_image(V18);
    let run = shop.apply(c, &["--upgrade-data"])?;
    ensure!(run.code != Some(0), "the rollout has succeeded: {run:?}");
    shop.check(c, 18)?;
    let history = c.node(0).api().get(&format!("/v1/deployments/{}/history", shop.name))?;
    ensure!(list(&history)?.len() == 2, "there is a further revision: {history:#}");
    has_words(&format!("{}{}", run.stdout, run.stderr), &["paused"])?;

    shop.compose["services"]["web"] = probe(json!({ "depends_on": ["db"] }));
    shop.apply(c, &[])?.exits(0).context("the corrected apply")?;
    shop.check(c, 18)
}

fn follow(c: &Cluster, shop: &mut Shop, git: &GitServer) -> Result<()> {
    let checkout = git.create("ops")?;
    let push = |shop: &Shop| {
        checkout.write("compose.yaml", shop.compose.to_string())?;
        checkout.publish("a change")
    };
    shop.open(c, V13)?;
    push(shop)?;
    let password_file = git.password_file().display().to_string();
    let mut add = c.node(0).command(&[
        "--yes",
        "follow",
        "add",
        "--scope",
        "deploy",
        "--user",
        GitServer::USER,
    ]);
    add.args(["--password-file", &password_file]).current_dir(checkout.path());
    Run::of(&mut add)?.exits(0)?;

    shop.set_image(V18);
    let commit = push(shop)?;
    shop.refuses(c, &["follow", "resume", shop.name], &["follow approve", "--upgrade-data"])?;
    let approve = ["follow", "approve", shop.name, &commit[..7]];
    shop.refuses(c, &approve, &["--upgrade-data"]).context("an approval without the flag")?;
    let approve = [&["--yes"], &approve[..], &["--upgrade-data"]].concat();
    shop.sql(c, "ALTER SYSTEM SET vacuum_defer_cleanup_age = 10")?;
    shop.refuses(c, &approve[1..], &["vacuum_defer_cleanup_age"])
        .context("an upgrade that fails")?;
    shop.sql(c, "ALTER SYSTEM RESET vacuum_defer_cleanup_age")?;
    shop.check(c, 13)?;
    shop.refuses(c, &["follow", "resume", shop.name], &["--upgrade-data"])
        .context("a second attempt needs its own approval")?;
    shop.jaco(c, &approve)?.exits(0)?;
    shop.check(c, 18)
}
