//! Finds the `PGDATA` of a restored service, into which the agent puts a tar of `pg_basebackup`.

use crate::moves::prefetch;
use crate::volumes::Volumes;
use jaco_model::entity::{DataOperation, RestoreWork};
use jaco_model::spec::ContainerSpec;
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::container::DATA_VARIABLE;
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
    let DataOperation { group, node, .. } = operation;
    let Some(revision) = state.current(&group.deployment) else { return Ok(None) };
    // A member may get a tar from before it joined the project's group.
    let owner = work.member.as_ref().unwrap_or(&group.service);
    let Some(service) = revision.spec.services.get(owner) else { return Ok(None) };
    let of_image = async {
        let Some(pin) = revision.images.get(owner) else { return Ok(None) };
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
    };
    choose(work.backup.contents.capture.as_str(), &service.container, of_image).await
}

/// Awaits `of_image` only if the result depends on it, because it may pull the image.
async fn choose(
    capture: &str,
    container: &ContainerSpec,
    of_image: impl Future<Output = Result<Option<String>, Fault>>,
) -> Result<Option<String>, Fault> {
    // A snapshot that restic has rewritten names no capture.
    if !matches!(capture, "tar" | "") {
        return Ok(None);
    }
    if let Some(pgdata) = container.environment.get(DATA_VARIABLE) {
        return Ok(Some(pgdata.clone()));
    }
    of_image.await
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
    use futures_util::FutureExt;

    type Found = Result<Option<String>, Fault>;

    fn chosen(capture: &str, of_service: Option<&str>, of_image: Found) -> Found {
        let mut container = ContainerSpec::default();
        if let Some(pgdata) = of_service {
            container.environment.insert("PGDATA".to_owned(), pgdata.to_owned());
        }
        choose(capture, &container, std::future::ready(of_image)).now_or_never().unwrap()
    }

    fn found(pgdata: &str) -> Found {
        Ok(Some(pgdata.to_owned()))
    }

    fn unreadable() -> Found {
        Err(unreadable_image("postgres:18", "timeout"))
    }

    #[test]
    fn the_pgdata_of_the_service_overrides_that_of_the_image() {
        assert_eq!(chosen("tar", Some("/own"), found("/image")), found("/own"));
        assert_eq!(chosen("tar", None, found("/image")), found("/image"));
        assert_eq!(chosen("tar", None, Ok(None)), Ok(None));
    }

    #[test]
    fn only_a_backup_that_may_have_a_tar_gets_a_pgdata() {
        assert_eq!(chosen("", None, found("/image")), found("/image"));
        for capture in ["pause", "stop", "live"] {
            assert_eq!(chosen(capture, Some("/own"), found("/image")), Ok(None), "{capture}");
        }
    }

    #[test]
    fn an_unreadable_image_fails_only_a_restore_that_needs_its_pgdata() {
        assert_eq!(chosen("tar", None, unreadable()), unreadable());
        assert_eq!(chosen("tar", Some("/own"), unreadable()), found("/own"));
        assert_eq!(chosen("pause", None, unreadable()), Ok(None));
    }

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
