//! Docker's service templates, such as `{{.Node.Hostname}}`.
//!
//! The supported part of Go's template language is a placeholder, `index .Service.Labels "key"`,
//! the trim markers `{{-` and `-}}`, and quoted braces such as `{{"{{"}}`.

mod task;

pub use task::{Task, storage_texts};

use crate::{DeploymentName, ServiceName};
use std::collections::BTreeMap;

/// The placeholder for a replica's number, counted from 1.
pub const SLOT: &str = ".Task.Slot";
/// The placeholder for the name of a replica's node.
pub const HOSTNAME: &str = ".Node.Hostname";
/// Prefix of the placeholders for `deploy.labels`.
pub const LABEL_PREFIX: &str = ".Service.Labels.";
/// All placeholders except labels.
pub const PLACEHOLDERS: [&str; 9] = [
    ".Service.Name",
    ".Service.ID",
    HOSTNAME,
    ".Node.ID",
    ".Node.Platform.OS",
    ".Node.Platform.Architecture",
    SLOT,
    ".Task.Name",
    ".Task.ID",
];

/// The label that `docker stack deploy` sets to the name of the stack.
const STACK_LABEL: &str = "com.docker.stack.namespace";

/// One `{{ … }}` of a text.
#[derive(Debug)]
pub struct Action<'a> {
    /// The action as written, with its braces.
    pub text: &'a str,
    pub expression: Expression<'a>,
    /// The text since the previous action.
    before: &'a str,
    trims_before: bool,
    trims_after: bool,
}

/// The content of an [`Action`].
#[derive(Debug, PartialEq, Eq)]
pub enum Expression<'a> {
    /// One of [`PLACEHOLDERS`], or a label's key after [`LABEL_PREFIX`].
    Placeholder(String),
    /// A quoted string with braces, which is copied literally.
    Braces(&'a str),
    /// A function, a condition, or the template of another program.
    Other,
}

/// Replaces each placeholder for which `value` returns a string. Other actions are kept, because
/// they may be templates of the program in the container.
pub fn expand(text: &str, value: impl Fn(&str) -> Option<String>) -> String {
    let (actions, tail) = parse(text);
    // Quoted braces among another program's actions are that program's.
    let is_own = actions.iter().all(|action| action.expression != Expression::Other);
    let mut expanded = String::new();
    let mut trims = false;
    for action in actions {
        let before = if trims { action.before.trim_start() } else { action.before };
        let replacement = match action.expression {
            Expression::Placeholder(name) => value(&name),
            Expression::Braces(braces) => is_own.then(|| braces.to_owned()),
            Expression::Other => None,
        };
        trims = action.trims_after && replacement.is_some();
        match &replacement {
            Some(text) if action.trims_before => expanded.extend([before.trim_end(), text]),
            Some(text) => expanded.extend([before, text]),
            None => expanded.extend([before, action.text]),
        }
    }
    expanded + if trims { tail.trim_start() } else { tail }
}

/// Returns the actions of a text.
pub fn actions(text: &str) -> Vec<Action<'_>> {
    parse(text).0
}

/// Returns the value of a placeholder that is the same for all replicas, as mounts and volumes get
/// it. The service has Swarm's name there, so that the existing data of a stack is reused.
pub fn service_value(
    deployment: &DeploymentName,
    service: &ServiceName,
    labels: &BTreeMap<String, String>,
    name: &str,
) -> Option<String> {
    if matches!(name, ".Service.Name" | ".Service.ID") {
        return Some(format!("{deployment}_{service}"));
    }
    let key = name.strip_prefix(LABEL_PREFIX)?;
    labels.get(key).cloned().or_else(|| (key == STACK_LABEL).then(|| deployment.to_string()))
}

