//! The volumes of copies: their creation, and the check of their markers before they are mounted.
//!
//! A marker outranks the state, which an old cluster backup or a long absence may have set back.

use crate::data::fstab::lacks_its_disk;
use crate::data::host_paths::look_up;
use crate::engine::Engine;
use crate::error::{fault, is_not_found};
use bollard::models::MountPoint;
use bollard::query_parameters::ListVolumesOptionsBuilder;
use jaco_model::entity::{Marker, Role, VolumeCopy};
use jaco_model::{ErrorCode, Fault};
use jaco_runtime_core::{EngineFault, Label, copy_plan};
use jaco_state::State;
use std::collections::{BTreeSet, HashMap};
use std::io::ErrorKind;
use std::path::Path;

/// The daemon's unit has its own directories here, so it cannot see those of the host.
const PRIVATE_DIRECTORIES: [&str; 2] = ["/tmp", "/var/tmp"];

impl Engine {
    /// Creates the empty volume of a copy, with the labels, the driver and the options that the
    /// current revision gives the original.
    ///
    /// # Errors
    /// Fails if the name is taken: the volume may have data that the state does not record.
    pub async fn create_copy(&self, state: &State, copy: &VolumeCopy) -> Result<(), Fault> {
        let name = copy.location();
        let failed = |reason: &str| {
            Fault::new(ErrorCode::RestoreFailed, format!("cannot create volume {name}: {reason}"))
        };
        let plan = copy_plan(state, copy);
        let plan = plan.ok_or_else(|| failed("the deployment no longer has such a volume"))?;
        if plan.driver_opts.contains_key("device") {
            let hint = "write the backup to a file with `--output`, and unpack it on the device";
            return Err(failed("it would share the device of the volume in use").with("hint", hint));
        }
        match self.query_client().inspect_volume(&name).await {
            Ok(_) => Err(failed("it exists on its node")),
            Err(error) if is_not_found(&error) => {
                self.create_volume(&plan).await.map_err(|fault| Fault {
                    code: fault.code_or(ErrorCode::RestoreFailed),
                    ..failed(&fault.reason)
                })
            }
            Err(error) => Err(failed(&fault("inspect volume", &error).reason)),
        }
    }

    /// Fails if one of the volumes has a marker that is not `primary`, or a copy that has taken its
    /// place. A new cluster, or one from an old backup, has no record of that copy.
    pub async fn require_primaries(&self, names: BTreeSet<String>) -> Result<(), EngineFault> {
        if names.is_empty() {
            return Ok(());
        }
        let filters =
            HashMap::from([("driver", vec!["local"]), ("label", vec![Label::CopyOf.key()])]);
        let options = ListVolumesOptionsBuilder::new().filters(&filters).build();
        let listed = self.query_client().list_volumes(Some(options)).await;
        let listed = listed.map_err(|error| fault("list volumes", &error))?;
        for copy in listed.volumes.unwrap_or_default() {
            if let Some(original) = copy.labels.get(Label::CopyOf.key())
                && names.contains(original)
            {
                require_not_replaced(original, &copy.name, &copy.mountpoint).await?;
            }
        }
        for name in &names {
            match self.query_client().inspect_volume(name).await {
                Ok(found) => require_primary(name, &found.mountpoint).await?,
                Err(error) if is_not_found(&error) => {}
                Err(error) => return Err(fault("inspect volume", &error)),
            }
        }
        Ok(())
    }
}

/// Like [`Engine::require_primaries`], for the mounts of a container.
pub(crate) async fn require_primary_mounts(mounts: &[MountPoint]) -> Result<(), EngineFault> {
    for mount in mounts {
        if let (Some(name), Some(directory)) = (&mount.name, &mount.source) {
            require_primary(name, directory).await?;
        }
    }
    Ok(())
}

/// Fails if a host directory or its disk is missing. The container would get an empty one.
pub(crate) async fn require_directories(paths: &[String]) -> Result<(), EngineFault> {
    for path in paths {
        let is_private =
            PRIVATE_DIRECTORIES.iter().any(|private| Path::new(path).starts_with(private));
        if !is_private {
            require_directory(path).await?;
        }
    }
    Ok(())
}

async fn require_directory(path: &str) -> Result<(), EngineFault> {
    let refusal = |reason| Err(EngineFault { op: EngineFault::NOT_PRIMARY, reason, retry: true });
    // A daemon without its capabilities cannot tell, and still runs services.
    if !tokio::fs::try_exists(path).await.unwrap_or(true) {
        return refusal(format!(
            "{path} is missing on this node, although it had data; mount its disk, restore a \
             backup, or start empty with `mkdir -p {path}` there"
        ));
    }
    if look_up(path, lacks_its_disk).await == Some(true) {
        return refusal(format!(
            "{path} is not mounted on this node, although it had data; mount its disk, or start \
             empty by removing its line from /etc/fstab there"
        ));
    }
    Ok(())
}

