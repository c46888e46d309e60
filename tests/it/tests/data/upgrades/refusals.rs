//! Upgrades that would lose something are refused before the stop. Those that fail later leave the
//! old version running with all rows.

use anyhow::{Context, Result, ensure};
use jaco_it::Cluster;
use jaco_it::data::upgrades::{Shop, TIMEOUT, has_words};
use jaco_lab::applications::StockPostgres::{Debian15, V13, V18};
use jaco_lab::{ContainerProcess, SmallDisk, until_true};
use serde_json::json;

use crate::cases::with_cases;
use crate::trial::{Phase, Trial, is_unchanged};

const UPGRADE: [&str; 2] = ["apply", "--upgrade-data"];

/// Room for the images, and for a few copies of the database.
const DISK_BYTES: u64 = 1_500_000_000;

/// Enough for Docker to start a container, but not for the database.
const LITTLE_ROOM_BYTES: u64 = 25_000_000;

/// Something in the old server that the new one would lack, or would not start with.
struct Obstacle {
    name: &'static str,
    create: &'static [&'static str],
    remove: &'static [&'static str],
    /// Words of the refusal.
    words: &'static [&'static str],
}

const OBSTACLES: [Obstacle; 13] = [
    Obstacle {
        name: "a closed database",
        create: &["CREATE DATABASE attic ALLOW_CONNECTIONS false"],
        remove: &["DROP DATABASE attic"],
        words: &["attic"],
    },
    Obstacle {
        name: "a prepared transaction",
        create: &["BEGIN; CREATE TABLE pending (); PREPARE TRANSACTION 'payment'"],
        remove: &["ROLLBACK PREPARED 'payment'"],
        words: &["prepared"],
    },
    Obstacle {
        name: "a permanent slot",
        create: &["SELECT pg_create_physical_replication_slot('reports')"],
        remove: &["SELECT pg_drop_replication_slot('reports')"],
        words: &["slot"],
    },
    Obstacle {
        name: "a subscription",
        create: &["CREATE SUBSCRIPTION prices CONNECTION 'dbname=shop' PUBLICATION prices \
                   WITH (connect = false, slot_name = NONE)"],
        remove: &["DROP SUBSCRIPTION prices"],
        words: &["subscription"],
    },
    Obstacle {
        name: "a tablespace",
        create: &[
            "COPY (SELECT WHERE false) TO PROGRAM 'mkdir /tmp/fast'",
            "CREATE TABLESPACE fast LOCATION '/tmp/fast'",
        ],
        remove: &["DROP TABLESPACE fast"],
        words: &["tablespace"],
    },
    // conda-forge lacks TimescaleDB, so another extension takes its name.
    Obstacle {
        name: "TimescaleDB",
        create: &[
            "CREATE EXTENSION pg_trgm",
            "UPDATE pg_extension SET extname = 'timescaledb' WHERE extname = 'pg_trgm'",
        ],
        remove: &["DROP EXTENSION timescaledb"],
        words: &["TimescaleDB"],
    },
    Obstacle {
        name: "a removed setting",
        create: &["ALTER SYSTEM SET vacuum_defer_cleanup_age = 10"],
        remove: &["ALTER SYSTEM RESET vacuum_defer_cleanup_age"],
        words: &["vacuum_defer_cleanup_age"],
    },
    Obstacle {
        name: "in the trial, a removed setting of a database",
        create: &["ALTER DATABASE postgres SET operator_precedence_warning = on"],
        remove: &["ALTER DATABASE postgres RESET ALL"],
        words: &["the database postgres", "operator_precedence_warning", "RESET"],
    },
    Obstacle {
        name: "in the trial, a materialized view that relies on search_path",
        create: &[
            "CREATE FUNCTION share(bigint) RETURNS bigint LANGUAGE plpgsql \
             AS 'BEGIN RETURN $1 / (SELECT count(*) FROM orders); END'",
            "CREATE MATERIALIZED VIEW shares AS SELECT share(n) FROM orders WHERE n < 9",
        ],
        remove: &["DROP FUNCTION share CASCADE"],
        words: &["the database shop", "public.shares", "SET search_path"],
    },
    Obstacle {
        name: "in the trial, an index that relies on search_path",
        create: &[
            "CREATE FUNCTION trimmed(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT trim($1)'",
            "CREATE FUNCTION label(text) RETURNS text IMMUTABLE LANGUAGE plpgsql \
             AS 'BEGIN RETURN trimmed($1); END'",
            "CREATE INDEX ON orders (label(note))",
        ],
        remove: &["DROP FUNCTION label, trimmed CASCADE"],
        words: &["trimmed(text) does not exist", "SET search_path"],
    },
    Obstacle {
        name: "in the trial, a removed option of an access rule",
        create: &["COPY (SELECT 'hostssl all all all md5 clientcert=1') \
                   TO PROGRAM 'cat >>pg_hba.conf'"],
        remove: &["COPY (SELECT WHERE false) TO PROGRAM 'sed -i /clientcert=1/d pg_hba.conf'"],
        words: &["clientcert", "pg_hba.conf"],
    },
    Obstacle {
        name: "in the trial, a function that a dump omits",
        create: &["CREATE FUNCTION pg_catalog.answer() RETURNS int LANGUAGE sql AS 'SELECT 42'"],
        remove: &["DROP FUNCTION pg_catalog.answer"],
        words: &["function pg_catalog.answer() in the database shop"],
    },
    Obstacle {
        name: "in the trial, a rule on the view of an extension",
        create: &[
            "CREATE EXTENSION pg_stat_statements",
            "CREATE RULE quiet AS ON INSERT TO pg_stat_statements DO INSTEAD NOTHING",
        ],
        remove: &["DROP EXTENSION pg_stat_statements"],
        words: &["rule quiet on public.pg_stat_statements in the database shop"],
    },
];

