//! Redacts values that look secret before a document is shown.

use crate::node::{Entry, Node, Value};

/// The replacement for a redacted value.
pub const REDACTED: &str = "***";

/// Redacts inline secrets, passwords in URLs, and variables whose names look secret in a compose
/// document. Returns true if anything was redacted.
pub fn redact(document: &mut Node) -> bool {
    // `|` rather than `||`, because both passes must run.
    redact_secrets(document) | redact_values(document, false)
}

/// Redacts only inline secrets (`content`). Returns true if there were any.
pub fn redact_secrets(document: &mut Node) -> bool {
    let mut hidden = false;
    let secrets = entry_mut(document, "secrets").and_then(entries_mut);
    for content in secrets.into_iter().flatten().filter_map(|one| entry_mut(one, "content")) {
        content.value = redacted_value();
        hidden = true;
    }
    hidden
}

/// Returns true if the variable's name suggests that its value is secret.
pub fn looks_secret(name: &str) -> bool {
    let name = name.to_ascii_uppercase();
    ["PASS", "SECRET", "TOKEN", "KEY"].iter().any(|word| name.contains(word))
}

/// Redacts passwords in URLs and, if `are_variables`, secret `KEY: value` and `KEY=value` entries.
fn redact_values(node: &mut Node, are_variables: bool) -> bool {
    let is_secret = |name: &str| are_variables && looks_secret(name);
    let mut hidden = false;
    match &mut node.value {
        Value::Null => {}
        Value::Scalar { text, .. } => {
            let shown = match text.split_once('=') {
                Some((name, _)) if is_secret(name) => {
                    without_passwords(&format!("{name}={REDACTED}"))
                }
                Some(_) | None => without_passwords(text),
            };
            hidden = shown != *text;
            *text = shown;
        }
        Value::List(items) => {
            items.iter_mut().for_each(|it| hidden |= redact_values(it, are_variables))
        }
        Value::Map(entries) => {
            for Entry { key, value, .. } in entries {
                // Extension fields often hold the anchors that `environment` refers to.
                let has_variables = matches!(key.as_str(), "environment" | "args")
                    || (key.starts_with("x-") && key != "x-jaco");
                if is_secret(key) && value.text().is_some() {
                    value.value = redacted_value();
                    hidden = true;
                }
                hidden |= redact_values(value, are_variables || has_variables);
            }
        }
    }
    hidden
}

/// Redacts the password in every `scheme://user:password@host`.
fn without_passwords(text: &str) -> String {
    let hide = |part: &str| {
        let (login, _) = part.split(char::is_whitespace).next()?.rsplit_once('@')?;
        let (user, _) = login.split_once(':').filter(|(user, _)| !user.contains('/'))?;
        Some(format!("{user}:{REDACTED}{}", part.strip_prefix(login)?))
    };
    let mut parts: Vec<String> = text.split("://").map(str::to_owned).collect();
    for part in parts.iter_mut().skip(1) {
        if let Some(shown) = hide(part) {
            *part = shown;
        }
    }
    parts.join("://")
}

fn redacted_value() -> Value {
    Value::Scalar { text: REDACTED.to_owned(), plain: false }
}

fn entry_mut<'a>(node: &'a mut Node, key: &str) -> Option<&'a mut Node> {
    match &mut node.value {
        Value::Map(entries) => {
            entries.iter_mut().find(|entry| entry.key == key).map(|entry| &mut entry.value)
        }
        Value::Null | Value::Scalar { .. } | Value::List(_) => None,
    }
}

fn entries_mut(node: &mut Node) -> Option<impl Iterator<Item = &mut Node>> {
    match &mut node.value {
        Value::Map(entries) => Some(entries.iter_mut().map(|entry| &mut entry.value)),
        Value::Null | Value::Scalar { .. } | Value::List(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{emit, parse_document};

    #[test]
    fn inline_secrets_are_redacted() {
        let text = "secrets: {cert: {content: hush}, other: {file: ./x}}";
        let mut document = parse_document(text, "compose.yaml").unwrap();
        assert!(redact(&mut document));
        let shown = emit(&document);
        assert!(!shown.contains("hush") && shown.contains("./x"), "{shown}");
    }

    #[test]
    fn passwords_in_urls_and_anchors_are_redacted() {
        let text = "x-env: &env {DB_PASS: hush, URL: 'pg://u:hush@/hush@db/x'}\n\
                    services: {keycloak: {image: 'a:1@sha256:0', environment: *env, \
                    command: 'run redis://:hush@cache http://web:80 a@b', \
                    build: {args: [KEY=hush]}}}";
        let mut document = parse_document(text, "compose.yaml").unwrap();
        assert!(redact(&mut document));
        let shown = emit(&document);
        assert!(!shown.contains("hush"), "{shown}");
        for kept in ["pg://u:***@db/x", "a:1@sha256:0", "@cache http://web:80 a@b"] {
            assert!(shown.contains(kept), "{shown}");
        }
    }

    #[test]
    fn names_that_look_secret() {
        for name in ["DB_PASSWORD", "api_key", "SecretSauce", "GITHUB_TOKEN"] {
            assert!(looks_secret(name), "{name}");
        }
        for name in ["PATH", "PORT", "NAME"] {
            assert!(!looks_secret(name), "{name}");
        }
    }
}
