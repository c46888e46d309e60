//! Adds the proxy variables of the caller's Docker to the environment of services.
//!
//! As with Compose, containers get them when they are created, and other proxies are no reason to
//! replace a container. So colleagues with different settings do not undo each other's applies.

use jaco_endpoints::view::ProjectFiles;
use jaco_model::ServiceName;
use jaco_model::entity::ImagePin;
use jaco_model::spec::{ContainerSpec, DeploymentSpec, ServiceSpec};
use jaco_state::{State, spec_hash};
use std::collections::BTreeMap;

/// The label that tells the added variables from those of the manifest, which cannot set it.
const ADDED: &str = "jaco.proxies";

/// Gives each service the proxies that it has in the current revision.
pub(crate) fn keep(state: &State, spec: &mut DeploymentSpec) {
    let Some(current) = state.current(&spec.name) else { return };
    for service in spec.services.values_mut().chain(spec.disabled.values_mut()) {
        let Some(ServiceSpec { container, .. }) = find(&current.spec, &service.name) else {
            continue;
        };
        for name in added(container) {
            if let Some(value) = container.environment.get(name) {
                add(&mut service.container, name, value);
            }
        }
    }
}

/// Gives the caller's proxies to each service whose containers are new after [`keep`].
pub(crate) fn renew(
    state: &State,
    spec: &mut DeploymentSpec,
    pins: &BTreeMap<ServiceName, ImagePin>,
    caller: &ProjectFiles,
) {
    let is_new = |name: &ServiceName| {
        let Some(current) = state.current(&spec.name) else { return true };
        caller.renew_proxies || hash(&current.spec, &current.images, name) != hash(spec, pins, name)
    };
    let names = spec.services.keys().chain(spec.disabled.keys());
    let new = Vec::from_iter(names.filter(|name| is_new(name)).cloned());
    let services = spec.services.values_mut().chain(spec.disabled.values_mut());
    for ServiceSpec { container, .. } in services.filter(|service| new.contains(&service.name)) {
        for name in container.labels.remove(ADDED).unwrap_or_default().split_whitespace() {
            container.environment.remove(name);
        }
        for (name, value) in caller.proxies.iter().filter(|(name, _)| is_proxy(name)) {
            add(container, name, value.reveal());
        }
    }
}

fn hash(
    spec: &DeploymentSpec,
    pins: &BTreeMap<ServiceName, ImagePin>,
    name: &ServiceName,
) -> Option<String> {
    // A disabled service has no pin.
    let none = ImagePin::registry("", "");
    Some(spec_hash("", spec, find(spec, name)?, pins.get(name).unwrap_or(&none)))
}

fn find<'a>(spec: &'a DeploymentSpec, name: &ServiceName) -> Option<&'a ServiceSpec> {
    spec.services.get(name).or(spec.disabled.get(name))
}

fn added(container: &ContainerSpec) -> impl Iterator<Item = &str> {
    container.labels.get(ADDED).map_or("", String::as_str).split_whitespace()
}

/// Keeps other variables out, because `diff` and `history` would not show them.
fn is_proxy(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    matches!(name.strip_suffix("_proxy"), Some("http" | "https" | "ftp" | "all" | "no"))
}

/// Adds a variable, unless the manifest sets it.
fn add(container: &mut ContainerSpec, name: &str, value: &str) {
    if !container.environment.contains_key(name) {
        container.environment.insert(name.to_owned(), value.to_owned());
        let names = Vec::from_iter(added(container).chain([name])).join(" ");
        container.labels.insert(ADDED.to_owned(), names);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{cluster, commit};
    use jaco_fixtures as fixtures;
    use jaco_model::command::Command;
    use jaco_model::spec::SecretText;

    #[test]
    fn only_new_containers_get_the_proxies_of_the_caller() {
        let mut state = cluster();
        for (image, own, proxy, renew_proxies, expected) in [
            ("web:1", None, None, false, None),
            ("web:1", None, Some("a"), false, None),
            ("web:2", None, Some("a"), false, Some("a")),
            ("web:2", None, Some("b"), false, Some("a")),
            ("web:2", None, None, false, Some("a")),
            ("web:2", None, Some("b"), true, Some("b")),
            ("web:2", Some("own"), Some("b"), false, Some("own")),
            ("web:2", None, None, false, None),
        ] {
            let mut service = fixtures::service("web", &[]);
            service.container.image = image.to_owned();
            let own = own.map(|value: &str| ("NO_PROXY".to_owned(), value.to_owned()));
            service.container.environment.extend(own);
            let sent =
                ["NO_PROXY", "PATH"].map(|name| Some((name.into(), SecretText::new(proxy?))));
            let proxies = sent.into_iter().flatten().collect::<BTreeMap<String, _>>();
            let caller = ProjectFiles { proxies, renew_proxies, ..ProjectFiles::default() };
            let mut apply = fixtures::apply_request(fixtures::deployment("shop", &[service]));
            keep(&state, &mut apply.spec);
            renew(&state, &mut apply.spec, &apply.images, &caller);
            let environment = &apply.spec.services["web"].container.environment;
            assert_eq!(
                environment.get("NO_PROXY").map(String::as_str),
                expected,
                "{image} {proxy:?}"
            );
            assert!(!environment.contains_key("PATH"));
            commit(&mut state, Command::Apply(Box::new(apply)));
        }
    }
}
