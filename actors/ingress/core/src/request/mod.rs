//! Per-request decisions: routing, load balancing, retries, limits and HTTP/1 framing.
//!
//! Nothing here blocks. Routing and balancing an ordinary request neither allocate nor lock: they
//! read an immutable table and count with atomics. Covered by `tests/request/`.

pub mod compress;
pub mod fields;
pub mod framing;
pub mod request_target;
pub mod response;
pub mod sticky;

mod bucket;
mod budget;
mod choose;
mod load;
mod matching;
pub(crate) mod readings;
mod retry;
mod target;

pub use bucket::{Buckets, Who};
pub use budget::Budget;
pub use choose::{Choice, NoReplica, choose};
pub use load::Load;
pub(crate) use matching::comparable;
pub use matching::{Found, NotFound, normalise};
pub use retry::{Retries, Tried};
pub use target::{redirected, stripped};
