//! Finds the `PGDATA` of a restored service, into which the agent puts a tar of `pg_basebackup`.

use crate::moves::prefetch;
use crate::volumes::Volumes;
use jaco_model::entity::{DataOperation, RestoreWork};
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::PullFault;
use jaco_state::State;
use std::path::{Path, PathBuf};

/// Returns the variable of the group's service, or else of its image, if the backup may have a tar.
pub(super) async fn find(
    volumes: &Volumes,
    state: &State,
    operation: &DataOperation,
    work: &RestoreWork,
) -> Result<Option<String>, Fault> {
    // A snapshot that restic has rewritten names no capture.
    if !matches!(work.backup.contents.capture.as_str(), "tar" | "") {
        return Ok(None);
    }
    let DataOperation { group, node, .. } = operation;
    let Some(revision) = state.current(&group.deployment) else { return Ok(None) };
    let Some(service) = revision.spec.services.get(&group.service) else { return Ok(None) };
    if let Some(pgdata) = service.container.environment.get("PGDATA") {
        return Ok(Some(pgdata.clone()));
    }
    let Some(pin) = revision.images.get(&group.service) else { return Ok(None) };
    let arch = state.nodes.get(node).map_or("", |node| &node.facts.platform.arch);
    let name = pin.for_arch(arch).exact_name();
    let engine = volumes.engine().await?;
    let failed = |fault: PullFault| unreadable_image(&pin.reference, &fault.message);
    if engine.pinned_image(&name).await.map_err(failed)?.is_none() {
        prefetch::images(volumes, state, group, &[service], node).await?;
    }
    let found = engine.pinned_image(&name).await.map_err(failed)?;
    let (_, image) = found.ok_or_else(|| unreadable_image(&pin.reference, "it is gone"))?;
    Ok(image.layout.and_then(|layout| layout.pgdata))
}

/// Returns `pgdata` relative to a part, if that is mounted whole at a `target` above it.
pub(super) fn in_part(pgdata: Option<&str>, target: &str, subpath: &Path) -> Option<PathBuf> {
    let below = Path::new(pgdata?).strip_prefix(target).ok()?;
    if below.as_os_str().is_empty() || !subpath.as_os_str().is_empty() {
        return None;
    }
    Some(below.to_owned())
}

fn unreadable_image(reference: &str, cause: &str) -> Fault {
    Fault::new(ErrorCode::DockerError, format!("cannot inspect the image {reference}: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_directory_below_the_mount_counts() {
        for (pgdata, subpath, expected) in [
            ("/pg/18/docker", "", Some("18/docker")),
            ("/pg/pgdata/", "", Some("pgdata")),
            ("/pg/", "", None),
            ("/pgdata", "", None),
            ("/pg/pgdata", "one", None),
        ] {
            let found = in_part(Some(pgdata), "/pg", Path::new(subpath));
            assert_eq!(found, expected.map(PathBuf::from), "{pgdata}");
        }
    }
}
