//! Checks Docker's service templates wherever Swarm expands them, and expands the placeholders of
//! mounts that are the same for all replicas. The others are expanded on the node.

use super::service::Draft;
use crate::Reason;
use crate::compile::cluster::ClusterContext;
use crate::compile::data::mounts::MountDraft;
use crate::compile::decode::context::{Context, Location, Spanned};
use jaco_model::spec::{MountKind, ServiceSpec, VolumeSpec};
use jaco_model::template::{
    Action, Expression, HOSTNAME, LABEL_PREFIX, PLACEHOLDERS, SLOT, actions, expand, service_value,
    storage_texts,
};
use jaco_model::{DeploymentName, ServiceName};
use std::collections::{BTreeMap, BTreeSet};

type Volumes = BTreeMap<String, Spanned<VolumeSpec>>;

/// Replaces each placeholder with a sample value for validation. Reports any other action and
/// returns `None`.
pub(crate) fn sample(cx: &mut Context, location: &Location, text: &str) -> Option<String> {
    let is_other = |action: &Action<'_>| !matches!(action.expression, Expression::Placeholder(_));
    let Some(other) = actions(text).into_iter().find(is_other) else {
        return Some(expand(text, |_| Some("x".to_owned())));
    };
    match other.text.trim_matches(['{', '}']).trim() {
        word if word.contains([' ', '|', '"', '`']) => unsupported(cx, location, other.text, ""),
        word => cx.unknown_value(location, word, &PLACEHOLDERS),
    }
    None
}

/// Rejects a variable that computes with a placeholder, which Swarm would expand. Other actions may
/// be templates of the program in the container.
pub(crate) fn check_variable(cx: &mut Context, location: &Location, name: &str, value: &str) {
    let is_swarms = |action: &Action<'_>| {
        let mut words = action.text.split(|c: char| !(c.is_alphanumeric() || c == '.'));
        action.expression == Expression::Other
            && action.text.ends_with("}}")
            && words.any(|word| PLACEHOLDERS.contains(&word) || word.starts_with(".Service.Labels"))
    };
    if actions(value).iter().any(is_swarms) {
        // The value may be a secret, so the message does not quote it.
        let what = format!("the template in {name}");
        unsupported(cx, location, &what, r#"; write {{"{{"}} for literal braces"#);
    }
}

fn unsupported(cx: &mut Context, location: &Location, what: &str, advice: &str) {
    let message = format!(
        "not supported: {what}; use a placeholder such as {{{{{SLOT}}}}} or \
         {{{{index .Service.Labels \"key\"}}}}, without functions or conditions{advice}"
    );
    cx.fail(location, Reason::Unsupported, message);
}

/// Checks the templates of mounts and their volumes, and expands the service's name and labels in
/// paths, so that project paths and admission see the result.
pub(crate) fn expand_mounts(
    cx: &mut Context,
    cluster: &ClusterContext<'_>,
    deployment: &DeploymentName,
    drafts: &mut [Draft],
    volumes: &Volumes,
) {
    let literal = literal_texts(cluster);
    for Draft { name, deploy, mounts, .. } in drafts {
        let value =
            |placeholder: &str| service_value(deployment, name, &deploy.labels, placeholder);
        let texts: Vec<_> =
            mounts.iter_mut().flat_map(|mount| templated_texts(mount, volumes)).collect();
        // A relative source is stored with the project directory before it.
        let is_literal = |text: &String| {
            literal.contains(text)
                || text.starts_with('.')
                    && literal
                        .iter()
                        .any(|deployed| deployed.ends_with(text.trim_start_matches('.')))
        };
        let keeps_literal = texts.iter().any(|text| is_literal(&text.value));
        for Spanned { value: text, location } in &texts {
            if keeps_literal {
                let message = format!(
                    "{text} stays literal, as in the deployed revision; `jaco apply --rebind` expands it, without the data"
                );
                cx.warn(location, message);
            } else if sample(cx, location, text).is_some() {
                check_labels(cx, location, text, value);
            }
        }
        if keeps_literal {
            continue;
        }
        for Spanned { value: draft, location } in mounts.iter_mut() {
            check_options(cx, draft, volumes);
            if draft.mount.paths_mut().any(|path| path.contains("{{")) {
                draft.mount.paths_mut().for_each(|path| *path = expand(path, value));
                draft.project_path =
                    draft.mount.bind_source().and_then(crate::compile::data::binds::project_path);
                if draft.mount.target.trim_matches('/').is_empty() {
                    cx.fail(
                        location,
                        Reason::Format,
                        "the target must not be the root of the container",
                    );
                }
            }
        }
    }
}

