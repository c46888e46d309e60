//! The endpoints of the HTTP API, declared once for the server and its clients.
//!
//! Each row of `table` is a type that implements [`Endpoint`]. A client sends a value of that type,
//! and the server's handler receives it. The routes, the access rules and the OpenAPI document come
//! from the same rows. This crate does no I/O; bodies and replies are in [`view`].

#![forbid(unsafe_code)]

mod access;
mod bearer;
mod changes;
pub mod client_user;
mod copy;
mod endpoint;
mod events;
pub mod follow_agent;
pub mod frame;
mod log_context;
mod logs;
mod notify;
mod query;
pub mod reply;
mod request;
mod route;
mod session;
mod stats;
mod table;
mod usage;
pub mod view;

pub use access::{Access, Subject};
pub use bearer::BearerToken;
pub use changes::{ChangeKind, ChangesQuery, FieldChange};
pub use copy::{CopyRequest, CopySource, CopyTarget, PathKind, names_directory, no_such_directory};
pub use endpoint::{Endpoint, Visit};
pub use events::{EventKind, EventPage, EventView, EventsQuery};
pub use log_context::{ContextWindow, LineContext};
pub use logs::{
    HistoryLine, HistoryPosition, LogCursor, LogEvent, LogHistory, LogPosition, LogPositions,
    LogsRequest,
};
pub use notify::{ChannelKind, ChannelResult, ChannelTestRequest, ChannelTestView};
pub use query::*;
pub use request::{Body, Chunk, Chunks, Request, bad_request, invalid_field, not_found};
pub use route::{Method, Route};
pub use session::{AttachQuery, AttachRequest, ExecRequest, ForwardRequest, Opened, SessionQuery};
pub use stats::{ReplicaStats, StatsQuery, StatsView, Usage};
pub use table::*;
pub use usage::{
    NodeUsage, RouteSummary, RouteUsage, ServiceUsage, UsageKind, UsageQuery, UsageView,
};

/// The OpenAPI document. A test generates it, so the binary needs no code for schemas.
pub const OPENAPI: &str = include_str!("../openapi.json");

/// The path on the join port that admits a node. Its messages are private to the daemons.
pub const ADMIT_PATH: &str = "/v1/cluster/admit";

/// The path on the join port that reports whether a node is still a member.
pub const STANDING_PATH: &str = "/v1/cluster/standing";

/// The path on the join port that reports the rescues and restores of a member's cluster.
pub const LINEAGE_PATH: &str = "/v1/cluster/lineage";
