//! `GET /v1/deployments/{name}/changes`: the fields that differ between two revisions.
//!
//! A `read` token may not see documents, and any value can be a password. So only the fields that
//! [`disclosure`] lists show their values.

use crate::deploy::deployments::no_revision;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use crate::server::target::find_deployment;
use jaco_endpoints::{ChangeKind, FieldChange, GetChanges};
use jaco_manifest::node::{Node, Value};
use jaco_model::Revision;
use jaco_model::entity::RevisionRecord;
use std::collections::BTreeMap;
use std::sync::Arc;

impl Handle for GetChanges {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<FieldChange>> {
        let state = api.state()?;
        let deployment = &state.deployments[&find_deployment(&state, &self.name)?];
        let fields = |number| match state.revision(&deployment.name, number) {
            Some(record) => Ok(Fields::of(record)),
            None => Err(no_revision(&state, deployment, number)),
        };
        let from = self.query.from.map(|number| fields(Revision(number))).transpose()?;
        let to = fields(self.query.to.map_or(deployment.revision, Revision))?;
        Ok(from.unwrap_or_default().changes_to(&to))
    }
}

/// The part of a node of a document that may be shown.
#[derive(PartialEq)]
enum Disclosure {
    /// Its keys or items, each with a disclosure of its own.
    Parts,
    Value,
    /// Only that it has changed.
    Name,
}

/// Stands for the index of a list in a path.
const ITEM: &str = "[]";

/// The keys of a service, and of its `deploy` and `healthcheck`, whose values are shown.
const OF_SERVICE: &str = "cpus depends_on expose image interval mem_limit mem_reservation mode \
    placement platform ports pull_policy replicas resources restart restart_policy retries \
    rollback_config scale start_period stop_grace_period timeout update_config";

fn disclosure(path: &[&str]) -> Disclosure {
    match path {
        []
        | ["services" | "volumes" | "networks" | "secrets" | "configs" | "x-jaco"]
        | ["services", _]
        | ["services", _, "deploy" | "environment" | "healthcheck" | "x-jaco"]
        | [.., "routes"]
        | [.., "routes", ITEM] => Disclosure::Parts,
        [.., "routes", ITEM, "domain" | "path" | "port" | "service" | "tls"] => Disclosure::Value,
        ["services", _, key] | ["services", _, "deploy" | "healthcheck", key]
            if OF_SERVICE.split(' ').any(|known| known == *key) =>
        {
            Disclosure::Value
        }
        _ => Disclosure::Name,
    }
}

/// The values of a revision by field, each after `+` if it may be shown and after `-` if not.
#[derive(Default)]
struct Fields(BTreeMap<String, String>);

impl Fields {
    fn of(record: &RevisionRecord) -> Fields {
        let mut fields = Fields::default();
        let documents = &record.documents;
        for (text, prefix) in [(&documents.compose, ""), (&documents.jaco, "jaco")] {
            match jaco_manifest::parse_document(text, "compose.yaml") {
                Ok(root) => fields.add(&root, prefix, &[]),
                // A document that no longer parses is compared as a whole.
                Err(_) => fields.set(prefix, text, false),
            }
        }
        for (service, pin) in &record.images {
            fields.set(&format!("services.{service}.digest"), &pin.digest, true);
        }
        for file in record.spec.files() {
            fields.set(&file.source.to_string(), file.content.as_str(), false);
        }
        fields
    }

    fn add(&mut self, node: &Node, field: &str, path: &[&str]) {
        match (disclosure(path), &node.value) {
            (Disclosure::Parts, Value::Null) if path.is_empty() => {}
            (Disclosure::Parts, Value::Map(entries)) => {
                for entry in entries {
                    let dot = if field.is_empty() { "" } else { "." };
                    let field = format!("{field}{dot}{}", entry.key);
                    self.add(&entry.value, &field, &[path, &[entry.key.as_str()]].concat());
                }
            }
            (Disclosure::Parts, Value::List(items)) => {
                for (index, item) in items.iter().enumerate() {
                    self.add(item, &format!("{field}[{index}]"), &[path, &[ITEM]].concat());
                }
            }
            (disclosure, _) => self.set(field, &flow(node), disclosure == Disclosure::Value),
        }
    }

    fn set(&mut self, field: &str, value: &str, is_shown: bool) {
        self.0.insert(field.to_owned(), format!("{}{value}", if is_shown { '+' } else { '-' }));
    }

    /// Returns the differences, ordered by field.
    fn changes_to(&self, later: &Fields) -> Vec<FieldChange> {
        let mut fields = Vec::from_iter(self.0.keys().chain(later.0.keys()).cloned());
        fields.sort();
        fields.dedup();
        let shown = |value: Option<&String>| Some(value?.strip_prefix('+')?.to_owned());
        let changes = fields.into_iter().filter_map(|field| {
            let (from, to) = (self.0.get(&field), later.0.get(&field));
            let change = match (from, to) {
                _ if from == to => return None,
                (None, _) => ChangeKind::Added,
                (_, None) => ChangeKind::Removed,
                _ => ChangeKind::Changed,
            };
            Some(FieldChange { field, change, from: shown(from), to: shown(to) })
        });
        changes.collect()
    }
}

/// Writes a node on one line, as in YAML's flow style, with its keys in order.
fn flow(node: &Node) -> String {
    match &node.value {
        Value::Null => "null".to_owned(),
        Value::Scalar { text, .. } => text.clone(),
        Value::List(items) => format!("[{}]", Vec::from_iter(items.iter().map(flow)).join(", ")),
        Value::Map(entries) => {
            let pairs =
                entries.iter().map(|entry| format!("{}: {}", entry.key, flow(&entry.value)));
            let mut pairs = Vec::from_iter(pairs);
            pairs.sort();
            format!("{{{}}}", pairs.join(", "))
        }
    }
}
