//! Routing and load balancing decisions of the ingress, without I/O.
//!
//! [`IngressCore`] derives a [`Table`] of domains, routes, ports and endpoints from the replicated
//! state. The driver, `jaco-ingress`, performs its [`Effect`]s and uses the table and the functions
//! in [`request`] for each request.

#![forbid(unsafe_code)]

pub mod acme;
pub mod request;

mod build;
mod core;
mod effect;
mod endpoints;
mod fallback;
mod flood;
mod frames;
mod hpack;
mod input;
mod listeners;
mod names;
mod parser_refusals;
mod path_escaper;
mod pem;
mod port;
mod proxy_protocol;
mod routes;
mod table;
mod websocket;

pub use crate::core::IngressCore;
pub use effect::Effect;
pub use flood::{Flood, FloodGuard};
pub use input::Input;
pub use listeners::{ListenKey, ListenKind, Settings, SocketFault};
pub use names::{Named, Names};
pub use parser_refusals::ParserRefusal;
pub use path_escaper::PathEscaper;
pub use pem::{OwnCertificates, split_pem};
pub use port::{choose as choose_for_port, idle_timeout};
pub use proxy_protocol::{NotProxied, ProxyEnds, ProxyHeader, read_proxy_header};
pub use routes::HostRoutes;
pub use table::{
    Endpoint, PortTarget, Route, ServedCertificate, Service, Site, Table, Terms, TicketSecret,
};
pub use websocket::{Messages, going_away};
