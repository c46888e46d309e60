//! All that a cluster has on this engine, removed without its daemon: for a host that is purged.

use crate::engine::Engine;
use crate::error::gone_is_fine;
use bollard::query_parameters::RemoveContainerOptionsBuilder;
use jaco_model::Millis;
use jaco_runtime_core::EngineFault;

/// Time between the stop signal and the kill.
const GRACE: Millis = Millis::secs(10);

impl Engine {
    /// Removes the cluster's containers and networks, and with `volumes` its volumes and their
    /// data. Gives what the engine did not remove.
    ///
    /// # Errors
    /// When the engine does not say what it has.
    pub async fn clear(
        &self,
        cluster_id: &str,
        volumes: bool,
    ) -> Result<Vec<EngineFault>, EngineFault> {
        let found = self.observe(cluster_id).await?;
        let ends = found.containers.iter().map(|container| self.end(&container.id));
        let mut outcomes = futures_util::future::join_all(ends).await;
        for network in &found.networks {
            outcomes.push(self.remove_network(&network.name).await);
        }
        for volume in found.volumes.iter().filter(|_| volumes) {
            outcomes.push(self.remove_volume(&volume.name).await);
        }
        Ok(outcomes.into_iter().filter_map(Result::err).collect())
    }

    /// Stops and removes a container with its anonymous volumes.
    async fn end(&self, container: &str) -> Result<(), EngineFault> {
        // One that does not stop is killed.
        let _ = self.stop(container, GRACE).await;
        let options = RemoveContainerOptionsBuilder::new().v(true).force(true).build();
        let removed = self.ordering().remove_container(container, Some(options)).await;
        gone_is_fine("remove", removed)
    }
}
