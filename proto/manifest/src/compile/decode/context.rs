//! The decoding context, which collects diagnostics, and cursors over the YAML tree.

use super::extension_keys;
use super::schema::{Key, Schema, Treatment};
use super::suggest::nearest;
use crate::node::{Entry, FileId, Node, Position, Value};
use crate::{Problem, Problems, Reason};
use jaco_model::ErrorCode;
use std::collections::BTreeMap;

/// A field present in the manifest and its treatment, as printed by `jaco validate -v`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    /// The field's path, such as `services.web.image`.
    pub path: String,
    pub treatment: Treatment,
    /// Explanation of the treatment; usually empty.
    pub note: &'static str,
    /// Position of the key.
    pub at: Position,
}

/// Collects the diagnostics and side outputs of one compilation.
#[derive(Debug, Default)]
pub(crate) struct Context {
    pub(crate) errors: Vec<Problem>,
    pub(crate) warnings: Vec<Problem>,
    pub(crate) unimplemented: Vec<Problem>,
    pub(crate) notices: Vec<String>,
    /// Notices that are printed with their file and line.
    pub(crate) located_notices: Vec<Problem>,
    pub(crate) unconfirmed_routes: Vec<[String; 3]>,
    pub(crate) image_ports: Vec<crate::compile::ImagePort>,
    pub(crate) fields: Vec<Field>,
    pub(crate) uploads: BTreeMap<String, crate::compile::Upload>,
    /// Services by their `container_name`.
    pub(crate) containers: BTreeMap<String, String>,
    /// As in [`crate::Outcome::doubtful_sources`].
    pub(crate) doubtful_sources: std::collections::BTreeSet<String>,
    /// Ports and mounts counted against [`EXPANDED_MAX`] so far.
    expanded: usize,
    overflowed: bool,
}

#[cfg(test)]
thread_local! {
    /// Every map that was decoded, with its schema.
    pub(crate) static MAPS: std::cell::RefCell<Vec<(Location, Schema)>> = const {
        std::cell::RefCell::new(Vec::new())
    };
}

/// Maximum number of candidates searched for a suggestion.
pub(crate) const CANDIDATES_MAX: usize = 1_000;
/// Maximum number of ports and inherited mounts in one deployment.
const EXPANDED_MAX: usize = 10_000;

/// The position and field path that a diagnostic refers to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Location {
    pub(crate) at: Position,
    pub(crate) path: String,
}

/// A decoded value with its source location.
#[derive(Clone, Debug)]
pub(crate) struct Spanned<T> {
    pub(crate) value: T,
    pub(crate) location: Location,
}

/// A YAML node with its source location.
#[derive(Clone, Debug)]
pub(crate) struct Item<'n> {
    pub(crate) node: &'n Node,
    pub(crate) location: Location,
}

/// A map whose keys were checked against a schema.
#[derive(Clone, Debug)]
pub(crate) struct Fields<'n> {
    node: &'n Node,
    pub(crate) location: Location,
}

impl Context {
    pub(crate) fn fail(&mut self, location: &Location, reason: Reason, message: impl Into<String>) {
        self.errors.push(location.invalid(reason, message));
    }

    /// Reports an invalid value that yields no result.
    pub(crate) fn reject<T>(
        &mut self,
        location: &Location,
        reason: Reason,
        message: impl Into<String>,
    ) -> Option<T> {
        self.fail(location, reason, message);
        None
    }

    pub(crate) fn push(&mut self, problem: Problem) {
        self.errors.push(problem);
    }

    pub(crate) fn warn(&mut self, location: &Location, message: impl Into<String>) {
        self.warnings.push(location.problem(ErrorCode::ValidationFailed, message));
    }

    pub(crate) fn notice(&mut self, location: &Location, message: &str) {
        self.notices.push(format!("{}: {message}", location.path));
    }

    /// Like [`Context::notice`], with the file and the line.
    pub(crate) fn notice_at(&mut self, location: &Location, message: impl Into<String>) {
        self.located_notices.push(location.problem(ErrorCode::ValidationFailed, message));
    }

