//! Resolves mounts whose source is relative to the compose file.
//!
//! | source | result |
//! |---|---|
//! | a path that an earlier apply turned into a volume | that volume |
//! | a path with data that a service writes, or a path inside or above one | a bind mount, in place |
//! | the same, if the project directory is not on a node | a volume if the path is empty; a file is uploaded and kept on one node |
//! | any other file or directory | content uploaded with the apply |
//!
//! A writable directory holds data. So does a writable file that is empty, has a data file's name,
//! was bound before, or is mounted by several services. A path that is data only because it is
//! shared is uploaded if binding it would need a label that a service lacks.

use super::binds::fail;
use super::deployed_mounts::Deployed;
use super::file_names::{is_data_file, is_file_name};
use super::mounts::MountDraft;
use super::path_advice::PathObstacle;
use super::path_uses::{PathUse, PathUses};
use super::project_pins::Pins;
use crate::compile::access::admission::{ALLOW_LABEL, has_label};
use crate::compile::decode::context::{Context, Location, Spanned};
use crate::compile::deploy::service::Draft;
use crate::compile::{Input, PathKind, Upload, UploadSource};
use jaco_model::spec::{FileMount, FileSource, MountKind, VolumeSpec, is_free_bind};
use jaco_model::{ContentId, ServiceName};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The treatment of one project path.
#[derive(Clone, Debug)]
enum Treatment {
    InPlace,
    /// The volume that is named after this project path.
    Volume(String),
    /// Like `Volume`, with a service whose path inside or above this one is another volume.
    SeparateVolume(String, ServiceName),
    Upload,
    /// An upload whose services run on one node and so share one copy.
    SharedUpload,
    /// An upload that does not show the writes of this service.
    StaleUpload(String),
    Rejected(String),
}

/// The mounted paths of one project.
struct ProjectPaths<'a> {
    input: &'a Input<'a>,
    volumes: &'a BTreeMap<String, Spanned<VolumeSpec>>,
    /// The project directory on the node.
    directory: Option<&'a str>,
    uses: PathUses<'a>,
    /// The paths that the current revision uploads.
    uploaded: BTreeSet<&'a str>,
    /// The paths whose writers change data, which no copy can stand in for.
    data: BTreeSet<String>,
    /// The services that lack a label which the cluster requires for privileges.
    unprivileged: BTreeSet<ServiceName>,
}

/// Resolves every relative mount of `drafts`, and returns the services that must stay on a node.
/// `devices` are the project paths that volumes bind.
pub(crate) fn resolve<'a>(
    cx: &mut Context,
    input: &'a Input<'a>,
    drafts: &mut [Draft],
    volumes: &'a BTreeMap<String, Spanned<VolumeSpec>>,
    devices: &[String],
) -> Pins {
    let cluster = &input.cluster;
    let directory = cluster.bind_directory();
    let files = cluster.current.iter().flat_map(|spec| spec.files());
    let uploaded = files.filter_map(|file| file.source.project_path()).collect();
    let uses = PathUses::new(input, directory, drafts, volumes);
    let unprivileged =
        drafts.iter().filter(|draft| input.requires_label && !has_label(&draft.container));
    let unprivileged = unprivileged.map(|draft| draft.name.clone()).collect();
    let data = BTreeSet::new();
    let mut paths = ProjectPaths { input, volumes, directory, uses, uploaded, data, unprivileged };
    if paths.make_relative(cx, drafts) {
        paths.uses = PathUses::new(input, directory, drafts, volumes);
    }
    let mounts = || drafts.iter().flat_map(|draft| &draft.mounts).map(|mount| &mount.value);
    let written = mounts()
        .filter(|draft| !draft.mount.read_only)
        .filter_map(|draft| draft.project_path.clone());
    let written: BTreeSet<String> = written.collect();
    paths.data = written.into_iter().filter(|path| paths.holds_data(path)).collect();

    let mut pins = Pins::default();
    devices.iter().for_each(|path| pins.bind(path, &paths.uses.overlapping(path), cluster));
    let mut treatments = BTreeMap::new();
    for path in mounts().filter_map(|mount| mount.project_path.as_ref()) {
        treatments.entry(path.clone()).or_insert_with(|| paths.treat(path, &mut pins));
    }
    for Draft { mounts, container, .. } in drafts {
        mounts.retain_mut(|Spanned { value, location }| {
            let Some(path) = value.project_path.clone() else { return true };
            let file = paths.rewrite(cx, location, value, &path, &treatments[&path]);
            file.map(|file| container.files.push(file)).is_none()
        });
    }
    pins
}

