//! Consumes streaming responses until the server ends them or the user presses Ctrl-C.

use super::client::{Call, Client};
use super::{Failure, Outcome};
use jaco_model::ErrorCode;
use serde::de::DeserializeOwned;

/// Calls `take` for every item of the stream. Ctrl-C yields the exit code of `canceled`.
pub(crate) fn for_each_item<T: DeserializeOwned>(
    client: &Client,
    call: &Call,
    mut take: impl FnMut(T),
) -> Outcome {
    let read = async {
        let mut lines = client.lines(call).await?;
        while let Some(item) = lines.next::<T>().await? {
            take(item);
        }
        Ok(0)
    };
    client.block_on(async {
        tokio::select! {
            end = read => end,
            () = client.interrupted() => Err(Failure::Silent(ErrorCode::Canceled.exit_code())),
        }
    })
}
