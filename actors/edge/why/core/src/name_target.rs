//! Determines the target of a DNS name from the deployed specs, independently of any responder.

use crate::endpoint::Endpoint;
use jaco_model::DeploymentName;
use jaco_model::entity::{Replica, Scope};
use jaco_model::spec::{DNS_ZONE as ZONE, DeploymentSpec, NetworkMode, Protocol, ServiceSpec};
use jaco_model::suggest::closest;
use jaco_state::State;
use std::collections::BTreeSet;

/// The target of a name, as seen from one container.
#[derive(Debug)]
pub(crate) enum NameTarget<'s> {
    /// A service by one of its names.
    Service(ServiceMatch<'s>),
    /// One replica.
    Replica(&'s Replica),
    /// A reverse lookup.
    Reverse,
    /// An external name.
    External,
    /// A name that has the form of a cluster name but matches nothing.
    Unknown {
        /// The most similar name that the container can resolve.
        near: Option<String>,
        /// Deployments that have this name but share no network with the container.
        elsewhere: Vec<DeploymentName>,
    },
}

/// A service that matches a name.
#[derive(Debug)]
pub(crate) struct ServiceMatch<'s> {
    pub(crate) spec: &'s DeploymentSpec,
    pub(crate) service: &'s ServiceSpec,
    pub(crate) by: NameKind,
}

/// The kind of name that matched a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NameKind {
    /// The service name.
    Name,
    /// A network alias, valid only in the networks that declare it.
    Alias,
    /// `tasks.<service>`: all running replicas, ready or not.
    Tasks,
    /// The SRV name of a named port.
    Port,
}

impl ServiceMatch<'_> {
    /// Returns the networks in which `name` resolves.
    pub(crate) fn scopes(&self, name: &str) -> Vec<Scope> {
        let all = scopes(self.spec, self.service);
        if self.by != NameKind::Alias {
            return all;
        }
        let word = strip_suffixes(self.spec.name.as_str(), name);
        let attached = self.service.container.networks.iter();
        let named =
            attached.filter(|one| one.aliases.iter().any(|a| a.eq_ignore_ascii_case(&word)));
        named.map(|one| self.spec.scope_of(&one.network)).filter(|s| all.contains(s)).collect()
    }
}

/// Returns the networks of a service, following `network_mode: service:<name>`.
pub(crate) fn scopes(spec: &DeploymentSpec, service: &ServiceSpec) -> Vec<Scope> {
    match &service.container.network_mode {
        NetworkMode::Service(other) => spec.scopes_of(spec.services.get(other).unwrap_or(service)),
        _ => spec.scopes_of(service),
    }
}

/// Strips the zone and the deployment from the end of `name`.
fn strip_suffixes(deployment: &str, name: &str) -> String {
    let name = name.strip_suffix(ZONE).map_or(name, |rest| rest.trim_end_matches('.'));
    let short = name.strip_suffix(deployment).and_then(|rest| rest.strip_suffix('.'));
    short.unwrap_or(name).to_owned()
}

/// Looks up `name`, which must be in lower case, as seen from `endpoint`.
pub(crate) fn find_target<'s>(
    state: &'s State,
    endpoint: &Endpoint<'_>,
    name: &str,
) -> NameTarget<'s> {
    if name.ends_with(".in-addr.arpa") {
        return NameTarget::Reverse;
    }
    let rest = name.strip_suffix(ZONE).and_then(|rest| rest.strip_suffix('.'));
    let is_zoned = rest.is_some();
    let rest = rest.unwrap_or(name);
    let own = &endpoint.instance.deployment;
    let connected_deployments = connected_deployments(state, endpoint);
    // The container's own deployment takes precedence over those it shares a network with.
    for deployment in std::iter::once(own).chain(&connected_deployments) {
        if let Some(found) = in_deployment(state, deployment, rest) {
            return found;
        }
    }
    let qualified = state.deployments.keys().find_map(|deployment| {
        let word = rest.strip_suffix(deployment.as_str())?.strip_suffix('.')?;
        Some((deployment, word))
    });
    if let Some((deployment, word)) = qualified {
        if let Some(found) = in_deployment(state, deployment, word) {
            return found;
        }
        let known = names_of(state, deployment);
        let near = closest(word, known.iter().map(String::as_str));
        let near = near.map(|near| format!("{near}.{deployment}.{ZONE}"));
        return NameTarget::Unknown { near, elsewhere: Vec::new() };
    }
    if rest.contains('.') && !is_zoned && !rest.starts_with("tasks.") && !rest.starts_with('_') {
        return NameTarget::External;
    }
    let mut known = names_of(state, own);
    known.extend(connected_deployments.iter().flat_map(|guest| names_of(state, guest)));
    let near = closest(rest, known.iter().map(String::as_str)).map(str::to_owned);
    let has = |name: &&DeploymentName| in_deployment(state, name, rest).is_some();
    let elsewhere = state.deployments.keys().filter(has).cloned().collect();
    NameTarget::Unknown { near, elsewhere }
}

