//! The routes that lack their auth service.

use jaco_model::spec::{DeploymentSpec, ForwardAuth};
use jaco_state::{State, assess_instance};

/// Returns true if the auth service is known to answer no request.
pub fn lacks_auth_service(state: &State, spec: &DeploymentSpec, auth: &ForwardAuth) -> bool {
    let owner = auth.deployment.as_ref().unwrap_or(&spec.name);
    let mut instances = state.instances_of_service(&(owner.clone(), auth.service.clone()));
    let is_ready = instances.any(|instance| assess_instance(state, instance).0.is_ready());
    !state.hides_auth_service(auth) && (!is_ready || state.check_auth_service(spec, auth).is_err())
}
