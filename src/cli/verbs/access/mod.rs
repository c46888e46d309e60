//! The verbs for callers and their rights: contexts, tokens, the cluster CA and the audit log.

pub(crate) mod audit;
pub(crate) mod ca;
pub(crate) mod context;
pub(crate) mod dial_stdio;
pub(crate) mod token;
pub(crate) mod whoami;
