//! The order in which the agents of a standby make, store and promote recovery points.
//!
//! A **standby** is a copy of a group's volumes on another node, on which no program runs. It must be
//! able to take over at any time, although the services write while their files are copied, and
//! either host may crash. So it is always at one **recovery point**: the files as they were at one
//! instant, from which a program recovers as from a power cut. For PostgreSQL, the WAL since that
//! point is stored beside the files, and the server replays it after a promotion.
//!
//! An **agent** is a helper process that the daemon starts in a container which mounts the volumes.
//! The **source** is the node of the primary. The **WAL receiver** is a replication client like
//! `pg_receivewal`. Unlike PostgreSQL's own, it runs beside the primary.
//!
//! ```text
//!  the source                                  the standby's node
//!  SourceAgent ───── recovery points ────────▶ StandbyAgent ──▶ journal ──▶ volume copies
//!  WalShipper ────── WAL, each second ───────▶ StoredWal ─────┐                 ▲
//!  WAL receiver ──── WAL, with `sync` ───────▶ WalStoreAgent ─┴──── settle ─────┘
//! ```
//!
//! Begin with `source.rs`, and go on with `standby.rs`. `jaco-refresh` copies the blocks, and
//! `jaco-wal` reads and writes the WAL. The decisions of the daemons are in `jaco-volumes-core`: its
//! `scans.rs` orders each recovery point, and its `sync.rs` and `promotion.rs` keep two primaries from
//! both committing.
//!
//! This crate does no I/O. `src/agent/refresh` gives it disks, sockets and clocks, and the simulator
//! runs the same code on simulated ones (ADR 0106).

#![forbid(unsafe_code)]

mod injected_bugs;
mod source;
mod standby;

pub use injected_bugs::{InjectedBug, inject_bug, is_injected};
pub use source::{
    MAKE_ROOM_ON_SOURCE, SHORTEN_PAUSE, SourceAgent, SourceHost, Spool, WalShipper, poll_once,
};
pub use standby::{
    Opened, Settled, StandbyAgent, StandbyDisk, StoredWal, WalFiles, WalStoreAgent, WalStoreFiles,
    settle,
};
