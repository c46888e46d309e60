//! Recognises the copies that JACO keeps beside a host directory or file, such as `data.c0`.
//!
//! They hold a service's data under a name that no pattern of the user foresees. The name decides,
//! not the cluster's records, because a copy may outlast its record and its cluster.

use crate::walk::Excludes;
use jaco_model::entity::without_copy_number;
use std::fs;
use std::path::{Path, PathBuf};

/// Returns the copies in `directory` that `excludes` neither leave out nor ask for, in order and
/// relative to it. It follows no link, and skips what it may not read.
pub fn unwanted_copies(directory: &Path, excludes: &Excludes) -> Vec<PathBuf> {
    let mut copies = Vec::new();
    let mut unvisited = vec![PathBuf::new()];
    while let Some(parent) = unvisited.pop() {
        for child in fs::read_dir(directory.join(&parent)).into_iter().flatten().flatten() {
            let path = parent.join(child.file_name());
            let is_directory = child.file_type().is_ok_and(|kind| kind.is_dir());
            if is_unwanted_copy(&child.path(), &path, excludes) {
                if !excludes.contains(&path) {
                    copies.push(path);
                }
            } else if is_directory
                && (excludes.has_nested_exceptions() || !excludes.contains(&path))
            {
                unvisited.push(path);
            }
        }
    }
    copies.sort();
    copies
}

/// Returns true if `source`, which patterns match as `path`, is a copy that no `!` pattern asks for.
pub(crate) fn is_unwanted_copy(source: &Path, path: &Path, excludes: &Excludes) -> bool {
    let Some(name) = path.file_name().and_then(|name| original_name(name.to_str()?)) else {
        return false;
    };
    let original = path.with_file_name(name);
    // A standby has no original beside it. The name alone also fits a program such as `demo.c64`.
    let has_original = source.with_file_name(name).symlink_metadata().is_ok();
    let is_copy = has_original || (source.is_dir() && excludes.contains(&original));
    is_copy && !excludes.singles_out(path, &original)
}

/// Returns `data` for `data.c0`, and for `data.replaced-by-c1`, which a move has set aside.
fn original_name(name: &str) -> Option<&str> {
    let original = match name.rsplit_once(".replaced-by-c") {
        Some((original, number)) if number.parse::<u32>().is_ok() => original,
        Some(_) | None => without_copy_number(name),
    };
    (!original.is_empty() && original != name).then_some(original)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIRECTORIES: [&str; 7] =
        ["data", "data.c0", "data.replaced-by-c1", "db.c2", "src/up", "src/up.c12", "v1.c3"];

    fn project() -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for directory in DIRECTORIES {
            fs::create_dir_all(root.path().join(directory)).unwrap();
        }
        for file in ["app.db", "app.db.c1", "demo.c64", "src/up.c"] {
            fs::write(root.path().join(file), "").unwrap();
        }
        root
    }

    #[test]
    fn a_copy_is_found_unless_a_pattern_leaves_it_out_or_asks_for_it() {
        let root = project();
        for (dockerignore, expected) in [
            ("", "app.db.c1 data.c0 data.replaced-by-c1 src/up.c12"),
            ("data\ndb/\nsrc", "app.db.c1 data.c0 data.replaced-by-c1 db.c2"),
            ("\u{feff}**/*.c[0-9]*\r\n# data*\r\n**.log\r\n[\r\n", "data.replaced-by-c1"),
            ("data*\n ! app.db.c1 ", "src/up.c12"),
            ("*\n!src/**", "src/up.c12"),
        ] {
            let found = unwanted_copies(root.path(), &Excludes::of_dockerignore(dockerignore));
            let found = Vec::from_iter(found.iter().map(|path| path.display().to_string()));
            assert_eq!(found.join(" "), expected, "{dockerignore:?}");
        }
    }

    #[test]
    fn an_upload_has_only_the_copies_that_it_asks_for() {
        let root = project();
        let excludes = Excludes::new(["data", "db", "!src/up.c12"]).unwrap();
        let mut archive =
            tar::Archive::new(crate::pack(root.path(), "".as_ref(), excludes).unwrap());
        let entries = archive.entries().unwrap().map(Result::unwrap);
        let names =
            Vec::from_iter(entries.map(|entry| entry.path().unwrap().display().to_string()));
        assert_eq!(
            names.join(" ").replace("mount/", ""),
            "mount app.db demo.c64 src src/up src/up.c src/up.c12 v1.c3"
        );
    }
}
