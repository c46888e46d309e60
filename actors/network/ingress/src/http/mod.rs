//! The HTTP and HTTPS reverse proxy.
//!
//! `driver.rs` starts the workers and publishes routing tables to them. Each worker is a thread
//! with its own event loop and upstream connections; all accept from the same sockets. A request
//! keeps the table that was current when it started.
//!
//! # The path of a request
//!
//! 1. `worker.rs` accepts the connection, within `downstream/connection_limits.rs`.
//! 2. `downstream/handshake.rs` reads the PROXY header, terminates TLS with a certificate from
//!    `tls/certificates.rs`, and selects the HTTP version.
//! 3. `downstream/http1.rs` or `http2.rs` runs hyper on the connection. `http1_stream.rs` or
//!    `http2_stream.rs` checks the bytes before hyper parses them.
//! 4. `downstream/service.rs` receives each request and decides if the connection stays open.
//! 5. `request/pipeline.rs` serves the built-in paths, matches the route and runs the checks in
//!    `request/access_control.rs`. Any stage can end the request with a `local_reply.rs`.
//! 6. `request/hold.rs` lets the request wait during a planned stop. `request/forward.rs` then
//!    rewrites the target and, with `headers.rs`, the headers.
//! 7. `upstream/retry.rs` picks a replica from `upstream/registry.rs` and repeats failed attempts.
//!    `upstream/pool.rs` supplies the connection; `upstream/connect.rs` opens new ones.
//! 8. `upstream/http1/`, or hyper for HTTP/2, sends the request and reads the response head.
//! 9. `request/forward.rs` rewrites the response. Its body streams through `body/`; an upgraded
//!    connection continues in `request/tunnel.rs`.
//! 10. `request/context.rs` records the request in `telemetry/` when the body ends.
//!
//! The stages call each other only in this order. The types that they share are in `config.rs`,
//! `lifecycle.rs`, `shared.rs`, `downstream/connection_*.rs`, `request/context.rs` and `body/`.
//!
//! Covered by `tests/proxy/` (features) and `tests/wire/` (protocol conformance and robustness).

mod body;
mod config;
mod downstream;
mod driver;
mod headers;
mod lifecycle;
mod local_reply;
mod request;
mod route_watch;
mod shared;
mod telemetry;
mod tls;
mod upstream;
mod util;
mod worker;

pub use config::Config;
pub use downstream::connection_limits::Limits;
pub use driver::DriverHandle;
pub use lifecycle::{Error, Health};
pub use route_watch::RouteWatcher;
pub use telemetry::counters::Counts;
pub use telemetry::request_metrics::{Durations, RequestCounts};
pub use telemetry::stats::{RouteStats, StatsReader, StatsSnapshot};
