//! Redacts values that look secret before a document is shown.

mod arguments;
mod decrypted;
mod deployed;
mod private_values;
mod quotations;

pub use decrypted::DecryptedValues;
pub use deployed::redact_deployed;
pub use private_values::PrivateValues;

use crate::node::{Entry, Node, Value};
use arguments::{Arguments, names_credential};
use std::collections::BTreeSet;

/// The replacement for a redacted value.
pub const REDACTED: &str = "***";

/// The keys of a map that hold secrets.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SecretKeys {
    None,
    /// Labels, headers and options: see [`names_credential`].
    Credentials,
    /// Variables: see [`looks_secret`].
    Variables,
}

/// Redacts inline secrets and configs, passwords in URLs and command lines, and values whose names
/// look secret, in a compose document or an overlay. Returns true if anything was redacted.
pub fn redact(document: &mut Node) -> bool {
    let mut contents = BTreeSet::new();
    collect_contents(document, &mut contents);
    redact_values(document, SecretKeys::None, &contents)
}

/// Redacts only inline secrets (`content`). Returns true if there were any.
pub fn redact_secrets(document: &mut Node) -> bool {
    let mut hidden = false;
    let secrets = document.get_mut("secrets").into_iter().flat_map(Node::entries_mut);
    for content in secrets.filter_map(|secret| secret.value.get_mut("content")) {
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

/// Collects the inline content of secrets and configs. A config may be in any format, so no rule
/// could find only its passwords.
fn collect_contents(node: &Node, contents: &mut BTreeSet<String>) {
    for Entry { key, value, .. } in node.entries() {
        match (key.as_str(), &value.value) {
            ("secrets" | "configs", Value::Map(objects)) => {
                let inline =
                    objects.iter().filter_map(|object| object.value.get("content")?.text());
                contents.extend(inline.map(str::to_owned));
            }
            _ => collect_contents(value, contents),
        }
    }
}

fn redact_values(node: &mut Node, keys: SecretKeys, contents: &BTreeSet<String>) -> bool {
    let is_secret = |name: &str| match keys {
        SecretKeys::None => false,
        SecretKeys::Credentials => names_credential(name),
        SecretKeys::Variables => looks_secret(name) || names_credential(name),
    };
    let mut hidden = false;
    match &mut node.value {
        Value::Null => {}
        Value::Scalar { text, .. } => {
            let shown = match text.split_once('=') {
                // In an extension field, this is the anchor that a `content` refers to.
                _ if keys == SecretKeys::Variables && contents.contains(text) => {
                    REDACTED.to_owned()
                }
                Some((name, _)) if is_secret(name) => {
                    without_passwords(&format!("{name}={REDACTED}"))
                }
                Some(_) | None => Arguments::default().redact(&without_passwords(text)),
            };
            hidden = shown != *text;
            *text = shown;
        }
        Value::List(items) => {
            let mut arguments = Arguments::default();
            for item in items {
                if let Value::Scalar { text, .. } = &mut item.value {
                    let shown = arguments.redact_item(text);
                    hidden |= shown != *text;
                    *text = shown;
                }
                hidden |= redact_values(item, keys, contents);
            }
        }
        Value::Map(entries) => {
            for Entry { key, value, .. } in entries {
                let is_hidden =
                    |text: &str| is_secret(key) || key == "content" && contents.contains(text);
                if value.text().is_some_and(is_hidden) {
                    value.value = redacted_value();
                    hidden = true;
                }
                hidden |= redact_values(value, keys.max(keys_below(key)), contents);
            }
        }
    }
    hidden
}

fn keys_below(key: &str) -> SecretKeys {
    match key {
        "environment" | "args" => SecretKeys::Variables,
        "labels" | "annotations" | "driver_opts" | "options" | "headers" => SecretKeys::Credentials,
        "x-jaco" | "x-overlay" => SecretKeys::None,
        // Extension fields often hold the anchors that `environment` refers to.
        _ if key.starts_with("x-") => SecretKeys::Variables,
        _ => SecretKeys::None,
    }
}

/// Redacts the password in every `scheme://user:password@host`.
pub fn without_passwords(text: &str) -> String {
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
    fn passwords_in_configs_commands_labels_and_options_are_redacted() {
        for (text, kept) in [
            ("configs: {pgpass: {content: 'db:5432:*:app:hush'}, b: {file: ./b}}", "./b"),
            ("x-conf: &c 'auth hush'\nconfigs: {redis: {content: *c}}", "redis"),
            ("x-overlay: {configs: {page: {content: hush}}}", "page"),
            ("command: redis-server --requirepass hush --port 1", "--requirepass *** --port 1"),
            ("command: [run, --db-password, 'a hush', --password-file, /p]", "/p"),
            ("command: sh -c \"run --token='a hush' --api-key 'b hush' -v\"", "-v"),
            ("test: [CMD, mysqladmin, ping, -phush]", "ping"),
            ("test: [CMD-SHELL, 'redis-cli -p 1 -a hush ping']", "-p 1 -a *** ping"),
            ("environment: {DSN: 'host=db password=hush port=1'}", "port=1"),
            ("environment: ['URL=jdbc:pg://db/x?user=u&password=hush']", "user=u"),
            ("driver_opts: {o: 'username=u,password=hush'}", "username=u"),
            ("logging: {options: {splunk-token: hush, max-size: 1m}}", "1m"),
            ("labels: ['t.basicauth.users=u:hush', t.passhostheader=true]", "=true"),
            ("headers: {request: {set: {Authorization: Bearer hush, X-A: b}}}", "X-A: b"),
        ] {
            let mut document = parse_document(text, "compose.yaml").unwrap();
            assert!(redact(&mut document), "{text}");
            let shown = emit(&document);
            assert!(!shown.contains("hush") && shown.contains(kept), "{shown}");
            // `diff` compares a side that the daemon has redacted with one that it redacts itself.
            redact(&mut document);
            assert_eq!(emit(&document), shown);
        }
    }

    #[test]
    fn references_to_secrets_are_kept() {
        let text = "services: {web: {secrets: [token, {source: password}], command: run -p 80}}\n\
                    x-jaco: {routes: [{basic_auth: users, tls: {secret: cert}}]}";
        assert!(!redact(&mut parse_document(text, "compose.yaml").unwrap()));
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
