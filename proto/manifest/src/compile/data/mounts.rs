//! Decodes the mounts of a service: `volumes`, `tmpfs` and `volumes_from`.

use super::binds;
use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item, Location, Spanned};
use crate::compile::decode::schema::{Schema, closed, compose, honoured, no_effect};
use crate::compile::deploy::service::VolumesFrom;
use jaco_model::ServiceName;
use jaco_model::spec::{Mount, MountKind, TMPFS_DEFAULTS, TMPFS_OPTIONS};
use std::collections::BTreeMap;

const MOUNT: Schema = compose(&[
    honoured("bind"),
    no_effect("consistency"),
    honoured("image"),
    honoured("read_only"),
    honoured("source"),
    honoured("target"),
    honoured("tmpfs"),
    honoured("type"),
    honoured("volume"),
    honoured("x-jaco"),
]);
const BIND: Schema = compose(&[
    honoured("create_host_path"),
    honoured("propagation"),
    honoured("recursive"),
    honoured("selinux"),
]);
const VOLUME: Schema = compose(&[honoured("labels"), honoured("nocopy"), honoured("subpath")]);
const TMPFS: Schema = compose(&[honoured("mode"), honoured("size")]);
const IMAGE: Schema = compose(&[honoured("subpath")]);
const EXTENSION: Schema = closed(&[honoured("seed")]);

/// A decoded mount with the details needed to resolve it later.
#[derive(Clone, Debug)]
pub(crate) struct MountDraft {
    pub(crate) mount: Mount,
    /// The source, if it was written relative to the compose file.
    pub(crate) project_path: Option<String>,
    /// True for a bind mount that does not set `create_host_path`.
    pub(crate) creates_by_default: bool,
    /// Labels for the named volume.
    pub(crate) labels: BTreeMap<String, String>,
}

impl MountDraft {
    /// Returns true for a writable bind of a project path, including a single file such as a
    /// database.
    pub(crate) fn writes_in_place(&self) -> bool {
        self.project_path.is_some() && self.mount.bind_source().is_some() && !self.mount.read_only
    }
}

impl From<Mount> for MountDraft {
    fn from(mount: Mount) -> MountDraft {
        MountDraft { mount, project_path: None, creates_by_default: false, labels: BTreeMap::new() }
    }
}

/// Decodes `volumes` and `tmpfs`.
pub(crate) fn decode(cx: &mut Context, fields: &Fields<'_>) -> Vec<Spanned<MountDraft>> {
    let mut mounts = Vec::new();
    for entry in fields.list(cx, "volumes") {
        let draft = if entry.is_map() { decode_long(cx, &entry) } else { decode_short(cx, &entry) };
        mounts.extend(draft.map(|draft| entry.spanned(draft)));
    }
    for entry in fields.one_or_many("tmpfs") {
        mounts.extend(tmpfs_line(cx, &entry).map(|mount| entry.spanned(mount.into())));
    }
    // If several mounts have the same target, the last one wins, as in docker compose.
    let last: BTreeMap<_, _> = mounts
        .iter()
        .map(|spanned: &Spanned<MountDraft>| (spanned.value.mount.target.clone(), spanned.clone()))
        .collect();
    mounts.retain(|spanned| {
        let winner = &last[&spanned.value.mount.target];
        if winner.value.mount != spanned.value.mount {
            cx.warn(
                &spanned.location,
                format!(
                    "ignored: a later mount has the same target {}",
                    spanned.value.mount.target
                ),
            );
        }
        winner.location == spanned.location
    });
    mounts
}

/// `[SRC:]TARGET[:opts]`.
fn decode_short(cx: &mut Context, item: &Item<'_>) -> Option<MountDraft> {
    let text = item.non_blank(cx)?;
    let parts: Vec<&str> = text.split(':').collect();
    let (source, path, options) = match parts.as_slice() {
        [path] => (None, *path, ""),
        [source, path] => (Some(*source), *path, ""),
        [source, path, options] => (Some(*source), *path, *options),
        _ => {
            let message = format!("expected [source:]target[:options], got \"{text}\"");
            return cx.reject(&item.location, Reason::Format, message);
        }
    };
    let target = target(cx, &item.location, path)?;
    let options = ShortOptions::read(cx, item, options);
    let Some(source) = source else {
        let kind = MountKind::Anonymous;
        return Some(Mount { kind, target, read_only: options.read_only }.into());
    };
    if source.is_empty() {
        return cx.reject(&item.location, Reason::Format, "the source is empty");
    }
    if source.contains('/') && !source.starts_with(['/', '.', '~']) {
        let message = format!("\"{source}\" is neither a volume name nor a path");
        let problem = item.location.invalid(Reason::Format, message);
        cx.push(problem.suggest(format!("./{text}")));
        return None;
    }
    if binds::is_path(source) {
        let bind = binds::Bind {
            source: source.to_owned(),
            target,
            read_only: options.read_only,
            propagation: options.propagation,
            selinux: options.selinux,
            ..binds::Bind::default()
        };
        return binds::decode(cx, &item.location, bind);
    }
    let kind =
        MountKind::Volume { volume: source.to_owned(), no_copy: options.no_copy, subpath: None };
    Some(Mount { kind, target, read_only: options.read_only }.into())
}

