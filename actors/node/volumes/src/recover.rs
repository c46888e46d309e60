//! Cleans up after a daemon that was killed: its agents, and the `after` hooks that it owed.

use crate::backup::{frequent, pay_owed_hooks};
use crate::volumes::Volumes;
use crate::{moves, standbys};
use jaco_agents::engine_fault;
use jaco_model::Fault;
use jaco_runtime::ScratchVolume;

pub(crate) async fn run(volumes: &Volumes) -> Result<(), Fault> {
    if matches!(volumes.directory.try_exists(), Ok(false)) {
        return Ok(());
    }
    let engine = volumes.engine().await?;
    let removed = engine.remove_other_agents(Some(volumes.agents.files().owner())).await;
    volumes.agents.files().remove_others();
    pay_owed_hooks(volumes).await;
    let mut needed = frequent::cache_owners(volumes, &volumes.state());
    needed.extend(volumes.state().data_groups.keys().map(ToString::to_string));
    let is_needed = |owner: &str| {
        needed.contains(owner)
            || ScratchVolume::is_in_use(owner)
            || moves::is_open_owner(&volumes.state(), owner)
            || owner.starts_with(standbys::OWNER_PREFIX)
    };
    let pruned = engine.retain_work_volumes(is_needed).await;
    if let Err(fault) = removed.and(pruned) {
        if volumes.driver()?.engine().is_none() {
            return Err(jaco_runtime::engine_unavailable());
        }
        // A container that the engine cannot remove must not block all backups.
        tracing::warn!(fault = %engine_fault(fault), "cannot clean up after a volume agent");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn only_a_missing_directory_leaves_nothing_to_clean_up() {
        let directory = tempfile::tempdir().unwrap();
        let volumes = samples::volumes(directory.path());
        assert_eq!(run(&volumes).now_or_never(), Some(Ok(())));

        std::os::unix::fs::symlink(&*volumes.directory, &*volumes.directory).unwrap();
        assert_eq!(run(&volumes).now_or_never(), None, "it waits for the engine");
    }
}
