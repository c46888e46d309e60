//! The error that an engine sends in the place of a line, against a mock engine.

use crate::mock;
use futures_util::StreamExt;
use jaco_runtime::{LogError, LogItem, LogQuery};

/// A frame of standard output, and one of the engine's own errors.
const LOG: &str = "\x01\0\0\0\0\0\0\x211970-01-01T00:00:01.000000000Z a\n\
                   \x03\0\0\0\0\0\0\x1aError grabbing logs: torn\n";

#[tokio::test]
async fn the_lines_before_a_frame_with_an_error_are_kept() {
    let (engine, _, _directory) = mock::engine(|request| match request {
        "GET /v1.51/containers/web/json" => Some(r#"{"Config":{"Tty":false}}"#),
        "GET /v1.51/containers/web/logs" => Some(LOG),
        _ => None,
    })
    .await;
    let read: Vec<_> = engine.logs("web", LogQuery::default()).await.unwrap().collect().await;
    assert!(
        matches!(&read[..], [Ok(LogItem::Line(line)), Err(LogError::EndsEarly(_))] if line.line == "a"),
        "{read:?}"
    );
}
