//! The places of volumes as an agent mounts them, and the volumes for its work files.

use super::{AgentPlan, AgentSource, refusal};
use crate::data::copies::read_marker;
use crate::data::host_paths::real_path;
use crate::engine::Engine;
use crate::error::{fault, is_not_found};
use bollard::models::Volume;
use bollard::query_parameters::ListVolumesOptionsBuilder;
use jaco_model::data::ImageLayout;
use jaco_model::entity::{ImagePin, Marker};
use jaco_runtime_core::{EngineFault, VolumePlan};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The engine sets the labels of a mount only on a volume that it creates for that mount.
pub(super) const INVENTED_LABEL: &str = "jaco.invented";
/// The label of a work volume. Its value is the owner: a data group, a move or a standby.
const WORK_LABEL: &str = "jaco.work_of";

/// The place of a volume's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeLayout {
    /// They are in [`VolumeLayout::FILES`] below this directory, which goes with the volume.
    Below(String),
    /// Only a mount of the volume reaches them, as with a device or another driver.
    Mounted,
}

impl VolumeLayout {
    pub const FILES: &str = "_data";
}

impl Engine {
    /// Returns `None` if the volume does not exist.
    pub async fn volume_layout(&self, name: &str) -> Result<Option<VolumeLayout>, EngineFault> {
        let Some(volume) = self.find_volume(name).await? else { return Ok(None) };
        let is_plain = volume.driver == "local" && !volume.options.contains_key("device");
        if !is_plain {
            return Ok(Some(VolumeLayout::Mounted));
        }
        let above = volume.mountpoint.strip_suffix(VolumeLayout::FILES);
        let Some(above) = above.and_then(|path| path.strip_suffix('/')) else {
            return Ok(Some(VolumeLayout::Mounted));
        };
        // Some users replace `_data` with a link to another disk, and the agent follows no link.
        let expected = real_path(above).await?;
        let expected = expected.map(|real| format!("{real}/{}", VolumeLayout::FILES));
        if real_path(&volume.mountpoint).await? != expected {
            return Ok(Some(VolumeLayout::Mounted));
        }
        Ok(Some(VolumeLayout::Below(above.to_owned())))
    }

    /// Returns `None` for a volume that has no marker, or does not exist.
    pub async fn volume_marker(&self, name: &str) -> Result<Option<Marker>, EngineFault> {
        let Some(volume) = self.find_volume(name).await? else { return Ok(None) };
        let marker = read_marker(&volume.mountpoint).await;
        marker.map_err(|reason| EngineFault { op: "read marker", reason, retry: true })
    }

    /// Returns the paths at which an image declares volumes, or `None` if the engine lacks it.
    pub async fn image_volumes(
        &self,
        image: &ImagePin,
    ) -> Result<Option<BTreeSet<String>>, EngineFault> {
        self.volumes_of_image(&image.exact_name()).await
    }

    /// Like [`Engine::image_volumes`], for the engine's name of an image.
    pub(super) async fn volumes_of_image(
        &self,
        name: &str,
    ) -> Result<Option<BTreeSet<String>>, EngineFault> {
        let found = self.inspect_pinned(name).await;
        let failed = |reason| EngineFault { op: "inspect image", reason, retry: true };
        Ok(found.map_err(|fault| failed(fault.message))?.map(|(_, image)| {
            let paths = ImageLayout::of_config(&image["Config"]).volumes;
            let paths = paths.iter().map(|path| path.trim_end_matches('/').to_owned());
            paths.filter(|path| !path.is_empty()).collect()
        }))
    }

    /// Returns the directory in which the engine creates local volumes.
    pub async fn volumes_directory(&self) -> Result<String, EngineFault> {
        let info = self.query_client().info().await.map_err(|error| fault("info", &error))?;
        Ok(format!("{}/volumes", info.docker_root_dir.unwrap_or_default()))
    }

    /// Creates the volume for the work files of `owner` unless it exists. Returns its name.
    pub async fn ensure_work_volume(
        &self,
        owner: &str,
        driver_opts: BTreeMap<String, String>,
    ) -> Result<String, EngineFault> {
        let plan = VolumePlan {
            name: work_volume(owner),
            external: false,
            holds_data: false,
            driver: "local".to_owned(),
            driver_opts,
            labels: [(WORK_LABEL.to_owned(), owner.to_owned())].into(),
        };
        self.create_volume(&plan).await?;
        Ok(plan.name)
    }

    /// Removes the work volume of `owner`, if it exists.
    pub async fn remove_work_volume(&self, owner: &str) -> Result<(), EngineFault> {
        self.remove_volume(&work_volume(owner)).await
    }

    /// Removes the work volumes of the owners that need none.
    pub async fn retain_work_volumes(
        &self,
        is_needed: impl Fn(&str) -> bool,
    ) -> Result<(), EngineFault> {
        let filters = HashMap::from([("label", vec![WORK_LABEL])]);
        let options = ListVolumesOptionsBuilder::new().filters(&filters).build();
        let listed = self.query_client().list_volumes(Some(options)).await;
        let listed = listed.map_err(|error| fault("list volumes", &error))?;
        for volume in listed.volumes.unwrap_or_default() {
            let is_unused = volume.labels.get(WORK_LABEL).is_some_and(|owner| !is_needed(owner));
            if is_unused && volume.name.starts_with("jaco-work-") {
                self.remove_volume(&volume.name).await?;
            }
        }
        Ok(())
    }

    /// Undoes the creation of an agent for which the engine has created a missing volume. A backup
    /// of that volume would be empty, and a service would start on it.
    pub(super) async fn reject_invented_volumes(
        &self,
        plan: &AgentPlan,
    ) -> Result<(), EngineFault> {
        for mount in &plan.mounts {
            let AgentSource::Volume(name) = &mount.source else { continue };
            let found = self.find_volume(name).await?;
            if found.is_some_and(|volume| volume.labels.contains_key(INVENTED_LABEL)) {
                self.remove_agent(&plan.name).await?;
                self.remove_volume(name).await?;
                return Err(refusal(format!("volume {name} has just been removed")));
            }
        }
        Ok(())
    }

    pub(crate) async fn find_volume(&self, name: &str) -> Result<Option<Volume>, EngineFault> {
        match self.query_client().inspect_volume(name).await {
            Err(error) if is_not_found(&error) => Ok(None),
            found => found.map(Some).map_err(|error| fault("inspect volume", &error)),
        }
    }
}

fn work_volume(owner: &str) -> String {
    format!("jaco-work-{}", &blake3::hash(owner.as_bytes()).to_hex()[..16])
}
