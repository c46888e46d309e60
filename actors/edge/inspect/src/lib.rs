//! Live queries of any node: the answers come from its engine and kernel, not from the state.
//!
//! Each query has a call, a function that sends it, and a handler for the daemon's table.

#![forbid(unsafe_code)]

mod disk;
mod facts;
mod inventory;
mod listeners;
mod logs;
mod proxies;
mod returned_data;
mod runs;
mod stats;
mod usage;
mod volume_names;
mod why;

pub use disk::{DiskMeter, MeasureDisk, OwnDirectories};
pub use facts::FactSources;
pub use inventory::TakeInventory;
pub use jaco_api_core::disk::DiskReport;
pub use jaco_api_core::{Inventory, InventoryRequest};
pub use jaco_runtime::{KeptRun, LineFilter, LogQuery};
pub use listeners::{CheckListeners, ListenerSources, check_listeners, responsive_nodes};
pub use logs::{
    Found, HistoryReader, LineSelection, ListKeptLogs, ListedLog, LogEntries, LogEntry, LogKey,
    LogNodes, LogReader, LogSubject, MissingLines, OpenLog, Reach, ReadLogs, Role, SearchLog,
    Selection, Source, Sources, gap,
};
pub use proxies::proxy_view;
pub use returned_data::take_back_data;
pub use runs::{await_start, serve_runs};
pub use stats::{MeasureUsage, Usages};
pub use usage::RecallUsage;
pub use volume_names::VolumeNames;
pub use why::{CollectFacts, why};
