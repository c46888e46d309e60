//! The rows and the client of a [`Shop`], whose PostgreSQL has a stock image.

use std::time::Duration;

use anyhow::Result;
use jaco_it::Cluster;
use jaco_it::data::upgrades::Shop;
use jaco_lab::Host;
use jaco_lab::ledger::Writer;

/// With its indexes, a row takes about 380 bytes.
const ROWS_PER_MEGABYTE: u64 = 2_650;

const COMMIT_INTERVAL: Duration = Duration::from_millis(50);

/// The tables that a [`Writer`] needs, and the one that gives the database its size.
pub(super) const SCHEMA: &str = "
    CREATE TABLE accounts AS SELECT 1 AS id;
    CREATE TABLE entries (n bigint, account int);
    CREATE TABLE articles (id bigint PRIMARY KEY, digest text UNIQUE, body text)";

/// Opens a session in the service's container on the engine `$1`.
const SESSION: &str = r#"
export DOCKER_HOST="$1"
id=$(docker ps --quiet --filter label=jaco.service=db --filter label=jaco.replica_id)
[ -n "$id" ] || exec sleep 0.1
exec docker exec --interactive "$id" psql -qtA --username=postgres --set=ON_ERROR_STOP=1 shop
"#;

pub(super) fn fill(c: &Cluster, shop: &Shop, megabytes: u64) -> Result<()> {
    let body = "encode(sha512(int8send(id)), 'base64') || repeat('tea ', 30)";
    let ids = format!("generate_series(1, {}) id", megabytes * ROWS_PER_MEGABYTE);
    shop.sql(c, &format!("INSERT INTO articles SELECT id, md5(id::text), {body} FROM {ids}"))?;
    // Parallel workers would need more shared memory than a container has.
    shop.sql(c, "VACUUM (FREEZE, ANALYZE, PARALLEL 0)")?;
    eprintln!("the database has {} MB", shop.sql(c, "SELECT pg_database_size('shop') / 1000000")?);
    Ok(())
}

/// Starts a client that commits 20 times a second, and waits for its first commits.
pub(super) fn start_writer(host: &Host) -> Result<Writer> {
    let writer = Writer::through(SESSION, &[host.docker_host()], COMMIT_INTERVAL)?;
    writer.await_more()?;
    Ok(writer)
}
