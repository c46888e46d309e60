//! Calls on behalf of a browser, whose replies are passed on without decoding.

use super::exchange::{Call, Response};
use super::pool::Lease;
use super::{Client, RETRIES_WITHOUT_LEADER};
use crate::Failure;
use jaco_endpoints::Request;
use jaco_endpoints::reply::NDJSON;
use std::io;

/// The body of a success. Dropping it before its end closes the connection, which ends the request.
pub(crate) struct Relayed<'a> {
    pub(crate) is_stream: bool,
    lease: Lease<'a>,
}

impl Client {
    /// Prepares for a long time without a user at the terminal: `ssh` asks no more questions, and a
    /// login that fails is an error and no reason to wait for another connection.
    pub(crate) fn leave_unattended(&self) {
        self.session.pool.is_unattended.set(true);
    }

    /// Sends a read. It is retried only until a server without a leader has been left for the next.
    pub(crate) async fn relay(&self, request: Request) -> Result<Relayed<'_>, Failure> {
        let Response { mut lease, .. } =
            self.send(&Call::new(request, true)?, RETRIES_WITHOUT_LEADER).await?;
        let is_stream = lease.responses.media_type == NDJSON;
        if is_stream {
            // A stream may last for days, and must not keep other requests waiting.
            lease.exempt_from_limit();
        }
        Ok(Relayed { is_stream, lease })
    }
}

impl Relayed<'_> {
    /// Appends the next part to `body`. Returns false at the end.
    pub(crate) async fn part(&mut self, body: &mut Vec<u8>) -> io::Result<bool> {
        self.lease.responses.part(body).await
    }
}
