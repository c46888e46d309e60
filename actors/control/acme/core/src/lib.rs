//! Automatic certificates (ACME, RFC 8555): decides which requests the leader sends to a CA.
//!
//! Every step is written to the replicated state before the next request is sent. The next step
//! follows from the state alone, so a new leader resumes where the previous one stopped.
//!
//! Tested in `tests/acme/`.

#![forbid(unsafe_code)]

mod advance_order;
mod ari;
mod caa;
mod clock_skew;
mod core;
mod dns01;
mod effect;
mod errors;
mod exposed;
mod in_flight;
mod input;
mod name_checks;
mod preflight;
mod responses;
mod schedule;
mod start_order;

pub use crate::core::AcmeCore;
pub use caa::{CaaRecord, CaaRequest, caa_names, caa_permits};
pub use clock_skew::is_skewed;
pub use effect::{AccountRef, Call, CallFailure, CallResponse, Effect, Record};
pub use input::{Input, PeerProgress, Settings};
pub use preflight::{NameCheck, PreflightCause, PreflightFailure};
