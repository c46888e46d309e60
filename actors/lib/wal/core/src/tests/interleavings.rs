//! A server that writes and recycles at random, also in the middle of each read.

use super::{Pair, server, time_of, write};
use crate::Source;
use crate::memory::{Server, recover};
use jaco_kit_core::hash::splitmix64;
use jaco_model::{Fault, WallMs};
use jaco_refresh::{EntryPath, Files, Listed, OpenFile, Stamp};
use jaco_wire::agent::ControlQuery;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

/// A server and the seed of its steps.
struct Busy(Mutex<(Server, u64)>);

impl Busy {
    fn locked(&self) -> MutexGuard<'_, (Server, u64)> {
        self.0.lock().expect("no test has panicked")
    }

    fn server(&self) -> Server {
        self.locked().0.clone()
    }

    fn below(&self, count: u64) -> u64 {
        splitmix64(&mut self.locked().1) % count
    }

    /// Takes a step in `chance` of 100 calls.
    fn step(&self, chance: u64) -> Result<(), Fault> {
        if self.below(100) >= chance {
            return Ok(());
        }
        let choice = self.below(100);
        let count = 1 + self.below(6);
        let (server, _) = &mut *self.locked();
        match choice {
            0 => server.restart(),
            1 => server.touch_tablespaces(),
            2..8 => server.switch(),
            8..20 => server.checkpoint(),
            20..40 => server.recycle(0),
            40..45 => server.remove(0),
            _ => write(server, count),
        }
    }
}

impl Source for Busy {
    fn files(&self) -> &dyn Files {
        self
    }

    fn names(&self, directory: &EntryPath) -> Result<Vec<String>, Fault> {
        let names = self.locked().0.names(directory);
        self.step(20)?;
        names
    }

    fn stamp(&self, directory: &EntryPath) -> Result<Stamp, Fault> {
        self.locked().0.stamp(directory)
    }

    fn start(&self) -> Result<String, Fault> {
        self.locked().0.start()
    }

    fn control_data(&self, query: &ControlQuery) -> Result<String, Fault> {
        self.locked().0.control_data(query)
    }
}

impl Files for Busy {
    fn parts(&self) -> &[String] {
        &[]
    }

    fn list(&self, visit: &mut dyn FnMut(Listed) -> Result<(), Fault>) -> Result<(), Fault> {
        self.locked().0.disk.list(visit)
    }

    fn open(&self, path: &EntryPath) -> Result<Option<Box<dyn OpenFile + '_>>, Fault> {
        Ok(Some(Box::new(Tearing { busy: self, path: path.clone() })))
    }

    fn in_parallel(&self, work: &(dyn Fn() -> Result<(), Fault> + Sync)) -> Result<(), Fault> {
        work()
    }
}

/// A file that is read in pieces of two records.
struct Tearing<'a> {
    busy: &'a Busy,
    path: EntryPath,
}

impl OpenFile for Tearing<'_> {
    fn stamp(&self) -> Result<Stamp, Fault> {
        let locked = self.busy.locked();
        let file = locked.0.disk.open(&self.path)?;
        file.map_or_else(|| Ok(Stamp::new(&[], (0, 0), 0, 0, 0)), |file| file.stamp())
    }

    fn flush(&self) -> Result<bool, Fault> {
        Ok(false)
    }

    fn is_hole(&self, _: u64, _: u64) -> bool {
        false
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<usize, Fault> {
        let mut filled = 0;
        for piece in buffer.chunks_mut(16) {
            self.busy.step(2)?;
            let locked = self.busy.locked();
            let Some(file) = locked.0.disk.open(&self.path)? else { break };
            let length = file.read(offset + filled as u64, piece)?;
            filled += length;
            if length < piece.len() {
                break;
            }
        }
        Ok(filled)
    }
}

fn batches(pair: &mut Pair, busy: &Busy) -> Result<(), Fault> {
    for _ in 0..busy.below(4) {
        busy.step(80)?;
        pair.now = pair.now.plus(Duration::from_secs(30));
        pair.batch(busy, time_of(&busy.server()))?;
    }
    Ok(())
}

fn point(pair: &mut Pair, busy: &Busy) -> Result<(), Fault> {
    pair.begin_point(&busy.server())?;
    batches(pair, busy)?;
    let paused = busy.server();
    batches(pair, busy)?;
    if busy.below(5) == 0 {
        pair.sender.point_failed(pair.now);
        return Ok(());
    }
    pair.end_point(&paused, &busy.server())
}

/// Returns the number of writes that the WAL has added to the point.
fn check(pair: &Pair, busy: &Busy, seed: u64) -> Result<usize, Fault> {
    let point = pair.copy.clone().expect("the standby has a point");
    let of_point = recover(&point).expect("a point is whole").len();
    let (time, writes) = pair.promote()?;
    assert!(busy.server().writes.starts_with(&writes), "seed {seed}");
    for told in [time, pair.store.time(&pair.name)] {
        assert!(told <= Some(WallMs(writes.len() as u64)), "seed {seed}");
    }
    // A power cut interrupts the writing of the WAL, which is then repeated.
    let mut copy = point;
    copy.steps_left = Some(busy.below(8));
    let _ = pair.store.write_wal(&pair.name, &pair.pieces, &mut copy);
    copy.crash(seed);
    pair.store.write_wal(&pair.name, &pair.pieces, &mut copy)?;
    assert_eq!(recover(&copy).as_ref(), Some(&writes), "seed {seed}");
    Ok(writes.len() - of_point)
}

#[test]
fn a_promoted_standby_has_a_prefix_of_the_writes_and_all_before_its_time() {
    let mut gained = 0;
    for seed in 0..300 {
        let busy = Busy(Mutex::new((server(), seed)));
        let mut pair = Pair::new();
        pair.make_point(&busy.server()).unwrap();
        for _ in 0..25 {
            match busy.below(20) {
                0 => pair.restart(seed).unwrap(),
                1..4 => point(&mut pair, &busy).unwrap(),
                _ => batches(&mut pair, &busy).unwrap(),
            }
            gained += check(&pair, &busy, seed).unwrap();
        }
    }
    assert!(gained > 10_000, "the WAL has added only {gained} writes");
}

#[test]
fn wal_that_is_cut_ends_at_an_instant_of_its_cutoff() {
    let mut n_cut = 0;
    for seed in 0..500 {
        let busy = Busy(Mutex::new((server(), seed)));
        let mut pair = Pair::new();
        pair.make_point(&busy.server()).unwrap();
        batches(&mut pair, &busy).unwrap();
        let before = busy.server().writes.len();
        let Some(cutoff) = pair.sender.cutoff(&busy, pair.now) else { continue };
        let after = busy.server().writes.len();
        batches(&mut pair, &busy).unwrap();
        pair.catch_up(&busy.server()).unwrap();
        if pair.sender.shipped().is_err() {
            continue;
        }
        let mut copy = pair.copy.clone().unwrap();
        pair.store.write_wal_up_to(&pair.name, cutoff, &pair.pieces, &mut copy).unwrap();
        let writes = recover(&copy).unwrap();
        assert!(busy.server().writes.starts_with(&writes), "seed {seed}");
        assert!((before..=after).contains(&writes.len()), "seed {seed}");
        n_cut += usize::from(writes.len() < busy.server().writes.len());
    }
    assert!(n_cut > 100, "only {n_cut} logs were cut");
}