async fn require_not_replaced(name: &str, copy: &str, directory: &str) -> Result<(), EngineFault> {
    let reason = match marked_role(directory).await {
        Ok(Some(Role::Primary)) => format!(
            "a restore or move that this cluster has no record of has replaced volume {name} by \
             {copy}; to go on with that data, give the volume `name: {copy}`; `docker volume rm \
             {copy}` gives it up"
        ),
        Ok(_) => return Ok(()),
        Err(error) => format!(
            "cannot read the role of volume {copy}, which may have replaced {name}: {error}; \
             remove that file if {name} has the current data"
        ),
    };
    Err(EngineFault { op: EngineFault::NOT_PRIMARY, reason, retry: true })
}

async fn require_primary(name: &str, directory: &str) -> Result<(), EngineFault> {
    let reason = match marked_role(directory).await {
        Ok(None | Some(Role::Primary)) => return Ok(()),
        Ok(Some(role)) => format!(
            "volume {name} is marked as a {} copy, so it does not have the current data; \
             `docker volume rm {name}` gives it up",
            role.as_str()
        ),
        Err(error) => format!("cannot read the role of volume {name}: {error}"),
    };
    Err(EngineFault { op: EngineFault::NOT_PRIMARY, reason, retry: true })
}

async fn marked_role(directory: &str) -> Result<Option<Role>, String> {
    Ok(read_marker(directory).await?.map(|marker| marker.role))
}

/// Reads the marker beside the directory of a volume.
pub(crate) async fn read_marker(directory: &str) -> Result<Option<Marker>, String> {
    let directory = Path::new(directory);
    if !directory.ends_with("_data") {
        return Ok(None);
    }
    let file = directory.with_file_name(Marker::FILE);
    let marker = match tokio::fs::read(&file).await {
        Ok(bytes) => serde_json::from_slice::<Marker>(&bytes).map_err(|error| error.to_string()),
        // An original has no marker, and a daemon without its capabilities still runs services.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => {
            return Ok(None);
        }
        Err(error) => Err(error.to_string()),
    };
    marker.map(Some).map_err(|error| format!("{}: {error}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_missing_directory_is_named_with_the_ways_out() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("pg").display().to_string();
        let fault = require_directory(&path).await.unwrap_err();
        assert!(fault.retry && fault.reason.contains(&format!("mkdir -p {path}")));
        std::fs::create_dir(&path).unwrap();
        require_directory(&path).await.unwrap();
    }

    #[tokio::test]
    async fn a_directory_that_the_daemon_cannot_see_is_not_required() {
        for (parent, is_required) in [("/tmp", false), ("/var/tmp", false), ("/tmpfs", true)] {
            let paths = [format!("{parent}/jaco-missing/pg")];
            assert_eq!(require_directories(&paths).await.is_err(), is_required, "{parent}");
        }
    }

    #[tokio::test]
    async fn only_an_unmarked_or_primary_volume_may_be_mounted() {
        let volume = tempfile::tempdir().unwrap();
        let data = volume.path().join("_data").display().to_string();
        require_primary("db", &data).await.unwrap();
        for (marker, refusal) in [
            (r#"{"role":"primary","epoch":1}"#, None),
            (r#"{"role":"retired","epoch":1}"#, Some("marked as a retired copy")),
            (r#"{"role":"filling","epoch":0}"#, Some("marked as a filling copy")),
            (r#"{"role":"of a later release","epoch":1}"#, Some("cannot read the role")),
            ("", Some("cannot read the role")),
        ] {
            std::fs::write(volume.path().join(Marker::FILE), marker).unwrap();
            let successor = require_not_replaced("db", "db.c1", &data).await;
            let has_other_role = refusal.is_some_and(|text| text.starts_with("marked as"));
            assert_eq!(successor.is_ok(), has_other_role, "{marker}");
            match (require_primary("db", &data).await, refusal) {
                (Ok(()), None) => {}
                (Err(fault), Some(text)) => assert!(fault.reason.contains(text), "{fault:?}"),
                other => panic!("{marker}: {other:?}"),
            }
        }
    }

    #[tokio::test]
    async fn a_copy_with_an_unreadable_marker_may_have_replaced_its_original() {
        let volume = tempfile::tempdir().unwrap();
        let data = volume.path().join("_data").display().to_string();
        require_not_replaced("db", "db.c1", &data).await.unwrap();
        std::fs::create_dir(volume.path().join(Marker::FILE)).unwrap();
        assert!(require_not_replaced("db", "db.c1", &data).await.unwrap_err().retry);
    }
}
