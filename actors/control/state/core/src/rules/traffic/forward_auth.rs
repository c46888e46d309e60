//! The auth services that the routes of a deployment may ask.
//!
//! An apply is checked, and so is each routing table, because the owner can withdraw its consent.

use super::route::routed_specs;
use crate::State;
use jaco_model::spec::{DeploymentSpec, ForwardAuth};
use jaco_model::{ErrorCode, Fault};

impl State {
    /// Fails unless the auth service belongs to `spec`, or exists and is open to it.
    pub fn check_auth_service(
        &self,
        spec: &DeploymentSpec,
        auth: &ForwardAuth,
    ) -> Result<(), Fault> {
        let guest = &spec.name;
        let name = &auth.service;
        let deployment = auth.deployment.as_ref().unwrap_or(guest);
        let owner = if deployment == guest {
            Some(spec)
        } else {
            routed_specs(self).find(|routed| routed.name == *deployment)
        };
        let Some((owner, service)) =
            owner.and_then(|owner| Some((owner, owner.services.get(name)?)))
        else {
            let message = format!("forward_auth: there is no service {deployment}/{name}");
            let hint = "correct the name, or apply the deployment of the auth service first";
            return Err(Fault::new(ErrorCode::UnknownService, message).with("hint", hint));
        };
        if deployment == guest || owner.opens_to(service, guest) {
            return Ok(());
        }
        let message = format!("forward_auth: {deployment} does not share {name} with {guest}");
        let hint = format!(
            "in the compose file of {deployment}: x-jaco: {{shared: [{guest}]}} on a network of \
             {name}"
        );
        Err(Fault::new(ErrorCode::Forbidden, message).with_owner(deployment).with("hint", hint))
    }

    /// Checks the auth services of all routes of `spec`.
    pub(crate) fn check_auth_services(&self, spec: &DeploymentSpec) -> Result<(), Fault> {
        let mut all = spec.routes.iter().filter_map(|route| route.options.forward_auth.as_ref());
        all.try_for_each(|auth| self.check_auth_service(spec, auth))
    }
}
