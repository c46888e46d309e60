//! Keeps JACO's copies of host directories, such as `data.c0`, out of the contexts of a build.
//!
//! Docker reads a context itself, and has no flag that leaves files out. So the build is refused.

use jaco_archive::{Excludes, unwanted_copies};
use jaco_manifest::Build;
use jaco_model::{ErrorCode, Fault, prose};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const IGNORE_FILE: &str = ".dockerignore";

/// Fails if Docker would read a copy in any directory of the build.
pub(super) fn check(compose_dir: &Path, build: &Build, is_buildx: bool) -> Result<(), Fault> {
    // Collecting the components drops the `.` of `build: .` from the message.
    let resolve = |path: &str| PathBuf::from_iter(compose_dir.join(path).components());
    let context = resolve(&build.context);
    check_directory(&context, &ignore_file(&context, build, is_buildx))?;
    for (_, path) in build.values("--build-context=").filter_map(|named| named.split_once('=')) {
        let context = resolve(path);
        check_directory(&context, &context.join(IGNORE_FILE))?;
    }
    Ok(())
}

/// BuildKit prefers a file that is named after the Dockerfile. The legacy builder does not read it.
fn ignore_file(context: &Path, build: &Build, is_buildx: bool) -> PathBuf {
    let dockerfile = build.dockerfile.as_deref().unwrap_or("Dockerfile");
    let own = context.join(format!("{dockerfile}{IGNORE_FILE}"));
    if is_buildx && build.dockerfile_inline.is_none() && own.is_file() {
        return own;
    }
    context.join(IGNORE_FILE)
}

/// A context that is a URL or an image has no directory, and so no copies.
fn check_directory(context: &Path, ignore_file: &Path) -> Result<(), Fault> {
    // Not `jaco_text`: patterns in UTF-16 leave nothing out, because Docker reads only UTF-8.
    let bytes = fs::read(ignore_file).unwrap_or_default();
    let excludes = Excludes::of_dockerignore(&String::from_utf8_lossy(&bytes));
    let copies = unwanted_copies(context, &excludes);
    let copies = Vec::from_iter(copies.iter().map(|copy| copy.display().to_string()));
    let Some(first) = copies.first() else { return Ok(()) };

    let message = format!(
        "the build context {} has JACO's copies of data, which could end up in the image: {}; \
         nothing was applied",
        context.display(),
        prose::list(&copies)
    );
    // The next restore makes a copy with another number.
    let line = |copy: &String| {
        format!("`{}[0-9]*`", copy.trim_end_matches(|letter: char| letter.is_ascii_digit()))
    };
    let hint = format!(
        "add {} to the end of {}, each on a line of its own; a line such as `!{first}` lets the \
         build read one",
        prose::list(BTreeSet::from_iter(copies.iter().map(line))),
        ignore_file.display()
    );
    Err(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_refuses_the_build_until_the_file_that_docker_reads_has_the_hinted_line() {
        let project = tempfile::tempdir().unwrap();
        let root = project.path();
        for directory in ["data", "data.c0", "data.c1", "web"] {
            fs::create_dir(root.join(directory)).unwrap();
        }
        let build = |context: &str, flags: &[&str]| {
            let mut build = Build::default();
            build.context.push_str(context);
            build.flags.extend(flags.iter().map(ToString::to_string));
            build
        };
        fs::write(root.join(IGNORE_FILE), "data\n").unwrap();
        let refusal = check(root, &build(".", &[]), true).unwrap_err();
        assert!(refusal.message.contains(": data.c0 and data.c1;"), "{refusal}");
        assert!(format!("{refusal:?}").contains("add `data.c[0-9]*` to the end"), "{refusal:?}");
        assert_eq!(check(root, &build("web", &[]), true), Ok(()));
        assert!(check(root, &build("web", &["--build-context=all=."]), true).is_err());

        fs::write(root.join(IGNORE_FILE), "data\ndata.c[0-9]*\n").unwrap();
        assert_eq!(check(root, &build(".", &[]), true), Ok(()));
        fs::write(root.join("Dockerfile.dockerignore"), "data\n").unwrap();
        assert!(check(root, &build(".", &[]), true).is_err());
        assert_eq!(check(root, &build(".", &[]), false), Ok(()));
    }
}
