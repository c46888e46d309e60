//! Deterministic simulation of a whole cluster in one process under virtual time. The cores and the
//! wiring are real; network, disks, engines and clocks are simulated and inject faults.
//!
//! The seed determines the hosts, faults, client requests and message delays, so every run can be
//! replayed exactly. The invariants of `tests/invariants.md` are checked after each event. Finally
//! all faults end, and the cluster must converge.

#![forbid(unsafe_code)]

mod queue;
mod random;
mod trace;
mod trace_format;

mod acme_ca;
mod activity;
mod clock;
mod commands;
mod cores;
mod data_moves;
mod disk;
mod engine;
mod event;
mod host;
mod kernel;
#[path = "../../../actors/network/netmesh/core/tests/netmesh/kernel_model.rs"]
mod kernel_model;
mod parts;
mod proxies;
mod shell;
mod world;

mod admin;
mod backups;
mod bootstrap;
mod client;
mod decisions;
mod entry;
mod faults;
mod follows;
mod hopeless;
mod moves;
mod networks;
mod phase;
mod plan;
mod rekeys;
mod requests;
mod rescue;
mod schedules;
mod sites;
mod stalls;
mod standbys;
mod sync;
mod undos;
mod unfit;
mod work;

mod check;

mod bug;
mod run;
mod sweep;

pub use backups::BACKUP_SEEDS;
pub use bug::Bug;
pub use entry::{ENTRY_SEEDS, EntryStory, EntryTally, play_entry_story};
pub use follows::{FollowStory, play_follow_story};
pub use moves::{MOVE_SEEDS, MoveTally};
pub use networks::{NETWORK_SEEDS, NetworkTally};
pub use rekeys::{REKEY_SEEDS, RekeyTally};
pub use rescue::RESCUE_SEEDS;
pub use run::{Failure, Outcome, run, run_twice};
pub use schedules::SCHEDULE_SEEDS;
pub use sites::SITE_SEEDS;
pub use stalls::STALL_SEEDS;
pub use standbys::{Milestone, STANDBY_SEEDS};
pub use sweep::{Sweep, replay, sweep};
pub use sync::{SYNC_SEEDS, SYNC_STORY_SEEDS};
pub use trace::Detail;
pub use undos::{UNDO_SEEDS, UndoEvent};
pub use unfit::UNFIT_SEEDS;
pub use work::{WORK_SEEDS, observe_cell};
