//! Routing and load balancing decisions of the ingress, without I/O.
//!
//! [`IngressCore`] derives a [`Table`] of domains, routes, ports and endpoints from the replicated
//! state. `jaco-proxy` passes its [`Effect`]s to the proxy process. There, `jaco-ingress` uses the
//! table and the functions in [`request`] for each request.

#![forbid(unsafe_code)]

pub mod request;
pub mod route_watch;

mod build_table;
mod cluster_clients;
mod core;
mod custom_certificates;
mod dashboard;
mod effect;
mod endpoints;
mod fallback;
mod http2;
mod input;
mod listeners;
mod name_index;
mod port_balancer;
mod proxy_protocol;
mod readiness;
mod request_holds;
mod routes;
mod table;
mod table_delta;
mod udp_sessions;
mod websocket;

pub use crate::core::IngressCore;
pub use cluster_clients::ClusterClients;
pub use custom_certificates::{CustomCertificates, split_pem};
pub use effect::Effect;
pub use http2::flood::{Flood, FloodGuard};
pub use http2::parser_rejections::ParserRejection;
pub use http2::path_escaper::PathEscaper;
pub use input::Input;
pub use listeners::{ListenError, ListenKey, ListenKind, Settings};
pub use name_index::{NameIndex, Named};
pub use port_balancer::{choose as choose_for_port, idle_timeout};
pub use proxy_protocol::{ConnectionAddrs, InvalidProxyHeader, ProxyHeader, read_proxy_header};
pub use readiness::{Dialed, Readiness};
pub use request_holds::RequestHolds;
pub use routes::HostRoutes;
pub use table::{
    Endpoint, PortTarget, Route, RouteConfig, ServedCertificate, Service, Table, TableOrigin,
    VirtualHost,
};
pub use table_delta::TableDelta;
pub use udp_sessions::{SessionGroup, SessionKey, UdpSessions};
pub use websocket::{WebSocketScanner, going_away};
