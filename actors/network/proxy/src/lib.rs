//! The proxy process, which serves routes and published ports and outlives the daemon (ADR 0075).
//!
//! `process/` is that process: it runs the listeners of `jaco-ingress` and answers requests on a
//! unix socket. `control/` is the daemon's side, which performs the steps of `jaco-proxy-core`.

#![forbid(unsafe_code)]

mod client;
mod control;
mod error;
mod frame;
mod own_messages;
mod process;
mod settings;
mod sockets;

pub use client::Proxies;
pub use control::{
    DnsSetup, Event, Launch, ListenerStore, Overview, ProxyHandle, ServingProxy, stop_proxies,
};
pub use error::Error;
pub use jaco_proxy_core::{Pid, RetiredProxy, SocketKey, Stop};
pub use own_messages::{LogLevels, Stats};
pub use process::serve;
pub use settings::{Settings, Startup};
pub use sockets::{SocketMap, socket_key};

/// The argument of `jacod` that starts a proxy. The directory of the control sockets follows it.
pub const VERB: &str = "proxy";

/// The name of the abstract unix socket that a daemon holds while it runs a member.
pub const HOST_LOCK: &str = "jaco member";
