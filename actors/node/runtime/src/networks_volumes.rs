//! Lists, creates and removes networks and volumes.

use crate::create::hash_map;
use crate::engine::{Engine, cluster_filter};
use crate::error::{fault, ignore_not_found, is_not_found, status};
use crate::volume_agent::is_keeper;
use bollard::models::{
    Ipam, IpamConfig, Network, NetworkCreateRequest, Volume, VolumeCreateRequest,
};
use bollard::query_parameters::{
    ListContainersOptionsBuilder, ListNetworksOptionsBuilder, ListVolumesOptionsBuilder,
    RemoveVolumeOptions,
};
use jaco_model::spec::privileged_volume_field;
use jaco_runtime_core::{
    EngineFault, Label, NetworkPlan, Observation, ObservedNetwork, ObservedVolume, VolumePlan,
    is_prune_guard,
};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use tokio::sync::Mutex;

/// Before API 1.44, concurrent requests can create two networks of the same name, which makes both
/// unusable. A process-wide lock is enough, because only this daemon creates these networks.
static NETWORKS: Mutex<()> = Mutex::const_new(());
/// Held while a volume is replaced. A container that is created meanwhile would get an empty one.
static DEVICES: Mutex<()> = Mutex::const_new(());

impl Engine {
    /// All containers, networks and volumes with this cluster's label.
    pub(crate) async fn observe(&self, cluster_id: &str) -> Result<Observation, EngineFault> {
        let filters = cluster_filter(cluster_id);
        let docker = self.query_client();
        let options = ListNetworksOptionsBuilder::new().filters(&filters).build();
        let networks = docker.list_networks(Some(options)).await;
        let networks = networks.map_err(|error| fault("list networks", &error))?;
        let networks = networks.into_iter().filter_map(observed_network);
        let mut networks: Vec<ObservedNetwork> = networks.collect();
        networks.sort_by(|left, right| left.name.cmp(&right.name));
        let options = ListVolumesOptionsBuilder::new().filters(&filters).build();
        let volumes = docker.list_volumes(Some(options)).await;
        let volumes = volumes.map_err(|error| fault("list volumes", &error))?;
        let volumes = volumes.volumes.unwrap_or_default().into_iter().map(observed_volume);
        let mut volumes: Vec<ObservedVolume> = volumes.collect();
        volumes.sort_by(|left, right| left.name.cmp(&right.name));
        let containers = self.containers(cluster_id).await?;
        Ok(Observation { containers, networks, volumes })
    }

    /// Returns true if a container of this cluster exists. Returns false if the engine fails.
    pub async fn has_containers_of(&self, cluster_id: &str) -> bool {
        self.containers(cluster_id).await.is_ok_and(|containers| !containers.is_empty())
    }

    /// Creates a bridge network. An existing network of that name must match the plan.
    pub(crate) async fn ensure_network(&self, plan: &NetworkPlan) -> Result<(), EngineFault> {
        let _one_at_a_time = NETWORKS.lock().await;
        match self.query_client().inspect_network(&plan.name, None).await {
            Ok(found) => return check_matches_plan(plan, &found.labels.unwrap_or_default()),
            Err(error) if is_not_found(&error) => {}
            Err(error) => return Err(fault("inspect network", &error)),
        }
        let created = self.command_client().create_network(network_request(plan)).await;
        created.map(drop).map_err(|error| fault("create network", &error))
    }

    pub(crate) async fn remove_network(&self, name: &str) -> Result<(), EngineFault> {
        ignore_not_found("remove network", self.command_client().remove_network(name).await)
    }

    /// Creates a volume. An existing volume of that name must have the same driver and options.
    pub(crate) async fn ensure_volume(&self, plan: &VolumePlan) -> Result<(), EngineFault> {
        let rejected =
            |reason: String| Err(EngineFault { op: "create volume", reason, retry: false });
        match self.query_client().inspect_volume(&plan.name).await {
            Ok(_) if plan.external => return Ok(()),
            Ok(found) if is_as_planned(&found, plan) => return Ok(()),
            Ok(found) => {
                return rejected(format!(
                    "volume {} exists with driver {} and other options; remove it or choose \
                     another name",
                    plan.name, found.driver
                ));
            }
            Err(error) if is_not_found(&error) && plan.external => {
                return Err(EngineFault {
                    op: "inspect volume",
                    reason: format!("external volume {} does not exist on this node", plan.name),
                    retry: true,
                });
            }
            // `require_volumes` reports it, and does so for volumes that vanish later too.
            Err(error) if is_not_found(&error) && plan.holds_data => return Ok(()),
            Err(error) if is_not_found(&error) => {}
            Err(error) => return Err(fault("inspect volume", &error)),
        }
        self.create_volume(plan).await
    }

