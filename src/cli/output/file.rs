//! The destination of a download.

use super::destination::{Destination, Stream, is_standard_output};
use std::fs::{self, File};
use std::io::{self, IsTerminal};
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
        let destination = if name != "-" {
            Destination::of(Path::new(name))?
        } else if io::stdout().is_terminal() {
            return Err(io::Error::other("standard output is a terminal; redirect it"));
        } else {
            Destination::Stream(Stream::StandardOutput)
        };
        let path = match destination {
            Destination::Stream(stream) => {
                return Ok(OutputFile { file: stream.open()?, paths: None });
            }
            Destination::Path(path) if path.is_dir() || name.ends_with('/') => {
                return Err(io::ErrorKind::IsADirectory.into());
            }
            Destination::Path(path) => path,
        };
        let partial = path.with_added_extension(format!("{}.partial", std::process::id()));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&partial)?;
        Ok(OutputFile { file, paths: Some((partial, path)) })
    }

    /// Returns true if the download goes to standard output, so that nothing else may be printed.
    pub(crate) fn is_standard_output(&self) -> bool {
        is_standard_output(&self.file)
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
    use std::io::{Read, Write};
    use std::os::fd::AsRawFd;
    use std::os::unix::fs::symlink;

    fn download(path: &Path) -> io::Result<()> {
        let mut output = OutputFile::open(path.to_str().unwrap())?;
        output.file.write_all(b"new")?;
        output.finish()
    }

    fn path_of(descriptor: &impl AsRawFd) -> PathBuf {
        format!("/dev/fd/{}", descriptor.as_raw_fd()).into()
    }

    #[test]
    fn the_file_behind_a_descriptor_is_never_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("log");
        fs::write(&log, "old ").unwrap();
        let appending = File::options().append(true).open(&log).unwrap();
        let link = directory.path().join("link");
        symlink(path_of(&appending), &link).unwrap();
        download(&path_of(&appending)).unwrap();
        download(&link).unwrap();
        download(&path_of(&File::open(&log).unwrap())).unwrap_err();
        assert_eq!(fs::read_to_string(&log).unwrap(), "old newnew");
    }

    #[test]
    fn a_pipe_gets_the_bytes() {
        let (mut reader, writer) = io::pipe().unwrap();
        download(&path_of(&writer)).unwrap();
        drop(writer);
        let mut received = String::new();
        reader.read_to_string(&mut received).unwrap();
        assert_eq!(received, "new");
    }

    #[test]
    fn a_link_stays_a_link_also_before_its_target_exists() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("latest");
        symlink("monday", &link).unwrap();
        for _ in 0..2 {
            download(&link).unwrap();
            assert!(link.is_symlink());
            assert_eq!(fs::read_to_string(directory.path().join("monday")).unwrap(), "new");
        }
    }

    #[test]
    fn standard_output_is_recognised_by_any_name() {
        for name in ["/dev/stdout", "/dev/fd/1", "/dev/../dev/stdout"] {
            let output = OutputFile::open(name).unwrap();
            assert!(output.is_standard_output() && output.paths.is_none(), "{name}");
        }
    }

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
