//! Per-request decisions: routing, load balancing, retries, limits and HTTP/1 framing.
//!
//! Nothing here blocks. Routing and balancing an ordinary request neither allocate nor lock: they
//! read an immutable table and count with atomics. Covered by `tests/request/`.

pub mod compress;
pub mod forward_auth;
pub mod framing;
pub mod header_values;
pub mod request_target;
pub mod response_framing;
pub mod sticky;

mod load_balancer;
mod matching;
pub(crate) mod path_interpretations;
mod rate_limit;
mod retry;
mod retry_budget;
mod rewrite;
mod upstream_health;

pub use load_balancer::{NoReplica, Selection, choose};
pub(crate) use matching::canonical_route_path;
pub use matching::{MatchError, RouteMatch, normalise};
pub use rate_limit::{BucketKey, RateLimiter};
pub use retry::{AttemptOutcome, Retries};
pub use retry_budget::RetryBudget;
pub use rewrite::{redirect_location, stripped};
pub use upstream_health::EndpointState;
