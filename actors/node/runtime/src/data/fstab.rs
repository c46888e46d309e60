//! Tells the mount point of a missing disk from an ordinary empty directory.
//!
//! A host boots without a disk that has `nofail` in `fstab(5)`. Its mount point then exists, and a
//! service that binds it would start without its data.

use crate::data::host_paths::is_empty_directory;
use crate::data::mount_table::{MountTable, unescape};
use std::fs;
use std::path::Path;

/// Returns true if `directory` is empty, and `/etc/fstab` has a file system for it that is not
/// mounted. A daemon that cannot look still runs services. This blocks.
pub(crate) fn lacks_its_disk(directory: &Path) -> bool {
    let Ok(real) = fs::canonicalize(directory) else { return false };
    let Ok(fstab) = fs::read("/etc/fstab") else { return false };
    if !has_mount_point(&String::from_utf8_lossy(&fstab), &real) {
        return false;
    }
    let Ok(mounts) = MountTable::read("/proc/self/mountinfo") else { return false };
    is_empty_directory(&real) && mounts.root_at(&real.to_string_lossy()).is_none()
}

fn has_mount_point(fstab: &str, directory: &Path) -> bool {
    let entries = fstab.lines().filter(|line| !line.trim_start().starts_with('#'));
    let mut points = entries.filter_map(|entry| entry.split_whitespace().nth(1));
    points.any(|point| Path::new(&unescape(point)) == directory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_second_field_of_an_entry_is_a_mount_point() {
        let fstab = "# /srv/old ext4\n #UUID=1 /srv/retired ext4 defaults 0 2\n\n\
                     UUID=2\t/srv/my\\040disk/ ext4 nofail 0 2\n/srv/source /srv/bound none bind\n";
        let is_listed = |directory| has_mount_point(fstab, Path::new(directory));
        assert!(is_listed("/srv/my disk") && is_listed("/srv/bound"));
        for other in ["/srv/old", "/srv/retired", "/srv/source", "/srv", "/srv/bound/below"] {
            assert!(!is_listed(other), "{other}");
        }
    }
}
