//! Consumes streaming responses until the server ends them or the user presses Ctrl-C.

use super::client::{Client, Line};
use super::{Failure, Outcome};
use jaco_endpoints::Endpoint;
use jaco_endpoints::reply::Streamed;
use jaco_model::ErrorCode;

/// Calls `take` for every item of the stream. Ctrl-C yields the exit code of `canceled`.
pub(crate) fn for_each_item<E: Endpoint<Reply: Streamed>>(
    client: &Client,
    call: E,
    take: impl FnMut(Line<E>),
) -> Outcome {
    let outcome = client.until_interrupted(read_items(client, call, take));
    outcome.unwrap_or(Err(Failure::Silent(ErrorCode::Canceled.exit_code())))
}

/// Like [`for_each_item`], for use inside [`Client::until_interrupted`].
pub(crate) async fn read_items<E: Endpoint<Reply: Streamed>>(
    client: &Client,
    call: E,
    mut take: impl FnMut(Line<E>),
) -> Outcome {
    let mut lines = client.lines(call).await?;
    while let Some(item) = lines.next().await? {
        take(item);
    }
    Ok(())
}
