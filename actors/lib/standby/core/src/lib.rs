//! The order in which the agents of a standby make, store and promote recovery points.
//!
//! A **group** is a set of services whose volumes stay together on one node: those that share a volume,
//! or with `standby` at the top of the compose file those that have data, such as a database and the
//! application that stores its uploads. The latter is a **project's group**.
//!
//! A **standby** is a copy of a group's volumes on another node, on which no program runs. It must be
//! able to take over at any time, although the services write while their files are copied, and
//! either host may crash. So it is always at a **recovery point**: files from which the services
//! recover as from a power cut. For PostgreSQL, the WAL since that point is stored beside the files,
//! and the server replays it after a promotion. The database can thus be newer than the other files.
//!
//! An **agent** is a helper process that the daemon starts in a container which mounts the volumes.
//! The **source** is the node of the primary. Without `sync`, WAL is **shipped**: read from the segment
//! files each second. With `sync` it is **streamed**: the **WAL receiver**, a replication client beside
//! the primary, relays it, and commits wait until the standby has it. To **settle** the volume copies
//! is to prepare them for a start, by applying the journal and writing the stored WAL into `pg_wal`.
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
//! `scans.rs` orders each recovery point, and its `promotion.rs` explains how the fence and the lease
//! keep two primaries from both acknowledging writes.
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
    clone_standby, settle,
};
