//! The notes by which a standby's node confirms no WAL once a promotion has begun (ADR 0100).

use crate::volumes::Volumes;
use jaco_model::Fault;
use jaco_state::State;
use jaco_volumes_core::Fence;

pub(super) async fn store(volumes: &Volumes, fence: Fence, id: u64) -> Result<(), Fault> {
    let note = serde_json::to_vec(&fence).expect("records always serialise");
    volumes.standby_fences.write(&id.to_string(), note).await
}

/// Waits while the standby has a fence. That stays on the disk, because the state of the next daemon
/// may be an earlier one.
pub(super) async fn until_lifted(volumes: &Volumes, id: u64) -> Result<(), Fault> {
    let fence = volumes.standby_fences.read::<Fence>(&id.to_string()).await?;
    let Some(fence) = fence else { return Ok(()) };
    let is_lifted =
        |state: &State| volumes.cluster.me().is_some_and(|me| fence.is_lifted(state, &me, id));
    volumes.until(is_lifted).await;
    Ok(())
}

/// The standby's ledger must be gone. Without a point, no confirmation releases a commit.
pub(super) async fn forget(volumes: &Volumes, id: u64) -> Result<(), Fault> {
    volumes.standby_fences.remove(&id.to_string()).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    #[test]
    fn the_note_of_0_8_keeps_its_form() {
        let stored = serde_json::json!({ "lineage": { "epoch": 1, "id": 0 }, "index": 451 });
        samples::assert_round_trip::<Fence>(&stored);
    }

    #[tokio::test]
    async fn only_an_absent_note_is_no_fence() {
        let directory = tempfile::tempdir().unwrap();
        let volumes = samples::volumes(directory.path());
        samples::damage(&volumes.standby_fences, "1").await;
        until_lifted(&volumes, 1).await.unwrap_err();
        forget(&volumes, 1).await.unwrap();
        until_lifted(&volumes, 1).await.unwrap();
    }
}