#[derive(Default)]
struct ShortOptions {
    read_only: bool,
    no_copy: bool,
    propagation: Option<String>,
    selinux: Option<String>,
}

impl ShortOptions {
    fn read(cx: &mut Context, item: &Item<'_>, text: &str) -> ShortOptions {
        let mut options = ShortOptions::default();
        for option in text.split(',').filter(|option| !option.is_empty()) {
            match option {
                "ro" => options.read_only = true,
                // The consistency options apply only to Docker Desktop.
                "rw" | "cached" | "delegated" | "consistent" => {}
                "z" | "Z" => options.selinux = Some(option.to_owned()),
                "nocopy" => options.no_copy = true,
                _ if binds::PROPAGATION.contains(&option) => {
                    options.propagation = Some(option.to_owned());
                }
                _ => cx.warn(
                    &item.location,
                    format!("ignored: \"{option}\" is not a mount option such as ro, z or nocopy"),
                ),
            }
        }
        options
    }
}

#[derive(Clone, Copy)]
enum Type {
    Volume,
    Bind,
    Tmpfs,
    Image,
    Unsupported,
}

fn decode_long(cx: &mut Context, item: &Item<'_>) -> Option<MountDraft> {
    let fields = item.map(cx, &MOUNT);
    let types = [
        ("volume", Type::Volume),
        ("bind", Type::Bind),
        ("tmpfs", Type::Tmpfs),
        ("image", Type::Image),
        ("cluster", Type::Unsupported),
        ("npipe", Type::Unsupported),
    ];
    let kind_item = fields.require(cx, "type")?;
    let kind = kind_item.choice(cx, &types)?;
    let target_item = fields.require(cx, "target")?;
    let path = target_item.text(cx)?;
    let target = target(cx, &target_item.location, path)?;
    let read_only = fields.boolean(cx, "read_only").unwrap_or_default();
    if fields.section(cx, "x-jaco", &EXTENSION).boolean(cx, "seed") == Some(true) {
        cx.not_implemented(&item.location, "initial volume content (seed)");
    }
    let kind = match kind {
        Type::Volume => return named_or_anonymous(cx, &fields, target, read_only),
        Type::Bind => return bind(cx, &fields, target, read_only),
        Type::Tmpfs => tmpfs(cx, &fields),
        Type::Image => image(cx, &fields)?,
        Type::Unsupported => {
            let message = "not supported: cluster and npipe mounts; use a named volume";
            return cx.reject(&kind_item.location, Reason::Unsupported, message);
        }
    };
    Some(Mount { kind, target, read_only }.into())
}

fn named_or_anonymous(
    cx: &mut Context,
    fields: &Fields<'_>,
    target: String,
    read_only: bool,
) -> Option<MountDraft> {
    let options = fields.section(cx, "volume", &VOLUME);
    let Some(source) = fields.get("source") else {
        return Some(Mount { kind: MountKind::Anonymous, target, read_only }.into());
    };
    let volume = source.non_blank(cx)?;
    if binds::is_path(&volume) {
        let message = format!("\"{volume}\" is a path; use type: bind");
        return cx.reject(&source.location, Reason::Conflict, message);
    }
    let no_copy = options.boolean(cx, "nocopy").unwrap_or_default();
    let kind = MountKind::Volume { volume, no_copy, subpath: options.non_blank(cx, "subpath") };
    let labels = options.pairs(cx, "labels");
    Some(MountDraft { labels, ..Mount { kind, target, read_only }.into() })
}

