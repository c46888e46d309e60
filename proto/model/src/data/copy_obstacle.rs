//! The mounts for which no copy can stand in. Restores, moves and standbys refuse them.

use super::{DataSource, DataUse, Declaration, Storage, is_broad, is_specific_data};
use crate::spec::VolumeSpec;

/// The reason why a service could not run from a copy of a mount.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyObstacle {
    ExternalVolume,
    Device,
    /// A part such as `/srv`, which has the files of other programs too.
    BroadDirectory,
    /// A writable bind such as `/tmp`. It is no part, but may have the service's data.
    SystemDirectory,
    /// A writable bind under the name of a file that lies in no part, and that may be data.
    SingleFile,
}

impl CopyObstacle {
    /// Judges a part of a group. `volume` is its declaration if it is a named volume.
    pub fn of_part(source: &DataSource, volume: Option<&VolumeSpec>) -> Option<CopyObstacle> {
        match source {
            DataSource::Volume { is_external: true, .. } => Some(CopyObstacle::ExternalVolume),
            DataSource::Volume { .. } if volume.is_some_and(VolumeSpec::has_device) => {
                Some(CopyObstacle::Device)
            }
            DataSource::Directory(path) if !is_specific_data(path) => {
                Some(CopyObstacle::BroadDirectory)
            }
            _ => None,
        }
    }

    /// Judges any mount of a service whose group has these `parts`.
    pub fn of_mount(used: &DataUse<'_>, parts: &[&DataSource]) -> Option<CopyObstacle> {
        let is_in_part = parts.iter().any(|part| used.source.relation_to(part).is_within());
        match (used.storage, used.declaration) {
            (Storage::Node, Declaration::Volume(_, volume)) => {
                CopyObstacle::of_part(&used.source, Some(volume))
            }
            (Storage::Node, _) => CopyObstacle::of_part(&used.source, None),
            (Storage::System, _)
                if used.is_writable && used.source.directory().is_some_and(is_broad) =>
            {
                Some(CopyObstacle::SystemDirectory)
            }
            (Storage::SingleFile, _) if used.service.has_local_binds() && !is_in_part => {
                Some(CopyObstacle::SingleFile)
            }
            _ => None,
        }
    }

    /// Returns the end of a sentence about the mount. The state machine stores these texts.
    pub const fn describe(self) -> &'static str {
        match self {
            CopyObstacle::ExternalVolume => "is an external volume",
            CopyObstacle::Device => "is a device",
            CopyObstacle::BroadDirectory => "also has files of other programs",
            CopyObstacle::SystemDirectory => "is a directory of the system",
            CopyObstacle::SingleFile => "is a single file",
        }
    }
}
