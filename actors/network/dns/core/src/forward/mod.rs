//! Forwarding of external names: resolver selection, reply validation and caching.
//!
//! Tested in `tests/dns/forward.rs`.

mod cache;
mod loop_guard;
mod query;
mod reply;
mod upstream_order;

pub use cache::{Cache, CacheKey};
pub use loop_guard::{UnusableUpstream, check_upstream};
pub use query::Query;
pub use reply::{Reply, ReplyError};
pub use upstream_order::{UpstreamHealth, UpstreamOrder};
