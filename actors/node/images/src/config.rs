//! Reads the configuration of a pinned image, from any engine that has it.

use crate::{Images, failed};
use jaco_model::view::{EngineImage, ProjectFiles};
use jaco_model::{DeploymentName, Fault};
use jaco_runtime::WantedImage;

impl Images {
    /// Returns one `field` of an image, or `None` if no engine that reports the field has the image.
    /// With `may_fetch`, this node's engine gets it in that case.
    pub async fn read_config<T>(
        &self,
        deployment: &DeploymentName,
        image: WantedImage,
        caller: &ProjectFiles,
        may_fetch: bool,
        field: fn(EngineImage) -> Option<T>,
    ) -> Result<Option<T>, Fault> {
        let exact = image.pin.exact_name();
        let reference = &image.pin.reference.clone();
        let callers = caller.images.get(reference).filter(|built| built.id == image.pin.digest);
        if let Some(value) = callers.cloned().and_then(field) {
            return Ok(Some(value));
        }
        if let Some(own) = self.find(&exact).await? {
            return Ok(field(own));
        }
        let known = self.peer_copies(&exact).await.into_values().flatten().find_map(field);
        if known.is_some() || !may_fetch {
            return Ok(known);
        }
        let Some(driver) = self.driver.get() else { return Ok(None) };
        let logins = self.logins_for(deployment, reference, &caller.logins).await;
        let engine = self.engine().await?;
        self.note_pulled(&image.pin).await;
        driver.pulls().fetch(&engine, image, &logins).await.map_err(failed(reference))?;
        Ok(self.find(&exact).await?.and_then(field))
    }
}
