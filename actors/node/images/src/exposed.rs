//! Finds the ports that a pinned image exposes.

use crate::{Images, failed};
use jaco_model::view::ProjectFiles;
use jaco_model::{DeploymentName, Fault};
use jaco_runtime::WantedImage;

impl Images {
    /// Returns the TCP ports of an image's `EXPOSE` instructions, or `None` if no engine has the
    /// image. With `may_fetch`, this node's engine gets it in that case.
    pub async fn exposed_ports(
        &self,
        deployment: &DeploymentName,
        image: WantedImage,
        caller: &ProjectFiles,
        may_fetch: bool,
    ) -> Result<Option<Vec<u16>>, Fault> {
        let exact = image.pin.exact_name();
        let reference = &image.pin.reference.clone();
        let callers = caller.images.get(reference).filter(|built| built.id == image.pin.digest);
        if let Some(ports) = callers.and_then(|built| built.exposed_ports.clone()) {
            return Ok(Some(ports));
        }
        if let Some(own) = self.find(&exact).await? {
            return Ok(own.exposed_ports);
        }
        let mut copies = self.peer_copies(&exact).await.into_values().flatten();
        let known = copies.find_map(|copy| copy.exposed_ports);
        if known.is_some() || !may_fetch {
            return Ok(known);
        }
        let Some(driver) = self.driver.get() else { return Ok(None) };
        let logins = self.logins_for(deployment, reference, &caller.logins).await;
        let engine = self.engine().await?;
        self.note_pulled(&image.pin).await;
        driver.pulls().fetch(&engine, image, &logins).await.map_err(failed(reference))?;
        Ok(self.find(&exact).await?.and_then(|fetched| fetched.exposed_ports))
    }
}
