//! The mounts of a process, from `proc_pid_mountinfo(5)`.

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
        // The backslash is last, so that none that it yields begins another escape.
        let unescape = |field: &str| {
            let spaced = field.replace(r"\040", " ").replace(r"\011", "\t").replace(r"\012", "\n");
            spaced.replace(r"\134", r"\")
        };
        let parse_line = |line: &str| {
            let mut fields = line.split(' ').skip(2);
            Some(MountLine {
                device: fields.next()?.to_owned(),
                root: unescape(fields.next()?),
                point: unescape(fields.next()?),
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

    /// Returns the writable layer of the overlay at `point`.
    pub(crate) fn upper_directory_at(&self, point: &str) -> Option<&str> {
        self.line_at(Path::new(point))?.upper_directory.as_deref()
    }

    /// Names the file system of a real path by its shortest mount point. The sandbox of systemd
    /// mounts parts of a file system once more.
    pub(crate) fn file_system_of(&self, path: &Path) -> Option<&str> {
        let device = &path.ancestors().find_map(|above| self.line_at(above))?.device;
        let mounts = self.0.iter().filter(|line| line.device == *device);
        mounts.map(|line| line.point.as_str()).min_by_key(|point| point.len())
    }

    fn line_at(&self, point: &Path) -> Option<&MountLine> {
        self.0.iter().rfind(|line| Path::new(&line.point) == point)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