    /// Returns the candidate closest to `word`. Gives up once there are far more errors than will
    /// be reported, because the comparisons could take minutes on a hostile document.
    pub(crate) fn nearest<'c>(
        &self,
        word: &str,
        candidates: impl IntoIterator<Item = &'c str>,
    ) -> Option<String> {
        let candidates = candidates.into_iter().take(CANDIDATES_MAX);
        if self.will_be_reported() { nearest(word, candidates) } else { None }
    }

    /// Returns true if the next error is likely to be shown to the user.
    fn will_be_reported(&self) -> bool {
        self.errors.len() < 2 * Problems::MAX_REPORTED
    }

    /// Counts `count` ports or mounts against [`EXPANDED_MAX`]. Returns false if the limit is
    /// exceeded, which is reported once.
    pub(crate) fn charge_expansion(&mut self, location: &Location, count: usize) -> bool {
        self.expanded = self.expanded.saturating_add(count);
        let fits = self.expanded <= EXPANDED_MAX;
        if !fits && !self.overflowed {
            self.overflowed = true;
            let message = format!("the deployment has more than {EXPANDED_MAX} ports and mounts");
            self.fail(location, Reason::Range, message);
        }
        fits
    }

    /// Records the use of a feature that is validated but not implemented.
    pub(crate) fn not_implemented(&mut self, location: &Location, what: &str) {
        let message = format!("{what} is not supported");
        self.unimplemented.push(location.invalid(Reason::Unsupported, message));
    }

    /// Reports a value that is not one of `words`.
    pub(crate) fn unknown_value(&mut self, location: &Location, word: &str, words: &[&str]) {
        let message = format!("unknown value \"{word}\", expected one of {}", words.join(", "));
        let mut problem = location.invalid(Reason::Unknown, message);
        problem.suggestion = self.nearest(word, words.iter().copied());
        self.push(problem);
    }

    fn check_key(&mut self, path: &str, entry: &Entry, schema: &Schema) {
        let location = Location { at: entry.key_at, path: join(path, &entry.key) };
        let Some(key) = schema.find(&entry.key) else {
            return self.check_unknown(&location, entry, schema);
        };
        self.fields.push(Field {
            path: location.path.clone(),
            treatment: key.treatment,
            note: key.note,
            at: location.at,
        });
        // An empty or false value has no effect, so it needs no diagnostic.
        let is_off = is_blank(&entry.value) || matches!(entry.value.text(), Some("" | "false"));
        if is_off && !key.legacy {
            return;
        }
        match key.treatment {
            Treatment::Ignored => self.warn(&location, format!("ignored: {}", key.note)),
            Treatment::Refused => self.refuse(&location, key),
            Treatment::Honoured | Treatment::Client | Treatment::Silent | Treatment::Gated => {}
        }
    }

    fn check_unknown(&mut self, location: &Location, entry: &Entry, schema: &Schema) {
        let key = entry.key.as_str();
        if schema.extensions && key.starts_with("x-") {
            if let Some(message) = extension_keys::notice(entry, schema) {
                self.notice_at(location, message);
            }
            return self.fields.push(Field {
                path: location.path.clone(),
                treatment: Treatment::Silent,
                note: "extension",
                at: location.at,
            });
        }
        let mut problem = location.invalid(Reason::Unknown, "unknown field");
        if self.will_be_reported() {
            problem.suggestion = schema.suggestion(key);
            // A long list of keys would bury the suggestion.
            if schema.is_short() || problem.suggestion.is_none() {
                problem = problem.with_known(schema.known(key));
            }
        }
        self.push(problem);
    }

    fn refuse(&mut self, location: &Location, key: &Key) {
        if !key.legacy {
            let message = format!("not supported: {}", key.note);
            return self.fail(location, Reason::Unsupported, message);
        }
        let message = format!("legacy compose key; use {}", key.note);
        self.push(
            location
                .problem(ErrorCode::LegacyComposeField, message)
                .with("modern_equivalent", key.note),
        );
    }
}

impl Location {
    pub(crate) fn problem(&self, code: ErrorCode, message: impl Into<String>) -> Problem {
        Problem::new(code, self.at, &self.path, message)
    }

    pub(crate) fn invalid(&self, reason: Reason, message: impl Into<String>) -> Problem {
        Problem::invalid(self.at, &self.path, reason, message)
    }
}

impl<T> Spanned<T> {
    pub(crate) fn new(value: T, location: &Location) -> Spanned<T> {
        Spanned { value, location: location.clone() }
    }
}

impl<'n> Item<'n> {
    pub(crate) fn root(node: &'n Node) -> Item<'n> {
        Item { node, location: Location { at: node.at, path: String::new() } }
    }

    /// Checks a map's keys against `schema`. A scalar or list is reported and treated as an empty
    /// map.
    pub(crate) fn map(&self, cx: &mut Context, schema: &Schema) -> Fields<'n> {
        #[cfg(test)]
        MAPS.with_borrow_mut(|maps| maps.push((self.location.clone(), *schema)));
        match &self.node.value {
            Value::Map(entries) => {
                for entry in entries {
                    cx.check_key(&self.location.path, entry, schema);
                }
            }
            Value::Null => {}
            Value::Scalar { .. } | Value::List(_) => self.report_not_a_map(cx, schema),
        }
        Fields { node: self.node, location: self.location.clone() }
    }