    /// Creates volumes with a device anew if they are missing or have other options. Their data is
    /// on the device, so none is lost.
    pub(crate) async fn update_devices(&self, plans: &[VolumePlan]) -> Result<(), EngineFault> {
        for plan in plans {
            let _one_at_a_time = DEVICES.lock().await;
            match self.query_client().inspect_volume(&plan.name).await {
                Ok(found) if is_outdated(&found, plan) => {
                    // It is in use until the containers of the earlier revision are gone.
                    let removed = self.remove_volume(&plan.name).await;
                    removed.map_err(|fault| EngineFault { retry: true, ..fault })?;
                }
                Ok(_) => continue,
                Err(error) if is_not_found(&error) => {}
                Err(error) => return Err(fault("inspect volume", &error)),
            }
            self.create_volume(plan).await?;
        }
        Ok(())
    }

    pub(crate) async fn create_volume(&self, plan: &VolumePlan) -> Result<(), EngineFault> {
        let request = VolumeCreateRequest {
            name: Some(plan.name.clone()),
            driver: Some(plan.driver.clone()),
            driver_opts: Some(hash_map(&plan.driver_opts)),
            labels: Some(hash_map(&plan.labels)),
            cluster_volume_spec: None,
        };
        let created = self.command_client().create_volume(request).await;
        created.map_err(|error| fault("create volume", &error))?;
        if is_prune_guard(&plan.driver_opts) {
            self.sync_options(&plan.name).await;
        }
        Ok(())
    }

    /// Fails if a volume is missing. The engine would create an empty one with the container.
    pub(crate) async fn require_volumes(&self, names: &[String]) -> Result<(), EngineFault> {
        for name in names {
            match self.query_client().inspect_volume(name).await {
                Err(error) if is_not_found(&error) => {
                    let op = EngineFault::MISSING_VOLUME;
                    return Err(EngineFault { op, reason: name.clone(), retry: true });
                }
                found => found.map_err(|error| fault("inspect volume", &error))?,
            };
        }
        Ok(())
    }

    /// Returns whether a running container uses the volume, or `None` if the volume does not exist.
    pub async fn is_volume_in_use(&self, name: &str) -> Result<Option<bool>, EngineFault> {
        match self.query_client().inspect_volume(name).await {
            Err(error) if is_not_found(&error) => return Ok(None),
            found => found.map_err(|error| fault("inspect volume", &error))?,
        };
        self.has_container_with(name, false).await.map(Some)
    }

    /// Returns true if a container has the volume, whether it runs or not.
    pub async fn is_volume_mounted(&self, name: &str) -> Result<bool, EngineFault> {
        self.has_container_with(name, true).await
    }

    /// The keeper never counts.
    async fn has_container_with(
        &self,
        volume: &str,
        counts_stopped: bool,
    ) -> Result<bool, EngineFault> {
        let options = ListContainersOptionsBuilder::new()
            .all(counts_stopped)
            .filters(&HashMap::from([("volume", vec![volume])]))
            .build();
        let users = self.query_client().list_containers(Some(options)).await;
        let users = users.map_err(|error| fault("list", &error))?;
        Ok(users.iter().any(|user| !user.labels.as_ref().is_some_and(is_keeper)))
    }

    /// Lists the volumes that no JACO cluster has created.
    pub async fn foreign_volumes(&self) -> Result<Vec<ObservedVolume>, EngineFault> {
        let all = self.all_volumes().await?.into_iter().map(observed_volume);
        Ok(all.filter(|volume| !volume.labels.contains_key(Label::ClusterId.key())).collect())
    }

    /// Lists the volumes whose driver or options need the privileged right.
    pub async fn privileged_volumes(&self) -> Result<BTreeSet<String>, EngineFault> {
        let mut all = self.all_volumes().await?;
        all.retain(|volume| privileged_volume_field(&volume.driver, &options_of(volume)).is_some());
        Ok(all.into_iter().map(|volume| volume.name).collect())
    }

    async fn all_volumes(&self) -> Result<Vec<Volume>, EngineFault> {
        let options = ListVolumesOptionsBuilder::new().build();
        let listed = self.query_client().list_volumes(Some(options)).await;
        Ok(listed.map_err(|error| fault("list volumes", &error))?.volumes.unwrap_or_default())
    }

