//! Removes a cluster's containers, networks and volumes without a daemon, to purge a host.

use crate::engine::Engine;
use crate::error::ignore_not_found;
use bollard::query_parameters::RemoveContainerOptionsBuilder;
use jaco_model::Millis;
use jaco_runtime_core::EngineFault;

/// Time between the stop signal and the kill.
const GRACE: Millis = Millis::secs(10);

impl Engine {
    /// Removes the cluster's containers and networks and, with `volumes`, its volumes and their
    /// data. Returns the errors of the removals that failed.
    ///
    /// # Errors
    /// Fails if the engine cannot list them.
    pub async fn purge(
        &self,
        cluster_id: &str,
        volumes: bool,
    ) -> Result<Vec<EngineFault>, EngineFault> {
        let found = self.observe(cluster_id).await?;
        let ends = found.containers.iter().map(|container| self.force_remove(&container.id));
        let mut outcomes = futures_util::future::join_all(ends).await;
        outcomes.push(self.purge_agents().await);
        for network in &found.networks {
            outcomes.push(self.remove_network(&network.name).await);
        }
        if volumes {
            for volume in &found.volumes {
                outcomes.push(self.remove_volume(&volume.name).await);
            }
        }
        Ok(outcomes.into_iter().filter_map(Result::err).collect())
    }

    /// Stops and removes a container with its anonymous volumes.
    async fn force_remove(&self, container: &str) -> Result<(), EngineFault> {
        // If the stop fails, the forced removal kills the container.
        let _ = self.stop(container, GRACE).await;
        let options = RemoveContainerOptionsBuilder::new().v(true).force(true).build();
        let removed = self.command_client().remove_container(container, Some(options)).await;
        ignore_not_found("remove", removed)
    }
}