/// Returns the texts with braces in a mount and in its volume's options and labels.
fn templated_texts(mount: &mut Spanned<MountDraft>, volumes: &Volumes) -> Vec<Spanned<String>> {
    let Spanned { value: MountDraft { mount, labels, .. }, location } = mount;
    let own = mount.paths_mut().map(|path| &*path).chain(labels.values());
    let mut texts: Vec<_> = own.map(|text| Spanned::new(text.clone(), location)).collect();
    if let MountKind::Volume { volume, .. } = &mount.kind
        && let Some(Spanned { value, location }) = volumes.get(volume)
    {
        let options = value.driver_opts.values().chain(value.labels.values());
        texts.extend(options.map(|text| Spanned::new(text.clone(), location)));
    }
    texts.retain(|text| text.value.contains("{{"));
    texts
}

/// Rejects a label that the service lacks. As an empty string it would merge directories.
fn check_labels(
    cx: &mut Context,
    location: &Location,
    text: &str,
    value: impl Fn(&str) -> Option<String>,
) {
    for name in placeholders(text).filter(|name| value(name).is_none()) {
        if let Some(key) = name.strip_prefix(LABEL_PREFIX) {
            let message = format!("the service has no label {key}; add it to deploy.labels");
            cx.fail(location, Reason::Required, message);
        }
    }
}

/// Rejects driver options that differ between the users of one volume. The engine would create the
/// volume for the first one, and give the others the same directory.
fn check_options(cx: &mut Context, draft: &MountDraft, volumes: &Volumes) {
    let MountKind::Volume { volume, .. } = &draft.mount.kind else { return };
    let Some(Spanned { value: volume, location }) = volumes.get(volume) else { return };
    let is_in_name = |prefix| placeholders(&volume.name).any(|name| name.starts_with(prefix));
    for name in volume.driver_opts.values().flat_map(|text| placeholders(text)) {
        let needed = match name.as_str() {
            SLOT | ".Task.Name" if !volume.per_replica && !is_in_name(SLOT) => SLOT,
            ".Service.Name" | ".Service.ID" if !is_in_name(".Service.") => ".Service.Name",
            ".Task.ID" => {
                let message = "a volume outlives its container; use .Task.Slot instead of .Task.ID";
                return cx.fail(location, Reason::Unsupported, message);
            }
            _ => continue,
        };
        let message =
            format!("driver_opts use {name}, so the volume's name needs {{{{{needed}}}}}");
        cx.fail(location, Reason::Conflict, message);
    }
}

fn placeholders(text: &str) -> impl Iterator<Item = String> {
    actions(text).into_iter().filter_map(|action| match action.expression {
        Expression::Placeholder(name) => Some(name),
        Expression::Braces(_) | Expression::Other => None,
    })
}

/// Returns the texts that the current revision mounts with their braces. Expanding them would move
/// a service off its data.
fn literal_texts(cluster: &ClusterContext<'_>) -> BTreeSet<String> {
    if cluster.rebinds {
        return BTreeSet::new();
    }
    let Some(current) = cluster.current else { return BTreeSet::new() };
    let services = current.services.values().filter(|service| !service.container.expands_mounts);
    services.flat_map(|service| storage_texts(service, &current.volumes)).collect()
}

/// Marks the services whose mounts the node expands.
pub(crate) fn mark_mounts(
    cluster: &ClusterContext<'_>,
    drafts: &[Draft],
    volumes: &BTreeMap<String, VolumeSpec>,
    specs: &mut BTreeMap<ServiceName, ServiceSpec>,
) {
    let literal = literal_texts(cluster);
    for draft in drafts {
        let Some(spec) = specs.get_mut(&draft.name) else { continue };
        let texts = storage_texts(spec, volumes);
        spec.container.expands_mounts =
            !texts.is_empty() && !texts.iter().any(|text| literal.contains(text));
    }
}

/// Expands templated volume names. A name that depends on the service yields one volume per
/// service.
pub(crate) fn expand_volume_names(
    cx: &mut Context,
    deployment: &DeploymentName,
    drafts: &mut [Draft],
    volumes: &mut Volumes,
) {
    let templated: BTreeMap<_, _> =
        volumes.extract_if(.., |_, volume| volume.value.name.contains("{{")).collect();
    for draft in drafts {
        for spanned in &mut draft.mounts {
            let MountKind::Volume { volume: key, .. } = &mut spanned.value.mount.kind else {
                continue;
            };
            let Some(Spanned { value, location }) = templated.get(key) else { continue };
            let labels = &draft.deploy.labels;
            let name = expand(&value.name, |placeholder| {
                service_value(deployment, &draft.name, labels, placeholder)
            });
            let is_per_slot =
                |name: &str| name == SLOT || name == HOSTNAME && draft.deploy.is_global();
            if expand(&name, |name| is_per_slot(name).then(String::new)).contains('{') {
                let message = "a replica's volume name must be stable: use .Service.Name, \
                               .Service.Labels.<key> or .Task.Slot, or .Node.Hostname in a global \
                               service";
                cx.fail(location, Reason::Unsupported, message);
            }
            if name != value.name {
                *key = format!("{key}.{}", draft.name);
            }
            let per_replica = value.per_replica || name.contains("{{");
            volumes.insert(
                key.clone(),
                Spanned::new(VolumeSpec { name, per_replica, ..value.clone() }, location),
            );
        }
    }
}
