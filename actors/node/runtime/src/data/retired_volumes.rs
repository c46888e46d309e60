//! The volumes into which the files of a retired deployment are set aside (ADR 0136).
//!
//! Such a volume has only the cluster's label and one of its own, so no search for a deployment's
//! volumes finds it. The latter has all that is needed to create the original again.

use crate::engine::Engine;
use bollard::models::Volume;
use jaco_model::retired_deployment::SetAsideVolume;
use jaco_runtime_core::{EngineFault, Label, VolumePlan, prune_guard};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::Path;

/// Its value is a [`Description`] in JSON.
const RETIRED_LABEL: &str = "jaco.retired";

#[derive(Serialize, Deserialize)]
struct Description {
    volume: SetAsideVolume,
    /// Those of the original.
    labels: BTreeMap<String, String>,
    options: BTreeMap<String, String>,
}

impl Description {
    /// Returns true if the files were never in the volume, which only keeps their options.
    fn has_device(&self) -> bool {
        self.options.contains_key("device")
    }
}

/// Two volumes that exist, of which one is to get the files of the other.
#[derive(Debug)]
pub struct VolumeTransfer {
    pub from: String,
    pub to: String,
    /// The directory that has both. It is `None` if the files are on a device, and stay there.
    pub directory: Option<String>,
}

impl Engine {
    /// Lists the volumes that any cluster has set aside on this host.
    pub async fn set_aside_volumes(&self) -> Result<Vec<SetAsideVolume>, EngineFault> {
        let all = self.local_volumes().await?;
        Ok(all.iter().filter_map(description_of).map(|described| described.volume).collect())
    }

    /// Lists those of them whose removal frees space.
    pub async fn set_aside_volumes_with_files(&self) -> Result<Vec<SetAsideVolume>, EngineFault> {
        Ok(with_files(&self.local_volumes().await?))
    }

    /// Lists the anonymous volumes of a deployment that no restore has made.
    pub async fn anonymous_volumes_of(
        &self,
        cluster_id: &str,
        deployment: &str,
    ) -> Result<Vec<String>, EngineFault> {
        let mut volumes = self.local_volumes().await?;
        volumes.retain(|volume| {
            let label = |label: Label| volume.labels.get(label.key()).map(String::as_str);
            label(Label::ClusterId) == Some(cluster_id)
                && label(Label::Deployment) == Some(deployment)
                && label(Label::Service).is_some()
                && label(Label::Volume).is_none()
                && label(Label::CopyOf).is_none()
        });
        Ok(volumes.into_iter().map(|volume| volume.name).collect())
    }

    /// Creates the volume for the files of `source`. Returns `None` if there is no such source.
    pub async fn prepare_set_aside(
        &self,
        cluster_id: &str,
        source: &str,
        volume: SetAsideVolume,
    ) -> Result<Option<VolumeTransfer>, EngineFault> {
        let Some(found) = self.find_volume(source).await? else { return Ok(None) };
        let location = volume.location();
        let mut labels = BTreeMap::from_iter(found.labels.clone());
        // It returns under the plain name, as an original.
        labels.remove(Label::CopyOf.key());
        let options = BTreeMap::from_iter(found.options.clone());
        let description = Description { volume, labels, options };
        let text = serde_json::to_string(&description).expect("a description is JSON");
        let labels = [Label::ClusterId.entry(cluster_id), (RETIRED_LABEL.to_owned(), text)];
        self.create_unless_present(&location, prune_guard(), labels.into()).await?;
        transfer(&found, location, &description).map(Some)
    }

    /// Creates the original of a volume that is set aside. Returns `None` if that is gone.
    pub async fn prepare_return(
        &self,
        volume: &SetAsideVolume,
    ) -> Result<Option<VolumeTransfer>, EngineFault> {
        let Some(found) = self.find_volume(&volume.location()).await? else { return Ok(None) };
        let Some(description) = description_of(&found) else { return Ok(None) };
        let options = if description.options.is_empty() {
            prune_guard()
        } else {
            description.options.clone()
        };
        self.create_unless_present(&volume.name, options, description.labels.clone()).await?;
        transfer(&found, volume.name.clone(), &description).map(Some)
    }

    async fn create_unless_present(
        &self,
        name: &str,
        driver_opts: BTreeMap<String, String>,
        labels: BTreeMap<String, String>,
    ) -> Result<(), EngineFault> {
        let plan = VolumePlan {
            name: name.to_owned(),
            external: false,
            holds_data: false,
            driver: "local".to_owned(),
            driver_opts,
            labels,
        };
        self.create_missing(&[plan]).await
    }
}

fn with_files(volumes: &[Volume]) -> Vec<SetAsideVolume> {
    let described = volumes.iter().filter_map(description_of);
    described.filter(|own| !own.has_device()).map(|own| own.volume).collect()
}

/// A manifest can give its own volume any label, but no such name.
fn description_of(volume: &Volume) -> Option<Description> {
    let description: Description = serde_json::from_str(volume.labels.get(RETIRED_LABEL)?).ok()?;
    (description.volume.location() == volume.name).then_some(description)
}

fn transfer(
    from: &Volume,
    to: String,
    description: &Description,
) -> Result<VolumeTransfer, EngineFault> {
    if description.has_device() {
        return Ok(VolumeTransfer { from: from.name.clone(), to, directory: None });
    }
    let own_directory = Path::new(&from.mountpoint).parent();
    let directory = own_directory.filter(|path| path.ends_with(&from.name)).and_then(Path::parent);
    let Some(directory) = directory else {
        let reason = format!("volume {} has its files in {}", from.name, from.mountpoint);
        return Err(EngineFault { op: "rename volume", reason, retry: false });
    };
    Ok(VolumeTransfer {
        from: from.name.clone(),
        to,
        directory: Some(directory.display().to_string()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::WallMs;
    use jaco_model::local_backup::Incarnation;
    use jaco_model::retired_deployment::RetiredKey;

    fn set_aside(name: &str, options: BTreeMap<String, String>) -> Volume {
        let key = RetiredKey { deployment: "shop".into(), incarnation: Incarnation(1) };
        let volume = SetAsideVolume { key, name: name.to_owned(), expires_at: WallMs(1) };
        let location = volume.location();
        let description = Description { volume, labels: BTreeMap::new(), options };
        let label = (RETIRED_LABEL.to_owned(), serde_json::to_string(&description).unwrap());
        Volume { name: location, labels: [label].into(), ..Volume::default() }
    }

    #[test]
    fn the_removal_of_a_volume_on_a_device_frees_no_space() {
        let device = [("device".to_owned(), "/dev/sdb1".to_owned())];
        let volumes = [set_aside("media", device.into()), set_aside("data", prune_guard())];
        assert_eq!(Vec::from_iter(with_files(&volumes).into_iter().map(|own| own.name)), ["data"]);
    }
}
