//! Decides an apply or a rollback, and previews the decision. It performs no I/O.
//!
//! [`compile`] turns documents into a spec. [`decide`] turns that spec and the [`Facts`] into a
//! [`Decision`]: the command, the warnings and the objections. The API performs the decision, or
//! passes it to [`plan`], which runs the state machine and the scheduler on a copy of the state.
//! [`rollback`] has the same two functions for a rollback, and [`work`] names the work that any
//! command meets. [`moves`] plans the moves of data between nodes, and [`advice`] says what a cluster
//! lacks for production. [`standbys`] describes the standbys of data groups, and [`entry`] the entry.
//! [`visitors`] says whether visitors wait or get errors during a planned stop.
//!
//! Tested by `tests/previews`, and by the scripts in `actors/edge/api/testdata/apply`.

#![forbid(unsafe_code)]

// Inputs and results.
mod decision;
mod facts;
mod inventory;
mod request;
mod warning_kind;

// The functions that callers run.
pub mod advice;
mod approvals;
mod compile;
mod decide;
pub mod deletion;
pub mod disk;
pub mod entry;
pub mod follows;
mod history;
pub mod host_data;
mod move_hints;
pub mod moves;
mod plan;
mod planned_entry;
pub mod rekey;
pub mod rollback;
pub mod settings;
pub mod standbys;
pub mod survival;
pub mod visitors;
pub mod work;

// The steps of `decide`.
mod argument_limits;
pub mod backups;
mod data;
mod disabled;
mod dns_provider;
mod entry_size;
pub mod files;
pub mod images;
pub mod kept_files;
mod privilege;
mod project;
mod proxies;
mod wildcards;

#[cfg(test)]
mod testing;

pub use approvals::Approved;
pub use argument_limits::Program;
pub use compile::{AdmissionRules, Compiled, Rejection, compile, without_credentials};
pub use data::{restart_warnings, scale_warnings};
pub use decide::decide;
pub use decision::{Decision, GivenUp, Objections};
pub use facts::{
    Answers, BackupQuery, ConfigQuery, Facts, FilePair, FoundImage, ImageQuery, InventoryQuery,
    LayoutQuery, ListPurpose, Need, Pull, SurveyQuery, Undecided, VersionQuery,
};
pub use history::describe_changes;
pub use inventory::{ComposeVolume, Inventories, Inventory, InventoryRequest, LogDrivers, Search};
pub use jaco_scheduler::Cancellation;
pub use plan::{Scenario, plan};
pub use privilege::drop_host_claim;
pub use project::{Home, is_on_host};
pub use request::{Options, Request, Requester};
pub use work::overlaps::restart_overlap_notice;
