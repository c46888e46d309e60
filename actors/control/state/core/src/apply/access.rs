//! The handlers for tokens, their scopes and the audit log.

pub(super) mod audit;
pub(super) mod authorize;
pub(super) mod session;
pub(super) mod token;
