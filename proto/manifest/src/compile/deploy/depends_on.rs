//! Decodes `depends_on` and `links` of a service.

use super::service::Link;
use crate::compile::decode::context::{Context, Fields, Item, Location, Spanned};
use crate::compile::decode::schema::{Schema, compose, honoured};
use jaco_model::spec::{Condition, Dependency};
use jaco_model::{ErrorCode, ServiceName};

const DEPENDENCY: Schema =
    compose(&[honoured("condition"), honoured("required"), honoured("restart")]);
const CONDITIONS: [(&str, Condition); 3] = [
    ("service_started", Condition::ServiceStarted),
    ("service_healthy", Condition::ServiceHealthy),
    ("service_completed_successfully", Condition::ServiceCompletedSuccessfully),
];

/// Returns the compose spelling of a condition.
pub(crate) fn condition_name(condition: Condition) -> &'static str {
    let word = CONDITIONS.iter().find(|(_, other)| *other == condition);
    word.map_or("service_started", |(word, _)| word)
}

/// Decodes `depends_on`: a list of names, or a map with conditions.
pub(crate) fn decode(cx: &mut Context, fields: &Fields<'_>) -> Vec<Spanned<Dependency>> {
    let Some(item) = fields.get("depends_on") else { return Vec::new() };
    if item.is_list() {
        let list = item.list(cx);
        return list
            .iter()
            .filter_map(|entry| Some(entry.spanned(started(&entry.non_blank(cx)?))))
            .collect();
    }
    let entries = item.entries(cx);
    entries.iter().map(|(name, location, value)| dependency(cx, name, location, value)).collect()
}

/// Returns the default dependency, which the list form of `depends_on` implies.
pub(crate) fn started(service: &str) -> Dependency {
    Dependency {
        service: ServiceName::new(service),
        condition: Condition::ServiceStarted,
        required: true,
        restart: false,
    }
}

fn dependency(
    cx: &mut Context,
    name: &str,
    location: &Location,
    item: &Item<'_>,
) -> Spanned<Dependency> {
    let fields = item.map(cx, &DEPENDENCY);
    let mut dependency = started(name);
    if let Some(item) = fields.get("condition") {
        dependency.condition = condition(cx, name, &item).unwrap_or(dependency.condition);
    }
    dependency.required = fields.boolean(cx, "required").unwrap_or(true);
    dependency.restart = fields.boolean(cx, "restart").unwrap_or_default();
    Spanned::new(dependency, location)
}

fn condition(cx: &mut Context, service: &str, item: &Item<'_>) -> Option<Condition> {
    let text = item.text(cx)?;
    if let Some((_, condition)) = CONDITIONS.iter().find(|(word, _)| *word == text) {
        return Some(*condition);
    }
    let words: Vec<&str> = CONDITIONS.iter().map(|(word, _)| *word).collect();
    let message = format!("unknown condition \"{text}\", expected one of {}", words.join(", "));
    let code = ErrorCode::UnsupportedDependsOnCondition;
    let mut problem =
        item.location.problem(code, message).with("depends_on", service).with("condition", text);
    problem.suggestion = cx.nearest(text, words);
    cx.push(problem);
    None
}

/// Decodes `links`: `service[:alias]`.
pub(crate) fn decode_links(cx: &mut Context, fields: &Fields<'_>) -> Vec<Spanned<Link>> {
    fields.list(cx, "links").iter().filter_map(|entry| link(cx, entry)).collect()
}

fn link(cx: &mut Context, item: &Item<'_>) -> Option<Spanned<Link>> {
    let text = item.non_blank(cx)?;
    let (service, alias) = match text.split_once(':') {
        Some((service, alias)) => (service, Some(alias.to_owned())),
        None => (text.as_str(), None),
    };
    Some(item.spanned(Link { service: ServiceName::new(service), alias }))
}
