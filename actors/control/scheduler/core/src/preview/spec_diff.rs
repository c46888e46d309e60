//! Lists the container fields that differ between two revisions. Values are never included.

use jaco_model::entity::RevisionRecord;
use jaco_model::spec::ServiceSpec;
use jaco_model::{Revision, ServiceName};
use serde_json::Value;
use std::collections::BTreeSet;

/// Map fields and the prefix under which their keys are reported.
const KEYED: [(&str, &str); 4] = [
    ("environment", "env"),
    ("labels", "labels"),
    ("annotations", "annotations"),
    ("sysctls", "sysctls"),
];

/// Returns the sorted names of the changed fields, such as `image` and `env.MODE`.
pub fn changed_container_fields(
    before: &RevisionRecord,
    after: &RevisionRecord,
    service: &ServiceName,
) -> Vec<String> {
    let mut found = BTreeSet::new();
    let Some(old) = before.spec.services.get(service) else { return Vec::new() };
    let Some(new) = after.spec.services.get(service) else { return Vec::new() };
    compare_services(old, new, &mut found);
    if digests(before, service) != digests(after, service) {
        found.insert("image".to_owned());
    }
    let volumes = |record: &RevisionRecord, key: &str| record.spec.volumes.get(key).cloned();
    if new.mounted_volumes().any(|key| volumes(before, key) != volumes(after, key)) {
        found.insert("volumes".to_owned());
    }
    let networks = |record: &RevisionRecord, key: &str| record.spec.networks.get(key).cloned();
    let mut attached = new.container.networks.iter().map(|attachment| attachment.network.as_str());
    if attached.any(|key| networks(before, key) != networks(after, key)) {
        found.insert("networks".to_owned());
    }
    found.into_iter().collect()
}

fn digests<'a>(record: &'a RevisionRecord, service: &ServiceName) -> Vec<&'a String> {
    record.images.get(service).into_iter().flat_map(|pin| pin.digests()).collect()
}

fn compare_services(old: &ServiceSpec, new: &ServiceSpec, found: &mut BTreeSet<String>) {
    // Serialisation cannot fail, because the spec has been stored as JSON.
    let value = |spec: &ServiceSpec| serde_json::to_value(&spec.container).unwrap_or_default();
    compare(&value(old), &value(new), "", found);
    // Report each changed file by its source instead.
    found.remove("files");
    for (one, other) in [(old, new), (new, old)] {
        let changed =
            one.container.files.iter().filter(|file| !other.container.files.contains(file));
        found.extend(changed.map(|file| file.source.to_string()));
    }
    if old.probe != new.probe {
        found.insert("probe".to_owned());
    }
    if old.ports != new.ports {
        found.insert("ports".to_owned());
    }
}

/// Compares objects key by key, and other values as a whole.
fn compare(old: &Value, new: &Value, path: &str, found: &mut BTreeSet<String>) {
    if old == new {
        return;
    }
    let (Value::Object(old), Value::Object(new)) = (old, new) else {
        found.insert(path.to_owned());
        return;
    };
    let keys: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    for key in keys {
        let name =
            KEYED.iter().find(|(field, _)| field == key).map_or(key.as_str(), |(_, prefix)| prefix);
        let below = if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
        compare(
            old.get(key).unwrap_or(&Value::Null),
            new.get(key).unwrap_or(&Value::Null),
            &below,
            found,
        );
    }
}

/// Returns the reasons for replacing an instance: the changed fields, or `restart` if there are
/// none.
pub(crate) fn replacement_reasons(
    before: Option<&RevisionRecord>,
    after: &RevisionRecord,
    service: &ServiceName,
    ran: Revision,
) -> Vec<String> {
    let changed = match before {
        Some(before) if ran != after.number => changed_container_fields(before, after, service),
        Some(_) | None => Vec::new(),
    };
    if changed.is_empty() { vec!["restart".to_owned()] } else { changed }
}
