//! Tests against the model of a server.

mod archives;
mod cutoffs;
mod golden;
mod interleavings;
mod layouts;
mod records;
mod refusals;
mod streams;
mod timelines;

use crate::memory::{MemoryPieces, Server, recover};
use crate::{Sender, Source, Store};
use jaco_kit_core::Mono;
use jaco_model::{Fault, WallMs};
use jaco_refresh::History;
use jaco_refresh::memory::Disk;

/// A sender, and a standby that gets its messages at once. A time is a number of writes.
struct Pair {
    sender: Sender,
    store: Store,
    pieces: MemoryPieces,
    copy: Option<Disk>,
    /// The name of the WAL of the copy's point, or nothing.
    name: String,
    counts: u64,
    now: Mono,
}

fn server() -> Server {
    Server::new(Disk::new(1, &["data"])).expect("the disk is empty")
}

fn write(server: &mut Server, count: u64) -> Result<(), Fault> {
    for _ in 0..count {
        server.write(server.writes.len() as u64 + 1)?;
    }
    Ok(())
}

fn time_of(server: &Server) -> WallMs {
    WallMs(server.writes.len() as u64)
}

impl Pair {
    fn new() -> Pair {
        let mut pieces = MemoryPieces::default();
        let store = Store::open(&mut pieces).expect("there are no pieces");
        let sender = Sender::new(1);
        Pair { sender, store, pieces, copy: None, name: String::new(), counts: 0, now: Mono(0) }
    }

    fn deliver(&mut self, message: Option<Vec<u8>>) -> Result<(), Fault> {
        let Some(message) = message else { return Ok(()) };
        self.store.receive(&message, &mut self.pieces)
    }

    fn begin_point(&mut self, server: &Server) -> Result<(), Fault> {
        self.sender.examine(server, server.layout(), self.now);
        let message = self.sender.before_point(server, self.now);
        self.deliver(message)
    }

    /// Completes the point that has the files of `paused`.
    fn end_point(&mut self, paused: &Server, server: &Server) -> Result<(), Fault> {
        self.name = self.sender.after_point(server, self.now).unwrap_or_default();
        self.copy = Some(paused.disk.clone());
        self.sender.point_arrived();
        self.store.trim(Some(&self.name), &mut self.pieces)
    }

    fn make_point(&mut self, server: &Server) -> Result<(), Fault> {
        self.begin_point(server)?;
        self.end_point(server, server)
    }

    /// Returns true if a further batch is due at once.
    fn batch(&mut self, source: &dyn Source, time: WallMs) -> Result<bool, Fault> {
        let Some(batch) = self.sender.batch(source, time, self.now) else { return Ok(false) };
        let has_more = batch.has_more();
        self.counts += 1;
        let history = History { id: 1, count: self.counts };
        let histories = Vec::from_iter(batch.has_pages().then_some(history));
        self.deliver(Some(batch.into_message(histories)))?;
        Ok(has_more)
    }

    fn catch_up(&mut self, server: &Server) -> Result<(), Fault> {
        while self.batch(server, time_of(server))? {}
        Ok(())
    }

    /// Replaces both agents, and cuts the standby's power.
    fn restart(&mut self, seed: u64) -> Result<(), Fault> {
        self.pieces.crash(seed);
        self.store = Store::open(&mut self.pieces)?;
        self.counts += 1;
        self.sender = Sender::new(jaco_kit_core::hash::mix(self.counts));
        Ok(())
    }

    /// Promotes a clone of the standby. Returns the time of its WAL and the writes that it has.
    fn promote(&self) -> Result<(Option<WallMs>, Vec<u64>), Fault> {
        let mut copy = self.copy.clone().expect("the standby has a point");
        let time = self.store.write_wal(&self.name, &self.pieces, &mut copy)?;
        Ok((time, recover(&copy).expect("the copy is not corrupt")))
    }
}
