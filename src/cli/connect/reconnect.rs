//! Keeps a followed stream open through lost daemons, on any server of the context.

use crate::connect::client::{Client, Line, Lines};
use crate::output::eprint_line;
use crate::time::now;
use crate::wait::{Pace, Waiter, passing};
use crate::{Failure, Globals};
use jaco_endpoints::Endpoint;
use jaco_endpoints::reply::Streamed;
use jaco_model::{ErrorCode, Fault, WallMs};
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// A daemon sends a line every 2 s. A longer `--request-timeout` raises this limit.
const SILENCE_MAX: Duration = Duration::from_secs(10);

const PACE: Pace = Pace::every_ms(500);

/// A daemon without a leader reports that sooner, so an older connection has had one.
const HAD_LEADER_AFTER: Duration = Duration::from_secs(30);

/// The connections of one stream.
pub(crate) struct Reconnector<'a> {
    client: &'a Client,
    /// The name of the stream in messages, such as `logs`.
    subject: &'static str,
    silence: Duration,
    /// The number of other servers that may have a leader.
    untried: usize,
    opened_at: Instant,
}

impl<'a> Reconnector<'a> {
    pub(crate) fn new(globals: &Globals, client: &'a Client, subject: &'static str) -> Self {
        let silence = globals.request_timeout.max(SILENCE_MAX);
        let untried = client.server_count() - 1;
        Reconnector { client, subject, silence, untried, opened_at: Instant::now() }
    }

    /// Returns the next line. Silence and the end of the connection are errors.
    pub(crate) async fn next<T: DeserializeOwned>(
        &self,
        lines: &mut Lines<'_, T>,
    ) -> Result<T, Failure> {
        let server = self.client.server();
        let message = match timeout(self.silence, lines.next()).await {
            Ok(line) => match line? {
                Some(line) => return Ok(line),
                None => format!("{server} has ended the stream"),
            },
            Err(_) => {
                self.client.prefer_next_server();
                format!("{server} has sent nothing for {} s", self.silence.as_secs())
            }
        };
        Err(Fault::new(ErrorCode::Unreachable, message).into())
    }

    /// Turns from a server without a leader to the next one. Returns false if all have been tried.
    pub(crate) fn try_another_server(&mut self) -> bool {
        if self.opened_at.elapsed() > HAD_LEADER_AFTER {
            self.untried = self.client.server_count() - 1;
        }
        let has_another = self.untried > 0;
        if has_another {
            self.untried -= 1;
            self.client.prefer_next_server();
        } else {
            self.untried = self.client.server_count() - 1;
        }
        has_another
    }

    /// Opens the stream again after `cause` has broken it, unless that cause is final.
    pub(crate) async fn reopen<E: Endpoint<Reply: Streamed> + Clone>(
        &mut self,
        cause: Failure,
        call: E,
    ) -> Result<Lines<'a, Line<E>>, Failure> {
        let Reconnector { client, subject, .. } = *self;
        let Some(Fault { message, .. }) = passing(&cause) else { return Err(cause) };
        warn(&format!("{subject} interrupted at {}: {message}; reconnecting", WallMs(now())));
        let mut waiter = Waiter::without_deadline(PACE);
        loop {
            waiter.pause().await;
            match client.lines(call.clone()).await {
                Ok(lines) => {
                    self.opened_at = Instant::now();
                    let at = WallMs(now());
                    let server = client.server();
                    warn(&format!("{subject} resumed at {at} through {server}"));
                    return Ok(lines);
                }
                Err(failure) => waiter.outlast(failure)?,
            }
        }
    }
}

/// Warns also with `--quiet`, because the output would look complete without it.
pub(crate) fn warn(message: &str) {
    eprint_line(&format!("warning: {message}"));
}
