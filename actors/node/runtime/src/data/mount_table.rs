//! The mounts of a process, from `proc_pid_mountinfo(5)`.

use jaco_model::data::{TrustedFileSystem, UntrustedDirectory};
use std::path::Path;
use std::{fs, io};

/// The mounts of one namespace, in the order in which they were made.
#[derive(Debug, Default)]
pub struct MountTable(Vec<MountLine>);

#[derive(Debug)]
struct MountLine {
    /// As `major:minor`. All subvolumes of a btrfs have the same.
    device: String,
    /// The mounted file or directory, as a path within its file system.
    root: String,
    point: String,
    /// The type of the file system, such as `ext4` or `fuse.mergerfs`.
    file_system_type: String,
    /// The writable layer of an overlay.
    upper_directory: Option<String>,
}

impl MountTable {
    /// Reads a table from its file. This blocks.
    pub fn read(file: impl AsRef<Path>) -> io::Result<MountTable> {
        // One name that is not UTF-8 must not hide the other mounts.
        Ok(MountTable::parse(&String::from_utf8_lossy(&fs::read(file)?)))
    }

    pub(crate) fn parse(table: &str) -> MountTable {
        let parse_line = |line: &str| {
            let mut fields = line.split(' ').skip(2);
            Some(MountLine {
                device: fields.next()?.to_owned(),
                root: unescape(fields.next()?),
                point: unescape(fields.next()?),
                file_system_type: unescape(
                    fields.by_ref().skip_while(|field| *field != "-").nth(1).unwrap_or_default(),
                ),
                upper_directory: fields.last().and_then(|options| {
                    options
                        .split(',')
                        .find_map(|option| option.strip_prefix("upperdir="))
                        .map(unescape)
                }),
            })
        };
        MountTable(table.lines().filter_map(parse_line).collect())
    }

    /// Returns a mount point that is `path` or below it.
    pub fn point_within(&self, path: &str) -> Option<&str> {
        let mut points = self.0.iter().map(|line| line.point.as_str());
        points.find(|point| Path::new(point).starts_with(path))
    }

    /// Returns the path, within its file system, of what is mounted at `point`. A later mount covers
    /// an earlier one.
    pub(crate) fn root_at(&self, point: &str) -> Option<&str> {
        Some(&self.line_at(Path::new(point))?.root)
    }

    /// Returns the device of the file system that has the real path `path`. That of an automount
    /// point is unknown while it is idle.
    pub(crate) fn device_of(&self, path: &str) -> Option<&str> {
        let line = self.line_above(Path::new(path))?;
        if line.file_system_type == "autofs" { None } else { Some(&line.device) }
    }

    /// Returns the writable layer of the overlay at `point`.
    pub(crate) fn upper_directory_at(&self, point: &str) -> Option<&str> {
        self.line_at(Path::new(point))?.upper_directory.as_deref()
    }

    /// Names the file system of a real path by its shortest mount point. The sandbox of systemd
    /// mounts parts of a file system once more.
    pub(crate) fn file_system_of(&self, path: &Path) -> Option<&str> {
        let device = &self.line_above(path)?.device;
        let mounts = self.0.iter().filter(|line| line.device == *device);
        mounts.map(|line| line.point.as_str()).min_by_key(|point| point.len())
    }

    /// Returns a directory at or below the real path `path` whose times the volume agent does not
    /// trust. It can test the file system of `volumes`, because its work files are there.
    pub(crate) fn untrusted_within(&self, path: &str, volumes: &str) -> Option<UntrustedDirectory> {
        let own = self.line_above(Path::new(path))?;
        let is_tested =
            self.line_above(Path::new(volumes)).is_some_and(|line| line.device == own.device);
        if !is_tested && !own.has_trusted_type() {
            return Some(own.untrusted(path));
        }
        let below = self.0.iter().filter(|line| Path::new(&line.point).starts_with(path));
        let mut uncovered = below.filter_map(|line| self.line_at(Path::new(&line.point)));
        let other = uncovered.find(|line| line.device != own.device && !line.has_trusted_type())?;
        Some(other.untrusted(&other.point))
    }

