//! Rejects a built image that none of its service's nodes can run.

use jaco_endpoints::view::ProjectFiles;
use jaco_model::entity::ImagePin;
use jaco_model::error::PullReason;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault, ServiceName};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// Checks the images that no registry has. Each of them has one architecture.
pub(super) fn check(
    state: &State,
    spec: &DeploymentSpec,
    pins: &BTreeMap<ServiceName, ImagePin>,
    caller: &ProjectFiles,
) -> Result<(), Fault> {
    for (name, pin) in pins.iter().filter(|(_, pin)| pin.local) {
        // A deployed image may be running under emulation.
        let current = state.current(&spec.name).and_then(|record| record.images.get(name));
        if current.is_some_and(|current| current.digest == pin.digest) {
            continue;
        }
        let Some(arch) = architecture(state, caller, pin) else { continue };
        let placement = &spec.services[name].placement;
        let eligible = state.nodes.values().filter(|node| placement.admits(node));
        let nodes: BTreeSet<_> = eligible.map(|node| node.facts.platform.arch.as_str()).collect();
        let can_run = |node: &&str| runs(node, arch) || pin.variants.contains_key(*node);
        if !nodes.is_empty() && !nodes.iter().any(can_run) {
            return Err(wrong_architecture(name, &pin.reference, arch, &Vec::from_iter(nodes)));
        }
    }
    Ok(())
}

/// Returns the architecture of a built image, if it is known.
fn architecture<'a>(state: &'a State, caller: &'a ProjectFiles, pin: &ImagePin) -> Option<&'a str> {
    let arch = match caller.images.get(&pin.reference) {
        Some(image) if image.id == pin.digest => &image.arch,
        Some(_) | None => &state.images.get(&pin.digest)?.arch,
    };
    if arch.is_empty() { None } else { Some(arch) }
}

/// `nodes` has the architectures of the service's nodes, of which there is at least one.
fn wrong_architecture(service: &ServiceName, image: &str, arch: &str, nodes: &[&str]) -> Fault {
    let message = format!(
        "services.{service}.image: {image} is built for {arch}, but the service's nodes are {}",
        nodes.join(" or ")
    );
    let hint = format!(
        "`jaco apply --build` builds for the nodes, and so does `docker build --platform linux/{}`",
        nodes[0]
    );
    Fault::new(ErrorCode::ImagePullFailed, message)
        .with_pull_reason(PullReason::NoPlatform)
        .with_service(service)
        .with_image(image)
        .with("hint", hint)
}

/// Returns true if a node runs an image without emulation, or has not reported its architecture.
fn runs(node: &str, image: &str) -> bool {
    node == image || matches!((node, image), ("", _) | ("amd64", "386") | ("arm64", "arm"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::EngineImage;
    use jaco_fixtures as fixtures;
    use std::sync::Arc;

    #[test]
    fn one_eligible_node_must_have_an_architecture_of_the_image() {
        let mut state = State::default();
        for (name, arch) in [("a", "amd64"), ("b", "arm64")] {
            let mut node = fixtures::node(name, name, 1);
            node.facts.platform.arch = arch.to_owned();
            state.nodes.insert(node.id.clone(), Arc::new(node));
        }
        for (built, variant, hosts, is_accepted) in [
            ("arm64", None, &[][..], true),
            ("arm64", None, &["a"], false),
            ("arm64", Some("amd64"), &["a"], true),
            ("386", None, &["a"], true),
            ("riscv64", None, &[], false),
            ("riscv64", None, &["gone"], true),
        ] {
            let mut service = fixtures::service("web", &[]);
            service.placement.hosts = hosts.iter().map(|host| (*host).into()).collect();
            let mut pin = ImagePin { local: true, ..ImagePin::registry("app", "1") };
            pin.variants.extend(variant.map(|arch: &str| (arch.to_owned(), "2".to_owned())));
            let image = EngineImage { id: "1".into(), arch: built.into(), ..Default::default() };
            let caller =
                ProjectFiles { images: [("app".into(), image)].into(), ..Default::default() };
            let spec = fixtures::deployment("shop", &[service]);
            let checked = check(&state, &spec, &[("web".into(), pin)].into(), &caller);
            assert_eq!(checked.is_ok(), is_accepted, "{built} on {hosts:?}: {checked:?}");
        }
    }
}