/// Splits a text into its actions and the text after the last one.
fn parse(mut rest: &str) -> (Vec<Action<'_>>, &str) {
    let mut actions = Vec::new();
    while let Some(start) = rest.find("{{") {
        let (before, open) = rest.split_at(start);
        let action = supported(before, open).unwrap_or_else(|| {
            let inner = open[2..].split("{{").next().unwrap_or_default();
            let text = &open[..2 + inner.find("}}").map_or(inner.len(), |end| end + 2)];
            let expression = Expression::Other;
            Action { text, expression, before, trims_before: false, trims_after: false }
        });
        rest = &open[action.text.len()..];
        actions.push(action);
    }
    (actions, rest)
}

/// Parses the action at the start of `open`, unless it is [`Expression::Other`].
fn supported<'a>(before: &'a str, open: &'a str) -> Option<Action<'a>> {
    let trimmed = open[2..].strip_prefix('-').filter(|rest| rest.starts_with(char::is_whitespace));
    let (expression, rest) = expression(trimmed.unwrap_or(&open[2..]).trim_start())?;
    let rest = rest.trim_start();
    let after = rest.strip_prefix('-').unwrap_or(rest).strip_prefix("}}")?;
    let text = &open[..open.len() - after.len()];
    let trims_before = trimmed.is_some();
    let trims_after = rest.starts_with('-');
    Some(Action { text, expression, before, trims_before, trims_after })
}

fn expression(text: &str) -> Option<(Expression<'_>, &str)> {
    if let Some((braces, rest)) = quoted(text) {
        return braces.contains(['{', '}']).then_some((Expression::Braces(braces), rest));
    }
    if let Some(arguments) = text.strip_prefix("index") {
        let (".Service.Labels", rest) = field(arguments.trim_start())? else { return None };
        let (key, rest) = quoted(rest.trim_start())?;
        return Some((Expression::Placeholder(format!("{LABEL_PREFIX}{key}")), rest));
    }
    let (name, rest) = field(text)?;
    let is_known = PLACEHOLDERS.contains(&name) || name.starts_with(LABEL_PREFIX);
    is_known.then(|| (Expression::Placeholder(name.to_owned()), rest))
}

/// Splits off a field such as `.Task.Slot` or `$.Task.Slot`.
fn field(text: &str) -> Option<(&str, &str)> {
    let text = text.strip_prefix('$').unwrap_or(text);
    Some(text.split_at(text.find(|c: char| c.is_whitespace() || "{}|".contains(c))?))
}

/// Splits off a string without escape sequences.
fn quoted(text: &str) -> Option<(&str, &str)> {
    let quote = text.chars().next().filter(|c| matches!(c, '"' | '`'))?;
    text[1..].split_once(quote).filter(|(string, _)| quote == '`' || !string.contains('\\'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_placeholders_are_replaced() {
        for (text, expected) in [
            ("db-{{.Task.Slot}}.{{ .Task.Slot }}.{{$.Task.Slot}}", "db-2.2.2"),
            ("{{.Name}} {{.Task.Slot}}", "{{.Name}} 2"),
            ("{{ {{.Task.Slot", "{{ {{.Task.Slot"),
            ("{{ {{.Task.Slot}}}}", "{{ 2}}"),
            ("a {{- .Task.Slot -}} b {{- .Node.ID -}} c", "a2b {{- .Node.ID -}} c"),
            (r#"{{index .Service.Labels "a.b"}}{{ index .Service.Labels `a.b` }}"#, "22"),
            (r#"{{"{{"}}.Task.Slot{{"}}"}} {{`{{.Name}}`}}"#, "{{.Task.Slot}} {{.Name}}"),
            (r#"{{range .}}{{"{{"}}{{"\n"}}{{end}}"#, r#"{{range .}}{{"{{"}}{{"\n"}}{{end}}"#),
            (r#"{{.Task.Slot | printf "%02s"}}"#, r#"{{.Task.Slot | printf "%02s"}}"#),
        ] {
            let value =
                |name: &str| [SLOT, ".Service.Labels.a.b"].contains(&name).then(|| "2".into());
            assert_eq!(expand(text, value), expected);
        }
    }
}
