//! Secrets and configs: what the top level declares and what services refer to.

use super::cx::{CANDIDATES_MAX, Cx, Fields, Item, Place, Spot};
use super::networks::external;
use super::schema::{Key, Schema, compose, h, r};
use super::{Upload, UploadSource};
use crate::{Problem, Reason};
pub(super) use jaco_model::spec::ObjectKind as Kind;
use jaco_model::spec::{FileMount, FileSource, ObjectRef};
use jaco_model::{ContentId, ErrorCode};
use std::collections::BTreeMap;

const STORED: &str = "JACO stores them itself; use file, environment or content";
const KEYS: &[Key] = &[
    h("content"),
    r("driver", STORED),
    r("driver_opts", STORED),
    h("environment"),
    h("external"),
    h("file"),
    h("labels"),
    h("name"),
    r("template_driver", STORED),
];
const OBJECT: Schema = compose(KEYS);
const REFERENCE: Schema = compose(&[h("gid"), h("mode"), h("source"), h("target"), h("uid")]);

/// One name under `secrets` or `configs` of a service.
#[derive(Clone, Debug)]
pub(super) struct Reference {
    /// Its name is the compose key.
    object: ObjectRef,
    target: Option<String>,
}

/// Names of the declared objects.
#[derive(Debug, Default)]
pub(super) struct Declared {
    secrets: BTreeMap<String, Object>,
    configs: BTreeMap<String, Object>,
}

#[derive(Debug)]
struct Object {
    /// `None` for an external one, and when it is wrong.
    source: Option<ObjectSource>,
    /// Its name in the cluster, if it is external.
    name: String,
    place: Place,
}

/// Where the content of a secret or config comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectSource {
    /// This file, beside the compose file unless it is absolute.
    File(String),
    /// This variable of the caller's environment.
    Environment(String),
    /// Written out in the compose file.
    Content(String),
}

/// Decodes the top level's `secrets` and `configs`.
pub(super) fn decode_declared(cx: &mut Cx, root: &Fields<'_>) -> Declared {
    Declared {
        secrets: objects(cx, root, "secrets", Kind::Secret),
        configs: objects(cx, root, "configs", Kind::Config),
    }
}

fn objects(cx: &mut Cx, root: &Fields<'_>, key: &str, kind: Kind) -> BTreeMap<String, Object> {
    let mut places = BTreeMap::new();
    let Some(item) = root.get(key) else { return places };
    for (name, place, value) in item.entries(cx) {
        places.insert(name.to_owned(), declared(cx, kind, name, &place, &value));
    }
    places
}

fn declared(cx: &mut Cx, kind: Kind, key: &str, place: &Place, item: &Item<'_>) -> Object {
    let fields = item.map(cx, &OBJECT);
    let old_name = fields.get("external").and_then(|item| external(cx, &item));
    let external = old_name.is_some();
    let sources: Vec<_> =
        ["file", "environment", "content"].into_iter().filter(|key| fields.has(key)).collect();
    let name = fields
        .string(cx, "name")
        .filter(|it| !it.is_empty())
        .or(old_name.flatten())
        .unwrap_or_else(|| key.to_owned());
    let file = fields.word(cx, "file").map(ObjectSource::File);
    let variable = fields.word(cx, "environment").map(ObjectSource::Environment);
    let content = fields.string(cx, "content").map(ObjectSource::Content);
    fields.pairs(cx, "labels");
    match (external, sources.as_slice()) {
        (true, []) | (false, [_]) => {}
        (true, [source, ..]) => {
            cx.warn(place, format!("ignored: the {source} of an external {kind}"));
        }
        (false, []) => {
            let message = "needs one of file, environment, content or external: true";
            cx.fail(place, Reason::Required, message);
        }
        (false, [first, second, ..]) => {
            let message = format!("{first} and {second} exclude each other");
            cx.fail(place, Reason::Conflict, message);
        }
    }
    if kind == Kind::Secret && !external && sources == ["content"] {
        cx.warn(place, "the secret's content is readable in the file itself");
    }
    Object {
        source: file.or(variable).or(content).filter(|_| !external),
        name,
        place: place.clone(),
    }
}

