//! Resolves mounts whose source is relative to the compose file.
//!
//! | source | result |
//! |---|---|
//! | a path that an earlier apply turned into a volume | that volume |
//! | a writable directory or data file, or a path inside or above one | a bind mount, in place |
//! | the same, if the project directory is not on a node | a volume, if the path is empty |
//! | any other file or directory | content uploaded with the apply |

use super::admission::normalise_path;
use super::binds::fail;
use super::context::{Context, Location, Spanned};
use super::mounts::MountDraft;
use super::service::Draft;
use super::{Input, PathKind, Upload, UploadSource};
use jaco_model::spec::{BoundPath, FileMount, FileSource, MountKind, PlacementPolicy, ServiceSpec};
use jaco_model::{ContentId, ServiceName};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Suffixes of files in which programs store data.
const DATA_FILE_SUFFIXES: [&str; 9] =
    [".aof", ".dat", ".duckdb", ".rdb", ".db", ".log", ".sqlite", ".sqlite3", "acme.json"];
/// Suffixes that identify a missing path as a file. A dot is not enough, because `./example.com`
/// and `./conf.d` are directories.
const FILE_SUFFIXES: [&str; 17] = [
    ".cfg",
    ".cnf",
    ".conf",
    ".crt",
    ".env",
    ".html",
    ".ini",
    ".json",
    ".key",
    ".pem",
    ".sh",
    ".sql",
    ".toml",
    ".xml",
    ".yaml",
    ".yml",
    "Caddyfile",
];

/// The mounted paths of one project.
pub(super) struct ProjectPaths<'a> {
    input: &'a Input<'a>,
    /// Node and directory where an earlier revision bound the project's data.
    previous_binding: Option<&'a BoundPath>,
    /// Paths that an earlier apply turned into volumes.
    legacy: BTreeSet<String>,
    /// Absolute paths that hold writable data.
    writable: BTreeSet<String>,
    /// Relative paths that are bound in place, keyed by absolute bind source.
    bound: BTreeMap<String, String>,
}

