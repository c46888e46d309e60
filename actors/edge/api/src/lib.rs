//! The HTTP API: decode, command or query, encode.
//!
//! Handlers read the replicated state or propose a command. They reach the rest of the daemon only
//! through [`Cluster`] and its [`Backend`], so their tests need neither raft nor Docker. The API
//! listens on a unix socket, whose callers count as local administrators, and on a TLS port, whose
//! callers need a token.
//!
//! The endpoints are declared in `jaco_endpoints`. `server/` takes a request to its handler. Each
//! other folder has the handlers of one topic, in one file per resource.

#![forbid(unsafe_code)]

mod access;
mod cluster;
mod data;
mod deploy;
mod follow;
mod jobs;
mod observe;
mod server;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod traffic;

pub use access::admission::Admission;
pub use access::caller::Caller;
pub use access::upload_ledger::UploadLedger;
pub use cluster::join_api::JoinService;
pub use follow::serve_follow_agent;
pub use jaco_api_core::standbys::sync::SyncReading;
pub use jaco_api_core::{SurveyQuery, VersionQuery};
pub use jaco_endpoints::ChannelResult;
pub use observe::dashboard::serve_dashboard;
pub use observe::survival::Surveys;
pub use server::backend::{
    Backend, BoxFuture, ByteStream, ChannelDigests, DataSizes, Membership, PeerReachability,
    StandbyReading,
};
pub use server::cluster_handle::{Cluster, NodeConfig};
pub use server::http_server::{Error, serve, serve_metrics};
pub use server::states::States;
pub use server::tls_server::serve_tls;
