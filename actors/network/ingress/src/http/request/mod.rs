//! Processing of one request: routing, access control and rewriting.

mod access_control;
pub(super) mod basic_auth;
mod context;
mod forward;
mod forward_auth;
mod hold;
mod legacy_hash;
pub(super) mod pipeline;
mod preflight;
mod tunnel;
mod upgrade;
