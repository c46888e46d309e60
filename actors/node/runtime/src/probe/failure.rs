//! [`Failure`]: words a failed network probe for users.

use crate::error::last_512;
use jaco_runtime_core::EngineFault;
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

/// A slow engine delays the result of a probe by this much at most.
const LIST_WITHIN: Duration = Duration::from_secs(1);

const NAMED_LISTENERS_MAX: usize = 6;

/// The reason why a probe has not passed.
#[derive(Debug)]
pub(crate) struct Failure {
    reason: String,
    refused_port: Option<u16>,
}

impl Failure {
    pub(super) fn new(reason: String) -> Failure {
        Failure { reason, refused_port: None }
    }

    pub(super) fn of_connection(address: &str, port: u16, error: &io::Error) -> Failure {
        Failure {
            reason: format!("connect to {address}:{port}: {error}"),
            refused_port: (error.kind() == io::ErrorKind::ConnectionRefused).then_some(port),
        }
    }

    /// Returns the message. Awaits and names `listeners` only if the connection was refused.
    pub(crate) async fn explain(
        self,
        listeners: impl Future<Output = Result<BTreeSet<SocketAddr>, EngineFault>>,
    ) -> String {
        if let Some(port) = self.refused_port
            && let Ok(Ok(listeners)) = tokio::time::timeout(LIST_WITHIN, listeners).await
        {
            let places = describe(listeners, port);
            return last_512(&format!("{}; the program listens on {places}", self.reason));
        }
        last_512(&self.reason)
    }
}

/// Names the first listeners, beginning with those on the refused port.
fn describe(listeners: BTreeSet<SocketAddr>, port: u16) -> String {
    let mut listeners = Vec::from_iter(listeners);
    listeners.sort_by_key(|listener| listener.port() != port);
    listeners.truncate(NAMED_LISTENERS_MAX);
    let names = Vec::from_iter(listeners.iter().map(SocketAddr::to_string)).join(", ");
    let wanted = SocketAddr::from(([0, 0, 0, 0], port));
    match listeners.first() {
        None => "no TCP port".to_owned(),
        Some(first) if first.port() == port && *first != wanted => {
            format!("{names}; have it listen on {wanted}")
        }
        Some(_) => names,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use io::ErrorKind::{ConnectionRefused, TimedOut};

    #[tokio::test]
    async fn a_refused_probe_names_the_listeners() {
        for (kind, listeners, end) in [
            (ConnectionRefused, "127.0.0.1:80", "on 127.0.0.1:80; have it listen on 0.0.0.0:80"),
            (ConnectionRefused, "[::]:9 [::1]:80", ":80, [::]:9; have it listen on 0.0.0.0:80"),
            (ConnectionRefused, "0.0.0.0:3000", "the program listens on 0.0.0.0:3000"),
            (ConnectionRefused, "", "the program listens on no TCP port"),
            (TimedOut, "127.0.0.1:80", "timed out"),
        ] {
            let listeners: BTreeSet<SocketAddr> =
                listeners.split_whitespace().map(|text| text.parse().unwrap()).collect();
            let failure = Failure::of_connection("192.0.2.1", 80, &kind.into());
            let message = failure.explain(std::future::ready(Ok(listeners))).await;
            assert!(message.ends_with(end), "{message}");
        }
    }
}
