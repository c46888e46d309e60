//! Callers and their rights: authentication, access rules, tokens, the admission of manifests and
//! the audit log.

pub(crate) mod admission;
mod audit;
pub(crate) mod authenticate;
pub(crate) mod authorize;
pub(crate) mod caller;
pub(crate) mod tokens;
pub(crate) mod upload_ledger;