    /// Returns the mount that has a real path.
    fn line_above(&self, path: &Path) -> Option<&MountLine> {
        path.ancestors().find_map(|above| self.line_at(above))
    }

    fn line_at(&self, point: &Path) -> Option<&MountLine> {
        self.0.iter().rfind(|line| Path::new(&line.point) == point)
    }
}

impl MountLine {
    fn has_trusted_type(&self) -> bool {
        TrustedFileSystem::from_name(&self.file_system_type).is_some()
    }

    fn untrusted(&self, path: &str) -> UntrustedDirectory {
        UntrustedDirectory {
            path: path.to_owned(),
            file_system_type: self.file_system_type.clone(),
        }
    }
}

/// Decodes a path of a mount table or of `fstab(5)`.
pub(super) fn unescape(field: &str) -> String {
    let spaced = field.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\012", "\n");
    // The backslash is last, so that none that it yields begins another escape.
    spaced.replace(r"\134", r"\")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_type_that_the_agent_can_neither_test_nor_knows_is_untrusted() {
        let table = MountTable::parse(
            "1 0 8:1 / / rw shared:1 - f2fs a rw\n\
             2 1 0:2 / /tank rw - zfs tank rw\n\
             3 2 0:3 / /tank/shop/cache rw shared:2 master:1 - tmpfs none rw\n\
             4 1 0:4 / /pool rw - fuse.mergerfs a:b rw\n\
             5 1 0:5 / /srv/disk rw - autofs systemd-1 rw\n\
             6 5 8:6 / /srv/disk rw - xfs b rw\n",
        );
        let untrusted = |path| {
            let found = table.untrusted_within(path, "/var/lib/docker/volumes")?;
            Some(format!("{} {}", found.path, found.file_system_type))
        };
        assert_eq!(untrusted("/pool/photos").unwrap(), "/pool/photos fuse.mergerfs");
        assert_eq!(untrusted("/tank/shop").unwrap(), "/tank/shop/cache tmpfs");
        for trusted in ["/home/shop", "/tank/blog", "/tank/sho", "/srv", "/srv/disk/db"] {
            assert_eq!(untrusted(trusted), None, "{trusted}");
        }
        let beside_a_disk = table.untrusted_within("/home/shop", "/srv/disk/docker/volumes");
        assert_eq!(beside_a_disk.unwrap().file_system_type, "f2fs");
    }

    #[test]
    fn mounts_at_and_below_a_directory_are_found() {
        let table = "1 0 8:1 / / rw - ext4 a rw\n2 1 8:2 / /srv/my\\040db/wal rw - xfs b rw\n";
        let table = MountTable::parse(table);
        let found = ["/srv/my db/wal", "/srv/my db", "/srv/my", "/srv/my db/wal/x"]
            .map(|path| table.point_within(path).is_some());
        assert_eq!(found, [true, true, false, false]);
    }

    #[test]
    fn a_file_system_has_one_name_however_often_it_is_mounted() {
        let table = MountTable::parse(
            "1 0 8:1 / / ro - ext4 a rw\n2 1 8:1 /var/lib/jaco /var/lib/jaco rw - ext4 a rw\n\
             3 1 8:2 / /srv rw - xfs b rw\n",
        );
        let found = ["/var/lib/jaco/raft", "/srv/db", "/srv2"]
            .map(|path| table.file_system_of(Path::new(path)).unwrap());
        assert_eq!(found, ["/", "/srv", "/"]);
    }

    #[test]
    fn a_mount_table_is_never_taken_for_empty() {
        let directory = tempfile::tempdir().unwrap();
        MountTable::read(directory.path()).unwrap_err();

        let file = directory.path().join("mountinfo");
        fs::write(&file, b"1 0 8:1 / /mnt/\xff rw\n2 0 8:2 / /srv/db rw\n").unwrap();
        assert_eq!(MountTable::read(&file).unwrap().point_within("/srv"), Some("/srv/db"));
    }
}
