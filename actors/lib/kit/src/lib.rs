//! The tree of supervisors and its children, which are shells, tasks and threads; and process-wide
//! utilities: clock, randomness, file descriptors, real paths, disk use, atomic file writes,
//! users' programs and the TLS certificate verifier.
//!
//! A [`Shell`] reads the clock, steps its core, performs the effects in order and arms one timer.
//! Retries, timeouts and all decisions on domain data belong in the core.

#![forbid(unsafe_code)]

mod atomic_write;
mod child;
mod clock;
pub mod descriptors;
mod disk_use;
mod driver_queue;
mod entropy;
mod error_chain;
mod mailbox;
mod program;
mod real_path;
mod reboot_reason;
mod recorder;
mod shell;
mod short_path;
mod supervisor;
pub mod task;
mod tls;
mod user_namespace;

pub use atomic_write::{remove_unfinished_writes, write_atomic, write_atomic_with};
pub use child::{Branch, ChildStatus};
pub use clock::{Clock, PausedClock, Stopwatch};
pub use disk_use::disk_use;
pub use driver_queue::{DriverQueue, Opening, QueueFull};
pub use entropy::{Entropy, boot_id, host_id};
pub use error_chain::error_chain;
pub use jaco_kit_core::{doubled, shell_quote};
pub use mailbox::Mailbox;
pub use program::{KeptOutput, ProgramError, run_program};
pub use real_path::real_path;
pub use reboot_reason::reboot_reason;
pub use shell::{DriverFailed, EffectDriver, Shell};
pub use short_path::with_short_path;
pub use supervisor::Supervisor;
pub use tls::{
    ClientCertPolicy, PolicyVerifier, ServerCertPolicy, crypto_provider, server_crypto_provider,
    unverified_tls,
};
pub use user_namespace::is_in_user_namespace;
