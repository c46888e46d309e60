//! The destination of a download.

use std::fs::{self, File};
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// A file that the user has named, or standard output for `-`. A regular file appears only when it
/// is whole.
pub(crate) struct OutputFile {
    pub(crate) file: File,
    /// The temporary path and the final one.
    paths: Option<(PathBuf, PathBuf)>,
}

impl OutputFile {
    pub(crate) fn open(name: &str) -> io::Result<OutputFile> {
        if name == "-" {
            if io::stdout().is_terminal() {
                return Err(io::Error::other("standard output is a terminal; redirect it"));
            }
            return Ok(OutputFile {
                file: io::stdout().as_fd().try_clone_to_owned()?.into(),
                paths: None,
            });
        }
        // A rename would replace a pipe or a device.
        if fs::metadata(name).is_ok_and(|it| !it.is_file()) {
            return Ok(OutputFile { file: File::options().write(true).open(name)?, paths: None });
        }
        let path = fs::canonicalize(name).or_else(|_| std::path::absolute(name))?;
        let partial = path.with_added_extension(format!("{}.partial", std::process::id()));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&partial)?;
        Ok(OutputFile { file, paths: Some((partial, path)) })
    }

    pub(crate) fn finish(&self) -> io::Result<()> {
        let Some((partial, path)) = &self.paths else { return Ok(()) };
        self.file.sync_all()?;
        fs::rename(partial, path)?;
        File::open(path.parent().unwrap_or(Path::new("/")))?.sync_all()
    }
}

impl Drop for OutputFile {
    fn drop(&mut self) {
        // After `finish`, there is no such file.
        let _ = self.paths.as_ref().map(|(partial, _)| fs::remove_file(partial));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn only_a_finished_download_replaces_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("db.tar");
        fs::write(&path, "old").unwrap();
        for (is_finished, wanted) in [(false, "old"), (true, "new")] {
            let mut output = OutputFile::open(path.to_str().unwrap()).unwrap();
            output.file.write_all(b"new").unwrap();
            if is_finished {
                output.finish().unwrap();
            }
            drop(output);
            assert_eq!(fs::read_to_string(&path).unwrap(), wanted);
            assert_eq!(fs::read_dir(&directory).unwrap().count(), 1);
        }
    }
}
