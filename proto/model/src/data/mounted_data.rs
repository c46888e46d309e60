//! Finds the mounts of a spec that reach a piece of data, without comparing it with all of them.

use super::{DataSource, DataUse, declared_data};
use crate::name::normalise_path;
use crate::spec::DeploymentSpec;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The mounts of the first slot of each service, by the names of their sources.
#[derive(Debug, Default)]
pub struct MountedData<'a>(BTreeMap<PathBuf, Vec<DataUse<'a>>>);

impl<'a> MountedData<'a> {
    pub fn of(spec: &'a DeploymentSpec) -> MountedData<'a> {
        let mut mounted = MountedData::default();
        for used in spec.services.values().flat_map(|service| declared_data(spec, service)) {
            if let Some(path) = used.shared_source().and_then(as_path) {
                mounted.0.entry(path).or_default().push(used);
            }
        }
        mounted
    }

    /// Returns true if some service mounts the data, if only to read it.
    pub fn has(&self, source: &DataSource) -> bool {
        self.reaching(source).next().is_some()
    }

    /// Returns the mounts that [reach](DataUse::reaches) the data.
    pub fn reaching(&self, source: &DataSource) -> impl Iterator<Item = &DataUse<'a>> {
        let mut candidates = Vec::new();
        if let Some(path) = as_path(source) {
            candidates.extend(path.ancestors().skip(1).filter_map(|outer| self.0.get(outer)));
            // In the order of paths, those below a directory directly follow it.
            let within = self.0.range(path.clone()..).take_while(|(own, _)| own.starts_with(&path));
            candidates.extend(within.map(|(_, uses)| uses));
        }
        candidates.into_iter().flatten().filter(move |used| used.reaches(source))
    }
}

/// Returns `None` for data that only its own service can reach.
fn as_path(source: &DataSource) -> Option<PathBuf> {
    match source {
        DataSource::Volume { name, .. } => Some(name.into()),
        DataSource::Directory(path) => Some(normalise_path(path).into()),
        DataSource::Anonymous(_) | DataSource::File(_) => None,
    }
}