#[test]
fn an_upgrade_that_cannot_succeed_leaves_all_rows_on_the_old_version() -> Result<()> {
    with_cases("upgrade-refusals", 1, &[], |cases| {
        let c = &*cases.cluster;
        let disk = c.node(0).host().small_engine_disk(DISK_BYTES)?;
        [V13, Debian15, V18].iter().try_for_each(|image| image.import(c.lab()))?;
        c.healthy(&[0])?;
        let shop = &mut Shop::new("shop");
        shop.db()["command"] = json!(["-c", "max_prepared_transactions=1"]);
        shop.open(c, V13)?;
        shop.set_image(V18);
        for obstacle in &OBSTACLES {
            cases.run(obstacle.name, shop, |c, shop| obstacle.is_refused(c, shop));
        }
        cases.run("a replica", shop, |c, shop| replica(c, shop));
        cases.run("a removed argument", shop, |c, shop| removed_argument(c, shop));
        cases.run("a slot that is made during the upgrade", shop, |c, shop| late_slot(c, shop));
        cases.run("a load that fails at a late row", shop, |c, shop| failing_load(c, shop));
        cases.run("a right that the load adds", shop, |c, shop| changed_right(c, shop));
        cases.run("a cut pipe", shop, |c, shop| cut_pipe(c, shop));
        cases.run("a cancel", shop, |c, shop| cancel(c, shop));
        cases.run_alone("in the trial, a newer security release", "debian", column_versions);
        cases.run("too little room", shop, |c, shop| little_room(c, shop, &disk));
        cases.run("the upgrade after all", shop, |c, shop| {
            shop.sql(c, "DROP TABLE IF EXISTS gate")?;
            shop.upgrade(c, V18)
        });
        Ok(())
    })
}

impl Obstacle {
    fn is_refused(&self, c: &Cluster, shop: &Shop) -> Result<()> {
        let run_all = |statements: &[&str]| {
            statements.iter().try_for_each(|statement| shop.sql(c, statement).map(drop))
        };
        run_all(self.create)?;
        let refused = shop.refuses(c, &UPGRADE, self.words);
        refused.and(run_all(self.remove))?;
        is_unchanged(c, shop, 13)
    }
}

/// The replica is a session of the replication protocol.
fn replica(c: &Cluster, shop: &Shop) -> Result<()> {
    let script = "sleep 4591 | psql 'user=postgres replication=true application_name=reports'";
    let (node, server) = shop.server(c)?;
    node.host().run_docker(&["exec", "--detach", &server.id, "sh", "-c", script])?;
    until_true("the replica", TIMEOUT, || {
        Ok(shop.sql(c, "SELECT count(*) FROM pg_stat_replication")? == "1")
    })?;
    let refused = shop.refuses(c, &UPGRADE, &["replica"]);
    node.host().container_processes("4591").iter().for_each(ContainerProcess::kill);
    refused?;
    is_unchanged(c, shop, 13)
}

fn removed_argument(c: &Cluster, shop: &Shop) -> Result<()> {
    let mut shop = shop.clone();
    shop.db()["command"] = json!(["postgres", "-c", "stats_temp_directory=/tmp"]);
    shop.refuses(c, &UPGRADE, &["stats_temp_directory"])?;
    is_unchanged(c, &shop, 13)
}

