//! The rules of RFC 9113 and 7541 for servers, case by case.

use super::cases::{Begin, Case, Expected, all};
use super::wire::{
    ACK, Frame, GOAWAY, HEADERS, PING, PREFACE, RST_STREAM, RawClient, SETTINGS, frame, serve,
    status,
};
use crate::servers::echo;
use crate::support::Proxy;

const MARK: &[u8] = b"whatsup?";

async fn check(proxy: &Proxy, root: &[u8], case: &Case) -> Result<(), String> {
    let mut wire = match case.begin {
        Begin::Whole => RawClient::begun(proxy.https, root, &[]).await,
        Begin::Preface => {
            let mut wire = RawClient::silent(proxy.https, root).await;
            wire.send(PREFACE).await;
            wire
        }
        Begin::Nothing => RawClient::silent(proxy.https, root).await,
    };
    // The proxy may close before everything is sent.
    let _ = wire.send(&case.bytes).await;
    if !matches!(case.wanted, Expected::Stream(..) | Expected::Response(..)) {
        let _ = wire.send(&frame(PING, 0, 0, MARK)).await;
    }
    let mut seen_frames = Vec::new();
    while let Some(got) = wire.next().await {
        if let Some(verdict) = evaluate(case, &got) {
            return verdict.map_err(|why| format!("{why}; before it: {seen_frames:?}"));
        }
        seen_frames.push((got.kind, got.stream));
    }
    match case.wanted {
        Expected::Connection(_) | Expected::Stream(..) => Ok(()),
        _ => Err(format!("it ended after {seen_frames:?}")),
    }
}

/// Returns the result of the case if this frame decides it.
fn evaluate(case: &Case, got: &Frame) -> Option<Result<(), String>> {
    let is_pong = got.kind == PING && got.flags & ACK != 0 && got.payload == MARK;
    match (&case.wanted, got.kind) {
        (Expected::Connection(codes) | Expected::Stream(_, codes), GOAWAY) => {
            let code = got.code();
            Some(if codes.contains(&code) { Ok(()) } else { Err(format!("GOAWAY {code}")) })
        }
        (Expected::Stream(stream, codes), RST_STREAM) if got.stream == *stream => {
            let code = got.code();
            Some(if codes.contains(&code) { Ok(()) } else { Err(format!("RST_STREAM {code}")) })
        }
        (Expected::Stream(stream, _), HEADERS) if got.stream == *stream => match status(got) {
            // A server may respond to a malformed request (RFC 9113, 8.1.1).
            Some(400..=499) => Some(Ok(())),
            status => Some(Err(format!("answered {status:?}"))),
        },
        (Expected::Response(stream, wanted), HEADERS) if got.stream == *stream => {
            let status = status(got);
            let is_right = status == Some(*wanted);
            Some(if is_right { Ok(()) } else { Err(format!("answered {status:?}")) })
        }
        (Expected::Response(stream, _), RST_STREAM) if got.stream == *stream => {
            Some(Err(format!("RST_STREAM {}", got.code())))
        }
        (Expected::Alive | Expected::Response(..), GOAWAY) => {
            Some(Err(format!("GOAWAY {}", got.code())))
        }
        (Expected::Alive, PING) if is_pong => Some(Ok(())),
        (Expected::Connection(_), PING) if is_pong => {
            Some(Err("nothing was found wrong".to_owned()))
        }
        (Expected::Settled, SETTINGS) if got.flags & ACK != 0 => Some(Ok(())),
        _ => None,
    }
}

#[tokio::test]
async fn the_server_conforms_to_the_rfcs() {
    let proxy = Proxy::start(|_| {});
    let root = serve(&proxy, echo().await.port(), |_| {});
    let cases = all();
    let mut wrong = Vec::new();
    for case in &cases {
        if let Err(why) = check(&proxy, &root, case).await {
            wrong.push(format!("{} {}: wanted {:?}: {why}", case.section, case.name, case.wanted));
        }
    }
    eprintln!("{} cases", cases.len());
    assert!(wrong.is_empty(), "{} of {}:\n{}", wrong.len(), cases.len(), wrong.join("\n"));
}
