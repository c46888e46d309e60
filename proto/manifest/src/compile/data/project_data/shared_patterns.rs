//! Makes the `backup.exclude` of each member hold for the data that it shares.
//!
//! A backup reads such data once, with the path and the patterns of its first member. So that member
//! gets the patterns of the others, limited to that path.

use crate::compile::decode::context::Context;
use crate::compile::deploy::service_index::Services;
use jaco_model::ServiceName;
use jaco_model::data::{DataUse, Relation, declared_data, project_members};
use jaco_model::spec::{DeploymentSpec, MountKind};
use std::collections::BTreeSet;
use std::path::Path;

const WILDCARDS: [char; 3] = ['*', '?', '['];

pub(super) fn hand_over(cx: &mut Context, spec: &mut DeploymentSpec, members: &Services<'_>) {
    for (name, pattern) in additions(cx, spec, members) {
        let service = spec.services.get_mut(&name);
        if let Some(backup) = service.and_then(|service| service.backup.as_mut()) {
            backup.exclude.push(pattern);
        }
    }
}

/// Warns of each pattern that cannot be handed over.
fn additions(
    cx: &mut Context,
    spec: &DeploymentSpec,
    members: &Services<'_>,
) -> BTreeSet<(ServiceName, String)> {
    let services = project_members(spec, &BTreeSet::new());
    let mut parts =
        Vec::from_iter(services.into_iter().flat_map(|service| declared_data(spec, service)));
    parts.retain(|used| used.is_part());
    let mut added = BTreeSet::new();
    for own in &parts {
        let Some(draft) = members.enabled(&own.service.name) else { continue };
        let Some(backup) = &draft.options.backup else { continue };
        let Some(saved) = saved_mount(own, &parts) else { continue };
        let owner = &saved.service.name;
        if *owner == own.service.name {
            continue;
        }
        for pattern in &backup.value.exclude {
            if !is_missed(&pattern.value, own, saved) {
                continue;
            }
            if let Some(translated) = translate(&pattern.value, own, saved) {
                added.insert((owner.clone(), translated));
            } else {
                let message = format!(
                    "ignored for {}, which is backed up with {} of {owner}; give that service the \
                     pattern",
                    own.target, saved.target
                );
                cx.warn(&pattern.location, message);
            }
        }
    }
    added
}

/// Returns the mount through which a backup reads the files of `own`: the first outermost one.
fn saved_mount<'p, 'a>(own: &DataUse<'_>, parts: &'p [DataUse<'a>]) -> Option<&'p DataUse<'a>> {
    parts.iter().find(|part| {
        own.source.relation_to(&part.source).is_within()
            && parts.iter().all(|other| part.source.relation_to(&other.source) != Relation::Inside)
    })
}

/// Returns true if a pattern may match files of `own`, and `saved` does not have it already.
fn is_missed(pattern: &str, own: &DataUse<'_>, saved: &DataUse<'_>) -> bool {
    let mut known = saved.service.backup.iter().flat_map(|backup| &backup.exclude);
    let is_known = known.any(|other| other.as_str() == pattern);
    if !pattern.starts_with('/') {
        return !is_known;
    }
    if is_known && own.target == saved.target {
        return false;
    }
    let literal = pattern.split('/').take_while(|name| !name.contains(WILDCARDS));
    literal.zip(own.target.split('/')).all(|(wanted, name)| wanted == name)
}

/// Returns `None` if the result could omit other files than the pattern does, or all shared ones.
fn translate(pattern: &str, own: &DataUse<'_>, saved: &DataUse<'_>) -> Option<String> {
    let has_same_files = own.source == saved.source && is_plain(own) && is_plain(saved);
    if !has_same_files || saved.service.backup.is_none() {
        return None;
    }
    let root = saved.target.trim_end_matches('/');
    if !pattern.starts_with('/') {
        return Some(format!("{root}/**/{pattern}"));
    }
    let below = Path::new(pattern).strip_prefix(&own.target).ok()?.to_str()?;
    if below.chars().all(|c| matches!(c, '*' | '/')) {
        return None;
    }
    Some(format!("{root}/{below}"))
}

/// Returns true if the path of a mount has all files of its source, and those of no other mount.
fn is_plain(used: &DataUse<'_>) -> bool {
    let mounts = used.service.container.mounts.iter();
    let within =
        Vec::from_iter(mounts.filter(|mount| Path::new(&mount.target).starts_with(&used.target)));
    let [only] = within.as_slice() else { return false };
    !used.target.contains(WILDCARDS)
        && !matches!(only.kind, MountKind::Volume { subpath: Some(_), .. })
}