fn late_slot(c: &Cluster, shop: &mut Shop) -> Result<()> {
    let trial = Trial::hold(c, shop, Phase::Filling)?;
    shop.sql(c, "SELECT pg_create_physical_replication_slot('late')")?;
    trial.release()?;
    let error = trial.await_failure(c)?;
    is_unchanged(c, shop, 13)?;
    shop.sql(c, "SELECT pg_drop_replication_slot('late')")?;
    has_words(&error, &["slot"])
}

/// The trial passes, because its sample lacks the row for which the function fails.
fn failing_load(c: &Cluster, shop: &Shop) -> Result<()> {
    let statements = "
        CREATE FUNCTION tidy(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT lower($1)';
        CREATE FUNCTION sort_key(text) RETURNS text IMMUTABLE LANGUAGE plpgsql
            AS 'BEGIN IF $1 = md5(''1000'') THEN RETURN tidy($1); END IF; RETURN $1; END';
        CREATE INDEX ON orders (sort_key(note))";
    shop.sql(c, statements)?;
    let run = shop.apply(c, &["--upgrade-data"])?.exits(1)?;
    is_unchanged(c, shop, 13)?;
    shop.sql(c, "DROP FUNCTION sort_key CASCADE")?;
    has_words(&run.stderr, &["tidy(text) does not exist", "PostgreSQL 13"])
}

/// Only the comparison after the stop can notice it, because a late row causes it in the new server.
fn changed_right(c: &Cluster, shop: &Shop) -> Result<()> {
    let statements = "
        CREATE FUNCTION publish() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
            IF current_setting('server_version_num')::int >= 180000 THEN
                GRANT SELECT ON public.orders TO PUBLIC;
            END IF;
            RETURN true;
        END $$;
        CREATE TABLE late (n int CHECK (n <> 459 OR publish()));
        INSERT INTO late SELECT generate_series(1, 500)";
    shop.sql(c, statements)?;
    let run = shop.apply(c, &["--upgrade-data"])?.exits(1)?;
    is_unchanged(c, shop, 13)?;
    shop.sql(c, "DROP TABLE late")?;
    has_words(&run.stderr, &["the rights of the table public.orders in the database shop"])
}

/// `psql` takes the end of its input for the end of the table, and exits with 0.
fn cut_pipe(c: &Cluster, shop: &mut Shop) -> Result<()> {
    let trial = Trial::hold(c, shop, Phase::Finishing)?;
    let dumps = trial.host.container_processes("--create");
    dumps.iter().for_each(ContainerProcess::kill);
    trial.release()?;
    ensure!(!dumps.is_empty(), "no pg_dump has run");
    trial.await_failure(c)?;
    is_unchanged(c, shop, 13)
}

fn cancel(c: &Cluster, shop: &mut Shop) -> Result<()> {
    let trial = Trial::hold(c, shop, Phase::Finishing)?;
    let mut other = shop.clone();
    other.set_image(V13);
    other.db()["environment"]["TZ"] = json!("UTC");
    let other_apply = other.apply(c, &[])?;
    shop.jaco(c, &["--yes", "volume", "restore", "shop/db", "--cancel"])?.exits(0)?;
    let ended = trial.await_end(c)?;
    ensure!(ended["phase"] != "succeeded", "{ended:#}");
    is_unchanged(c, shop, 13)?;
    has_words(&other_apply.exits(1).context("another apply")?.stderr, &["upgrade"])
}

/// The security releases since November 2026 give each column an option that earlier releases reject.
/// Debian and conda-forge get those releases at different times.
fn column_versions(c: &Cluster, shop: &mut Shop) -> Result<()> {
    shop.open(c, Debian15)?;
    let query = "SELECT count(*) > 0 FROM pg_attribute WHERE attoptions::text LIKE '%pg_attver%'";
    let is_stored = shop.sql(c, query)? == "t";
    let program = "/usr/lib/postgresql/18/bin/postgres";
    let search = ["run", "--rm", "--network=none", V18.tag(), "grep", "-q", "pg_attver", program];
    let is_known = c.node(0).host().docker(search).output()?.status.success();
    if is_known || !is_stored {
        println!("the two releases agree about pg_attver");
        return shop.upgrade(c, V18);
    }
    shop.set_image(V18);
    shop.refuses(c, &UPGRADE, &["the database shop", "pg_attver", "newest minor version"])?;
    is_unchanged(c, shop, 15)
}

fn little_room(c: &Cluster, shop: &Shop, disk: &SmallDisk) -> Result<()> {
    disk.fill_but(LITTLE_ROOM_BYTES)?;
    let refused = shop.refuses(c, &["-o", "json", "apply", "--upgrade-data"], &["no_space"]);
    disk.free()?;
    refused?;
    c.healthy(&[0])?;
    is_unchanged(c, shop, 13)
}
