//! Inlines `env_file`, `label_file` and seccomp profiles into services, and fills in environment
//! variables that have no value.

use super::decryption::read_env_file;
use super::dotenv::{EnvEntry, EnvFormat};
use super::files::{FileKind, resolve};
use super::interpolate::Variables;
use super::merge::{BareKey, pairs};
use super::paths::{for_each_entry, take};
use super::session::Session;
use crate::node::{Entry, Node, Position, Value};
use crate::problem::{Problem, Reason};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Inlines the files of every service. Relative paths are resolved against `directory`.
pub(crate) fn inline_files(
    session: &mut Session<'_>,
    root: &mut Node,
    directory: &Path,
    variables: &Variables,
) {
    let mut inliner = Inliner { session, directory, variables };
    for_each_entry(root, "services", |service| {
        if matches!(service.value.value, Value::Map(_)) {
            inliner.service(service);
        }
    });
}

/// Inlines the files of one service without reporting anything. Returns false if that fails.
pub(crate) fn try_inline(
    session: &mut Session<'_>,
    service: &mut Entry,
    directory: &Path,
    variables: &Variables,
) -> bool {
    let errors = std::mem::take(&mut session.problems.errors);
    let warnings = std::mem::take(&mut session.problems.warnings);
    Inliner { session, directory, variables }.service(service);
    session.problems.warnings = warnings;
    std::mem::replace(&mut session.problems.errors, errors).is_empty()
}

struct Inliner<'f, 'a> {
    session: &'f mut Session<'a>,
    directory: &'f Path,
    variables: &'f Variables,
}

/// One entry of `env_file` or `label_file`.
struct FileRef {
    path: PathBuf,
    /// True for a relative path in a manifest from standard input. It has already been reported and
    /// must not be read.
    is_unresolvable: bool,
    at: Position,
    field: String,
    required: bool,
    format: EnvFormat,
}

impl Inliner<'_, '_> {
    fn service(&mut self, service: &mut Entry) {
        let path = format!("services.{}", service.key);
        let node = &mut service.value;
        if let Some(Node { value: Value::List(options), .. }) = node.get_mut("security_opt") {
            options
                .iter_mut()
                .for_each(|option| self.inline_profile(option, &format!("{path}.security_opt")));
        }
        for (from, to, format, bare) in [
            ("env_file", "environment", EnvFormat::Standard, BareKey::Variable),
            ("label_file", "labels", EnvFormat::Labels, BareKey::Empty),
        ] {
            if let Some(files) = take(node, from) {
                let referenced = self.file_refs(&files.value, &format!("{path}.{from}"), format);
                self.merge_into(node, &files, (to, bare), referenced);
            }
        }
        if let Some(environment) = node.get_mut("environment") {
            self.fill_bare_variables(environment);
        }
    }

    /// Replaces the path of a seccomp profile with its content, which the engine API expects.
    fn inline_profile(&mut self, option: &mut Node, field: &str) {
        let path =
            option.text().and_then(|text| text.strip_prefix("seccomp")?.strip_prefix([':', '=']));
        let Some(path) = path
            .map(str::trim)
            .filter(|path| !matches!(*path, "unconfined" | "builtin") && !path.starts_with('{'))
        else {
            return;
        };
        if let Some((_, profile)) =
            self.session.text(&resolve(self.directory, Path::new(path)), option.at, field)
            && self.session.charge_nodes(profile.len() / 16, option.at)
        {
            option.value =
                Value::Scalar { text: format!("seccomp={}", profile.trim()), plain: false };
        }
    }

    fn file_refs(&mut self, node: &Node, field: &str, format: EnvFormat) -> Vec<FileRef> {
        match &node.value {
            Value::Null => Vec::new(),
            Value::List(items) => {
                let items = items.iter().enumerate();
                items
                    .filter_map(|(index, item)| {
                        self.item(item, format!("{field}[{index}]"), format)
                    })
                    .collect()
            }
            Value::Scalar { .. } | Value::Map(_) => {
                self.item(node, field.to_owned(), format).into_iter().collect()
            }
        }
    }

    fn item(&mut self, node: &Node, field: String, format: EnvFormat) -> Option<FileRef> {
        let referenced = |text: &str, at, required, format| FileRef {
            path: resolve(self.directory, Path::new(text)),
            is_unresolvable: self.session.is_stdin(node.at.file) && !Path::new(text).is_absolute(),
            at,
            field: field.clone(),
            required,
            format,
        };
        let Value::Map(entries) = &node.value else {
            if let Value::Scalar { text, .. } = &node.value {
                return Some(referenced(text, node.at, true, format));
            }
            let message = format!("expected a path, found {}", node.kind());
            self.session.error(Problem::invalid(node.at, field, Reason::Type, message));
            return None;
        };
        let mut path = None;
        let mut required = true;
        let mut format = format;
        for entry in entries {
            let text = entry.value.text().unwrap_or_default();
            let error = match (entry.key.as_str(), text.to_ascii_lowercase().as_str()) {
                ("path", _) if !text.is_empty() => {
                    path = Some((text, entry.value.at));
                    continue;
                }
                ("required", "true" | "yes" | "on") => continue,
                ("required", "false" | "no" | "off") => {
                    required = false;
                    continue;
                }
                ("format", "raw") => {
                    format = EnvFormat::Raw;
                    continue;
                }
                ("path", _) => (entry.value.at, Reason::Type, "expected a path"),
                ("required", _) => (entry.value.at, Reason::Type, "expected `true` or `false`"),
                ("format", _) => (entry.value.at, Reason::Unknown, "the only format is `raw`"),
                _ => {
                    let message = "unknown field; known: format, path, required";
                    (entry.key_at, Reason::Unknown, message)
                }
            };
            let (at, reason, message) = error;
            let field = format!("{field}.{}", entry.key);
            self.session.error(Problem::invalid(at, field, reason, message));
            return None;
        }
        let Some((text, at)) = path else {
            let field = format!("{field}.path");
            self.session.error(Problem::invalid(node.at, field, Reason::Required, "missing"));
            return None;
        };
        Some(referenced(text, at, required, format))
    }