/// Decodes `secrets` and `configs` of a service.
pub(super) fn decode_references(cx: &mut Cx, fields: &Fields<'_>) -> Vec<Spot<Reference>> {
    let mut references = Vec::new();
    for (key, kind) in [("secrets", Kind::Secret), ("configs", Kind::Config)] {
        let Some(item) = fields.get(key) else { continue };
        for entry in item.list(cx) {
            references.extend(reference(cx, kind, &entry).map(|reference| entry.spot(reference)));
        }
    }
    references
}

fn reference(cx: &mut Cx, kind: Kind, item: &Item<'_>) -> Option<Reference> {
    let plain = |name| ObjectRef { kind, name, external: false, uid: 0, gid: 0, mode: 0o444 };
    if !item.is_map() {
        return Some(Reference { object: plain(item.word(cx)?), target: None });
    }
    let fields = item.map(cx, &REFERENCE);
    let mut object = plain(fields.require(cx, "source")?.word(cx)?);
    let mut id = |key| {
        fields
            .int(cx, key, 0..=i64::from(u32::MAX))
            .and_then(|id| u32::try_from(id).ok())
            .unwrap_or_default()
    };
    (object.uid, object.gid) = (id("uid"), id("gid"));
    object.mode = fields.get("mode").and_then(|item| item.file_mode(cx)).unwrap_or(object.mode);
    Some(Reference { object, target: fields.word(cx, "target") })
}

impl Declared {
    /// The file that a reference mounts, unless it is not declared.
    pub(super) fn mount(&self, cx: &mut Cx, reference: &Spot<Reference>) -> Option<FileMount> {
        let Reference { mut object, target } = reference.value.clone();
        self.require(cx, object.kind, &object.name, &reference.place);
        let declared = self.of(object.kind).get(&object.name)?;
        let target = match (target.as_ref().unwrap_or(&object.name), object.kind) {
            (target, _) if target.starts_with('/') => target.clone(),
            (target, Kind::Secret) => format!("/run/secrets/{target}"),
            (target, Kind::Config) => format!("/{target}"),
        };
        if declared.source.is_none() {
            (object.name, object.external) = (declared.name.clone(), true);
        }
        let source = FileSource::Object(object);
        if let Some(value) = declared.source.clone() {
            cx.uploads.insert(
                source.to_string(),
                Upload::new(UploadSource::Object(value), &declared.place),
            );
        }
        Some(FileMount { source, content: ContentId::new(""), target, read_only: true })
    }

    /// The origin of a declared secret or config; `None` for an external one.
    pub(super) fn source_of(&self, kind: Kind, name: &str) -> Option<&ObjectSource> {
        self.of(kind).get(name)?.source.as_ref()
    }

    pub(super) fn is_declared(&self, kind: Kind, name: &str) -> bool {
        self.of(kind).contains_key(name)
    }

    fn of(&self, kind: Kind) -> &BTreeMap<String, Object> {
        match kind {
            Kind::Secret => &self.secrets,
            Kind::Config => &self.configs,
        }
    }

    /// Whether an object is declared; if not, it is reported.
    pub(super) fn require(&self, cx: &mut Cx, kind: Kind, name: &str, place: &Place) -> bool {
        let declared = self.of(kind);
        let code = match kind {
            Kind::Secret => ErrorCode::UnknownSecret,
            Kind::Config => ErrorCode::UnknownConfig,
        };
        if declared.contains_key(name) {
            return true;
        }
        let word = kind.as_str();
        let names: Vec<&str> = declared.keys().map(String::as_str).take(CANDIDATES_MAX).collect();
        let message = format!("{word} \"{name}\" is not declared{}", listing(&names));
        let mut problem = Problem::new(code, place.at, &place.path, message)
            .with(word, name)
            .with_declared(&names);
        problem.suggestion = cx.nearest(name, names);
        cx.push(problem);
        false
    }
}

/// Names that one message lists.
const LISTED_MAX: usize = 20;

fn joined(names: &[&str]) -> String {
    match names.split_at_checked(LISTED_MAX) {
        Some((first, rest)) if !rest.is_empty() => format!("{}, …", first.join(", ")),
        Some(_) | None => names.join(", "),
    }
}

/// `, declared: a, b`, or nothing.
pub(super) fn listing(names: &[&str]) -> String {
    if names.is_empty() { String::new() } else { format!(", declared: {}", joined(names)) }
}

impl Problem {
    /// The same problem with the names that would have been right, if there are any.
    pub(super) fn with_declared(self, names: &[&str]) -> Problem {
        if names.is_empty() { self } else { self.with("declared", joined(names)) }
    }
}