impl<'a> ProjectPaths<'a> {
    /// Resolves every relative mount of `drafts`. `is_declared` tests for the key of a top-level
    /// volume.
    pub(super) fn resolve(
        cx: &mut Context,
        input: &'a Input<'a>,
        drafts: &mut [Draft],
        is_declared: impl Fn(&str) -> bool,
    ) -> ProjectPaths<'a> {
        let cluster = &input.cluster;
        let before = if cluster.rebinds { BTreeMap::new() } else { cluster.bound.clone() };
        let uploaded: BTreeSet<_> = cluster
            .current
            .iter()
            .flat_map(|it| it.files())
            .map(|it| it.source.to_string())
            .collect();
        let (legacy, writable, bound) = Default::default();
        let mut paths = ProjectPaths {
            input,
            previous_binding: before.values().next().copied(),
            legacy,
            writable,
            bound,
        };
        // Classify all paths first: a writable mount affects every other mount that overlaps it.
        for Spanned { value, .. } in drafts.iter().flat_map(|draft| &draft.mounts) {
            let Some(path) = &value.project_path else { continue };
            let (kind, key, was_bound) =
                (paths.kind(path), volume_key(path), before.contains_key(path));
            let is_file = matches!(kind, PathKind::File(_));
            // An empty file is assumed to have been created with `touch` for a program to write to.
            let holds_data = !is_file
                || was_bound
                || kind == PathKind::File(0)
                || has_suffix(path, &DATA_FILE_SUFFIXES);
            let is_migrated =
                cluster.rebinds || was_bound || uploaded.contains(&format!("./{path}"));
            if cluster.volumes.contains(&key)
                && !(is_file || is_migrated || path.starts_with("..") || is_declared(&key))
            {
                paths.legacy.insert(path.clone());
            }
            if kind == PathKind::Other || holds_data && !value.mount.read_only {
                paths.writable.insert(paths.absolute(path));
            }
        }
        for Draft { mounts, container, .. } in drafts {
            mounts.retain_mut(|spanned| {
                let file = paths.resolve_mount(cx, &spanned.location, &mut spanned.value);
                file.map(|file| container.files.push(file)).is_none()
            });
        }
        paths
    }

    /// Rewrites one mount, or returns the uploaded file that replaces it.
    fn resolve_mount(
        &mut self,
        cx: &mut Context,
        location: &Location,
        draft: &mut MountDraft,
    ) -> Option<FileMount> {
        let path = draft.project_path.clone()?;
        let (kind, absolute) = (self.kind(&path), self.absolute(&path));
        let has_file_info = self.input.path_kind.is_some();
        if has_file_info
            && kind == PathKind::Missing
            && has_suffix(&path, &FILE_SUFFIXES)
            && has_suffix(&draft.mount.target, &FILE_SUFFIXES)
        {
            fail(
                cx,
                location,
                format!(
                    "./{path} is missing, and Docker would mount an empty directory; create the \
                     file"
                ),
            );
        }
        let is_in_place = self.overlaps_writable(&absolute);
        if let MountKind::Bind { source, .. } = &mut draft.mount.kind {
            source.clone_from(&absolute);
        }
        if self.legacy.contains(&path) {
            to_volume(cx, location, draft, &path);
        } else if is_in_place && self.directory().is_some() {
            self.bound.insert(absolute, path);
        } else if !is_in_place && has_file_info && self.input.cluster.has_compose_level() {
            let source = FileSource::Project(path.clone());
            cx.uploads.insert(source.to_string(), Upload::new(UploadSource::Path(path), location));
            let (target, read_only) = (draft.mount.target.clone(), draft.mount.read_only);
            return Some(FileMount { source, content: ContentId::new(""), target, read_only });
        } else if matches!(kind, PathKind::Missing | PathKind::EmptyDir) {
            to_volume(cx, location, draft, &path);
        } else if self.input.cluster.require_level(cx, location, "mounting a project file") {
            fail(
                cx,
                location,
                format!(
                    "./{path} is writable but is not on a cluster node; add :ro, or run the apply \
                     on a node"
                ),
            );
        }
        None
    }

    /// Pins services that bind project paths, and the services whose namespaces they join, to the
    /// node that has those paths.
    pub(super) fn pin(&self, drafts: &[Draft], specs: &mut BTreeMap<ServiceName, ServiceSpec>) {
        let node = self.previous_binding.map(|it| &it.node).or(self.input.cluster.node.as_ref());
        let Some((node, directory)) = node.zip(self.directory()) else { return };
        let location = BoundPath { node: node.clone(), directory: directory.to_owned() };
        let mut pinned = BTreeSet::new();
        for draft in drafts {
            let Some(spec) = specs.get_mut(&draft.name) else { continue };
            for path in spec
                .container
                .mounts
                .iter()
                .filter_map(|mount| self.bound.get(mount.bind_source()?))
            {
                spec.placement.bound_paths.insert(path.clone(), location.clone());
                pinned.extend(
                    draft.joins.iter().map(|join| &join.value.service).chain([&draft.name]),
                );
            }
        }
        let member = self.input.cluster.nodes.iter().find(|it| it.name == *node);
        for ServiceSpec { placement, .. } in
            specs.values_mut().filter(|spec| pinned.contains(&spec.name))
        {
            // A service that the manifest places elsewhere binds the same path there, as in Swarm.
            if placement.policy != PlacementPolicy::Global
                && member.is_none_or(|it| placement.admits(it))
            {
                placement.constraints.push(location.constraint());
            }
        }
    }

    /// Returns true if the path equals, is inside or contains a path with writable data.
    fn overlaps_writable(&self, absolute: &str) -> bool {
        let below = format!("{}/", absolute.trim_end_matches('/'));
        Path::new(absolute).ancestors().any(|it| self.writable.contains(&*it.to_string_lossy()))
            || self.writable.range(below.clone()..).next().is_some_and(|it| it.starts_with(&below))
    }

    /// Returns the project directory on the node. The directory of the first apply is kept, so that
    /// an apply from another checkout does not point a database at an empty directory.
    fn directory(&self) -> Option<&'a str> {
        let cluster = &self.input.cluster;
        self.previous_binding
            .map(|it| it.directory.as_str())
            .or(cluster.directory.filter(|_| cluster.has_compose_level()))
    }

    fn absolute(&self, path: &str) -> String {
        normalise_path(&format!("{}/{path}", self.directory().unwrap_or_default()))
    }

    fn kind(&self, path: &str) -> PathKind {
        self.input.path_kind.map_or(PathKind::Missing, |path_kind| path_kind(path))
    }
}

fn has_suffix(path: &str, suffixes: &[&str]) -> bool {
    suffixes.iter().any(|suffix| path.ends_with(suffix))
}

fn to_volume(cx: &mut Context, location: &Location, draft: &mut MountDraft, path: &str) {
    let volume = volume_key(path);
    cx.warn(location, format!("./{path} is replaced by the node-local volume {volume}"));
    draft.mount.kind = MountKind::Volume { volume, no_copy: false, subpath: None };
}

/// Derives a volume key from a path: `./data/db` becomes `data-db`.
fn volume_key(path: &str) -> String {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let volume_key: String = path.chars().map(|c| if legal(c) { c } else { '-' }).collect();
    let volume_key = volume_key.trim_matches(['-', '.', '_']);
    if volume_key.is_empty() { "project".to_owned() } else { volume_key.to_ascii_lowercase() }
}
