//! Automatic certificates (ACME, RFC 8555): decides which requests the leader sends to a CA.
//!
//! Every step is written to the replicated state before the next request is sent. The next step
//! follows from the state alone, so a new leader resumes where the previous one stopped.
//!
//! Tested in `tests/acme/`.

mod answer;
mod begin;
mod caa;
mod clock;
mod core;
mod effect;
mod failure;
mod http_date;
mod input;
mod lanes;
mod name_checks;
mod next;
mod preflight;
mod reach;
mod records;
mod renewal;
mod times;

pub use caa::{CaaRecord, CaaWish, caa_names, caa_permits};
pub use clock::is_skewed;
pub use core::AcmeCore;
pub use effect::{AccountRef, Answer, Call, CallFailure, Effect, Record};
pub use http_date::{http_date, retry_after};
pub use input::{Input, PeerProgress, Settings};
pub use preflight::{NameCheck, PreflightCause, PreflightFailure};
pub use reach::{ReachProbe, reach_proof};
