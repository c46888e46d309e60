//! Replica state machines of one node.
//!
//! Decides what the node's engine must do so that its containers match the replicated state: when
//! to pull, create, start, probe, restart, stop and remove, how long to back off, and what to
//! report. It does not call Docker: operations leave as [`Effect`]s, and their results return as
//! [`Input`]s.
//!
//! The phases of an instance are documented in `task/phase/mod.rs`. The tests are in
//! `tests/runtime`.

#![forbid(unsafe_code)]

mod address_allocator;
mod arrivals;
mod bridge;
mod context;
mod copies;
mod core;
mod directories;
mod effect;
mod engine_outage;
mod garbage_collect;
mod hold;
mod host_network;
mod input;
mod job;
pub mod kept_logs;
mod labels;
mod lease;
mod log_settings;
mod networks_volumes;
mod node_status;
mod operations;
mod orphans;
mod plan;
mod prune;
mod published;
mod recording;
mod report;
mod resolv_conf;
mod restart_budget;
mod settings;
mod shared_namespaces;
mod task;
mod tasks;
mod template;

pub use crate::core::RuntimeCore;
pub use copies::{copy_at, copy_plan, volume_location};
pub use effect::{
    BridgePlan, ContainerPlan, Effect, Endpoint, NetworkPlan, PlannedMount, Recipients, VolumePlan,
};
pub use hold::{HeldRuns, HoldKind, HoldNotice, HoldRequest};
pub use input::{
    Connections, ContainerFacts, DaemonPlan, EngineEvent, EngineFacts, EngineFault, ExecOutcome,
    Health, Input, Observation, ObservedNetwork, ObservedVolume, PortTrial, Processes, PullFault,
    PullReason, QuiesceAnswers,
};
pub use jaco_manifest::PrivateValues;
pub use jaco_queries::{SHARE_LABEL, Writer};
pub use jaco_state::ownership::DataMount;
pub use job::exit_code_of_failed_start;
pub use labels::Label;
pub use log_settings::LogSettings;
pub use node_status::{Condition, disk_headroom};
pub use prune::{is_prune_guard, prune_guard, recorded_volumes};
pub use resolv_conf::inherit_search;
pub use settings::{Host, Settings};
