//! Processing of one request: routing, access control and rewriting.

mod access_control;
pub(super) mod basic_auth;
mod context;
mod forward;
pub(super) mod pipeline;
mod tunnel;
mod upgrade;
