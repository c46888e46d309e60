//! The client's side of a session with a container: frames in both directions.

use super::exchange::{Call, Exchange, Response};
use super::pool::{Connection, Lease};
use super::{Client, RETRIES, undecodable};
use crate::Failure;
use jaco_endpoints::frame::{Control, Decoder, Frame};
use jaco_endpoints::{Endpoint, Opened, reply};
use jaco_link::{next_or_ping, unless_silent};
use std::future::pending;
use std::io;
use std::time::Duration;
use tokio::sync::mpsc::Receiver;

/// The silence after which the daemon counts as lost.
const SILENCE_MAX: Duration = Duration::from_secs(20);

/// A session that is admitted. Dropping it ends all that it does in the container.
pub(crate) struct Duplex<'a> {
    pub(crate) opened: Opened,
    lease: Lease<'a>,
    exchange: Exchange<'a>,
}

impl Client {
    /// Opens a session. Nothing happens in the container before [`Duplex::run`].
    pub(crate) async fn duplex(
        &self,
        call: impl Endpoint<Reply = reply::Session>,
    ) -> Result<Duplex<'_>, Failure> {
        let Response { lease, .. } = self.send(&Call::new(call.encode(), true)?, RETRIES).await?;
        let opened: Opened =
            serde_json::from_str(&lease.responses.description).map_err(undecodable)?;
        if let Some(copy) = &opened.copy {
            crate::eprint_line(&format!("Reading {copy}"));
        }
        if let Some(warning) = &opened.warning {
            crate::eprint_line(&format!("warning: {warning}"));
        }
        self.session.pool.allow_another();
        let exchange = self.session.exchange(lease.server, self.limit);
        Ok(Duplex { opened, lease, exchange })
    }
}

impl Duplex<'_> {
    /// Sends `input` and passes the node's frames to `output`, up to the exit code. The end of
    /// `input` means nothing to the node: data is whole only with [`Control::End`].
    pub(crate) async fn run(
        mut self,
        mut input: Receiver<Frame>,
        mut output: impl AsyncFnMut(Frame) -> Result<(), Failure>,
    ) -> Result<u8, Failure> {
        let exchange = self.exchange;
        let Connection { requests, responses, .. } = &mut *self.lease;
        let send = async {
            let mut frame = Control::Ping.into();
            while requests.write_frame(&frame).await.is_ok() {
                frame = match next_or_ping(&mut input).await {
                    Some(frame) => frame,
                    None => {
                        tokio::time::sleep(Duration::from_secs(2)).await;
                        Control::Ping.into()
                    }
                };
            }
            // The reader reports a broken connection, or the frame that explains it.
            pending().await
        };
        let receive = async {
            let mut decoder = Decoder::default();
            loop {
                while let Some(frame) = decoder.frame()? {
                    match frame {
                        Frame::Control(Control::Exit { code }) => return Ok(code),
                        Frame::Control(Control::Failed { error }) => return Err(error.into()),
                        Frame::Control(Control::Ping | Control::Unknown) => {}
                        frame => output(frame).await?,
                    }
                }
                let error = match unless_silent(SILENCE_MAX, responses.part(decoder.buffer())).await
                {
                    Some(Ok(true)) => continue,
                    Some(Ok(false)) => io::Error::other("it ended the session early"),
                    Some(Err(error)) => error,
                    None => io::Error::other("it has stopped answering"),
                };
                return Err(exchange.lost(&error).into());
            }
        };
        tokio::select! {
            ended = receive => ended,
            never = send => never,
        }
    }
}
