//! Finds the mounts that reach the same files: by a relative or an absolute path, through a
//! symbolic link or a volume's `device`, or one inside the other.

use super::mounts::MountDraft;
use crate::compile::Input;
use crate::compile::decode::context::Spanned;
use crate::compile::deploy::service::Draft;
use jaco_model::ServiceName;
use jaco_model::name::normalise_path;
use jaco_model::spec::{DeploymentSpec, FileSource, Mount, MountKind, VolumeSpec};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The way in which a manifest names a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// Relative to the compose file.
    Project(String),
    /// Absolute.
    Host(String),
    /// The key of a volume that binds a directory.
    Volume(String),
    /// A mount of another deployment.
    Foreign,
}

/// One service's mount of a path.
#[derive(Debug)]
pub(crate) struct PathUse {
    pub(crate) service: ServiceName,
    pub(crate) source: Source,
    pub(crate) writes: bool,
    /// The path on the caller's machine, without symbolic links.
    pub(crate) real: String,
}

/// The mounts of one project that concern its relative paths.
#[derive(Debug)]
pub(crate) struct PathUses<'a> {
    input: &'a Input<'a>,
    /// The project directory on the node, if it is on one.
    directory: Option<&'a str>,
    uses: Vec<PathUse>,
    /// Indexes into `uses`, under each absolute path that reaches their files.
    by_name: BTreeMap<String, Vec<usize>>,
}

impl<'a> PathUses<'a> {
    pub(crate) fn new(
        input: &'a Input<'a>,
        directory: Option<&'a str>,
        drafts: &[Draft],
        volumes: &BTreeMap<String, Spanned<VolumeSpec>>,
    ) -> PathUses<'a> {
        let mut all = PathUses { input, directory, uses: Vec::new(), by_name: BTreeMap::new() };
        let project = all.real("");
        let by_service: BTreeMap<_, _> = drafts.iter().map(|draft| (&draft.name, draft)).collect();
        for draft in drafts {
            let sources: BTreeMap<_, _> = draft
                .volumes_from
                .iter()
                .map(|from| (&from.value.service, from.value.read_only))
                .collect();
            let mounts = sources
                .into_iter()
                .filter_map(|(name, read_only)| Some((*by_service.get(name)?, read_only)))
                .chain([(draft, false)])
                .flat_map(|(from, read_only)| {
                    from.mounts.iter().map(move |mount| (mount, read_only))
                });
            for (Spanned { value, .. }, read_only) in mounts {
                let Some((source, path)) = source_of(value, volumes) else { continue };
                let real = all.real(path);
                let writes = !(read_only || value.mount.read_only);
                // Agents mount the host's root, or a directory above the project on every node.
                let is_above = real != project && Path::new(&project).starts_with(&real);
                let is_agent = !writes || real == "/" || draft.deploy.is_global();
                let is_ignored = is_above && (is_agent || directory.is_none());
                if value.project_path.is_some() || !is_ignored {
                    all.add(PathUse { service: draft.name.clone(), source, writes, real });
                }
            }
        }
        for (path, service) in &input.cluster.written_by_others {
            let service = ServiceName::new(service);
            let real = normalise_path(path);
            let is_inside = |directory: &str| Path::new(&real).starts_with(directory);
            if all.directory.is_some_and(|directory| is_inside(directory) || is_inside(&project)) {
                all.add(PathUse { service, source: Source::Foreign, writes: true, real });
            }
        }
        all
    }

    fn add(&mut self, path_use: PathUse) {
        let names = match &path_use.source {
            Source::Project(path) => self.names(path),
            Source::Host(path) => [path_use.real.clone(), normalise_path(path)].into(),
            Source::Volume(_) | Source::Foreign => [path_use.real.clone()].into(),
        };
        for name in names {
            self.by_name.entry(name).or_default().push(self.uses.len());
        }
        self.uses.push(path_use);
    }

    /// Returns the mounts of a project path, of paths inside it, and of directories above it.
    pub(crate) fn overlapping(&self, path: &str) -> Vec<&PathUse> {
        let mut found = BTreeSet::new();
        for name in self.names(path) {
            let above = Path::new(&name)
                .ancestors()
                .filter_map(|ancestor| self.by_name.get(ancestor.to_str()?));
            let prefix = format!("{}/", name.trim_end_matches('/'));
            let after = self.by_name.range(prefix.clone()..);
            let inside = after.take_while(|(other, _)| other.starts_with(&prefix));
            found.extend(above.chain(inside.map(|(_, uses)| uses)).flatten().copied());
        }
        found.into_iter().map(|index| &self.uses[index]).collect()
    }

    /// Returns the project path that an absolute path names.
    pub(crate) fn within_project(&self, absolute: &str) -> Option<String> {
        // Without real paths, the caller's directory is unknown.
        self.input.real_path?;
        let project = self.real("");
        let within =
            |path: String| Some(Path::new(&path).strip_prefix(&project).ok()?.to_str()?.to_owned());
        // The path may be a link that leads out of the project.
        within(self.real(absolute)).or_else(|| within(normalise_path(absolute)))
    }

    /// Returns the path that a node binds for a project path.
    pub(crate) fn absolute(&self, path: &str) -> String {
        normalise_path(&format!("{}/{path}", self.directory.unwrap_or_default()))
    }

    /// Returns the path on the caller's machine, without symbolic links.
    pub(crate) fn real(&self, path: &str) -> String {
        match self.input.real_path {
            Some(real_path) => normalise_path(&real_path(path)),
            None if path.starts_with('/') => normalise_path(path),
            None => self.absolute(path),
        }
    }

    fn names(&self, path: &str) -> BTreeSet<String> {
        // `./data/{{.Task.Slot}}` may be any path in `./data`.
        let parent = path.split_once("{{").and_then(|(fixed, _)| fixed.rsplit_once('/'));
        let path = parent.map_or(path, |(parent, _)| parent);
        self.directory.map(|_| self.absolute(path)).into_iter().chain([self.real(path)]).collect()
    }
}

