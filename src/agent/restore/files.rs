//! Writes the data of regular files. It collects many files first, and then reads their blobs in
//! the order of the packs.

use super::{PRIVATE, failed, metadata, room};
use crate::auto_conf;
use crate::snapshot::{Piece, Snapshot};
use jaco_model::Fault;
use rustic_core::repofile::Node;
use rustix::fs::{Advice, OFlags, fadvise, openat};
use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

/// The most open files.
const FILES_MAX: usize = 512;

/// The most collected bytes. The room on the disk is checked again for each collection.
const BYTES_MAX: u64 = 1 << 30;

/// A block of zeros becomes a hole. The format does not record where the holes were, and so no
/// copy needs more room than its original.
const BLOCK: usize = 4096;

/// The disk starts to write a piece of this size at once, so that the final sync has little to do.
const WRITE_BACK_MIN: u64 = 256 << 10;

/// Files that are created but not complete.
pub(super) struct Files<'a> {
    snapshot: &'a Snapshot,
    /// True if services go on writing to the disk, so that a tenth of it must stay free.
    leaves_room: bool,
    pieces: Vec<(Piece, Arc<NewFile>)>,
    bytes: u64,
    /// The files that have no further pieces.
    collected: Vec<(Arc<NewFile>, Node)>,
}

struct NewFile {
    file: File,
    /// Its path in the backup.
    path: PathBuf,
}

impl<'a> Files<'a> {
    pub(super) fn new(snapshot: &'a Snapshot, leaves_room: bool) -> Files<'a> {
        Files { snapshot, leaves_room, pieces: Vec::new(), bytes: 0, collected: Vec::new() }
    }

    /// Creates a file, which is complete after [`Files::complete`] at the latest.
    pub(super) fn create(&mut self, parent: &File, path: PathBuf, node: Node) -> Result<(), Fault> {
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file =
            openat(parent, &*node.name(), flags, PRIVATE).map_err(failed("create", &path))?;
        let new = Arc::new(NewFile { file: file.into(), path });
        let pieces = self.snapshot.pieces(&node)?;
        new.file.set_len(node.meta.size).map_err(failed("write", &new.path))?;
        for piece in pieces.into_iter().filter(|piece| !piece.is_hole) {
            self.pieces.push((piece, Arc::clone(&new)));
            self.bytes += piece.length;
            if self.bytes >= BYTES_MAX {
                self.complete()?;
            }
        }
        self.collected.push((new, node));
        if self.collected.len() >= FILES_MAX { self.complete() } else { Ok(()) }
    }

    pub(super) fn complete(&mut self) -> Result<(), Fault> {
        let bytes = std::mem::take(&mut self.bytes);
        if self.leaves_room
            && let Some((_, new)) = self.pieces.first()
        {
            room::check(&new.file, bytes, &new.path)?;
        }
        self.snapshot.read(std::mem::take(&mut self.pieces), |piece, new, bytes| {
            write(&new.file, piece.offset, bytes).map_err(failed("write", &new.path))
        })?;
        for (new, node) in self.collected.drain(..) {
            if auto_conf::may_have_setting(&node) {
                lift_sync_setting(&new.file, node.meta.size).map_err(failed("write", &new.path))?;
            }
            metadata::apply(&new.file, &node, &new.path)?;
        }
        Ok(())
    }
}

/// A snapshot that restic has made of a running server may have the setting.
fn lift_sync_setting(file: &File, size: u64) -> io::Result<()> {
    let mut bytes = vec![0; size as usize];
    file.read_exact_at(&mut bytes, 0)?;
    auto_conf::cleaned_in_place(&bytes).map_or(Ok(()), |cleaned| file.write_all_at(&cleaned, 0))
}

/// Writes all but the blocks of zeros.
fn write(file: &File, offset: u64, bytes: &[u8]) -> io::Result<()> {
    let write = |from, to| file.write_all_at(&bytes[from..to], offset + from as u64);
    let mut unwritten = 0;
    let mut at = 0;
    while at < bytes.len() {
        let rest_of_block = BLOCK - ((offset + at as u64) % BLOCK as u64) as usize;
        let end = bytes.len().min(at + rest_of_block);
        if bytes[at..end] == [0; BLOCK][..end - at] {
            write(unwritten, at)?;
            unwritten = end;
        }
        at = end;
    }
    write(unwritten, bytes.len())?;
    if bytes.len() as u64 >= WRITE_BACK_MIN {
        // This is only advice. The final sync reports the errors of the disk.
        let _ = fadvise(file, offset, NonZeroU64::new(bytes.len() as u64), Advice::DontNeed);
    }
    Ok(())
}