fn bind(
    cx: &mut Context,
    fields: &Fields<'_>,
    target: String,
    read_only: bool,
) -> Option<MountDraft> {
    let source = fields.require(cx, "source")?;
    let options = fields.section(cx, "bind", &BIND);
    let words = binds::PROPAGATION.map(|word| (word, word));
    let recursive = ["enabled", "disabled", "writable", "readonly"].map(|word| (word, word));
    let bind = binds::Bind {
        source: source.non_blank(cx)?,
        target,
        read_only,
        create_host_path: options.boolean(cx, "create_host_path"),
        propagation: options.choice(cx, "propagation", &words).map(str::to_owned),
        recursive: options.choice(cx, "recursive", &recursive).map(str::to_owned),
        selinux: options.choice(cx, "selinux", &[("z", "z"), ("Z", "Z")]).map(str::to_owned),
    };
    binds::decode(cx, &source.location, bind)
}

fn tmpfs(cx: &mut Context, fields: &Fields<'_>) -> MountKind {
    let fields = fields.section(cx, "tmpfs", &TMPFS);
    let mode = fields.get("mode").and_then(|item| item.file_mode(cx));
    MountKind::Tmpfs { size: fields.size(cx, "size"), mode, options: Vec::new() }
}

fn image(cx: &mut Context, fields: &Fields<'_>) -> Option<MountKind> {
    let image = fields.require(cx, "source")?.non_blank(cx)?;
    let subpath = fields.section(cx, "image", &IMAGE).non_blank(cx, "subpath");
    Some(MountKind::Image { image, subpath })
}

/// `/run[:size=64m,mode=1777]`.
fn tmpfs_line(cx: &mut Context, item: &Item<'_>) -> Option<Mount> {
    let text = item.non_blank(cx)?;
    let (path, options) = text.split_once(':').unwrap_or((&text, ""));
    let target = target(cx, &item.location, path)?;
    let mut size = None;
    let mut mode = None;
    let mut others = Vec::new();
    for option in options.split(',').filter(|option| !option.is_empty()) {
        let (key, value) = option.split_once('=').unwrap_or((option, ""));
        let read = match key {
            "size" if !value.ends_with('%') => {
                size = crate::compile::decode::units::size(value);
                size.is_some()
            }
            "mode" => {
                mode = u32::from_str_radix(value.trim_start_matches("0o"), 8).ok();
                mode.is_some()
            }
            _ if TMPFS_DEFAULTS.contains(&key) => true,
            _ => {
                others.push(option.to_owned());
                key == "size" || TMPFS_OPTIONS.contains(&key)
            }
        };
        if !read {
            let message =
                format!("\"{option}\" is not a tmpfs option such as size=64m or mode=1777");
            cx.fail(&item.location, Reason::Format, message);
        }
    }
    Some(Mount { kind: MountKind::Tmpfs { size, mode, options: others }, target, read_only: false })
}

/// Validates a mount target: an absolute path other than `/`.
fn target(cx: &mut Context, location: &Location, path: &str) -> Option<String> {
    let trimmed = path.trim_end_matches('/');
    if !path.starts_with('/') {
        let message = format!("the target must be an absolute path, got \"{path}\"");
        return cx.reject(location, Reason::Format, message);
    }
    if trimmed.is_empty() {
        let message = "the target must not be the root of the container";
        return cx.reject(location, Reason::Format, message);
    }
    Some(trimmed.to_owned())
}

/// Decodes `volumes_from`: `<service>[:ro|rw]`.
pub(crate) fn decode_volumes_from(
    cx: &mut Context,
    fields: &Fields<'_>,
) -> Vec<Spanned<VolumesFrom>> {
    fields.list(cx, "volumes_from").iter().filter_map(|item| volumes_from(cx, item)).collect()
}

fn volumes_from(cx: &mut Context, item: &Item<'_>) -> Option<Spanned<VolumesFrom>> {
    let text = item.non_blank(cx)?;
    let named = text.strip_prefix("container:").unwrap_or(&text);
    let (name, mode) = named.split_once(':').unwrap_or((named, "rw"));
    let Some(service) =
        (if named == text { Some(name.to_owned()) } else { cx.containers.get(name).cloned() })
    else {
        let message =
            "not supported: no service of this file has that container_name; name a service";
        return cx.reject(&item.location, Reason::Unsupported, message);
    };
    if !matches!(mode, "ro" | "rw") {
        cx.unknown_value(&item.location, mode, &["ro", "rw"]);
        return None;
    }
    let service = ServiceName::new(service);
    Some(item.spanned(VolumesFrom { service, read_only: mode == "ro" }))
}
