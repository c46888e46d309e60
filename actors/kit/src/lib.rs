//! The generic actix shell around a core, its supervisor, and process-wide utilities: clock,
//! randomness, atomic file writes and the TLS certificate verifier.
//!
//! A [`Shell`] reads the clock, steps its core, performs the effects in order and arms one timer.
//! Retries, timeouts and all decisions on domain data belong in the core.

#![forbid(unsafe_code)]

mod atomic_write;
mod clock;
mod entropy;
mod error_chain;
mod mailbox;
mod recorder;
mod shell;
mod supervisor;
mod tls;

pub use atomic_write::{write_atomic, write_atomic_with};
pub use clock::Clock;
pub use entropy::{Entropy, host_id};
pub use error_chain::error_chain;
pub use mailbox::{MAILBOX_CAPACITY, Mailbox};
pub use recorder::Recorder;
pub use shell::{DriverFailed, EffectDriver, Shell};
pub use supervisor::{StopPolicy, Supervisor};
pub use tls::{ClientCertPolicy, PolicyVerifier, ServerCertPolicy, unverified_tls};
