//! An upgrade carries more than the rows: owners, rights and settings, the root of the volume, and the
//! libraries that the schema needs.

use std::collections::BTreeSet;
use std::env;

use anyhow::{Context, Result, ensure};
use jaco_it::Cluster;
use jaco_it::data::upgrades::Shop;
use jaco_lab::applications::StockPostgres::{self, V13, V18};
use serde_json::json;

use crate::cases::{expect, with_cases};

/// The last one has another locale than the server.
const DATABASES: [&str; 4] = ["postgres", "template1", "shop", "the archive"];

/// `json` is a keyword only in the new version.
const ROLES: &str = r#"
    CREATE ROLE app LOGIN PASSWORD 'secret';
    CREATE ROLE reader;
    CREATE ROLE "Night Shift" IN ROLE reader;
    CREATE ROLE json"#;

#[test]
fn an_upgrade_carries_owners_rights_settings_and_libraries() -> Result<()> {
    with_cases("upgrade-carried", 1, &[V13, V18], |cases| {
        cases.cluster.healthy(&[0])?;
        cases.run_alone("random owners, rights and settings", "seeded", seeded_catalog);
        cases.run_alone("a volume that others share", "shared", shared_volume);
        cases.run_alone("libraries that an entrypoint preloads", "preloading", preloaded_libraries);
        cases.run_alone("an extension whose new version differs", "maps", changed_extension);
        Ok(())
    })
}

fn seeded_catalog(c: &Cluster, shop: &mut Shop) -> Result<()> {
    let seed: u32 = env::var("SEED").map_or(Ok(1), |seed| seed.parse()).context("SEED")?;
    shop.open(c, V13)?;
    shop.sql(c, ROLES)?;
    shop.sql(c, r#"CREATE DATABASE "the archive" TEMPLATE template0 LC_COLLATE 'C'"#)?;
    in_each_database(c, shop, &format!("\\set seed {seed}\n{}", include_str!("seed.sql")))?;
    let before = in_each_database(c, shop, include_str!("oracle.sql"))?;
    ensure!(before.len() > 3000, "the oracle has only {} lines", before.len());

    shop.upgrade(c, V18)?;
    let after = in_each_database(c, shop, include_str!("oracle.sql"))?;
    let lost = Vec::from_iter(before.difference(&after).take(10));
    let added = Vec::from_iter(after.difference(&before).take(10));
    ensure!(before == after, "with SEED={seed}, {lost:#?} became {added:#?}");
    Ok(())
}

/// Runs SQL in each database, and returns the lines that it prints there.
fn in_each_database(c: &Cluster, shop: &Shop, sql: &str) -> Result<BTreeSet<String>> {
    let mut lines = BTreeSet::new();
    for database in DATABASES {
        let script = format!(
            r#"printf '%s\n' "$1" | psql -qtA -v ON_ERROR_STOP=1 -U postgres -d '{database}'"#
        );
        let output = shop.shell(c, &script, sql)?;
        lines.extend(output.lines().map(|line| format!("{database}: {line}")));
    }
    Ok(lines)
}

/// The data is two levels below the root of its volume. The image's own `VOLUME` stays unused.
fn shared_volume(c: &Cluster, shop: &mut Shop) -> Result<()> {
    let share = "cd /data; chown 1000:2000 . sql; chmod 3775 .; chmod 771 sql";
    let describe = "stat -c '%n %u:%g %a' /data /data/sql";
    shop.db()["environment"]["PGDATA"] = json!("/data/sql/pg");
    shop.db()["volumes"] = json!([null, "postgres:/data"]);
    shop.compose["volumes"]["unused"] = json!({});
    shop.source = "unused";
    shop.open(c, V13)?;
    shop.shell(c, share, "")?;
    shop.db()["image"] = json!(V18.tag());
    shop.apply(c, &["--upgrade-data"])?.exits(0)?;
    shop.check(c, 18)?;
    let expected = "/data 1000:2000 3775\n/data/sql 1000:2000 771";
    expect("the directories", &shop.shell(c, describe, "")?, expected)
}

/// As in Immich's image, only a file that the entrypoint writes has the setting, and the new image lacks
/// one of the old libraries. The view cannot be refreshed without the other.
fn preloaded_libraries(c: &Cluster, shop: &mut Shop) -> Result<()> {
    let entrypoint = |libraries: &str| {
        let script = format!(
            r#"cp /usr/lib/postgresql/*/lib/amcheck.so /tmp/retired.so
            echo "include '$$PGDATA/postgresql.conf'" >/tmp/image.conf
            echo "shared_preload_libraries = '{libraries}'" >>/tmp/image.conf
            exec /lab/entrypoint.sh postgres -c config_file=/tmp/image.conf"#
        );
        json!(["sh", "-c", script])
    };
    let statements = "
        CREATE EXTENSION pg_stat_statements;
        CREATE MATERIALIZED VIEW calls AS SELECT count(*) >= 0 AS is_known FROM pg_stat_statements";
    shop.db()["entrypoint"] = entrypoint("/tmp/retired.so, pg_stat_statements");
    shop.open(c, V13)?;
    shop.sql(c, statements)?;
    shop.db()["entrypoint"] = entrypoint("pg_stat_statements");
    shop.upgrade(c, V18)?;
    expect("the view", &shop.sql(c, "TABLE calls")?, "t")
}

/// From 3.1 to 3.6, PostGIS has dropped constraints of its tables, and has opened one of its schemas to
/// all roles. Neither may refuse the upgrade, whereas a user's index on such a table would be lost.
fn changed_extension(c: &Cluster, shop: &mut Shop) -> Result<()> {
    mount_extension(c, shop, V13, "CREATE TABLE zones (n int CHECK (n > 0));")?;
    shop.open(c, V13)?;
    shop.sql(c, "CREATE EXTENSION maps")?;
    shop.sql(c, "CREATE INDEX by_number ON geo.zones (n)")?;

    let script = "CREATE TABLE zones (n int); GRANT USAGE ON SCHEMA geo TO PUBLIC;";
    mount_extension(c, shop, V18, script)?;
    shop.set_image(V18);
    shop.refuses(c, &["apply", "--upgrade-data"], &["index geo.by_number in the database shop"])?;
    shop.sql(c, "DROP INDEX geo.by_number")?;
    shop.upgrade(c, V18)?;
    let is_open = shop.sql(c, "SELECT has_schema_privilege('public', 'geo', 'USAGE')")?;
    expect("the right to use the schema", &is_open, "f")
}

/// Gives the server of an image the extension `maps`, in a version with this script.
fn mount_extension(c: &Cluster, shop: &mut Shop, image: StockPostgres, script: &str) -> Result<()> {
    let major = image.major();
    let control = format!("default_version = '{major}'\nschema = geo\n");
    let mut mounts = vec![json!(null)];
    for (name, text) in [("maps.control", &*control), (&format!("maps--{major}.sql"), script)] {
        shop.write(c, name, text)?;
        mounts
            .push(json!(format!("./{name}:/usr/lib/postgresql/{major}/share/extension/{name}:ro")));
    }
    shop.db()["volumes"] = json!(mounts);
    Ok(())
}
