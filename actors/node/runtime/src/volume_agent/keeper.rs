//! The keeper: an idle container that mounts the volumes which a prune would otherwise take.
//!
//! The mounts of a container cannot change, so a keeper is replaced. The old one goes only once the
//! new one runs, and so a full disk delays a change but ends no protection.
//!
//! It has the label of an agent. No check counts it as a writer.

use super::request::{self, AgentMount, AgentPlan, AgentSource};
use super::{AGENT_LABEL, image, is_agent};
use crate::data::host_paths::{PathContent, path_content};
use crate::engine::Engine;
use crate::error::{fault, is_not_found};
use bollard::models::{
    ContainerCreateBody, ContainerSummary, ContainerSummaryStateEnum as Status, MountVolumeOptions,
    MountVolumeOptionsDriverConfig, RestartPolicy, RestartPolicyNameEnum, Volume,
};
use bollard::query_parameters::{CreateContainerOptionsBuilder, ListContainersOptionsBuilder};
use jaco_runtime_core::{EngineFault, Label};
use std::collections::{BTreeSet, HashMap};
use tokio::sync::Mutex;

/// The argument of `jacod` that makes it wait for ever.
pub const KEEPER_VERB: &str = "volume-keeper";

/// The value of [`AGENT_LABEL`] on a keeper.
const OWNER: &str = "keeper";
const OP: &str = "start the volume keeper";
/// The engine ignores the options in the mount of an existing volume. It rejects this unknown one
/// when it would create a volume that has just been removed.
const MUST_EXIST: &str = "jaco.must_exist";

/// Held from the listing of the keepers to the end of their replacement.
static REPLACEMENT: Mutex<()> = Mutex::const_new(());

/// A keeper in the engine. There are two during a replacement.
struct Keeper {
    name: String,
    is_running: bool,
    volumes: BTreeSet<String>,
}

impl Engine {
    /// Has a keeper mount each volume that a prune could take, and that is `recorded` or has this
    /// cluster's label. Without such a volume there is no keeper.
    pub async fn keep_volumes(
        &self,
        cluster_id: &str,
        recorded: &BTreeSet<String>,
    ) -> Result<(), EngineFault> {
        let _one_at_a_time = REPLACEMENT.lock().await;
        let keepers = self.keepers().await?;
        let mut exposed = self.local_volumes().await?;
        exposed.retain(|volume| needs_keeper(volume, cluster_id, recorded, &keepers));
        let wanted = keeper_name(&exposed.iter().map(|volume| volume.name.clone()).collect())?;
        if matches!(&keepers[..], [only] if only.is_running && only.name == wanted) {
            return Ok(());
        }
        let mut volumes = BTreeSet::new();
        for volume in exposed {
            // One volume whose directory was deleted would fail the start for all.
            if path_content(Some(self), &volume.mountpoint).await != Some(PathContent::Missing) {
                volumes.insert(volume.name);
            }
        }
        self.replace_keepers(&keepers, &volumes).await
    }

    /// Takes a volume from the keeper, and then calls `remove` before it can be mounted again.
    pub(crate) async fn release_volume(
        &self,
        name: &str,
        remove: impl Future<Output = Result<(), EngineFault>>,
    ) -> Result<(), EngineFault> {
        let _one_at_a_time = REPLACEMENT.lock().await;
        let keepers = self.keepers().await?;
        let mut volumes: BTreeSet<String> =
            keepers.iter().flat_map(|keeper| keeper.volumes.iter().cloned()).collect();
        if volumes.remove(name) {
            self.replace_keepers(&keepers, &volumes).await?;
        }
        remove.await
    }

    async fn keepers(&self) -> Result<Vec<Keeper>, EngineFault> {
        let filters = HashMap::from([("label", vec![format!("{AGENT_LABEL}={OWNER}")])]);
        let options = ListContainersOptionsBuilder::new().all(true).filters(&filters).build();
        let listed = self.query_client().list_containers(Some(options)).await;
        Ok(listed.map_err(|error| fault("list", &error))?.into_iter().filter_map(keeper).collect())
    }

    async fn replace_keepers(
        &self,
        keepers: &[Keeper],
        volumes: &BTreeSet<String>,
    ) -> Result<(), EngineFault> {
        let name = keeper_name(volumes)?;
        let current = keepers.iter().find(|keeper| keeper.name == name);
        let mut started = Ok(());
        if !volumes.is_empty() && !current.is_some_and(|keeper| keeper.is_running) {
            if current.is_none() {
                self.create_keeper(&name, volumes).await?;
            }
            let result = self.command_client().start_container(&name, None).await;
            started = result.map(drop).map_err(|error| fault(OP, &error));
        }
        for other in keepers.iter().filter(|keeper| keeper.name != name) {
            if started.is_ok() || !other.is_running {
                self.remove_agent(&other.name).await?;
            }
        }
        if current.is_none() && !keepers.is_empty() {
            // After an upgrade, the old keeper has kept its image in use. The next import tries again.
            let _ = self.remove_agent_images(image::name().ok()).await;
        }
        started
    }

