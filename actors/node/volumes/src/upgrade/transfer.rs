//! Takes the rows from the old server to the new one while the service is stopped, and shows that all
//! have arrived.

use super::new_copy::{NewCopy, check_room};
use super::server::{PrivateServer, Version};
use super::shell::{Shell, failed_step};
use super::{Upgrade, check, failure};
use crate::moves::MoveProgress;
use jaco_model::Fault;
use jaco_postgres::upgrade::commands;
use jaco_postgres::upgrade::survey::{Survey, difference_of_rows};
use tokio::time::Instant;

/// A load begins with roles and schemas, whose rate would promise hours.
const RATE_KNOWN_AFTER_SECONDS: u64 = 15;

/// `earlier` is the survey from before the stop.
pub(super) async fn run(
    upgrade: &Upgrade<'_>,
    old: &Version<'_>,
    new: &Version<'_>,
    copy: &NewCopy,
    earlier: &Survey,
) -> Result<(), Fault> {
    let source = old.start(upgrade, &copy.old_owner, &earlier.server.superuser).await?;
    let filled = fill(upgrade, &source.shell, old, new, copy).await;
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
) -> Result<PrivateServer, Fault> {
    let survey = source.survey(old.major).await?;
    check(&survey, upgrade.work)?;
    let (target, ()) = tokio::try_join!(
        copy.start_server(upgrade, new, &survey),
        check_room(upgrade, old, new, &survey.server)
    )?;
    let databases = &survey.server.databases;
    let loaded = async {
        tokio::try_join!(
            load(&target.shell, &survey.server.superuser),
            source.row_counts(databases)
        )
    };
    let ((), old_rows) = tokio::select! {
        loaded = loaded => loaded?,
        never = show_progress(upgrade, &target.shell, survey.server.size) => match never {},
    };
    if let Some(difference) = survey.server.difference_to(&target.shell.server(new.major).await?) {
        return Err(failure(difference));
    }
    let (new_rows, _) = tokio::try_join!(
        target.shell.row_counts(databases),
        target.shell.run("ANALYZE", commands::analyze())
    )?;
    if let Some(difference) = difference_of_rows(&old_rows, &new_rows) {
        return Err(failure(difference));
    }
    Ok(target)
}

async fn load(target: &Shell, superuser: &str) -> Result<(), Fault> {
    let completed = target.attempt(commands::load(superuser), &[]).await?;
    if completed.code == 0 && completed.output == commands::LOADED {
        return Ok(());
    }
    let step = if completed.code == 0 { "the dump" } else { "the load of the dump" };
    let hint = "JACO repairs no SQL; correct the cause in the old server, and apply again";
    Err(failed_step(step, &completed).with("hint", hint))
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
