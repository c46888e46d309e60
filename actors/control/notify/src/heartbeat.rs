//! Calls the URL of the heartbeat, with a GET and its query string unchanged. Healthchecks takes
//! several methods, but Uptime Kuma 1 takes only that one.

use crate::deliver::contain;
use crate::hook::Call;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use jaco_config::Endpoint;
use jaco_kit::task;
use std::time::Duration;
use tokio::time::timeout;

/// The beginnings of the bodies with which monitors ignore a call although their status is 200.
const REFUSALS: [(&str, &str); 3] = [
    ("OK (not found)", "the monitor has no check with this URL"),
    ("OK (rate limited)", "the monitor has ignored the call, because it gets too many"),
    (r#"{"ok":false"#, "the monitor has refused the call; it may be paused or deleted"),
];
/// A body that is longer, in bytes, or slower is no refusal.
const BODY_MAX: usize = 1_024;
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

/// Makes one call, and logs a failure. A setting that could not be opened counts as one.
///
/// # Errors
/// Returns one line for the user, without the URL or any credential.
pub async fn call_heartbeat(endpoint: Result<Endpoint, String>) -> Result<(), String> {
    let result = contain(async {
        let endpoint = endpoint?;
        let body = task::blocking(move || Call::get(&endpoint)).await?.send().await?;
        refusal(body).await.map_or(Ok(()), |reason| Err(reason.to_owned()))
    })
    .await;
    if let Err(error) = &result {
        tracing::warn!(error, "cannot call the heartbeat's URL");
    }
    result
}

/// Does what a call does before it connects. It blocks.
///
/// # Errors
/// Fails if the URL or a file has the wrong content.
pub fn check_heartbeat(endpoint: &Endpoint) -> Result<(), String> {
    Call::get(endpoint).map(drop)
}

async fn refusal(body: Incoming) -> Option<&'static str> {
    let collected = timeout(BODY_TIMEOUT, Limited::new(body, BODY_MAX).collect()).await;
    let bytes = collected.ok()?.ok()?.to_bytes();
    let (_, reason) = REFUSALS.iter().find(|(start, _)| bytes.starts_with(start.as_bytes()))?;
    Some(reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_config::HookUrl;
    use jaco_model::spec::SecretText;
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    const TARGET: &str = "/api/push/hush?status=up&msg=OK&ping=";

    fn endpoint(url: &str) -> Endpoint {
        Endpoint { url: HookUrl::Inline(SecretText::new(url)), headers_file: None, ca_file: None }
    }

    /// Calls a server that gives this reply. Returns the request's first line and the outcome.
    async fn call_with_reply(status: &str, body: &str) -> (String, Result<(), String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}{TARGET}", listener.local_addr().unwrap());
        let length = body.len();
        let reply = format!(
            "HTTP/1.1 {status}\r\nlocation: {url}\r\ncontent-length: {length}\r\n\r\n{body}"
        );
        let server = task::blocking(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let mut head = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
            stream.write_all(reply.as_bytes()).unwrap();
            head.remove(0)
        });
        tokio::join!(server, call_heartbeat(Ok(endpoint(&url))))
    }

    #[tokio::test]
    async fn each_reply_of_a_monitor_to_a_heartbeat_is_understood_and_not_quoted() {
        let page = "hush ".repeat(BODY_MAX);
        let gone = r#"{"ok":false,"msg":"Monitor hush not found or not active."}"#;
        for (status, body, cause) in [
            ("200 OK", "OK", None),
            ("200 OK", r#"{"ok":true}"#, None),
            ("201 Created", "Created", None),
            ("200 OK", page.as_str(), None),
            ("200 OK", "OK (not found)", Some("has no check")),
            ("200 OK", "OK (rate limited)", Some("too many")),
            ("200 OK", gone, Some("paused or deleted")),
            ("404 hush", gone, Some("404 Not Found; check the URL")),
            ("302 Found", "", Some("redirects are not followed")),
            ("502 Bad Gateway", page.as_str(), Some("502")),
        ] {
            let (request, result) = call_with_reply(status, body).await;
            assert_eq!(request, format!("GET {TARGET} HTTP/1.1"));
            assert_eq!(result.is_err(), cause.is_some(), "{status}: {result:?}");
            let error = result.err().unwrap_or_default();
            assert!(
                error.contains(cause.unwrap_or_default()) && !error.contains("hush"),
                "{error}"
            );
        }
    }

    #[test]
    fn a_heartbeat_without_a_host_or_with_a_wrong_port_is_refused() {
        for url in ["http://:80/hush", "http://a:99999/hush", "http://a:hush", "hush"] {
            assert!(!check_heartbeat(&endpoint(url)).unwrap_err().contains("hush"), "{url}");
        }
        for url in ["http://a", "http://a:/b", "http://a:3001/b", "http://[::1]/b"] {
            assert_eq!(check_heartbeat(&endpoint(url)), Ok(()), "{url}");
        }
    }
}
