//! Forwarding of external names: resolver selection, reply validation and caching.
//!
//! Tested in `tests/dns/forward.rs`.

mod cache;
mod chain;
mod guard;
mod query;
mod reply;

pub use cache::{Cache, CacheKey};
pub use chain::{Chain, Health};
pub use guard::{Rejected, usable};
pub use query::Query;
pub use reply::{Reply, Unfit, Verdict};
