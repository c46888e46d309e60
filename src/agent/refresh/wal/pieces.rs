//! The files in which a standby keeps the WAL, in its work directory.

use crate::point::names;
use crate::refresh::{check_room, unwritable};
use jaco_model::Fault;
use jaco_wal::Pieces;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const PREFIX: &str = "log.";

pub(super) const SHOWN: &str = "the WAL of the database";

/// The pieces in a work directory whose lock the agent holds.
pub(super) struct PieceFiles {
    path: PathBuf,
    directory: File,
    /// The piece that was created last.
    appending: Option<File>,
}

impl PieceFiles {
    pub(super) fn open(work: &Path) -> Result<PieceFiles, Fault> {
        let directory = File::open(work).map_err(failed("open"))?;
        Ok(PieceFiles { path: work.to_owned(), directory, appending: None })
    }

    fn path_of(&self, number: u64) -> PathBuf {
        self.path.join(format!("{PREFIX}{number}"))
    }
}

impl Pieces for PieceFiles {
    fn numbers(&self) -> Result<Vec<u64>, Fault> {
        let all = names(&self.directory).map_err(|error| unwritable("list", SHOWN, error))?;
        Ok(all
            .iter()
            .filter_map(|name| name.to_str()?.strip_prefix(PREFIX)?.parse().ok())
            .collect())
    }

    fn create(&mut self, number: u64) -> Result<(), Fault> {
        let path = self.path_of(number);
        let created = File::options().write(true).create_new(true).mode(0o600).open(path);
        self.appending = Some(created.map_err(failed("create"))?);
        self.directory.sync_all().map_err(failed("sync"))
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), Fault> {
        check_room(&self.directory, SHOWN, bytes.len() as u64)?;
        let file = self.appending.as_mut().expect("a piece is created before it is written");
        file.write_all(bytes).map_err(failed("write"))
    }

    fn sync(&mut self, number: u64) -> Result<(), Fault> {
        File::open(self.path_of(number)).and_then(|file| file.sync_data()).map_err(failed("sync"))
    }

    fn read(&self, number: u64, offset: u64, buffer: &mut [u8]) -> Result<bool, Fault> {
        match File::open(self.path_of(number)).and_then(|file| file.read_exact_at(buffer, offset)) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(false),
            Err(error) => Err(unwritable("read", SHOWN, error)),
        }
    }

    fn remove(&mut self, number: u64) -> Result<(), Fault> {
        fs::remove_file(self.path_of(number)).map_err(failed("remove"))
    }
}

pub(super) fn failed(verb: &'static str) -> impl FnOnce(io::Error) -> Fault {
    move |error| unwritable(verb, SHOWN, error)
}
