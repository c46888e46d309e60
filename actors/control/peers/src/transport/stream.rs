//! The two directions of a stream's connection, which are the same at both ends.
//!
//! After the caller's header frame, each side sends [`Frame::Item`]s and then one [`Frame::Answer`],
//! which closes its direction. TCP controls the flow. A direction that lacks its last frame was cut.

use futures_util::stream::{BoxStream, StreamExt, unfold};
use futures_util::{FutureExt, Stream};
use jaco_wire::peer::{Frame, Outcome};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;

use crate::transport::call_error::{CallError, CallResult, PAYLOAD_MAX};
use crate::transport::frames::{ConnectionError, FrameReader, FrameWriter};

/// Received items that wait for the reader. Further items stay in the socket.
const QUEUED_ITEMS: usize = 8;

/// One direction of a stream. It is complete only if it ends without an error.
pub type ByteStream = BoxStream<'static, CallResult>;

/// Passes received items to a reader; `None` marks the complete end.
pub(super) type ItemSender = mpsc::Sender<Option<CallResult>>;

/// Creates the queue of one direction. Its reader gets an error if the sender is dropped early.
pub(super) fn queue() -> (ItemSender, impl Stream<Item = CallResult>) {
    let (sender, receiver) = mpsc::channel(QUEUED_ITEMS);
    let items = unfold(Some(receiver), |receiver| async move {
        let mut receiver = receiver?;
        let item: CallResult = receiver.recv().await.unwrap_or(Some(Err(CallError::Closed)))?;
        let rest = item.is_ok().then_some(receiver);
        Some((item, rest))
    });
    (sender, items.fuse())
}

/// Sends the items up to their end or first error.
pub(super) async fn send<W: AsyncWrite + Unpin>(
    writer: &mut FrameWriter<W>,
    mut items: ByteStream,
) -> Result<(), ConnectionError> {
    let mut is_open = true;
    while is_open {
        let first = to_frame(items.next().await, &mut is_open);
        let ready = || {
            if is_open { Some(to_frame(items.next().now_or_never()?, &mut is_open)) } else { None }
        };
        writer.write_with(first, ready).await?;
    }
    Ok(())
}

fn to_frame(item: Option<CallResult>, is_open: &mut bool) -> Frame {
    let outcome = match item {
        Some(Ok(payload)) if payload.len() <= PAYLOAD_MAX => return Frame::Item { id: 0, payload },
        Some(Ok(_)) => Outcome::Refused("an item is too large".into()),
        Some(Err(error)) => error.into(),
        None => Outcome::Done(Vec::new()),
    };
    *is_open = false;
    Frame::Answer { id: 0, outcome }
}

/// Receives items until the peer closes its direction. Discards them if the reader is gone.
pub(super) async fn receive<R: AsyncRead + Unpin>(
    reader: &mut FrameReader<R>,
    items: &ItemSender,
) -> Result<(), ConnectionError> {
    loop {
        match reader.next().await? {
            Frame::Item { payload, .. } => _ = items.send(Some(Ok(payload))).await,
            Frame::Answer { outcome, .. } => {
                let _ = items.send(CallError::check(outcome).err().map(Err)).await;
                return Ok(());
            }
            _ => return Err(ConnectionError::UnexpectedFrame("expected an item")),
        }
    }
}
