//! The rules for one restore: who may read the backup, and how it differs from the group.

use jaco_endpoints::view::Warning;
use jaco_model::access::Rights;
use jaco_model::entity::{Backup, Contents, DataWork, GroupKey, Part, PartKind};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault, ServiceName};
use jaco_state::{DataGroup, State};
use std::collections::BTreeSet;

/// Refuses a caller without the privileged right to read a backup, if one of its parts is a host
/// directory or if that caller may not enter the group's containers.
pub fn check_access(
    state: &State,
    rights: &Rights,
    key: &GroupKey,
    Contents { parts, members, .. }: &Contents,
) -> Result<(), Fault> {
    if rights.privileged {
        return Ok(());
    }
    if let Some(part) = parts.iter().find(|part| part.kind == PartKind::Directory) {
        return Err(host_directory_forbidden(key, part));
    }
    let Some(record) = state.current(&key.deployment) else { return Ok(()) };
    // The key may be that of a replica which is gone, or of a group that has been renamed.
    let saved = parts.iter().map(|part| &part.service).chain(members.keys());
    let named = BTreeSet::from_iter(saved.chain([&key.service]));
    let mut groups = Vec::new();
    for group in state.groups_of(&key.deployment) {
        // The volumes of a foreign snapshot name no service, and may be those of any member.
        if key.is_project() && named.iter().any(|service| service.as_str().is_empty()) {
            groups.push(group.clone());
        }
        let own = group.services.iter().filter(|service| named.contains(service));
        groups.extend(own.map(|service| state.subgroup(&group, service)));
    }
    let mut services = named;
    services.extend(groups.iter().flat_map(|group| &group.services));
    let check = |service| state.check_unprivileged_session(&record.spec, service, &BTreeSet::new());
    services.into_iter().try_for_each(check)
}

fn host_directory_forbidden(key: &GroupKey, part: &Part) -> Fault {
    let message =
        format!("{} of {key} is a host directory, which needs the privileged right", part.target);
    Fault::new(ErrorCode::Forbidden, message)
        .with("required", "privileged")
        .with("hint", "use a token with that right, the node's socket or SSH")
}

/// Warns about the parts that the group's restore in `state` finds on only one side.
pub fn omissions(state: &State, group: &DataGroup) -> Vec<Warning> {
    let key = &group.key;
    let Some(operation) = state.open_operation(key) else { return Vec::new() };
    let DataWork::Restore(work) = &operation.work else { return Vec::new() };
    let name = |part: &Part| format!("{} of {}", part.target, part.service);
    let warning =
        |message, hint| Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint);
    let replaced = operation.replaced_names();
    let own = group.parts.iter();
    let own = own.filter(|(part, source)| !replaced.contains(&source.copy_name(part).as_str()));
    let own = own.map(|(part, _)| {
        let message = format!("{key} gets nothing for {}, which the backup lacks", name(part));
        warning(message, "it stays as it is, or starts empty if the node does not have it")
    });
    let is_restored = |part: &Part| {
        work.copies.iter().any(|(saved, _)| saved == part)
            || work.overwritten.iter().any(|in_place| in_place.saved == *part)
    };
    let saved = work.backup.contents.parts.iter().filter(|part| !is_restored(part)).map(|part| {
        let message = format!("{key} has no place for {}, which the backup has", name(part));
        warning(message, "`jaco volume restore --output FILE` writes all of it to a file")
    });
    own.chain(saved).collect()
}

/// Warns about each service whose backup was made by another image, which may have another format
/// of its files. `subject` is the group that is restored, or its member.
pub fn image_warnings(state: &State, subject: &GroupKey, backup: &Backup) -> Vec<Warning> {
    let Contents { image, image_digest, members, .. } = &backup.contents;
    let mut warnings = Vec::from_iter(image_warning(state, subject, image, image_digest));
    if subject.is_project() {
        for (service, member) in members {
            let key = subject.with_service(service);
            warnings.extend(image_warning(state, &key, &member.image, &member.image_digest));
        }
    }
    warnings
}

fn image_warning(
    state: &State,
    group: &GroupKey,
    image: &str,
    image_digest: &str,
) -> Option<Warning> {
    let pin = state.current(&group.deployment)?.images.get(&group.service)?;
    if image.is_empty() || image_digest == pin.digest {
        return None;
    }
    let difference = if image != pin.reference {
        format!("{image}, and {group} has {}", pin.reference)
    } else if image_digest.is_empty() {
        return None;
    } else {
        format!("{image} ({image_digest:.19}), and {group} has {:.19}", pin.digest)
    };
    let message = format!("the backup was made by another image: {difference}");
    let hint = match state.revision_before_upgrade(&group.deployment, &group.service, image) {
        Some(number) => format!(
            "that was before an upgrade of its data, so after the restore run `jaco rollback {} \
             --to {number}`",
            group.deployment
        ),
        None => "if this one cannot read those files, apply that image first".to_owned(),
    };
    Some(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}

/// Returns the names of services, each after those that it depends on.
pub fn in_start_order(spec: &DeploymentSpec, services: BTreeSet<&ServiceName>) -> Vec<String> {
    // A service has all the prerequisites of its prerequisites, and so more than each of them.
    let mut order = Vec::from_iter(services);
    order.sort_by_key(|service| spec.prerequisites_of(service).len());
    order.into_iter().map(ToString::to_string).collect()
}
