//! Looks at the files that an apply uploads: their modes, and the pipes and links among them.

use super::upload;
use jaco_manifest::{Loaded, ObjectSource, Outcome, Problem, Reason, UploadSource};
use rustix::fs::{Mode, OFlags};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The pause between two reads of a pipe without a writer, and the number of reads.
const PIPE_PAUSE: Duration = Duration::from_millis(50);
const PIPE_READS: u32 = 40;

/// Reads at most `limit` bytes. Opening a named pipe would block until it has a writer, so that
/// wait is bounded here.
pub(crate) fn read(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    // The pipe of `<(command)` has no real path, and may be empty.
    let found = path.canonicalize().and_then(std::fs::metadata);
    if !found.is_ok_and(|metadata| metadata.file_type().is_fifo()) {
        return File::open(path)?.take(limit).read_to_end(&mut bytes).map(|_| bytes);
    }
    let pipe =
        File::from(rustix::fs::open(path, OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::empty())?);
    rustix::fs::fcntl_setfl(&pipe, OFlags::empty())?;
    for _ in 0..PIPE_READS {
        if (&pipe).take(limit).read_to_end(&mut bytes)? > 0 {
            return Ok(bytes);
        }
        #[expect(clippy::disallowed_methods, reason = "the command has nothing else to do yet")]
        std::thread::sleep(PIPE_PAUSE);
    }
    Err(io::Error::other("it is a pipe that no program writes to; use a regular file"))
}

/// Adds messages about files that a container gets in another form than they have here. `mounted`
/// are all mounted paths. Returns the names of the secrets and configs whose files are executable,
/// and the fingerprints of the uploaded paths.
pub(crate) fn inspect(
    loaded: &Loaded,
    mounted: &[&String],
    outcome: &mut Outcome,
) -> (Vec<String>, BTreeMap<String, String>) {
    let directory = &loaded.compose_dir;
    let mut executables = Vec::new();
    let mut fingerprints = BTreeMap::new();
    for path in mounted {
        let source = directory.join(path);
        if source.is_symlink()
            && source.metadata().is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
        {
            let name = Path::new(".").join(path);
            let text = "is a symbolic link to nothing, and counts as a missing directory";
            outcome.notices.push(format!("{} {text}", name.display()));
        }
    }
    for (name, upload) in &outcome.uploads {
        match &upload.source {
            UploadSource::Path(path) => {
                let metadata = directory.join(path).symlink_metadata();
                if metadata.is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
                    outcome.notices.push(format!("{name} is missing, so its mount is empty"));
                }
                let found = upload::survey(loaded, path);
                fingerprints
                    .extend(found.fingerprint.map(|fingerprint| (path.clone(), fingerprint)));
                outcome
                    .notices
                    .extend(listing(&found.special, "pipes, sockets and devices are not uploaded"));
                outcome.notices.extend(listing(
                    &found.dangling,
                    "symbolic links to nothing are uploaded as they are",
                ));
            }
            UploadSource::Object(ObjectSource::File(path)) if upload.has_default_mode => {
                let found =
                    directory.join(path).metadata().ok().filter(|metadata| metadata.is_file());
                let Some(mode) = found.map(|metadata| metadata.mode() & 0o777) else { continue };
                executables.extend((mode & 0o100 != 0).then(|| name.clone()));
                if mode & 0o044 == 0 {
                    let message = format!(
                        "{path} has mode {mode:04o}, but every user in the container can read {name}; set `mode` and `uid` where a service mounts it"
                    );
                    let warning =
                        Problem::invalid(upload.at, &upload.field, Reason::Required, message);
                    outcome.problems.warnings.push(warning);
                }
            }
            UploadSource::Object(_) => {}
        }
    }
    (executables, fingerprints)
}

/// Returns a notice that names the first of some project paths.
fn listing(paths: &[PathBuf], fact: &str) -> Option<String> {
    let (first, rest) = paths.split_first()?;
    let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
    Some(format!("./{}{more}: {fact}", first.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::project::input_flags::InputFlags;
    use crate::project::manifest::{Rules, check, read_object};
    use std::fs;
    use std::os::unix::fs::{PermissionsExt, symlink};

    fn make_pipe(path: &Path) {
        assert!(std::process::Command::new("mkfifo").arg(path).status().unwrap().success());
    }

    #[test]
    fn modes_pipes_and_dangling_links_are_reported() {
        let root = tempfile::tempdir().unwrap();
        let at = |name: &str| root.path().join(name);
        let compose = "{name: shop, x-jaco: {exclude: site/hidden}, \
            services: {web: {image: a, volumes: ['./site:/s:ro', './gone:/g:ro', './old:/o:ro'], \
              secrets: [key, start, plain, pipe, {source: chosen, mode: 0400}]}}, \
            secrets: {key: {file: key}, chosen: {file: key}, start: {file: start}, \
              plain: {file: plain}, pipe: {file: site/pipe}}}";
        fs::write(at("compose.yaml"), compose).and_then(|()| fs::create_dir(at("site"))).unwrap();
        for (name, mode) in [("key", 0o600), ("start", 0o755), ("plain", 0o644)] {
            fs::write(at(name), name).unwrap();
            fs::set_permissions(at(name), fs::Permissions::from_mode(mode)).unwrap();
        }
        ["site/pipe", "site/hidden"].iter().for_each(|path| make_pipe(&at(path)));
        for (link, target) in [("gone", "x"), ("site/a", "x"), ("site/b", "x"), ("site/up", "..")] {
            symlink(target, at(link)).unwrap();
        }

        let path = Some(root.path().display().to_string());
        let checked =
            check(&InputFlags { path, ..InputFlags::default() }, &Rules::default()).unwrap();
        assert_eq!(checked.documents.project.unwrap().executables, ["secret start"]);
        assert_eq!(
            checked.outcome.notices,
            [
                "./gone is a symbolic link to nothing, and counts as a missing directory",
                "./old is missing, so its mount is empty",
                "./site/pipe: pipes, sockets and devices are not uploaded",
                "./site/a and 1 more: symbolic links to nothing are uploaded as they are",
            ]
        );
        let [warning] = &checked.outcome.problems.warnings[..] else { panic!("one warning") };
        assert!(warning.path == "secrets.key" && warning.message.contains("has mode 0600"));
        let error = read_object(&checked.loaded, &ObjectSource::File("site/pipe".into()));
        assert!(
            error.unwrap_err().ends_with("a pipe that no program writes to; use a regular file")
        );
    }

    #[test]
    fn a_pipe_with_a_writer_is_read() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("pipe");
        make_pipe(&path);
        let mut writer = File::options().read(true).write(true).open(&path).unwrap();
        io::Write::write_all(&mut writer, b"hush").unwrap();
        assert_eq!(read(&path, 4).unwrap(), b"hush");
    }
}
