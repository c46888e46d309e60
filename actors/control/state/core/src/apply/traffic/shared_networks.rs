//! Access checks for networks that one deployment shares with others.

use crate::State;
use crate::apply::deploy::conflicts::live_specs;
use jaco_model::entity::Scope;
use jaco_model::spec::{DeploymentSpec, NetworkSpec};
use jaco_model::{DeploymentName, ErrorCode, Fault};

/// Checks that `spec` may join its external networks, and that it still shares the networks that
/// others have joined.
pub(in crate::apply) fn check(state: &State, spec: &DeploymentSpec) -> Result<(), Fault> {
    for (key, network) in &spec.networks {
        if let Some(name) = &network.external {
            check_join(state, spec, key, name)?;
        }
    }
    for guest in live_specs(state, &spec.name) {
        for (scope, _) in joined_networks(guest).filter(|(scope, _)| scope.deployment == spec.name)
        {
            if !own_network(spec, &scope).is_some_and(|network| network.shared.admits(&guest.name))
            {
                return Err(in_use(&scope, guest));
            }
        }
    }
    Ok(())
}

/// Rejects the deletion of a deployment whose networks other deployments use.
pub(in crate::apply) fn check_unused(state: &State, name: &DeploymentName) -> Result<(), Fault> {
    for guest in live_specs(state, name) {
        if let Some((scope, _)) =
            joined_networks(guest).find(|(scope, _)| scope.deployment == *name)
        {
            return Err(in_use(&scope, guest));
        }
    }
    Ok(())
}

/// Returns the external networks of a deployment.
fn joined_networks(spec: &DeploymentSpec) -> impl Iterator<Item = (Scope, &NetworkSpec)> {
    let external = spec.networks.iter().filter(|(_, network)| network.external.is_some());
    external.map(|(key, network)| (spec.scope_of(key), network))
}

/// Returns the network if `owner` defines it itself.
fn own_network<'a>(owner: &'a DeploymentSpec, scope: &Scope) -> Option<&'a NetworkSpec> {
    owner.networks.get(scope.key()).filter(|network| network.external.is_none())
}

fn check_join(state: &State, spec: &DeploymentSpec, key: &str, name: &str) -> Result<(), Fault> {
    let scope = spec.scope_of(key);
    if scope.is_of_cluster() {
        return Ok(());
    }
    let unknown = |message: String| {
        Fault::new(ErrorCode::UnknownNetwork, message).with("network", name).with("key", key)
    };
    if scope.deployment == spec.name {
        return Err(unknown(format!("external network \"{key}\" is the deployment's own")));
    }
    let owner = state.deployments.get(&scope.deployment).filter(|owner| owner.deleting.is_none());
    let Some(owner) = owner.and_then(|owner| state.current(&owner.name)) else {
        let message = format!("there is no deployment \"{}\" with a network", scope.deployment);
        let all = state.deployments.keys().map(|name| name.as_str());
        return Err(unknown(message).suggesting(scope.deployment.as_str(), all));
    };
    let shared = || owner.spec.networks.iter().filter(|(_, n)| n.shared.admits(&spec.name));
    match own_network(&owner.spec, &scope) {
        Some(network) if network.shared.admits(&spec.name) => Ok(()),
        Some(_) => {
            let message = format!("{} does not share its network with {}", scope, spec.name);
            Err(Fault::new(ErrorCode::Forbidden, message)
                .with("network", name)
                .with_owner(scope.deployment.as_str())
                .with("hint", "in the owner's compose file: x-jaco: {shared: true} on the network"))
        }
        None => {
            let message = format!("{} has no network \"{}\"", scope.deployment, scope.network);
            let all = shared().map(|(key, _)| key.as_str());
            Err(unknown(message).suggesting(scope.key(), all))
        }
    }
}

fn in_use(scope: &Scope, guest: &DeploymentSpec) -> Fault {
    let message = format!("{} is in the network {scope}", guest.name);
    Fault::new(ErrorCode::InUse, message)
        .with("network", scope)
        .with_user(guest.name.as_str())
        .with("hint", "take the network out of that deployment, or delete it, first")
}
