//! Decodes secrets and configs ("objects"): top-level declarations and references from services.

use crate::Reason;
use crate::compile::decode::context::{CANDIDATES_MAX, Context, Fields, Item, Location, Spanned};
use crate::compile::decode::extension_keys;
use crate::compile::decode::schema::{Key, Schema, compose, honoured, refused};
use crate::compile::traffic::networks::external;
use crate::compile::{Input, Upload, UploadSource};
pub(crate) use jaco_model::spec::ObjectKind as Kind;
use jaco_model::spec::{FileMount, FileSource, ObjectRef};
use jaco_model::{ContentId, ErrorCode, ServiceName};
use std::collections::BTreeMap;

const NO_DRIVERS: &str = "JACO stores secrets and configs itself; use file, environment or content";
const KEYS: &[Key] = &[
    honoured("content"),
    refused("driver", NO_DRIVERS),
    refused("driver_opts", NO_DRIVERS),
    honoured("environment"),
    honoured("external"),
    honoured("file"),
    honoured("labels"),
    honoured("name"),
    refused("template_driver", NO_DRIVERS),
];
const OBJECT: Schema = Schema { uncloud: extension_keys::OF_SECRET, ..compose(KEYS) };
const REFERENCE: Schema = compose(&[
    honoured("gid"),
    honoured("mode"),
    honoured("source"),
    honoured("target"),
    honoured("uid"),
]);

/// One entry of a service's `secrets` or `configs`.
#[derive(Clone, Debug)]
pub(crate) struct Reference {
    /// `object.name` is the compose key.
    object: ObjectRef,
    target: Option<String>,
    has_mode: bool,
}

/// The top-level secrets and configs, by compose key.
#[derive(Debug, Default)]
pub(crate) struct Declared {
    secrets: BTreeMap<String, Object>,
    configs: BTreeMap<String, Object>,
}

#[derive(Debug)]
struct Object {
    /// `None` if the object is external or its declaration is invalid.
    source: Option<ObjectSource>,
    /// Name in the cluster; used only for external objects.
    name: String,
    location: Location,
}

/// The source of a secret's or config's content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ObjectSource {
    /// A path, absolute or relative to the compose file.
    File(String),
    /// The name of a variable in the caller's environment.
    Environment(String),
    /// Inline content from the compose file.
    Content(String),
}

/// Decodes top-level `secrets` and `configs`.
pub(crate) fn decode_declared(cx: &mut Context, root: &Fields<'_>) -> Declared {
    Declared {
        secrets: objects(cx, root, "secrets", Kind::Secret),
        configs: objects(cx, root, "configs", Kind::Config),
    }
}

fn objects(cx: &mut Context, root: &Fields<'_>, key: &str, kind: Kind) -> BTreeMap<String, Object> {
    let mut by_key = BTreeMap::new();
    for (name, location, value) in root.entries(cx, key) {
        by_key.insert(name.to_owned(), declared(cx, kind, name, &location, &value));
    }
    by_key
}

fn declared(
    cx: &mut Context,
    kind: Kind,
    key: &str,
    location: &Location,
    item: &Item<'_>,
) -> Object {
    let fields = item.map(cx, &OBJECT);
    let old_name = fields.get("external").and_then(|item| external(cx, &item));
    let external = old_name.is_some();
    let sources: Vec<_> =
        ["file", "environment", "content"].into_iter().filter(|key| fields.has(key)).collect();
    let name = fields
        .string(cx, "name")
        .filter(|name| !name.is_empty())
        .or(old_name.flatten())
        .unwrap_or_else(|| key.to_owned());
    let file = fields.non_blank(cx, "file").map(ObjectSource::File);
    let variable = fields.non_blank(cx, "environment").map(ObjectSource::Environment);
    let content = fields.string(cx, "content").map(ObjectSource::Content);
    // Labels are validated but not stored.
    fields.pairs(cx, "labels");
    match (external, sources.as_slice()) {
        (true, []) | (false, [_]) => {}
        (true, [source, ..]) => {
            cx.warn(location, format!("ignored: the {source} of an external {kind}"));
        }
        (false, []) => {
            let message = "needs one of file, environment, content or external: true";
            cx.fail(location, Reason::Required, message);
        }
        (false, [first, second, ..]) => {
            let message = format!("{first} and {second} are mutually exclusive");
            cx.fail(location, Reason::Conflict, message);
        }
    }
    if kind == Kind::Secret && !external && sources == ["content"] {
        cx.warn(location, "the secret is in plain text in the compose file");
    }
    Object {
        source: if external { None } else { file.or(variable).or(content) },
        name,
        location: location.clone(),
    }
}

/// Decodes `secrets` and `configs` of a service.
pub(crate) fn decode_references(cx: &mut Context, fields: &Fields<'_>) -> Vec<Spanned<Reference>> {
    let mut references = Vec::new();
    for (key, kind) in [("secrets", Kind::Secret), ("configs", Kind::Config)] {
        for entry in fields.list(cx, key) {
            references
                .extend(reference(cx, kind, &entry).map(|reference| entry.spanned(reference)));
        }
    }
    references
}

