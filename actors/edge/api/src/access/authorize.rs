//! Enforces the access rule of an endpoint: its class before the body is read, then its subject.
//!
//! A refusal depends only on the caller's scopes and on what the caller may read, so it does not
//! tell whether another deployment exists.

use crate::access::caller::Caller;
use crate::server::response::ApiError;
use crate::server::states::States;
use crate::server::target::Target;
use jaco_endpoints::{Access, Route, Subject};
use jaco_model::access::{Rights, TokenScope};
use jaco_model::{DeploymentName, ErrorCode, Fault, name};

/// Refuses a caller who may not call the endpoint on any subject.
pub(crate) fn check_class(caller: &Caller, route: Route) -> Result<(), Fault> {
    let required = match route.access {
        Access::Public => return Ok(()),
        _ if caller.is_local() => return Ok(()),
        access if caller.rights.scopes.iter().any(|scope| access.admits(scope)) => return Ok(()),
        Access::Authenticated | Access::Read => TokenScope::Read,
        Access::Documents | Access::Operate | Access::Share => TokenScope::Deploy,
        Access::Admin => TokenScope::Admin,
        Access::Host => {
            let message = format!("{} works only through the node's socket", route.path);
            let fault = Fault::new(ErrorCode::Forbidden, message).with("required", "socket");
            let hint = "run the command on the node";
            return Err(fault.with("identity", &caller.identity).with("hint", hint));
        }
    };
    caller.require(&required)
}

/// Refuses a caller whose scopes do not cover the subject. `states` is the caller's own view.
pub(crate) fn check_subject(
    caller: &Caller,
    access: Access,
    subject: Subject<'_>,
    states: &States,
) -> Result<(), Fault> {
    let deployment = match subject {
        Subject::Cluster | Subject::Visible | Subject::Upload => return Ok(()),
        Subject::Token(name) if name == caller.identity.as_str() => return Ok(()),
        Subject::Token(_) => return caller.require(&TokenScope::Admin),
        Subject::Object(None) => {
            let hint = "for a secret or config of one deployment, add --deployment NAME";
            return caller.require(&TokenScope::Admin).map_err(|fault| fault.with("hint", hint));
        }
        Subject::Object(Some(name)) => name.clone(),
        Subject::Deployment(name) => name.into(),
        Subject::Target(text) => {
            let state = states.current();
            let target = Target::parse(&state, text).ok();
            // The handler reports an unknown target, unless the request is a retry.
            let Some(name) = target.and_then(|target| target.deployment(&state)) else {
                return Ok(());
            };
            name
        }
    };
    if access == Access::Read && caller.rights.reads_all() {
        return Ok(());
    }
    caller.require(&TokenScope::DeployOne(deployment))
}

/// Adapts an error for a caller who sees only some deployments.
pub(crate) fn confine_error(rights: &Rights, mut error: ApiError) -> ApiError {
    if !rights.reads_all() {
        error.faults_mut().for_each(|fault| confine_fault(rights, fault));
    }
    error
}

fn confine_fault(rights: &Rights, fault: &mut Fault) {
    match fault.code {
        ErrorCode::DeploymentNotFound => {
            let hint = "this token sees only the deployments of its scopes; see `jaco whoami`";
            fault.details.entry("hint".to_owned()).or_insert_with(|| hint.to_owned());
        }
        ErrorCode::NameCollision | ErrorCode::PortConflict | ErrorCode::HostClaimed => {
            hide_owner(rights, fault);
        }
        _ => {}
    }
}

/// Removes the other party from a conflict. `owner` is a deployment or `deployment/service`.
fn hide_owner(rights: &Rights, fault: &mut Fault) {
    let Some(owner) = fault.owner() else { return };
    let deployment = owner.split_once('/').map_or(owner, |(deployment, _)| deployment);
    if !name::is_deployment_name(deployment) || rights.reads(&DeploymentName::from(deployment)) {
        return;
    }
    let describe = |(noun, value): (&str, Option<&str>)| Some(format!("the {noun} {}", value?));
    let subjects = [("name", fault.name()), ("port", fault.port()), ("domain", fault.domain())];
    let what = subjects.into_iter().find_map(describe).unwrap_or_default();
    fault.message = format!("{what} is already used by another deployment");
    fault.remove_owner();
}
