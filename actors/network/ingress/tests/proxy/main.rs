//! The proxy on loopback, between real clients and real services.

#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

mod access_log;
mod admission;
mod browsers;
mod connection_limits;
mod expect_continue;
mod fallback;
mod forward_auth;
mod h2c;
mod health_checks;
mod http1;
mod http2_floods;
mod keepalive;
mod load_balancing;
mod oauth2_proxy;
mod path_guards;
mod proxy_protocol;
mod raw_targets;
mod reach;
mod refused_streams;
mod rejections;
mod request_holds;
mod retirement;
mod retry;
mod route_options;
mod route_watch;
mod shutdown;
mod slow_uploads;
mod smuggling;
mod stats;
mod support;
mod timeouts;
mod tls;
mod tls_resumption;
mod upstream;
mod upstream_pool;
mod virtual_time;