impl PathUse {
    pub(crate) fn project_path(&self) -> Option<&str> {
        let Source::Project(path) = &self.source else { return None };
        Some(path)
    }

    /// Returns true unless the mount is new to a revision of this deployment.
    pub(crate) fn is_in(&self, spec: &DeploymentSpec) -> bool {
        let Some(service) = spec.services.get(&self.service) else {
            return self.source == Source::Foreign;
        };
        let has_mount = |has_source: &dyn Fn(&Mount) -> bool| {
            let mut mounts = service.container.mounts.iter();
            mounts.any(|mount| mount.read_only != self.writes && has_source(mount))
        };
        match &self.source {
            Source::Project(path) => {
                let source = FileSource::Project(path.clone());
                let mut files = service.container.files.iter();
                files.any(|file| file.source == source && file.read_only != self.writes)
                    || service.placement.bound_paths.contains_key(path)
            }
            Source::Foreign => true,
            Source::Host(path) => has_mount(&|mount| mount.bind_source() == Some(path.as_str())),
            Source::Volume(key) => has_mount(
                &|mount| matches!(&mount.kind, MountKind::Volume { volume, .. } if volume == key),
            ),
        }
    }
}

/// Returns the source of a mount of host files, with its path.
fn source_of<'m>(
    draft: &'m MountDraft,
    volumes: &'m BTreeMap<String, Spanned<VolumeSpec>>,
) -> Option<(Source, &'m str)> {
    match (&draft.project_path, &draft.mount.kind) {
        (Some(path), _) => Some((Source::Project(path.clone()), path)),
        (None, MountKind::Bind { source, .. }) => Some((Source::Host(source.clone()), source)),
        (None, MountKind::Volume { volume: key, .. }) => {
            let volume = Some(&volumes.get(key)?.value).filter(|volume| volume.is_node_local())?;
            let device =
                volume.driver_opts.get("device").filter(|device| device.starts_with('/'))?;
            Some((Source::Volume(key.clone()), device))
        }
        (None, _) => None,
    }
}