    async fn create_keeper(
        &self,
        name: &str,
        volumes: &BTreeSet<String>,
    ) -> Result<(), EngineFault> {
        let docker = self.command_client();
        for volume in volumes {
            // The engine would store the mount's options for a volume that it has yet to look at.
            docker.inspect_volume(volume).await.map_err(|error| fault(OP, &error))?;
        }
        let is_remapped = self.remapped_root().await? != Default::default();
        let image = image::name().map_err(|error| image::unreadable(&error))?;
        let body = body(name, image, volumes, is_remapped);
        let options = CreateContainerOptionsBuilder::new().name(name).build();
        let mut created = docker.create_container(Some(options.clone()), body.clone()).await;
        if created.as_ref().is_err_and(is_not_found) {
            self.import_agent_image(image).await?;
            created = docker.create_container(Some(options), body).await;
        }
        created.map(drop).map_err(|error| fault(OP, &error))
    }
}

/// Returns true for the labels of a keeper.
pub(crate) fn is_keeper(labels: &HashMap<String, String>) -> bool {
    is_agent(labels) && labels.get(AGENT_LABEL).is_some_and(|owner| owner == OWNER)
}

/// Returns true if a prune could take the volume, and JACO keeps it. A volume with options is safe,
/// so no network file system is ever mounted.
fn needs_keeper(
    volume: &Volume,
    cluster_id: &str,
    recorded: &BTreeSet<String>,
    keepers: &[Keeper],
) -> bool {
    let has_our_label = match volume.labels.get(Label::ClusterId.key()) {
        Some(id) if id == cluster_id => true,
        // The data of the host's earlier cluster stays protected until an apply adopts it.
        Some(_) => keepers.iter().any(|keeper| keeper.volumes.contains(&volume.name)),
        None => false,
    };
    volume.options.is_empty() && (has_our_label || recorded.contains(&volume.name))
}

/// Returns a name that differs for each binary and each set of volumes.
fn keeper_name(volumes: &BTreeSet<String>) -> Result<String, EngineFault> {
    let image = image::name().map_err(|error| image::unreadable(&error))?;
    let digest = blake3::hash(format!("{image} {volumes:?}").as_bytes());
    Ok(format!("jaco-keeper-{}", &digest.to_hex()[..12]))
}

fn keeper(container: ContainerSummary) -> Option<Keeper> {
    if !is_keeper(&container.labels?) {
        return None;
    }
    Some(Keeper {
        name: container.names?.first()?.trim_start_matches('/').to_owned(),
        // A paused or restarting container is safe from a prune too.
        is_running: matches!(
            container.state?,
            Status::RUNNING | Status::PAUSED | Status::RESTARTING
        ),
        volumes: container.mounts.into_iter().flatten().filter_map(|mount| mount.name).collect(),
    })
}

/// Returns the settings of an agent that only reads, changed so that the engine keeps it running.
fn body(
    name: &str,
    image: &str,
    volumes: &BTreeSet<String>,
    is_remapped: bool,
) -> ContainerCreateBody {
    let mount = |volume: &String| AgentMount {
        source: AgentSource::Volume(volume.clone()),
        target: format!("/kept/{volume}"),
        is_writable: false,
    };
    let plan = AgentPlan {
        name: name.to_owned(),
        owner: OWNER.to_owned(),
        arguments: vec![KEEPER_VERB.to_owned()],
        mounts: volumes.iter().map(mount).collect(),
        may_write: false,
        has_trusted_attributes: false,
        scratch: None,
        beside: None,
        confirms_commits: false,
    };
    let mut body = request::body(&plan, image, is_remapped, false);
    let host = body.host_config.get_or_insert_default();
    let always = Some(RestartPolicyNameEnum::ALWAYS);
    host.restart_policy = Some(RestartPolicy { name: always, maximum_retry_count: None });
    // Killing it would free no memory.
    host.oom_score_adj = None;
    for mount in host.mounts.iter_mut().flatten() {
        let driver = MountVolumeOptionsDriverConfig {
            name: Some("local".to_owned()),
            options: Some([(MUST_EXIST.to_owned(), "true".to_owned())].into()),
        };
        mount.volume_options = Some(MountVolumeOptions {
            no_copy: Some(true),
            driver_config: Some(driver),
            ..MountVolumeOptions::default()
        });
    }
    body
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keeper_gets_only_the_kept_volumes_without_options() {
        let recorded = ["adopted", "nfs"].map(str::to_owned).into();
        let volumes = ["left", "released"].map(str::to_owned).into();
        let keepers = [Keeper { name: String::new(), is_running: true, volumes }];
        for (name, cluster, option, expected) in [
            ("old", Some("ours"), None, true),
            ("new", Some("ours"), Some("size"), false),
            ("adopted", None, None, true),
            ("nfs", None, Some("device"), false),
            ("foreign", None, None, false),
            ("released", None, None, false),
            ("left", Some("earlier"), None, true),
            ("given-up", Some("earlier"), None, false),
        ] {
            let volume = Volume {
                name: name.to_owned(),
                labels: cluster.map(|id| Label::ClusterId.entry(id)).into_iter().collect(),
                options: option.map(|key| (key.to_owned(), String::new())).into_iter().collect(),
                ..Volume::default()
            };
            assert_eq!(needs_keeper(&volume, "ours", &recorded, &keepers), expected, "{name}");
        }
    }
}
