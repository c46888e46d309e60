//! Docker Engine driver.
//!
//! Executes the runtime core's [`jaco_runtime_core::Effect`]s against one engine over its unix
//! socket, watches the engine, and runs health probes. Results return as
//! [`jaco_runtime_core::Input`]s. Retries, back-off and all other decisions belong to the core.

#![forbid(unsafe_code)]

mod archives;
mod confinement;
mod container;
mod create;
mod data;
mod disk;
mod driver;
mod early_stop;
mod engine;
mod error;
mod files;
mod first_process;
mod hold;
mod image;
mod inspect;
mod jobs;
mod kept_logs;
mod lease_watchdog;
mod locks;
mod member;
mod named_processes;
mod networks_volumes;
mod observe;
mod private_output;
mod probe;
pub mod process;
mod processes;
mod purge;
mod traffic;
mod trial;
mod volume_agent;
mod watch;

pub use archives::{PathEntry, Storage};
pub use create::{CreateRequest, ImageDefaults, Unsupported, create_request};
pub use data::host_paths::{PathContent, path_content, path_type};
pub use data::mount_table::MountTable;
pub use data::replaced_mounts::replaced_mounts;
pub use data::retired_volumes::VolumeTransfer;
pub use disk::{
    ContainerFiles, EngineFiles, FileSystem, ImageFiles, LayerFiles, PathSize, VolumeFiles,
    measure_paths, subdirectories,
};
pub use driver::{DriverHandle, EngineConfig, Observer, engine_unavailable};
pub use engine::{ApiVersion, Engine};
pub use error::Error;
pub use files::Content;
pub use hold::{Audit, Breach, ExecPermit, Hold, SuspendedHealthcheck};
pub use image::{
    Archive, ArchiveReader, ImageSources, ImageUser, Lookup, PullProgress, PullTable,
    ResolvedImage, WantedImage, check_archive, check_layers, pin_of,
};
pub use jaco_runtime_core::kept_logs::{Gap, GapCause, KeptLog, KeptRun, Span};
pub use jaco_runtime_core::{
    EngineFault, HoldKind, PullFault, PullReason, Writer, prune_guard, recorded_volumes,
    volume_location,
};
pub use jobs::background_exec::{BackgroundExec, ExecEnd, ExecResult, Recorder};
pub use jobs::command_output::CommandOutput;
pub use jobs::commands::CommandGuard;
pub use jobs::debug_container::DebugContainer;
pub use jobs::terminal::TerminalSize;
pub use kept_logs::{KeptStream, LineFilter, LogStore, claim_logs, format_time, remove_logs};
pub use lease_watchdog::Watchdog;
pub use locks::CopyLock;
pub use named_processes::NamedProcess;
pub use observe::first_listing::FirstListing;
pub use observe::load_sampler::{HostCounters, LoadSampler};
pub use observe::logs::{LogError, LogItem, LogLine, LogQuery, LogSource, LogStream};
pub use observe::shortages::scarce_memory;
pub use observe::usage::{Cgroup, Counters};
pub use processes::{has_process, terminate};
pub use volume_agent::{
    AgentContainer, AgentEnd, AgentMount, AgentPlan, AgentSource, AgentWeight, Completed,
    CopyContainer, CopyMount, HostTrial, KEEPER_VERB, PostgresProcess, ScratchVolume,
    ServerContainer, ServerPlan, TrialProgram, TrialStep, VolumeLayout,
};