impl ProjectPaths<'_> {
    /// Turns absolute sources inside the project directory, such as `${PWD}/up`, into relative ones
    /// where the node's path of that name is not meant. Returns true if a mount changed.
    fn make_relative(&self, cx: &mut Context, drafts: &mut [Draft]) -> bool {
        let cluster = &self.input.cluster;
        let mut has_changed = false;
        let is_elsewhere = self.directory.is_none() || self.directory != cluster.directory;
        let deployed = Deployed::new(cluster);
        for Draft { name, mounts, .. } in drafts {
            for Spanned { value, location } in mounts {
                if value.project_path.is_some() {
                    continue;
                }
                let Some(source) = value.mount.bind_source() else { continue };
                let Some(path) = self.uses.within_project(source) else { continue };
                // The client sends the kinds that its own compilation has looked up.
                let kind = self.kind(&path);
                if deployed.binds(source) {
                    continue;
                }
                // Every path is inside `/`, and a socket or device belongs to its host.
                let is_away = cluster.directory.is_none()
                    && self.uses.real("") != "/"
                    && kind != PathKind::Other;
                // `${PWD}/up` and `./up` would otherwise be two directories.
                let uses = self.uses.overlapping(&path);
                let is_shared = is_elsewhere
                    && uses.iter().any(|path_use| path_use.project_path().is_some())
                    && uses.iter().any(|path_use| path_use.writes);
                let is_volume = self.is_volume(&path)
                    && deployed.has_volume(name, &value.mount, &volume_key(&path));
                if is_away && deployed.keep_bind(cx, location, name, value, &path) {
                    has_changed = true;
                } else if is_away && !value.mount.read_only && self.would_lose(&deployed, &path) {
                    let message = format!(
                        "./{path} may have data on a node; {}",
                        PathObstacle::DataOnNode.advice(cluster)
                    );
                    fail(cx, location, message);
                } else if is_away || is_shared || is_volume {
                    deployed.keep_creation(name, value, &path);
                    (value.project_path, has_changed) = (Some(path), true);
                }
            }
        }
        has_changed
    }

    /// Returns true if a new volume for the path would replace a written directory of a node.
    fn would_lose(&self, deployed: &Deployed<'_>, path: &str) -> bool {
        let cluster = &self.input.cluster;
        let is_known = self.is_volume(path) || cluster.bound.contains_key(&path.to_owned());
        !is_known && !cluster.has_new_volumes && deployed.writes_like(path)
    }

    /// Returns true if writes to the path are known to be data before a container has run.
    fn holds_data(&self, path: &str) -> bool {
        let uses = self.uses.overlapping(path);
        let real = self.uses.real(path);
        let first = uses.first().map(|path_use| &path_use.service);
        let is_alias =
            |path_use: &PathUse| path_use.real == real && path_use.project_path() != Some(path);
        self.is_evident_data(path)
            || self.input.cluster.bound_files.contains(&self.uses.absolute(path))
            || uses.iter().any(|path_use| Some(&path_use.service) != first || is_alias(path_use))
    }

    /// Returns true if the path alone shows that writes to it are data.
    fn is_evident_data(&self, path: &str) -> bool {
        // An empty file is assumed to have been created with `touch` for a program to write to.
        !matches!(self.kind(path), PathKind::File(1..))
            || self.input.cluster.bound.contains_key(&path.to_owned())
            || is_data_file(path)
    }

    fn treat(&self, path: &str, pins: &mut Pins) -> Treatment {
        if self.is_volume(path) {
            return Treatment::Volume(path.to_owned());
        }
        let uses = self.uses.overlapping(path);
        let is_live = |path_use: &&PathUse| match path_use.project_path() {
            Some(other) => {
                path_use.writes && self.data.contains(other) || self.kind(other) == PathKind::Other
            }
            None => path_use.writes,
        };
        let writers: Vec<&PathUse> = uses.iter().copied().filter(is_live).collect();
        // The checkout of the old node has nothing to upload in place of a path that was moved.
        let is_moved_away = self.input.cluster.is_moved_away(path) && self.is_empty(path);
        let treatment = if is_moved_away {
            Treatment::InPlace
        } else if writers.is_empty() && !path.contains("{{") {
            Treatment::Upload
        } else if let Some(treatment) = self.keep_upload(path, &uses, &writers) {
            treatment
        } else if !self.can_bind(&uses) {
            self.away_from_node(path, &uses, &writers)
        } else if self.lacks_label(&uses, &writers) {
            shared_or_stale(path, &writers)
        } else {
            Treatment::InPlace
        };
        match treatment {
            Treatment::InPlace => pins.bind(path, &uses, &self.input.cluster),
            Treatment::SharedUpload => pins.share(&uses),
            _ => {}
        }
        treatment
    }

    /// Returns true if these mounts can be of the project directory on a node. A caller that is on
    /// no node can add empty paths there, but none whose content only it has.
    fn can_bind(&self, uses: &[&PathUse]) -> bool {
        let cluster = &self.input.cluster;
        let is_there = |path: &str| {
            cluster.bound.contains_key(&path.to_owned())
                || cluster.bound_files.contains(&self.uses.absolute(path))
        };
        let paths = || uses.iter().map(|path_use| path_use.project_path());
        self.directory.is_some()
            && (cluster.directory.is_some()
                || paths().any(|path| path.is_none_or(is_there))
                || cluster.adds_binds && paths().flatten().all(|path| self.is_empty(path)))
    }

    /// Returns true if an earlier apply turned the path into a volume.
    fn is_volume(&self, path: &str) -> bool {
        let cluster = &self.input.cluster;
        let key = volume_key(path);
        let is_migrated = cluster.rebinds
            || cluster.bound.contains_key(&path.to_owned())
            || self.uploaded.contains(path);
        cluster.volumes.contains(&key)
            && !matches!(self.kind(path), PathKind::File(_))
            && !(is_migrated || path.starts_with("..") || self.volumes.contains_key(&key))
    }

    /// Keeps the copy that the current revision has with the same mounts, because binding the path
    /// would replace containers whose manifest has not changed.
    fn keep_upload(
        &self,
        path: &str,
        uses: &[&PathUse],
        writers: &[&PathUse],
    ) -> Option<Treatment> {
        let cluster = &self.input.cluster;
        if cluster.rebinds {
            return None;
        }
        let current = cluster.current?;
        if !self.uploaded.contains(path) || !uses.iter().all(|path_use| path_use.is_in(current)) {
            return None;
        }
        let writer = &writers.first()?.service;
        let is_one_file = uses.iter().all(|path_use| path_use.project_path() == Some(path));
        let is_alone = uses.iter().all(|path_use| path_use.service == *writer);
        if is_one_file {
            if is_alone && !self.is_evident_data(path) {
                return Some(Treatment::Upload);
            }
            if super::project_pins::common_node(current, uses).is_some() {
                return Some(Treatment::SharedUpload);
            }
            if is_alone {
                return None;
            }
        }
        Some(Treatment::StaleUpload(writer.to_string()))
    }

    /// Returns true if a path is data only because it is shared, and binding it would need a label
    /// that one of its services lacks.
    fn lacks_label(&self, uses: &[&PathUse], writers: &[&PathUse]) -> bool {
        let is_denied = |path_use: &&PathUse| {
            let is_free = |path| {
                is_free_bind(&self.uses.absolute(path), !path_use.writes, &self.input.bind_paths)
            };
            self.unprivileged.contains(&path_use.service)
                && path_use.project_path().is_some_and(|path| !is_free(path))
        };
        let is_bound = |path_use: &&PathUse| {
            path_use
                .project_path()
                .is_some_and(|path| self.input.cluster.bound.contains_key(&path.to_owned()))
        };
        !writers.is_empty()
            && !writers
                .iter()
                .filter_map(|writer| writer.project_path())
                .any(|path| self.is_evident_data(path))
            && !uses.iter().any(is_bound)
            && uses.iter().any(is_denied)
    }

    /// Treats a path with data when no node has the project directory.
    fn away_from_node(&self, path: &str, uses: &[&PathUse], writers: &[&PathUse]) -> Treatment {
        let cluster = &self.input.cluster;
        let is_file = |path: &str| matches!(self.kind(path), PathKind::File(_));
        let rejected = |why: String| {
            Treatment::Rejected(format!(
                "./{path} {why} but is not on a cluster node; {}",
                PathObstacle::Written.advice(cluster)
            ))
        };
        if self.kind(path) == PathKind::Other {
            return Treatment::Rejected(format!(
                "./{path} cannot be uploaded: it is a pipe, socket or device, or unreadable; {}",
                PathObstacle::NoUpload.advice(cluster)
            ));
        }
        if writers.is_empty() || path.contains("{{") {
            let message = format!(
                "./{path} differs between replicas, so it cannot be uploaded; {}",
                PathObstacle::NoUpload.advice(cluster)
            );
            return Treatment::Rejected(message);
        }
        if writers.iter().all(|writer| writer.project_path().is_some_and(is_file)) {
            return shared_or_stale(path, writers);
        }
        let real = self.uses.real(path);
        let are_all_relative = writers.iter().all(|writer| writer.project_path().is_some());
        let is_written = self.kind(path) == PathKind::NonEmptyDir
            && are_all_relative
            && writers.iter().any(|writer| writer.real == real);
        if is_written && !cluster.has_new_volumes {
            return Treatment::Rejected(format!(
                "./{path} is writable but is not on a cluster node; {}",
                PathObstacle::WrittenDirectory.advice(cluster)
            ));
        }
        if !(self.is_empty(path) || is_written) || !are_all_relative {
            let writer = writers[0];
            let is_own = writer.project_path() == Some(path);
            let other = format!("overlaps a path that {} writes", writer.service);
            return rejected(if is_own { "is writable".to_owned() } else { other });
        }
        // One volume serves all names of a directory, but no directory inside or above it.
        let (same, nested): (Vec<&PathUse>, Vec<&PathUse>) =
            uses.iter().partition(|path_use| path_use.real == real);
        let is_apart = |other: &&&PathUse| same.iter().any(|own| own.service != other.service);
        let names = same.iter().filter_map(|path_use| path_use.project_path());
        let name = names.min_by_key(|name| (!self.is_volume(name), *name)).unwrap_or(path);
        match nested.iter().find(is_apart) {
            Some(other) => Treatment::SeparateVolume(name.to_owned(), other.service.clone()),
            None => Treatment::Volume(name.to_owned()),
        }
    }

    /// Rewrites one mount, or returns the uploaded file that replaces it.
    fn rewrite(
        &self,
        cx: &mut Context,
        location: &Location,
        draft: &mut MountDraft,
        path: &str,
        treatment: &Treatment,
    ) -> Option<FileMount> {
        let kind = self.kind(path);
        let has_file_info = self.input.path_kind.is_some();
        let is_bound_elsewhere = matches!(treatment, Treatment::InPlace) && self.may_lack(path);
        if has_file_info
            && !is_bound_elsewhere
            && kind == PathKind::Missing
            && !path.contains("{{")
            && is_file_name(path)
            && is_file_name(&draft.mount.target)
        {
            let message = format!(
                "./{path} is missing, and Docker would mount an empty directory; create the file"
            );
            fail(cx, location, message);
        }
        if let MountKind::Bind { source, .. } = &mut draft.mount.kind {
            *source = self.uses.absolute(path);
        }
        match treatment {
            Treatment::InPlace => {}
            Treatment::Volume(name) => to_volume(cx, location, draft, name),
            Treatment::SeparateVolume(name, other) => {
                to_volume(cx, location, draft, name);
                let message = format!(
                    "./{path} overlaps a path of {other}, but their volumes share no files; to share them, mount the same path in both services, or run the apply on a node"
                );
                cx.warn(location, message);
            }
            Treatment::Rejected(message) => fail(cx, location, message.clone()),
            _ if has_file_info => {
                return Some(upload(cx, self.input, location, draft, path, treatment));
            }
            _ => to_volume(cx, location, draft, path),
        }
        None
    }

    /// Returns true if the checkout need not have a file that is bound in place, such as `acme.json`.
    fn may_lack(&self, path: &str) -> bool {
        let cluster = &self.input.cluster;
        // Only the daemon knows if the directory above it was moved to another node.
        let is_client = cluster.nodes.is_empty();
        let is_gone = |outer: &String| {
            outer != path && Path::new(path).starts_with(outer) && self.is_empty(outer)
        };
        cluster.is_remote_client
            || cluster.directory.is_none() && cluster.bound.contains_key(&path.to_owned())
            || cluster.is_on_other_node(path)
            || is_client && self.data.iter().any(is_gone)
    }

    fn is_empty(&self, path: &str) -> bool {
        matches!(self.kind(path), PathKind::Missing | PathKind::EmptyDir)
    }

    fn kind(&self, path: &str) -> PathKind {
        self.input.path_kind.map_or(PathKind::Missing, |path_kind| path_kind(path))
    }
}

