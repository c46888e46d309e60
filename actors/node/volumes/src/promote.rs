//! Confirms that this node can switch to other copies, so that the services stop only for copies that
//! are still there. It changes nothing, except that it makes a standby one whole point.

use crate::copies::{self, HostDirectory, recorded_copy, replaced_anonymous, takeover};
use crate::purpose::Purpose;
use crate::standbys::{self, work};
use crate::volumes::Volumes;
use futures_util::future::join_all;
use jaco_model::command::DataReport;
use jaco_model::entity::{DataOperation, VolumeCopy};
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::Engine;
use jaco_volumes_core::should_retry_promotion;
use std::time::Duration;
use tokio::time::sleep;

const RETRY_DELAY: Duration = Duration::from_secs(2);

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
        let (settled, fingerprint, ()) = tokio::join!(
            standbys::settle_for_promotion(volumes, &state, operation),
            takeover::fingerprint_for_promotion(volumes, operation, &promoted),
            start_markers(volumes, &engine, operation, &promoted),
        );
        let (data_as_of, log_as_of) = settled?;
        return Ok(DataReport::Settled {
            operation: operation.id,
            data_as_of,
            log_as_of,
            fingerprint,
            silence: volumes.standbys.silence(&state, operation),
            anonymous,
        });
    }
    let keys = Vec::from_iter(promoted.iter().map(|copy| &copy.key));
    work::close_before_promotion(volumes, &keys).await?;
    Ok(DataReport::Filled { operation: operation.id, anonymous })
}

/// Starts the agents that mark the copies after a switch in sync, because the services wait for
/// those marks. One that fails to start is started again then.
async fn start_markers(
    volumes: &Volumes,
    engine: &Engine,
    operation: &DataOperation,
    promoted: &[&VolumeCopy],
) {
    if volumes.state().record_of_promotion(operation).is_none() {
        return;
    }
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
