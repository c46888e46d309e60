//! The names, host paths and routes of the other deployments.

use crate::State;
use jaco_model::DeploymentName;
use jaco_model::entity::Scope;
use jaco_model::name::normalise_path;
use jaco_model::spec::{DeploymentSpec, Mount, ServiceSpec, VolumeSpec};
use std::collections::BTreeSet;

/// The deployments other than one, including deleted ones that have left data.
pub(super) struct Neighbours<'a> {
    state: &'a State,
    own: &'a DeploymentName,
    /// The current revisions.
    specs: Vec<&'a DeploymentSpec>,
    names: BTreeSet<&'a DeploymentName>,
    paths: BTreeSet<String>,
}

impl<'a> Neighbours<'a> {
    pub(super) fn of(state: &'a State, own: &'a DeploymentName) -> Neighbours<'a> {
        let others = || state.deployments.keys().filter(|name| *name != own);
        let specs: Vec<_> = others().filter_map(|name| Some(&*state.current(name)?.spec)).collect();
        let with_volumes = state.volumes.values().map(|volume| &volume.deployment);
        let names = others().chain(with_volumes).collect();
        let written = state.directories_of_members().map(|(_, written)| written);
        let written = written
            .filter(|directory| directory.deployment != *own)
            .map(|directory| directory.path.as_str());
        let paths =
            specs.iter().flat_map(|spec| host_paths(spec)).chain(written).map(normalise_path);
        // A monitoring agent binds the whole host, but has no data there.
        let paths = paths.filter(|path| path != "/").collect();
        Neighbours { state, own, specs, names, paths }
    }

    /// Returns true if a name that starts with the deployment's also starts with a longer one:
    /// `shop` with `web_data` gives the same name as `shop_web` with `data`.
    pub(super) fn has_prefix_of(&self, name: &str) -> bool {
        let longer =
            self.names.iter().filter(|other| other.as_str().len() > self.own.as_str().len());
        let mut rests = longer.filter_map(|other| name.strip_prefix(other.as_str()));
        rests.any(|rest| rest.starts_with(['_', '-']))
    }

    /// Returns true if a volume with a default name is, or could become, another deployment's.
    pub(super) fn may_own_volume(&self, name: &str, per_replica: bool) -> bool {
        let stem = if per_replica { format!("{name}_") } else { name.to_owned() };
        let mut theirs =
            self.state.volumes.values().filter(|volume| volume.deployment != *self.own);
        stem.strip_prefix("jaco_").is_some_and(|rest| self.has_prefix_of(rest))
            || theirs
                .any(|volume| volume.name == name || per_replica && volume.name.starts_with(&stem))
    }

    /// Returns true if another deployment binds or has written `path`, a parent or a child of it.
    pub(super) fn use_path(&self, path: &str) -> bool {
        let ours = fixed_prefix(path);
        let mut theirs = self.paths.iter().map(|other| fixed_prefix(other));
        theirs.any(|theirs| theirs.starts_with(&ours) || ours.starts_with(&theirs))
    }

    pub(super) fn route(&self, domain: &str) -> bool {
        self.specs.iter().flat_map(|spec| &spec.routes).any(|route| route.domain == domain)
    }

    /// Returns true if a container of another deployment in `scope` resolves `name` to a container
    /// of a third one, in any of its networks.
    pub(super) fn resolve(&self, scope: &Scope, name: &str) -> bool {
        let services = || {
            let of = |spec: &&'a DeploymentSpec| {
                let spec = *spec;
                spec.services.values().map(move |service| (spec, service, spec.scopes_of(service)))
            };
            self.specs.iter().flat_map(of)
        };
        let clients = services().filter(|(_, _, scopes)| scopes.contains(scope));
        let visible: BTreeSet<_> = clients.flat_map(|(_, _, scopes)| scopes).collect();
        services().any(|(spec, service, scopes)| {
            // A client's own deployment comes first, so its private names cannot be shadowed.
            let is_shared = |scope: &Scope| {
                scope.deployment != spec.name
                    || spec
                        .networks
                        .get(scope.key())
                        .is_some_and(|network| !network.shared.is_nobody())
            };
            scopes.iter().any(|scope| visible.contains(scope) && is_shared(scope))
                && answers_to(spec, service, &name.to_lowercase())
        })
    }
}

fn answers_to(spec: &DeploymentSpec, service: &ServiceSpec, name: &str) -> bool {
    let aliases = service.container.networks.iter().flat_map(|attachment| &attachment.aliases);
    let mut names = aliases.map(String::as_str).chain([service.name.as_str()]);
    names.any(|known| known.eq_ignore_ascii_case(name))
        || name.starts_with(&format!("{}-{}-", spec.name, service.name))
}

fn host_paths(spec: &DeploymentSpec) -> impl Iterator<Item = &str> {
    let mounts = spec.all_services().flat_map(|service| &service.container.mounts);
    let devices = spec.volumes.values().filter_map(VolumeSpec::bound_directory);
    mounts.filter_map(Mount::bind_source).chain(devices)
}

/// Returns the text with which everything below a path starts, whatever its templates expand to.
fn fixed_prefix(path: &str) -> String {
    match path.split_once("{{") {
        Some((prefix, _)) => prefix.to_owned(),
        None => format!("{}/", path.trim_end_matches('/')),
    }
}