    /// Merges the entries of the files into the field `to` of `node`. Existing keys take
    /// precedence.
    fn merge_into(
        &mut self,
        node: &mut Node,
        files: &Entry,
        (to, bare): (&str, BareKey),
        referenced: Vec<FileRef>,
    ) {
        let mut inlined: BTreeMap<String, (String, Position)> = BTreeMap::new();
        // Lookup order for references: project variables, the service's `environment`, earlier
        // files.
        let mut outer = explicit_variables(node.get("environment"));
        outer.extend(self.variables.clone());
        for file in referenced {
            let entries = self.entries(&file, &outer);
            if !self.session.charge_nodes(2 * entries.len(), file.at) {
                return;
            }
            for EnvEntry { key, value, at } in entries {
                outer.entry(key.clone()).or_insert_with(|| value.clone());
                inlined.insert(key, (value, at));
            }
        }
        if inlined.is_empty() {
            return;
        }
        let (key_at, explicit) = match take(node, to) {
            Some(entry) => (entry.key_at, pairs(entry.value, bare)),
            None => (files.key_at, Node { value: Value::Null, at: files.value.at }),
        };
        let mut entries = match explicit.value {
            Value::Map(entries) => entries,
            Value::Null => Vec::new(),
            // The field is malformed. Put it back so that compilation reports it.
            value @ (Value::Scalar { .. } | Value::List(_)) => {
                let value = Node { value, at: explicit.at };
                return put(node, Entry { key: to.to_owned(), key_at, value });
            }
        };
        for entry in &entries {
            inlined.remove(&entry.key);
        }
        entries.extend(inlined.into_iter().map(|(key, (text, at))| Entry {
            key,
            key_at: at,
            value: Node { value: Value::Scalar { text, plain: false }, at },
        }));
        let value = Node { value: Value::Map(entries), at: explicit.at };
        put(node, Entry { key: to.to_owned(), key_at, value });
    }

    fn entries(&mut self, file: &FileRef, outer: &Variables) -> Vec<EnvEntry> {
        let is_missing = || self.session.kind(&file.path) == FileKind::Missing;
        let is_charged = |session: &mut Session<'_>| session.charge_nodes(outer.len(), file.at);
        if file.is_unresolvable || (!file.required && is_missing()) || !is_charged(self.session) {
            return Vec::new();
        }
        read_env_file(self.session, &(file.path.clone(), file.at), &file.field, file.format, outer)
            .unwrap_or_default()
    }

    /// Sets each `KEY` without a value from the variable of that name, or removes it if the
    /// variable is unset.
    fn fill_bare_variables(&mut self, environment: &mut Node) {
        match &mut environment.value {
            Value::Map(entries) => entries.retain_mut(|entry| {
                if entry.value.is_null() {
                    let Some(text) = self.variable(&entry.key, entry.value.at) else {
                        return false;
                    };
                    entry.value.value = Value::Scalar { text, plain: false };
                }
                true
            }),
            Value::List(items) => items.retain_mut(|item| {
                if let Value::Scalar { text, plain } = &mut item.value
                    && !text.is_empty()
                    && !text.contains('=')
                {
                    let Some(value) = self.variable(text, item.at) else { return false };
                    *text = format!("{text}={value}");
                    *plain = *plain && crate::emit::is_plain(text);
                }
                true
            }),
            Value::Null | Value::Scalar { .. } => {}
        }
    }

    fn variable(&mut self, key: &str, at: Position) -> Option<String> {
        self.session.used.insert(key.to_owned());
        let value = self.variables.get(key)?;
        self.session.decryption.values.add_use(&[key.to_owned()], value, at);
        Some(value.clone())
    }
}

/// Returns the entries of a service's `environment` that have a value.
fn explicit_variables(environment: Option<&Node>) -> Variables {
    let environment = environment.map(|node| pairs(node.clone(), BareKey::Variable));
    let entries = environment.iter().flat_map(Node::entries);
    entries.filter_map(|entry| Some((entry.key.clone(), entry.value.text()?.to_owned()))).collect()
}

fn put(node: &mut Node, entry: Entry) {
    if let Value::Map(entries) = &mut node.value {
        entries.push(entry);
    }
}
