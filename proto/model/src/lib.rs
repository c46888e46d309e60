//! Ids, specs, commands, entities and error codes shared by every part of JACO.
//!
//! This crate defines data: desired state ([`spec`]), replicated records ([`entity`]), the commands
//! that change them ([`command`]), change notifications ([`event`]), a few views ([`view`]) and
//! errors ([`error`]). It has no clock and does no I/O. All maps are ordered, because a value must
//! serialise to the same bytes on every member.

#![forbid(unsafe_code)]

pub mod access;
pub mod address_records;
pub mod byte_size;
pub mod catalog;
pub mod client_address;
pub mod command;
pub mod data;
pub mod database;
pub mod entity;
pub mod error;
pub mod event;
pub mod exit;
pub mod failed_check;
pub mod http_date;
pub mod id;
pub mod image;
pub mod indexed;
pub mod lease;
pub mod level;
pub mod load;
pub mod local_backup;
pub mod name;
pub mod new_code;
pub mod pem_bundle;
pub mod private_network;
pub mod prose;
pub mod request_hold;
pub mod retired_deployment;
pub mod spec;
pub mod suggest;
pub mod template;
pub mod time;
pub mod timetable;
pub mod trace;
pub mod undo;
pub mod view;
pub mod work;

pub use byte_size::ByteSize;
pub use error::{ErrorCode, Fault};
pub use id::{
    ClusterId, ContentId, DeploymentName, Generation, Identity, InstanceId, NodeId, NodeName,
    ReplicaId, RequestId, Revision, RunId, ServiceName, TokenId,
};
pub use time::{Millis, WallMs};
pub use trace::TraceContext;