    /// Lists the volumes of the built-in driver, which needs no answer from a plug-in.
    pub(crate) async fn local_volumes(&self) -> Result<Vec<Volume>, EngineFault> {
        let filters = HashMap::from([("driver", vec!["local"])]);
        let options = ListVolumesOptionsBuilder::new().filters(&filters).build();
        let listed = self.query_client().list_volumes(Some(options)).await;
        Ok(listed.map_err(|error| fault("list volumes", &error))?.volumes.unwrap_or_default())
    }

    /// Removes a volume and its data, also if the keeper has it.
    pub async fn remove_volume(&self, name: &str) -> Result<(), EngineFault> {
        let docker = self.command_client();
        let remove = || docker.remove_volume(name, None::<RemoveVolumeOptions>);
        match remove().await {
            Err(error) if status(&error) == Some(409) => {
                let again = async { ignore_not_found("remove volume", remove().await) };
                self.release_volume(name, again).await
            }
            removed => ignore_not_found("remove volume", removed),
        }
    }
}

fn is_as_planned(volume: &Volume, plan: &VolumePlan) -> bool {
    volume.driver == plan.driver && options_of(volume) == without_guard(plan.driver_opts.clone())
}

/// Returns true if a volume has its data on a device, was created for the deployment of `plan`, and
/// has other options.
fn is_outdated(volume: &Volume, plan: &VolumePlan) -> bool {
    let is_same = |label: &Label| volume.labels.get(label.key()) == plan.labels.get(label.key());
    volume.driver == "local"
        && volume.options.contains_key("device")
        && options_of(volume) != plan.driver_opts
        && [Label::ClusterId, Label::Deployment].iter().all(is_same)
}

fn options_of(volume: &Volume) -> BTreeMap<String, String> {
    without_guard(volume.options.clone().into_iter().collect())
}

/// Returns the options that a user has chosen.
fn without_guard(options: BTreeMap<String, String>) -> BTreeMap<String, String> {
    if is_prune_guard(&options) { BTreeMap::new() } else { options }
}

fn observed_volume(volume: Volume) -> ObservedVolume {
    ObservedVolume {
        name: volume.name,
        driver: volume.driver,
        labels: volume.labels.into_iter().collect(),
    }
}

fn network_request(plan: &NetworkPlan) -> NetworkCreateRequest {
    let request = NetworkCreateRequest {
        name: plan.name.clone(),
        driver: Some("bridge".to_owned()),
        internal: Some(plan.internal),
        labels: Some(hash_map(&plan.labels)),
        ..NetworkCreateRequest::default()
    };
    let Some(bridge) = &plan.bridge else { return request };
    let addresses = IpamConfig {
        subnet: Some(bridge.subnet.to_string()),
        gateway: Some(bridge.gateway.to_string()),
        ..IpamConfig::default()
    };
    NetworkCreateRequest {
        attachable: Some(false),
        enable_ipv6: Some(false),
        ipam: Some(Ipam { config: Some(vec![addresses]), ..Ipam::default() }),
        options: Some(hash_map(&bridge.options)),
        ..request
    }
}

/// Checks by its labels that an existing network matches the plan.
fn check_matches_plan(
    plan: &NetworkPlan,
    found: &HashMap<String, String>,
) -> Result<(), EngineFault> {
    let rejected = |reason: String| Err(EngineFault { op: "create network", reason, retry: true });
    if found.get(Label::ClusterId.key()) != plan.labels.get(Label::ClusterId.key()) {
        return rejected(format!(
            "network {} exists and does not belong to this cluster; remove or rename it",
            plan.name
        ));
    }
    match &plan.bridge {
        Some(bridge) if found.get(Label::BridgeRevision.key()) != Some(&bridge.revision) => {
            rejected(format!("network {} exists with other options", plan.name))
        }
        _ => Ok(()),
    }
}

fn observed_network(network: Network) -> Option<ObservedNetwork> {
    let configs = network.ipam.and_then(|ipam| ipam.config).unwrap_or_default();
    let subnet = match configs.as_slice() {
        [only] => only.subnet.clone().unwrap_or_default(),
        _ => String::new(),
    };
    let labels = network.labels.unwrap_or_default().into_iter().collect();
    Some(ObservedNetwork { name: network.name?, labels, subnet })
}
