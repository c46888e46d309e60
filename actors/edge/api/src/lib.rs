//! The HTTP API: decode, command or query, encode.
//!
//! Handlers read the replicated state or propose a command. They reach the rest of the daemon only
//! through [`Cluster`] and its [`Backend`], so their tests need neither raft nor Docker. The API
//! listens on a unix socket, whose callers count as local administrators, and on a TLS port, whose
//! callers need a token.
//!
//! The endpoints are declared in `jaco_endpoints`. `dispatch` takes a request to its handler, and
//! the handlers are in one file per resource. The types that they share are in `context`,
//! `request` and `response`.

#![forbid(unsafe_code)]

mod admission;
mod advice;
mod apply;
mod audit;
mod authenticate;
mod authorize;
mod backend;
mod caller;
mod certificate_cache;
mod certificates;
mod changes;
mod cluster;
mod cluster_handle;
mod content;
mod context;
mod custom_certificate;
mod dashboard;
mod delete;
mod deployments;
mod dispatch;
mod entry;
mod events;
mod files;
mod follows;
mod hangup;
mod health;
mod idempotency;
mod images;
mod ingress_routes;

mod join_api;
mod keys;
mod logs;
mod metrics;

mod moves;
mod networks;
mod nodes;
mod notify;
mod overview;

mod ports;
mod problems;
mod progress;
mod recovery;
mod registries;
mod rekey;
mod replicas;
mod request;
mod response;
mod rollback;
mod runs;
mod schedules;
mod secrets_configs;
mod server;
mod sessions;
mod settings;
mod standbys;
mod states;
mod stats;
mod status;
mod stop;
mod stream;
mod target;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod tls_connection;
mod tls_server;
mod tokens;
mod traces;
mod upload_ledger;
mod usage;
mod volume_backups;
mod volume_copies;
mod volumes;
mod wait;
mod why;
mod work;

pub use admission::Admission;
pub use backend::{
    Backend, BoxFuture, ByteStream, ChannelDigests, DataSizes, Membership, PeerReachability,
    StandbyReading,
};
pub use caller::Caller;
pub use cluster_handle::{Cluster, NodeConfig};
pub use dashboard::serve_dashboard;
pub use follows::serve_follow_agent;
pub use jaco_endpoints::ChannelResult;
pub use join_api::JoinService;
pub use server::{Error, serve, serve_metrics};
pub use states::States;
pub use tls_server::serve_tls;
pub use upload_ledger::UploadLedger;
