//! The proxy on loopback, between real clients and real services.

#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

mod access;
mod admission;
mod balance;
mod crowd;
mod expect;
mod fallback;
mod floods;
mod h2c;
mod health_checks;
mod http1;
mod keepalive;
mod meters;
mod options;
mod path_guards;
mod proxied;
mod raw_targets;
mod reach;
mod refusals;
mod refused;
mod resume;
mod retry;
mod reused;
mod slow_uploads;
mod smuggling;
mod stopping;
mod support;
mod tls;
mod upstream;
mod waiting;
