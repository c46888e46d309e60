//! Docker Engine driver.
//!
//! Carries out the orders of the runtime core against one engine over its unix socket, watches the
//! engine, and asks replicas how they are. It translates and never decides: no retry, no back-off,
//! no choice between two ways that a user could tell apart. What should happen next is the core's
//! business, whose [`jaco_runtime_core::Effect`]s it takes and whose
//! [`jaco_runtime_core::Input`]s it returns.

#![forbid(unsafe_code)]

mod clear;
mod connections;
mod container;
mod create;
mod driver;
mod engine;
mod error;
mod exec;
mod facts;
mod files;
mod image;
mod load;
mod log_tails;
mod logs;
mod place;
mod probe;
mod watch;
mod watchdog;

pub use create::{CreateRequest, ImageDefaults, Unsupported, create_request};
pub use driver::{Driver, DriverHandle, EngineConfig, engine_away};
pub use engine::{ApiVersion, Engine};
pub use error::Error;
pub use files::Content;
pub use image::{
    Archive, ImageSources, Lookup, PullProgress, PullTable, ResolvedImage, WantedImage, pin_of,
};
pub use jaco_runtime_core::{PullFault, PullReason};
pub use load::LoadSampler;
pub use logs::{LogError, LogLine, LogQuery, LogSource, LogStream};
pub use watchdog::Watchdog;
