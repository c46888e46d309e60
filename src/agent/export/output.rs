//! Sends bytes and blobs to the daemon in order. It collects them first, so that the blobs can be
//! read in the order of the packs.

use crate::backend::locked;
use crate::daemon::Daemon;
use crate::snapshot::{Piece, Snapshot};
use jaco_model::Fault;
use jaco_wire::agent::Request;
use std::sync::Mutex;

/// The most collected bytes.
const BYTES_MAX: usize = 32 << 20;

/// The most bytes of a frame, which the daemon keeps in memory.
const FRAME_MAX: usize = 1 << 20;

pub(super) struct Output<'a> {
    daemon: &'a Daemon,
    snapshot: &'a Snapshot,
    /// It has zeros in the place of the pieces.
    bytes: Vec<u8>,
    /// Each with its position in `bytes`.
    pieces: Vec<(Piece, usize)>,
}

impl<'a> Output<'a> {
    pub(super) fn new(daemon: &'a Daemon, snapshot: &'a Snapshot) -> Output<'a> {
        Output { daemon, snapshot, bytes: Vec::with_capacity(BYTES_MAX), pieces: Vec::new() }
    }

    pub(super) fn add(&mut self, bytes: Vec<u8>) -> Result<(), Fault> {
        self.make_room(bytes.len())?;
        self.bytes.extend(bytes);
        Ok(())
    }

    pub(super) fn add_piece(&mut self, piece: Piece) -> Result<(), Fault> {
        self.make_room(piece.length as usize)?;
        if !piece.is_hole {
            self.pieces.push((piece, self.bytes.len()));
        }
        self.bytes.extend(vec![0; piece.length as usize]);
        Ok(())
    }

    fn make_room(&mut self, length: usize) -> Result<(), Fault> {
        if self.bytes.len() + length > BYTES_MAX { self.flush() } else { Ok(()) }
    }

    pub(super) fn flush(&mut self) -> Result<(), Fault> {
        let shared = Mutex::new(self.bytes.as_mut_slice());
        self.snapshot.read(std::mem::take(&mut self.pieces), |_, &at, blob| {
            locked(&shared)[at..at + blob.len()].copy_from_slice(blob);
            Ok(())
        })?;
        for frame in self.bytes.chunks(FRAME_MAX) {
            self.daemon.call(&Request::Output, &[frame])?;
        }
        self.bytes.clear();
        Ok(())
    }
}