/// Returns the other deployments that share a network with `endpoint`.
fn connected_deployments(state: &State, endpoint: &Endpoint<'_>) -> BTreeSet<DeploymentName> {
    let shares = |name: &&DeploymentName| {
        **name != endpoint.instance.deployment
            && state.current(name).is_some_and(|record| {
                let services = record.spec.services.values();
                let mut all = services.flat_map(|service| scopes(&record.spec, service));
                all.any(|scope| endpoint.networks.contains_key(&scope))
            })
    };
    state.deployments.keys().filter(shares).cloned().collect()
}

fn in_deployment<'s>(
    state: &'s State,
    deployment: &DeploymentName,
    word: &str,
) -> Option<NameTarget<'s>> {
    let spec = &state.current(deployment)?.spec;
    let named = |word: &str, by: NameKind| {
        let service =
            spec.services.values().find(|one| one.name.as_str().eq_ignore_ascii_case(word));
        service.map(|service| ServiceMatch { spec, service, by })
    };
    let aliased = |word: &str| {
        let has = |service: &&ServiceSpec| {
            let mut aliases = service.container.networks.iter().flat_map(|one| &one.aliases);
            aliases.any(|alias| alias.eq_ignore_ascii_case(word))
        };
        spec.services.values().find(has).map(|service| ServiceMatch {
            spec,
            service,
            by: NameKind::Alias,
        })
    };
    let tasks = || named(word.strip_prefix("tasks.")?, NameKind::Tasks);
    if let Some(found) = named(word, NameKind::Name).or_else(|| aliased(word)).or_else(tasks) {
        return Some(NameTarget::Service(found));
    }
    if let Some((port, protocol, word)) = srv(word) {
        let found = named(word, NameKind::Port).or_else(|| aliased(word))?;
        let has = found
            .service
            .ports
            .iter()
            .any(|spec| spec.name.as_deref() == Some(port) && spec.protocol == protocol);
        return has.then_some(NameTarget::Service(ServiceMatch { by: NameKind::Port, ..found }));
    }
    let replicas = state.replicas.values().map(AsRef::as_ref);
    let mut replicas = replicas.filter(|one: &&Replica| one.deployment == *deployment);
    replicas.find(|one| one.id.as_str().eq_ignore_ascii_case(word)).map(NameTarget::Replica)
}

/// Parses `_<port>._<tcp|udp>.<name>`.
fn srv(word: &str) -> Option<(&str, Protocol, &str)> {
    let (port, rest) = word.strip_prefix('_')?.split_once('.')?;
    let (protocol, name) = rest.split_once('.')?;
    let protocol = match protocol {
        "_tcp" => Protocol::Tcp,
        "_udp" => Protocol::Udp,
        _ => return None,
    };
    Some((port, protocol, name))
}

/// Returns the service names and aliases of a deployment, for suggestions.
fn names_of(state: &State, deployment: &DeploymentName) -> BTreeSet<String> {
    let Some(record) = state.current(deployment) else { return BTreeSet::new() };
    let mut names = BTreeSet::new();
    for service in record.spec.services.values() {
        names.insert(service.name.to_string());
        let aliases = service.container.networks.iter().flat_map(|one| &one.aliases);
        names.extend(aliases.cloned());
    }
    names
}
