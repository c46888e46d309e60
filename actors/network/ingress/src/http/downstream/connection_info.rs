//! Addresses and TLS parameters of an established downstream connection.

use super::connection_state::ConnectionState;
use super::sys;
use crate::http::config::Config;
use crate::http::headers::ForwardingCache;
use jaco_ingress_core::ConnectionAddrs;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::os::fd::RawFd;
use std::sync::Arc;
use std::time::Duration;

/// Properties of a downstream connection, shared by all its requests.
#[derive(Debug)]
pub(crate) struct ConnectionInfo {
    pub(crate) client: SocketAddr,
    pub(crate) local: SocketAddr,
    /// The server name (SNI) of the TLS handshake; `None` without TLS, and when none was sent.
    pub(crate) name: Option<String>,
    /// The domain of the default certificate, for a TLS client that sent no server name.
    pub(super) default_domain: Option<Box<str>>,
    /// `None` without TLS.
    pub(crate) tls: Option<TlsInfo>,
    /// True if a trusted proxy or a PROXY protocol balancer opened the connection.
    pub(super) is_proxy: bool,
    /// The socket of an HTTP/1 connection, which outlives the wait for each of its responses.
    pub(super) http1_socket: Option<RawFd>,
    pub(crate) state: Arc<ConnectionState>,
    /// Forwarding headers of the last request.
    pub(crate) forwarding_cache: RefCell<Option<ForwardingCache>>,
}

impl ConnectionInfo {
    pub(super) fn new(
        addrs: ConnectionAddrs,
        is_proxy: bool,
        state: Arc<ConnectionState>,
    ) -> ConnectionInfo {
        ConnectionInfo {
            client: addrs.client,
            local: addrs.local,
            name: None,
            default_domain: None,
            tls: None,
            is_proxy,
            http1_socket: None,
            state,
            forwarding_cache: RefCell::default(),
        }
    }

    /// The name that the connection's certificate was chosen by; `None` without TLS.
    pub(crate) fn certificate_name(&self) -> Option<&str> {
        self.name.as_deref().or(self.default_domain.as_deref())
    }

    /// Returns true if an HTTP/1 client has closed its side. hyper ends the request in that case, but
    /// does not notice it behind an unread body.
    pub(crate) fn has_client_closed(&self) -> bool {
        self.http1_socket.is_some_and(sys::has_peer_closed)
    }

    /// Longest time between two requests.
    pub(crate) fn idle_timeout(&self, config: &Config) -> Duration {
        if self.is_proxy { config.proxy_idle_timeout } else { config.idle_timeout }
    }
}

/// Negotiated TLS parameters, for the access log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TlsInfo {
    pub(crate) version: &'static str,
    pub(crate) suite: Option<&'static str>,
}

impl TlsInfo {
    pub(super) fn of(session: &rustls::ServerConnection) -> TlsInfo {
        let version = match session.protocol_version() {
            Some(rustls::ProtocolVersion::TLSv1_3) => "1.3",
            _ => "1.2",
        };
        let suite = session.negotiated_cipher_suite();
        TlsInfo { version, suite: suite.and_then(|suite| suite.suite().as_str()) }
    }
}
