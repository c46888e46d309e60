//! The files of the dashboard, and the rules for the requests of browsers.
//!
//! Two servers use this crate: the proxy of `jaco ui`, and the daemon under `dashboard.domain`.

#![forbid(unsafe_code)]

mod files;
mod headers;
mod provenance;
mod reads;

pub use files::{File, file};
pub use headers::{FILE_CACHING, REPLY_CACHING, SECURITY_HEADERS, cookies};
pub use provenance::{MARKER, Provenance, check_host};
pub use reads::{is_read, not_a_read, read};
