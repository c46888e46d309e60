//! Serves the connection of one stream.

use jaco_kit::task;
use std::sync::Arc;

use futures_util::StreamExt;
use jaco_wire::peer::{Frame, Method, Request};

use crate::transport::call_error::CallError;
use crate::transport::dial::Connection;
use crate::transport::frames::ConnectionError;
use crate::transport::shared::Shared;
use crate::transport::stream;

/// Runs the stream on the thread for its method until the caller closes the connection.
pub(super) async fn serve(
    shared: &Arc<Shared>,
    mut connection: Connection,
) -> Result<(), ConnectionError> {
    let header = connection.reader.next_within(shared.config.limits.handshake_timeout).await?;
    let Frame::OpenStream(request) = header else {
        return Err(ConnectionError::UnexpectedFrame("expected the header of a stream"));
    };
    let method = Method::from_number(request.method);
    let own_runtime = method.and_then(|method| shared.handler.stream_runtime(method));
    let runtime = own_runtime.as_ref().unwrap_or(&shared.stream_runtime);
    let running = run(shared.clone(), connection, request);
    let task = runtime.spawn(task::awaited("incoming-stream", running));
    let _abort = task::AbortOnDrop::of(&task);
    task.await.unwrap_or(Err(ConnectionError::Closed))
}

async fn run(
    shared: Arc<Shared>,
    connection: Connection,
    request: Request,
) -> Result<(), ConnectionError> {
    let Connection { mut reader, mut writer, id } =
        connection.for_stream().map_err(ConnectionError::Io)?;
    let (sender, input) = stream::queue();
    let output = match Method::from_number(request.method) {
        Some(method) => shared.handler.stream(id.node_id, method, request.payload, input.boxed()),
        None => CallError::UnknownMethod.into_stream(),
    };
    let until_closed = async {
        stream::receive(&mut reader, &sender).await?;
        // Reading on detects a caller that leaves while the handler has nothing to send.
        reader.next().await?;
        Err::<(), _>(ConnectionError::UnexpectedFrame("a frame after the end"))
    };
    tokio::try_join!(stream::send(&mut writer, output), until_closed).map(drop)
}
