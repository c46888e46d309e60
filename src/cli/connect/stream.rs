//! Follows a stream that has no position to resume at, so that each connection begins it anew.

use crate::connect::client::{Client, Line};
use crate::connect::reconnect::Reconnector;
use crate::{Globals, Outcome};
use jaco_endpoints::Endpoint;
use jaco_endpoints::reply::Streamed;
use jaco_model::{ErrorCode, Fault};

/// Calls `take` with each item and the number of its connection, until an error is final.
pub(crate) async fn read_items<E: Endpoint<Reply: Streamed> + Clone>(
    globals: &Globals,
    client: &Client,
    subject: &'static str,
    call: E,
    mut take: impl FnMut(Line<E>, u64),
) -> Outcome {
    let mut lines = client.lines(call.clone()).await?;
    let mut reconnector = Reconnector::new(globals, client, subject);
    let mut connection = 0;
    loop {
        // These streams have no items while nothing changes, so that silence is no error.
        let cause = match lines.next().await {
            Ok(Some(item)) => {
                take(item, connection);
                continue;
            }
            Ok(None) => {
                let message = format!("{} has ended the stream", client.server());
                Fault::new(ErrorCode::Unreachable, message).into()
            }
            Err(failure) => failure,
        };
        drop(lines);
        lines = reconnector.reopen(cause, call.clone()).await?;
        connection += 1;
    }
}