    fn report_not_a_map(&self, cx: &mut Context, schema: &Schema) {
        let message = format!("expected a map, got {}", self.node.kind());
        let mut problem = self.location.invalid(Reason::Type, message);
        if schema.is_short() {
            problem = problem.with_known(schema.known(""));
        }
        cx.push(problem);
    }

    /// Returns key, key location and value of each entry in a map with user-defined keys.
    pub(crate) fn entries(&self, cx: &mut Context) -> Vec<(&'n str, Location, Item<'n>)> {
        if !self.is_map() && !self.node.is_null() {
            self.type_error(cx, "a map");
        }
        self.node.entries().iter().map(|entry| self.entry(entry)).collect()
    }

    fn entry(&self, entry: &'n Entry) -> (&'n str, Location, Item<'n>) {
        let path = join(&self.location.path, &entry.key);
        let key = Location { at: entry.key_at, path: path.clone() };
        let value = Item { node: &entry.value, location: Location { at: entry.value.at, path } };
        (&entry.key, key, value)
    }

    /// Returns the elements of a list. A scalar or map is reported.
    pub(crate) fn list(&self, cx: &mut Context) -> Vec<Item<'n>> {
        if !self.is_list() && !self.node.is_null() {
            self.type_error(cx, "a list");
        }
        self.elements(self.node.items())
    }

    /// Returns the elements of a list, or a single value as a list of one.
    pub(crate) fn one_or_many(&self) -> Vec<Item<'n>> {
        match &self.node.value {
            Value::List(nodes) => self.elements(nodes),
            Value::Null => Vec::new(),
            Value::Scalar { .. } | Value::Map(_) => vec![self.clone()],
        }
    }

    fn elements(&self, nodes: &'n [Node]) -> Vec<Item<'n>> {
        let item = |(index, node): (usize, &'n Node)| Item {
            node,
            location: Location { at: node.at, path: format!("{}[{index}]", self.location.path) },
        };
        nodes.iter().enumerate().map(item).collect()
    }

    pub(crate) fn type_error(&self, cx: &mut Context, wanted: &str) {
        let message = format!("expected {wanted}, got {}", self.node.kind());
        cx.fail(&self.location, Reason::Type, message);
    }

    pub(crate) fn is_scalar(&self) -> bool {
        matches!(self.node.value, Value::Scalar { .. })
    }

    pub(crate) fn is_map(&self) -> bool {
        matches!(self.node.value, Value::Map(_))
    }

    pub(crate) fn is_list(&self) -> bool {
        matches!(self.node.value, Value::List(_))
    }

    /// Attaches this item's location to `value`.
    pub(crate) fn spanned<T>(&self, value: T) -> Spanned<T> {
        Spanned::new(value, &self.location)
    }
}

impl<'n> Fields<'n> {
    /// Returns the value of `key`. Null counts as absent.
    pub(crate) fn get(&self, key: &str) -> Option<Item<'n>> {
        let node = self.node.get(key).filter(|node| !node.is_null())?;
        Some(Item {
            node,
            location: Location { at: node.at, path: join(&self.location.path, key) },
        })
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    /// Returns the checked map under `key`. An absent map is like an empty one.
    pub(crate) fn section(&self, cx: &mut Context, key: &str, schema: &Schema) -> Fields<'n> {
        static ABSENT: Node =
            Node { value: Value::Null, at: Position { file: FileId(0), line: 0, column: 0 } };
        match self.get(key) {
            Some(item) => item.map(cx, schema),
            None => Fields { node: &ABSENT, location: self.location.clone() },
        }
    }

    pub(crate) fn entries(
        &self,
        cx: &mut Context,
        key: &str,
    ) -> Vec<(&'n str, Location, Item<'n>)> {
        self.get(key).map(|item| item.entries(cx)).unwrap_or_default()
    }

    pub(crate) fn list(&self, cx: &mut Context, key: &str) -> Vec<Item<'n>> {
        self.get(key).map(|item| item.list(cx)).unwrap_or_default()
    }

    pub(crate) fn one_or_many(&self, key: &str) -> Vec<Item<'n>> {
        self.get(key).map(|item| item.one_or_many()).unwrap_or_default()
    }

    /// Like `get`, but reports an error if the key is absent.
    pub(crate) fn require(&self, cx: &mut Context, key: &str) -> Option<Item<'n>> {
        self.get(key)
            .or_else(|| cx.reject(&self.location, Reason::Required, format!("{key} is required")))
    }

    pub(crate) fn is_empty(&self) -> bool {
        is_blank(self.node)
    }
}

/// Returns true for null, an empty list or an empty map.
fn is_blank(node: &Node) -> bool {
    match &node.value {
        Value::Null => true,
        Value::Scalar { .. } => false,
        Value::List(nodes) => nodes.is_empty(),
        Value::Map(entries) => entries.is_empty(),
    }
}

pub(crate) fn join(path: &str, key: &str) -> String {
    if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") }
}
