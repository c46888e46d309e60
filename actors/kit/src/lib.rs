//! The generic actix shell around a core, its supervisor, and process-wide utilities: clock,
//! randomness and the TLS certificate verifier.
//!
//! A [`Shell`] reads the clock, steps its core, performs the effects in order and arms one timer.
//! Retries, timeouts and all decisions on domain data belong in the core.

#![forbid(unsafe_code)]

mod clock;
mod entropy;
mod recorder;
mod shell;
mod supervisor;
mod tls;

pub use clock::Clock;
pub use entropy::{Entropy, host_id};
pub use recorder::Recorder;
pub use shell::{Deliver, DriverFailed, EffectDriver, Shell};
pub use supervisor::{StopPolicy, Supervisor};
pub use tls::{ClientCertPolicy, PolicyVerifier, ServerCertPolicy, unverified_tls};
