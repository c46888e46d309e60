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
        let (exact, reference) = (image.pin.exact_name(), &image.pin.reference.clone());
        let callers = caller.images.get(reference).filter(|it| it.id == image.pin.digest);
        if let Some(ports) = callers.and_then(|it| it.exposed_ports.clone()) {
            return Ok(Some(ports));
        }
        if let Some(own) = self.find(&exact).await? {
            return Ok(own.exposed_ports);
        }
        let mut copies = self.peer_copies(&exact).await.into_values().flatten();
        let known = copies.find_map(|it| it.exposed_ports);
        let Some(driver) = self.driver.get().filter(|_| may_fetch && known.is_none()) else {
            return Ok(known);
        };
        let logins = self.logins_for(deployment, reference, &caller.logins).await;
        driver.pulls().fetch(&self.engine()?, image, &logins).await.map_err(failed(reference))?;
        Ok(self.find(&exact).await?.and_then(|it| it.exposed_ports))
    }
}
