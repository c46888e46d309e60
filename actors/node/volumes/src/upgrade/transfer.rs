//! Takes all from the old server to the new one while the service is stopped, and shows that it has arrived.

use super::load::Load;
use super::new_copy::{NewCopy, check_room};
use super::server::{PrivateServer, Version};
use super::shell::Shell;
use super::{Upgrade, check, failure, refusal};
use crate::moves::MoveProgress;
use jaco_model::Fault;
use jaco_postgres::upgrade::commands::{self, Side};
use jaco_postgres::upgrade::dump::Contents;
use jaco_postgres::upgrade::login::Login;
use jaco_postgres::upgrade::survey::difference_of_rows;
use tokio::time::Instant;

/// A load begins with roles and schemas, whose rate would promise hours.
const RATE_KNOWN_AFTER_SECONDS: u64 = 15;

/// `superuser` and `libraries` are those of the server that ran before the stop.
pub(super) async fn run(
    upgrade: &Upgrade<'_>,
    old: &Version<'_>,
    new: &Version<'_>,
    copy: &NewCopy,
    superuser: &str,
    libraries: &[String],
) -> Result<(), Fault> {
    let source = old.start(upgrade, &copy.old_owner, superuser, libraries).await?;
    let filled = fill(upgrade, &source.shell, old, new, copy, libraries).await;
    let finish = async {
        filled?.shut_down().await?;
        copy.seal(new).await
    };
    // After a failure, the service starts on the old data as soon as this server has left it.
    let (finished, left) = tokio::join!(finish, source.shut_down());
    finished.and(left)
}

/// Returns the new server once it has all that the `source` has.
async fn fill(
    upgrade: &Upgrade<'_>,
    source: &Shell,
    old: &Version<'_>,
    new: &Version<'_>,
    copy: &NewCopy,
    libraries: &[String],
) -> Result<PrivateServer, Fault> {
    let survey = source.survey(old.major).await?;
    check(&survey, upgrade.work)?;
    let (target, ()) = tokio::try_join!(
        copy.start_server(upgrade, new, &survey, libraries),
        check_room(upgrade, old, new, &survey.server)
    )?;
    let server = &survey.server;
    let databases = &server.databases;
    let dumping = target.shell.with_login(&Login::private(Side::Old, &server.superuser));
    let load = Load { source: &dumping, target: &target.shell, server, contents: Contents::All };
    let loaded = async {
        load.begin().await?;
        tokio::select! {
            loaded = load.finish() => loaded,
            never = show_progress(upgrade, &target.shell, server.size) => match never {},
        }
    };
    let ((), old_catalog, old_rows) =
        tokio::try_join!(loaded, source.catalog(databases), source.row_counts(databases))?;
    let (new_server, new_catalog, new_rows, _) = tokio::try_join!(
        target.shell.server(new.major),
        target.shell.catalog(databases),
        target.shell.row_counts(databases),
        target.shell.run("ANALYZE", commands::analyze())
    )?;
    old_catalog.check_carried_to(&new_catalog).map_err(refusal)?;
    let difference = server.difference_to(&new_server);
    if let Some(difference) = difference.or_else(|| difference_of_rows(&old_rows, &new_rows)) {
        return Err(failure(difference));
    }
    Ok(target)
}

/// Publishes the size of the new databases. The upgrade does not depend on that.
async fn show_progress(upgrade: &Upgrade<'_>, target: &Shell, total_bytes: u64) -> ! {
    let started_at = Instant::now();
    let mut first_size = None;
    if let Ok(client) = target.watch_size().await {
        while let Some((_, bytes)) = client.read().await {
            let text = String::from_utf8_lossy(&bytes);
            let Some(done_bytes) = text.lines().rev().find_map(|line| line.parse::<u64>().ok())
            else {
                continue;
            };
            let added = done_bytes.saturating_sub(*first_size.get_or_insert(done_bytes));
            let seconds = started_at.elapsed().as_secs();
            let bytes_per_second =
                if seconds < RATE_KNOWN_AFTER_SECONDS { 0 } else { added / seconds };
            let progress = MoveProgress { pass: 1, done_bytes, total_bytes, bytes_per_second };
            upgrade.volumes.moves.set_progress(upgrade.operation.id, Some(progress));
        }
    }
    std::future::pending().await
}
