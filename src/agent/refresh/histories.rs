//! The history files beside the parts, and the identities of the parts' roots.

use crate::entry::defect;
use jaco_model::entity::Part;
use jaco_model::{ErrorCode, Fault};
use jaco_refresh::{HistoryFiles, RootId};
use jaco_wire::agent::{Place, ReceivedPlace};
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// The history files of a group, in the order of the names of its parts.
#[derive(Clone, Debug)]
pub(super) struct Histories(Vec<HistoryFile>);

#[derive(Clone, Debug)]
struct HistoryFile {
    part: PathBuf,
    root: PathBuf,
    file: PathBuf,
}

impl Histories {
    pub(super) fn of_source(places: &[Place], files: &[PathBuf]) -> Result<Histories, Fault> {
        Histories::new(places.iter().map(|place| (&place.part, &place.directory)), files)
    }

    pub(super) fn of_copies(
        places: &[ReceivedPlace],
        files: &[PathBuf],
    ) -> Result<Histories, Fault> {
        Histories::new(places.iter().map(|place| (&place.part, &place.directory)), files)
    }

    /// Returns the numbers by which a refresh calls these parts.
    pub(super) fn positions_of(&self, parts: &[Part]) -> Vec<usize> {
        let names = parts.iter().map(|part| PathBuf::from(part.directory()));
        names.filter_map(|name| self.0.iter().position(|file| file.part == name)).collect()
    }

    fn new<'a>(
        places: impl ExactSizeIterator<Item = (&'a Part, &'a PathBuf)>,
        files: &[PathBuf],
    ) -> Result<Histories, Fault> {
        if places.len() != files.len() {
            return Err(defect("its task lacks the history file of a volume"));
        }
        let mut all = Vec::new();
        for ((part, root), file) in places.zip(files) {
            let part = PathBuf::from(part.directory());
            all.push(HistoryFile { part, root: root.clone(), file: file.clone() });
        }
        all.sort_by(|one, other| one.part.cmp(&other.part));
        Ok(Histories(all))
    }
}

impl HistoryFiles for Histories {
    fn roots(&self) -> Result<Vec<RootId>, Fault> {
        let mut roots = Vec::new();
        for HistoryFile { part, root, .. } in &self.0 {
            // Editors and git replace a file when they change it, which makes it no other data. So
            // a single file has the identity of its directory.
            let root = if root.is_file() { root.parent().unwrap_or(root) } else { root };
            let stat = statx(CWD, root, AtFlags::empty(), StatxFlags::INO | StatxFlags::BTIME)
                .map_err(|error| failed("examine", part, &error.into()))?;
            let seconds = stat.stx_btime.tv_sec.cast_unsigned();
            let birth =
                seconds.wrapping_mul(1_000_000_000).wrapping_add(stat.stx_btime.tv_nsec.into());
            roots.push(RootId { inode: stat.stx_ino, birth });
        }
        Ok(roots)
    }

    fn read_history(&self, part: usize) -> Result<Option<Vec<u8>>, Fault> {
        let HistoryFile { part, file, .. } = &self.0[part];
        match fs::read(file) {
            Ok(bytes) => Ok(Some(bytes)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(failed("read the count of the refreshes of", part, &error)),
        }
    }

    fn replace_history(&mut self, part: usize, bytes: &[u8]) -> Result<(), Fault> {
        let HistoryFile { part, file, .. } = &self.0[part];
        file.parent()
            .map_or(Ok(()), fs::create_dir_all)
            .and_then(|()| jaco_kit::write_atomic(file, bytes))
            .map_err(|error| failed("store the count of the refreshes of", part, &error))
    }
}

fn failed(verb: &str, part: &Path, error: &io::Error) -> Fault {
    let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
    let code = if is_full { ErrorCode::NoSpace } else { ErrorCode::StorageFailed };
    Fault::new(code, format!("cannot {verb} {part:?}: {error}"))
}
