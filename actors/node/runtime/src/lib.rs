//! Docker Engine driver.
//!
//! Executes the runtime core's [`jaco_runtime_core::Effect`]s against one engine over its unix
//! socket, watches the engine, and runs health probes. Results return as
//! [`jaco_runtime_core::Input`]s. Retries, back-off and all other decisions belong to the core.

#![forbid(unsafe_code)]

mod archives;
mod attach;
mod attached_run;
mod background_exec;
mod children_first;
mod command_output;
mod commands;
mod confinement;
mod connections;
mod container;
mod copies;
mod create;
mod debug_container;
mod driver;
mod early_stop;
mod engine;
mod error;
mod exec;
mod files;
mod first_process;
mod hold;
mod host_paths;
mod image;
mod inspect;
mod kept_logs;
mod lease_watchdog;
mod left_volumes;
mod load_sampler;
mod locks;
mod log_driver;
mod logs;
mod member;
mod meters;
mod mount_points;
mod mount_table;
mod named_processes;
mod networks_volumes;
mod open_input;
mod port_trial;
mod private_output;
mod probe;
pub mod process;
mod processes;
mod prune_guard;
mod published_ports;
mod purge;
mod replaced_mounts;
mod run_log;
mod runs;
mod saved_logs;
mod shortages;
mod terminal;
mod trial;
mod usage;
mod volume_agent;
mod waiting_shell;
mod watch;
mod writers;

pub use archives::{PathEntry, Storage};
pub use background_exec::{BackgroundExec, ExecEnd, ExecResult, Recorder};
pub use command_output::CommandOutput;
pub use commands::CommandGuard;
pub use create::{CreateRequest, ImageDefaults, Unsupported, create_request};
pub use debug_container::DebugContainer;
pub use driver::{DriverHandle, EngineConfig, Observer, engine_unavailable};
pub use engine::{ApiVersion, Engine};
pub use error::Error;
pub use files::Content;
pub use hold::{Audit, Breach, Hold};
pub use host_paths::{PathContent, path_content, path_type};
pub use image::{
    Archive, ArchiveReader, ImageSources, ImageUser, Lookup, PullProgress, PullTable,
    ResolvedImage, WantedImage, check_archive, check_layers, pin_of,
};
pub use jaco_runtime_core::kept_logs::{Gap, GapCause, KeptLog, KeptRun, Span};
pub use jaco_runtime_core::{
    EngineFault, HoldKind, PullFault, PullReason, Writer, guarded_options, recorded_volumes,
    volume_location,
};
pub use kept_logs::{
    KeptItem, KeptStream, LineFilter, LogStore, claim_logs, format_time, remove_logs,
};
pub use lease_watchdog::Watchdog;
pub use left_volumes::LeftVolume;
pub use load_sampler::{HostCounters, LoadSampler};
pub use locks::CopyLock;
pub use logs::{LogError, LogLine, LogQuery, LogSource, LogStream};
pub use mount_table::MountTable;
pub use named_processes::NamedProcess;
pub use processes::{has_process, terminate};
pub use shortages::scarce_memory;
pub use terminal::TerminalSize;
pub use usage::{Cgroup, Counters};
pub use volume_agent::{
    AgentContainer, AgentEnd, AgentMount, AgentPlan, AgentSource, AgentWeight, CopyContainer,
    CopyMount, KEEPER_VERB, PostgresProcess, VolumeLayout,
};
