//! Decides whether a new revision changes what a service runs, or where.

use super::Candidate;
use jaco_model::entity::RevisionRecord;
use jaco_model::image::canonical_reference;
use jaco_model::spec::{
    Constraint, ConstraintKey, DeploymentSpec, Placement, Schedule, ServiceSpec,
};

/// The result of [`of`] if only the image's digest differs.
pub(super) const IMAGE: &str = "update the image of";

/// Returns the verb for the change of `service`, or `None` if it runs as in `current`.
pub(super) fn of(
    current: Option<&RevisionRecord>,
    new: Candidate<'_>,
    service: &ServiceSpec,
) -> Option<&'static str> {
    #[rustfmt::skip]
    let DeploymentSpec {
        networks, volumes, services, disabled: _,
        // Routes and certificates reach containers and remote servers, never a node's own files.
        name: _, history: _, routes: _, acme_email: _, acme_dns: _, secrets: _,
        // `backup.rs` compares it for the members.
        project_data: _,
        // A local backup runs no command, and stays on its node.
        without_local_backup: _,
    } = new.spec;
    #[rustfmt::skip]
    let ServiceSpec {
        // Templates put `labels` into the container.
        name, container, probe, ports, labels, placement, schedules,
        // Compared as a whole below.
        capture: _, backup: _,
        // `backup::added_standbys` compares it for the whole group.
        standby: _,
        // The key of another service may count for this one, so the deployments are compared.
        follow_image: _,
        // These decide when and how often it runs, which `timing.rs` compares.
        mode: _, start_limit: _, is_start_limit_fixed: _, drain_timeout: _, update: _, rollback: _, restart: _,
        depends_on: _, on_node_loss: _, singleton: _, partition_grace: _, rebalance: _, job: _,
    } = service;
    let Some(current) = current else { return Some("add") };
    // Enabling a service adds it.
    let is_enabled = services.contains_key(name);
    let disabled = if is_enabled { None } else { current.spec.disabled.get(name) };
    let Some(old) = current.spec.services.get(name).or(disabled) else { return Some("add") };
    let runs_as_before = |new: &Schedule| {
        let is_same = |earlier: &Schedule| {
            (&earlier.command, &earlier.user, earlier.in_replica)
                == (&new.command, &new.user, new.in_replica)
        };
        old.schedules.iter().any(is_same)
    };
    let mut attached = container.networks.iter().map(|attachment| &attachment.network);
    let is_same = (container, probe, ports, labels)
        == (&old.container, &old.probe, &old.ports, &old.labels)
        && schedules.iter().all(runs_as_before)
        && super::backup::stays_within(service, old)
        && attached.all(|key| networks.get(key) == current.spec.networks.get(key))
        && service.mounted_volumes().all(|key| volumes.get(key) == current.spec.volumes.get(key))
        // Otherwise an absolute path could be renamed to a project path, and then be kept.
        && placement.bound_paths == old.placement.bound_paths;
    if !is_same {
        return Some("change");
    }
    if !stays_within(placement, &old.placement) {
        return Some("move");
    }
    if is_enabled && follows_anew(new.spec, &current.spec, &container.image) {
        return Some("follow the image of");
    }
    // The image of a disabled service is pinned and checked for each run.
    if is_enabled && new.images.is_some_and(|images| images.get(name) != current.images.get(name)) {
        return Some(IMAGE);
    }
    None
}

/// Returns true if `new` follows an image, and `old` does not follow it in the same way.
fn follows_anew(new: &DeploymentSpec, old: &DeploymentSpec, image: &str) -> bool {
    let reference = canonical_reference(image);
    let setting = new.followed_images().remove(&reference);
    setting.is_some() && setting != old.followed_images().remove(&reference)
}

/// Returns true if `new` admits no node that `old` excludes.
pub(super) fn stays_within(new: &Placement, old: &Placement) -> bool {
    let is_kept = |old: &Constraint| {
        let mut all = new.constraints.iter();
        all.any(|constraint| {
            (&constraint.key, constraint.equal, &constraint.value)
                == (&old.key, old.equal, &old.value)
        })
    };
    let mut pins = old
        .constraints
        .iter()
        .filter(|constraint| constraint.equal && constraint.key == ConstraintKey::Hostname);
    let keeps_hosts = old.hosts.is_empty()
        || !new.hosts.is_empty() && new.hosts.iter().all(|host| old.hosts.contains(host));
    // An apply excludes the nodes that lack a path only as long as they do.
    let mut lasting =
        old.constraints.iter().filter(|constraint| constraint.equal || constraint.data.is_empty());
    match pins.next() {
        Some(first) => is_kept(first) && pins.all(is_kept),
        None => keeps_hosts && lasting.all(is_kept),
    }
}