fn reference(cx: &mut Context, kind: Kind, item: &Item<'_>) -> Option<Reference> {
    let plain = |name| ObjectRef { kind, name, external: false, uid: 0, gid: 0, mode: 0o444 };
    if !item.is_map() {
        return Some(Reference {
            object: plain(item.non_blank(cx)?),
            target: None,
            has_mode: false,
        });
    }
    let fields = item.map(cx, &REFERENCE);
    let mut object = plain(fields.require(cx, "source")?.non_blank(cx)?);
    let mut id = |key| {
        fields
            .int(cx, key, 0..=i64::from(u32::MAX))
            .and_then(|id| u32::try_from(id).ok())
            .unwrap_or_default()
    };
    (object.uid, object.gid) = (id("uid"), id("gid"));
    object.mode = fields.get("mode").and_then(|item| item.file_mode(cx)).unwrap_or(object.mode);
    Some(Reference { object, target: fields.non_blank(cx, "target"), has_mode: fields.has("mode") })
}

impl Declared {
    /// Resolves a reference to a file mount and records its upload. Returns `None` if the object is
    /// not declared.
    pub(crate) fn mount(
        &self,
        cx: &mut Context,
        input: &Input<'_>,
        service: &ServiceName,
        reference: &Spanned<Reference>,
    ) -> Option<FileMount> {
        let Reference { mut object, target, has_mode } = reference.value.clone();
        self.require(cx, object.kind, &object.name, &reference.location);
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
        // The daemon fills in the content id after the upload.
        let mut file = FileMount { source, content: ContentId::new(""), target, read_only: true };
        if let Some(value) = declared.source.clone() {
            let upload = Upload::new(UploadSource::Object(value), &declared.location);
            cx.uploads.entry(file.source.to_string()).or_insert(upload).has_default_mode |=
                !has_mode;
            if !has_mode {
                inherit_execute_bits(cx, input, service, &reference.location, &mut file);
            }
        }
        Some(file)
    }

    /// Returns the source of a declared secret or config, or `None` if it is external.
    pub(crate) fn source_of(&self, kind: Kind, name: &str) -> Option<&ObjectSource> {
        self.of(kind).get(name)?.source.as_ref()
    }

    pub(crate) fn is_declared(&self, kind: Kind, name: &str) -> bool {
        self.of(kind).contains_key(name)
    }

    fn of(&self, kind: Kind) -> &BTreeMap<String, Object> {
        match kind {
            Kind::Secret => &self.secrets,
            Kind::Config => &self.configs,
        }
    }

    /// Returns true if the object is declared; otherwise reports an error.
    pub(crate) fn require(
        &self,
        cx: &mut Context,
        kind: Kind,
        name: &str,
        location: &Location,
    ) -> bool {
        let declared = self.of(kind);
        let code = match kind {
            Kind::Secret => ErrorCode::UnknownSecret,
            Kind::Config => ErrorCode::UnknownConfig,
        };
        if declared.contains_key(name) {
            return true;
        }
        cx.undeclared(code, kind.as_str(), name, location, declared.keys());
        false
    }
}

/// Makes the mount of an executable file executable, unless only that would replace a container
/// of a service that has not failed.
fn inherit_execute_bits(
    cx: &mut Context,
    input: &Input<'_>,
    service: &ServiceName,
    location: &Location,
    file: &mut FileMount,
) {
    let name = file.source.to_string();
    let Some(content) = input.executable.and_then(|executable| executable(&name)) else { return };
    let has_failed = input.cluster.failed_service == Some(service.as_str());
    let working_spec = if has_failed { None } else { input.cluster.current };
    let deployed = working_spec.and_then(|spec| spec.services.get(service));
    if deployed.is_some_and(|service| {
        service.container.files.contains(&FileMount { content, ..file.clone() })
    }) {
        let message = format!(
            "{name} stays at mode 0444 until its content changes, although its file is executable; set `mode: 0555` or `mode: 0444`"
        );
        cx.warn(location, message);
    } else if let FileSource::Object(object) = &mut file.source {
        // For every user, as with reading: checkouts differ in the bits of group and others.
        object.mode |= 0o111;
    }
}

/// Maximum number of names listed in one message.
const LISTED_MAX: usize = 20;

fn join_truncated(names: &[&str]) -> String {
    match names.split_at_checked(LISTED_MAX) {
        Some((first, rest)) if !rest.is_empty() => format!("{}, …", first.join(", ")),
        Some(_) | None => names.join(", "),
    }
}

impl Context {
    /// Reports a reference to an undeclared network, volume, secret or config.
    pub(crate) fn undeclared<'d>(
        &mut self,
        code: ErrorCode,
        kind: &'static str,
        name: &str,
        location: &Location,
        declared: impl Iterator<Item = &'d String>,
    ) {
        let names: Vec<&str> = declared.map(String::as_str).take(CANDIDATES_MAX).collect();
        let message = format!("{kind} \"{name}\" is not declared");
        let mut problem = location.problem(code, message).with(kind, name);
        if !names.is_empty() {
            let list = join_truncated(&names);
            problem.message.push_str(&format!(", declared: {list}"));
            problem = problem.with("declared", list);
        }
        problem.suggestion = self.nearest(name, names);
        self.push(problem);
    }
}
