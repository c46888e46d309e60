//! Limits the number of source files that stand side by side.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The kinds of files that count. Pages and the cases of tests are lists, and may be long.
pub(super) const EXTENSIONS: [&str; 5] = ["rs", "js", "css", "py", "sh"];

const FILES_MAX: usize = 40;

/// Reports each folder below `root` that directly holds too many of these files.
pub(super) fn violations(root: &Path, files: &[PathBuf]) -> Vec<String> {
    let mut counts = BTreeMap::<&Path, usize>::new();
    for folder in files.iter().filter_map(|file| file.strip_prefix(root).ok()?.parent()) {
        *counts.entry(folder).or_default() += 1;
    }
    let mut violations = Vec::new();
    for (folder, count) in counts {
        let is_testdata = folder.iter().any(|name| name == "testdata");
        if count > FILES_MAX && !is_testdata {
            violations.push(format!(
                "{}: {count} source files, the limit is {FILES_MAX}; sort them by topic",
                folder.display()
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(folders: &[(&str, usize)]) -> Vec<String> {
        let mut files = Vec::new();
        for (folder, count) in folders {
            files.extend((0..*count).map(|n| PathBuf::from(format!("/jaco/{folder}/{n}.rs"))));
        }
        violations(Path::new("/jaco"), &files)
    }

    #[test]
    fn each_folder_has_its_own_limit() {
        assert_eq!(
            check(&[("src", 40), ("src/data", 41)]),
            ["src/data: 41 source files, the limit is 40; sort them by topic"]
        );
    }

    #[test]
    fn testdata_is_no_source() {
        assert!(check(&[("testdata/scripts", 41)]).is_empty());
    }
}