/// Returns the upload of a written file, which is shared if all writers mount it by this path.
fn shared_or_stale(path: &str, writers: &[&PathUse]) -> Treatment {
    if writers.iter().all(|writer| writer.project_path() == Some(path)) {
        Treatment::SharedUpload
    } else {
        Treatment::StaleUpload(writers[0].service.to_string())
    }
}

fn upload(
    cx: &mut Context,
    input: &Input<'_>,
    location: &Location,
    draft: &MountDraft,
    path: &str,
    treatment: &Treatment,
) -> FileMount {
    if let Treatment::StaleUpload(writer) = treatment {
        let mut message = format!(
            "./{path} is a copy, which may lack what {writer} writes; `jaco apply --rebind` on a node mounts it in place"
        );
        if input.requires_label {
            message += &format!(", which may need the label {ALLOW_LABEL}");
        }
        cx.warn(location, message);
    }
    let source = FileSource::Project(path.to_owned());
    let upload = Upload::new(UploadSource::Path(path.to_owned()), location);
    cx.uploads.insert(source.to_string(), upload);
    let target = draft.mount.target.clone();
    FileMount { source, content: ContentId::new(""), target, read_only: draft.mount.read_only }
}

fn to_volume(cx: &mut Context, location: &Location, draft: &mut MountDraft, path: &str) {
    let volume = volume_key(path);
    let written = draft.project_path.replace(path.to_owned()).unwrap_or_default();
    cx.warn(location, format!("./{written} is replaced by the node-local volume {volume}"));
    draft.mount.kind = MountKind::Volume { volume, no_copy: false, subpath: None };
}

/// Derives a volume key from a path: `./data/db` becomes `data-db`.
pub fn volume_key(path: &str) -> String {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let volume_key: String = path.chars().map(|c| if legal(c) { c } else { '-' }).collect();
    let volume_key = volume_key.trim_matches(['-', '.', '_']);
    if volume_key.is_empty() { "project".to_owned() } else { volume_key.to_ascii_lowercase() }
}
