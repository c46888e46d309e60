//! Confirms that this node can switch to other copies, so that the services stop only for copies that
//! are still there. It changes nothing, except that it makes a standby one whole point.

use crate::copies::{self, HostDirectory, recorded_copy, replaced_anonymous, takeover};
use crate::purpose::Purpose;
use crate::standbys::{self, work};
use crate::volumes::Volumes;
use futures_util::future::{Either, join, join_all, select};
use jaco_model::command::DataReport;
use jaco_model::entity::{DataOperation, VolumeCopy};
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::Engine;
use jaco_volumes_core::should_retry_promotion;
use std::pin::pin;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const RETRY_DELAY: Duration = Duration::from_secs(2);

/// The longest time for which a standby that is ready waits for its fingerprint.
const FINGERPRINT_GRACE: Duration = Duration::from_secs(10);

/// Returns the report that lets the services stop.
pub(crate) async fn confirm(
    volumes: &Volumes,
    operation: &DataOperation,
) -> Result<DataReport, Fault> {
    let mut n_failures = 0;
    loop {
        match attempt(volumes, operation).await {
            Err(fault) if should_retry_promotion(operation, &fault, n_failures) => {
                tracing::info!(id = operation.id, %fault, "a promotion is tried again");
            }
            result => return result,
        }
        n_failures += 1;
        sleep(RETRY_DELAY).await;
    }
}

async fn attempt(volumes: &Volumes, operation: &DataOperation) -> Result<DataReport, Fault> {
    let engine = volumes.engine().await?;
    let state = volumes.state();
    let mut promoted = Vec::new();
    for key in operation.incoming() {
        let copy = recorded_copy(&state, key)?;
        if !copies::exists(&engine, copy).await? {
            return Err(gone(&volumes.host(), copy));
        }
        if copy.is_directory() {
            let directory = HostDirectory::find(&engine, &key.name).await?;
            directory.check_replaceable(&engine, &state, key, Purpose::Promotion).await?;
        }
        promoted.push(copy);
    }
    copies::check_alone(&engine, &state, operation).await?;
    let anonymous = replaced_anonymous(&engine, &promoted).await?;
    if operation.takes_standby() {
        let preparation = join(
            standbys::settle_for_promotion(volumes, &state, operation),
            start_markers(volumes, &engine, operation, &promoted),
        );
        let fingerprint = takeover::fingerprint_for_promotion(volumes, operation, &promoted);
        let ((settled, ()), fingerprint) = with_fingerprint(preparation, fingerprint).await;
        let (data_as_of, wal_as_of) = settled?;
        return Ok(DataReport::Settled {
            operation: operation.id,
            data_as_of,
            wal_as_of,
            fingerprint,
            silence: volumes.standbys.silence(&state, operation),
            anonymous,
        });
    }
    let keys = Vec::from_iter(promoted.iter().map(|copy| &copy.key));
    let markers = copies::start_markers_of_replacements(volumes, &engine, &state, &promoted);
    let (closed, markers) = join(work::close_before_promotion(volumes, &keys), markers).await;
    closed?;
    volumes.moves.set_markers(operation.id, markers);
    Ok(DataReport::Filled { operation: operation.id, anonymous })
}

/// Runs both at once, and gives up a late fingerprint, which only decides the old primary's fate.
async fn with_fingerprint<T>(
    preparation: impl Future<Output = T>,
    fingerprint: impl Future<Output = Option<u64>>,
) -> (T, Option<u64>) {
    match select(pin!(preparation), pin!(fingerprint)).await {
        Either::Left((prepared, fingerprint)) => {
            let found = timeout(FINGERPRINT_GRACE, fingerprint).await.unwrap_or_else(|_| {
                tracing::warn!("a standby is promoted without its fingerprint, which is late");
                None
            });
            (prepared, found)
        }
        Either::Right((found, preparation)) => (preparation.await, found),
    }
}

/// Starts the agents that mark the copies of a standby after the switch, because the services wait
/// for those marks. One that fails to start is started again then.
async fn start_markers(
    volumes: &Volumes,
    engine: &Engine,
    operation: &DataOperation,
    promoted: &[&VolumeCopy],
) {
    let starts = promoted.iter().map(|copy| copies::start_marker(volumes, engine, copy));
    let started = join_all(Vec::from_iter(starts)).await;
    volumes.moves.set_markers(operation.id, started.into_iter().flatten().flatten().collect());
}

fn gone(host: &str, copy: &VolumeCopy) -> Fault {
    let message = format!("{host} no longer has {}", copy.location());
    let hint = format!(
        "`jaco volume restore` brings a backup back, and `jaco volume rm {} --copy {}` forgets the copy",
        copy.key.name, copy.key.number
    );
    Fault::new(ErrorCode::RestoreFailed, message).with("hint", hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test(start_paused = true)]
    async fn a_fingerprint_delays_a_promotion_by_ten_seconds_at_most() {
        let seconds = Duration::from_secs;
        for (length, expected, end) in [(1, Some(7), 60), (65, Some(7), 65), (3_600, None, 70)] {
            let fingerprint = sleep(seconds(length)).map(|()| Some(7));
            let both = with_fingerprint(sleep(seconds(60)), fingerprint);
            assert_eq!(timeout(seconds(end + 1), both).await, Ok(((), expected)), "{length}");
        }
    }
}
