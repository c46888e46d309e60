//! Compiles the services of disabled profiles, which only `jaco run` starts.
//!
//! Each one is compiled by itself beside the enabled services, and only its own spec is kept. So it
//! cannot change an enabled service or fail an apply. It is left out if it has an error, or needs a
//! build of its own, a privilege, or data that the deployment does not have without it.

use crate::DISABLED_KEY;
use crate::compile::data::volumes;
use crate::compile::decode::context::{Context, Item};
use crate::compile::deploy::service::{self, Draft};
use crate::compile::traffic::networks;
use crate::compile::{Input, pipeline};
use crate::node::Entry;
use jaco_model::spec::{DeploymentSpec, Mount, MountKind, ServiceSpec, is_free_bind};

/// Maximum number of services, each of which costs one compilation of the manifest.
const SERVICES_MAX: usize = 32;

/// Adds the disabled services that can run to `spec`.
pub(crate) fn add(input: &Input<'_>, spec: &mut DeploymentSpec) {
    let Some(listed) = input.compose.get(DISABLED_KEY) else { return };
    for entry in listed.entries().iter().take(SERVICES_MAX) {
        let Some(service) = compile(input, spec, entry) else { continue };
        let attachments = &service.container.networks;
        if attachments.iter().any(|attachment| attachment.network == networks::DEFAULT) {
            spec.networks.entry(networks::DEFAULT.to_owned()).or_default();
        }
        spec.disabled.insert(service.name.clone(), service);
    }
}

fn compile(input: &Input<'_>, spec: &DeploymentSpec, entry: &Entry) -> Option<ServiceSpec> {
    let name = entry.key.as_str();
    if spec.services.keys().any(|enabled| enabled.as_str().eq_ignore_ascii_case(name)) {
        return None;
    }
    let mut cx = Context::default();
    let item = Item::root(&entry.value);
    let mut input = input.clone();
    input.disabled.remove(name);
    cx.containers = crate::compile::access::security::containers(input.compose.get("services")?);
    let mut draft = service::decode(&mut cx, name, &item.location, &item);
    reduce_to_run(&mut draft, spec);
    let outcome = pipeline::compile_documents(&mut cx, &input, Some(draft));
    let mut trial = outcome.spec?;
    let mut service = trial.services.remove(name)?;
    let build = outcome.builds.get(name);
    if build.is_some() && spec.with_image_of(&service).is_none() {
        let twin = spec.services.values().find(|enabled| {
            outcome.builds.get(&enabled.name) == build
                && enabled.container.platform == service.container.platform
        })?;
        service.container.image.clone_from(&twin.container.image);
    }
    let is_valid = cx.errors.is_empty() && cx.unimplemented.is_empty();
    let is_privileged = outcome.privileged.contains_key(name);
    let has_volumes =
        service.mounted_volumes().all(|key| spec.volumes.get(key) == trial.volumes.get(key));
    (is_valid && !is_privileged && has_volumes && stays_within(&service, spec)).then_some(service)
}

/// Drops what a run does not have. It starts no dependency, and nothing connects to it.
fn reduce_to_run(draft: &mut Draft, spec: &DeploymentSpec) {
    draft.ports.clear();
    draft.routes.clear();
    draft.options.schedules = Default::default();
    (draft.options.capture, draft.options.backup) = Default::default();
    draft.options.backup_off = None;
    draft.options.standby = None;
    draft.options.separate = None;
    draft.options.follow_image = None;
    draft.depends_on.retain(|dependency| spec.services.contains_key(&dependency.value.service));
    draft.links.retain(|link| spec.services.contains_key(&link.value.service));
}

/// Returns true if the service has no privilege, and no file, host path or foreign volume that
/// the enabled ones lack.
fn stays_within(service: &ServiceSpec, spec: &DeploymentSpec) -> bool {
    let is_known = |mount: &Mount| {
        let source = mount.bind_source();
        let mounts = spec.services.values().flat_map(|enabled| &enabled.container.mounts);
        let mut mounts = mounts.filter(|other| other.read_only <= mount.read_only);
        let MountKind::Volume { volume: key, .. } = &mount.kind else {
            return source.is_some_and(|source| is_free_bind(source, mount.read_only, &[]))
                || mounts.any(|other| other.bind_source() == source);
        };
        let own_name = volumes::plain(&spec.name, key).name;
        spec.volumes.get(key).is_some_and(|volume| !volume.external && volume.name == own_name)
            || mounts.any(
                |other| matches!(&other.kind, MountKind::Volume { volume, .. } if volume == key),
            )
    };
    let container = &service.container;
    container.privileged_fields(&spec.volumes, &is_known).is_empty()
        && container.files.iter().all(|file| spec.files().any(|known| known.source == file.source))
}
