//! The log drivers of the engine and of its containers, for the setting `logs.driver`.

use crate::create::CreateRequest;
use crate::engine::Engine;
use crate::error::fault;
use jaco_model::spec::Logging;
use jaco_runtime_core::EngineFault;

impl Engine {
    /// Returns the driver of containers that name none. A restart of the engine can change it.
    pub async fn default_log_driver(&self) -> Result<String, EngineFault> {
        let info = self.query_client().info().await.map_err(|error| fault("info", &error))?;
        Ok(info.logging_driver.unwrap_or(Logging::default().driver))
    }

    /// Returns `None` if the container does not exist.
    pub async fn log_driver_of(&self, container: &str) -> Result<Option<String>, EngineFault> {
        let found = self.find_container(container).await?;
        Ok(found.and_then(|found| found.host_config?.log_config?.typ))
    }

    /// Leaves the options to the engine too, because most drivers reject `max-size`. With `json-file`
    /// the request keeps its limits: an engine that nobody has configured never rotates a log.
    pub(crate) async fn use_default_log_driver(
        &self,
        request: &mut CreateRequest,
    ) -> Result<(), EngineFault> {
        if self.default_log_driver().await? != Logging::default().driver {
            request.body.host_config.get_or_insert_default().log_config = None;
        }
        Ok(())
    }
}
