//! WebSocket (RFC 6455) on the wire: data passes only after the service accepts the upgrade, and
//! any other response is ordinary HTTP.

use crate::differential::exchange;
use crate::reference_parser::Message;
use crate::support::{Proxy, TIMEOUT, read_head, scripted, table};
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const ASK: &str = "GET /ws?x=1 HTTP/1.1\r\nHost: a.test\r\nUpgrade: websocket\r\n\
    Connection: keep-alive, Upgrade\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\
    Sec-WebSocket-Version: 13\r\nSec-WebSocket-Protocol: chat\r\n\
    Sec-WebSocket-Extensions: permessage-deflate\r\nOrigin: http://a.test\r\n\r\n";
const AGREED: &str = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\
    Connection: Upgrade\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\
    Sec-WebSocket-Protocol: chat\r\n\r\n";
/// Frames that must pass unchanged: a fragmented text with a ping in between, an empty frame, a
/// reserved opcode, reserved bits, and a close with a reason.
const FRAMES: &[u8] = b"\x01\x83\0\0\0\0abc\x89\x81\0\0\0\0p\x80\x82\0\0\0\0de\x82\x80\0\0\0\0\
    \x83\x80\0\0\0\0\xf1\x81\0\0\0\0z\r\n\r\nGET / HTTP/1.1\r\n\r\n\x88\x85\0\0\0\0\x03\xe9bye";
/// Long enough to notice unexpected bytes.
const MOMENT: Duration = Duration::from_millis(200);

async fn serve(proxy: &Proxy, port: u16) -> TcpStream {
    proxy.serve(table(&[Ipv4Addr::LOCALHOST], port, |_| {}));
    let stream = TcpStream::connect(proxy.http).await.unwrap();
    stream.set_nodelay(true).unwrap();
    stream
}

async fn exactly(stream: &mut TcpStream, wanted: &[u8]) {
    let mut got = vec![0; wanted.len()];
    let reading = stream.read_exact(&mut got);
    tokio::time::timeout(TIMEOUT, reading).await.expect("all bytes arrive").unwrap();
    assert_eq!(got, wanted);
}

async fn assert_no_data(stream: &mut TcpStream) {
    let mut byte = [0];
    let sent = tokio::time::timeout(MOMENT, stream.read(&mut byte)).await;
    assert!(sent.is_err(), "{sent:?} {byte:?}");
}

#[tokio::test]
async fn bytes_pass_only_after_the_service_agreed() {
    let proxy = Proxy::start(|_| {});
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        let head = read_head(&mut stream).await.to_lowercase();
        for field in [
            "get /ws?x=1 http/1.1\r\n",
            "\r\nupgrade: websocket\r\n",
            "\r\nconnection: upgrade\r\n",
            "\r\nsec-websocket-key: dghlihnhbxbszsbub25jzq==\r\n",
            "\r\nsec-websocket-version: 13\r\n",
            "\r\nsec-websocket-protocol: chat\r\n",
            "\r\nsec-websocket-extensions: permessage-deflate\r\n",
            "\r\norigin: http://a.test\r\n",
        ] {
            assert!(head.contains(field), "{field:?} in {head}");
        }
        assert_no_data(&mut stream).await;
        stream.write_all(AGREED.as_bytes()).await.unwrap();
        exactly(&mut stream, FRAMES).await;
        stream.write_all(FRAMES).await.unwrap();
        exactly(&mut stream, b"last").await;
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0, "the client's EOF reaches the service");
        stream.write_all(b"late").await.unwrap();
    })
    .await;
    let mut client = serve(&proxy, service.port()).await;
    // The client violates the RFC by sending frames before the response.
    client.write_all(&[ASK.as_bytes(), FRAMES].concat()).await.unwrap();
    let head = read_head(&mut client).await.to_lowercase();
    for field in [
        "http/1.1 101 ",
        "\r\nupgrade: websocket\r\n",
        "\r\nconnection: upgrade\r\n",
        "\r\nsec-websocket-accept: s3pplmbitxaq9kygzzhzrbk+xoo=\r\n",
        "\r\nsec-websocket-protocol: chat\r\n",
    ] {
        assert!(head.contains(field), "{field:?} in {head}");
    }
    exactly(&mut client, FRAMES).await;
    client.write_all(b"last").await.unwrap();
    client.shutdown().await.unwrap();
    exactly(&mut client, b"late").await;
    let end = tokio::time::timeout(TIMEOUT, client.read(&mut [0])).await;
    assert_eq!(end.expect("the stream ends").unwrap(), 0);
}

#[tokio::test]
async fn the_client_receives_nothing_before_the_upgrade_is_accepted() {
    let proxy = Proxy::start(|_| {});
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        read_head(&mut stream).await;
        tokio::time::sleep(2 * MOMENT).await;
        // Send the first message in the same write as the 101.
        let _ = stream.write_all(format!("{AGREED}\u{1}\u{2}hi").as_bytes()).await;
        let _ = stream.read(&mut [0]).await;
    })
    .await;
    let mut client = serve(&proxy, service.port()).await;
    client.write_all(ASK.as_bytes()).await.unwrap();
    assert_no_data(&mut client).await;
    assert!(read_head(&mut client).await.starts_with("HTTP/1.1 101 "));
    exactly(&mut client, b"\x01\x02hi").await;
}

/// If the service declines the upgrade, further bytes are parsed as HTTP, so frames are rejected.
#[tokio::test]
async fn a_declined_upgrade_continues_as_http() {
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        loop {
            let head = read_head(&mut stream).await;
            let Some(line) = head.lines().next() else { return };
            let status = if head.contains("websocket") { "426 Upgrade" } else { "200 OK" };
            let response =
                format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{line}", line.len());
            if stream.write_all(response.as_bytes()).await.is_err() {
                return;
            }
        }
    })
    .await;
    let proxy = Proxy::serving(table(&[Ipv4Addr::LOCALHOST], service.port(), |_| {}));
    let next = "GET /next HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n";
    let responses = exchange(proxy.http, format!("{ASK}{next}").as_bytes(), usize::MAX).await;
    let actual: Vec<_> =
        responses.all.iter().map(|response| (response.status(), response.text())).collect();
    let line = |path| format!("GET {path} HTTP/1.1");
    assert_eq!(actual, [(426, line("/ws?x=1")), (200, line("/next"))], "{responses:?}");
    let bytes = [ASK.as_bytes(), FRAMES, next.as_bytes()].concat();
    let responses = exchange(proxy.http, &bytes, usize::MAX).await;
    let actual: Vec<u16> = responses.all.iter().map(Message::status).collect();
    assert_eq!(actual, [426, 400], "{responses:?}");
}

/// An invalid upgrade request never switches protocols, whatever the service responds.
#[tokio::test]
async fn an_unrequested_upgrade_is_rejected() {
    let service = scripted("127.0.0.1:0", |mut stream| async move {
        let head = read_head(&mut stream).await;
        assert!(!head.to_lowercase().contains("upgrade:"), "{head}");
        let _ = stream.write_all(AGREED.as_bytes()).await;
        let mut rest = Vec::new();
        let _ = stream.read_to_end(&mut rest).await;
        assert!(!String::from_utf8_lossy(&rest).contains("secret"), "{rest:?}");
    })
    .await;
    let proxy = Proxy::serving(table(&[Ipv4Addr::LOCALHOST], service.port(), |_| {}));
    for (name, fields, body) in [
        ("upgrade without connection", "Upgrade: websocket\r\n", ""),
        ("connection without upgrade", "Connection: upgrade\r\n", ""),
        (
            "with a body",
            "Upgrade: websocket\r\nConnection: upgrade\r\nContent-Length: 3\r\n",
            "abc",
        ),
        (
            "with chunks",
            "Upgrade: websocket\r\nConnection: upgrade\r\nTransfer-Encoding: chunked\r\n",
            "3\r\nabc\r\n0\r\n\r\n",
        ),
    ] {
        let head = format!("POST /ws HTTP/1.1\r\nHost: a.test\r\n{fields}\r\n{body}");
        let secret = "GET /secret HTTP/1.1\r\nHost: b.test\r\nConnection: close\r\n\r\n";
        let responses =
            exchange(proxy.http, format!("{head}{secret}").as_bytes(), usize::MAX).await;
        let actual: Vec<u16> = responses.all.iter().map(Message::status).collect();
        assert_eq!(actual, [502, 404], "{name}: {responses:?}");
    }
    let old = ASK.replace("HTTP/1.1", "HTTP/1.0");
    let responses = exchange(proxy.http, old.as_bytes(), usize::MAX).await;
    assert_eq!(responses.all[0].status(), 502, "{responses:?}");
}

#[tokio::test]
async fn the_exit_of_a_retired_replica_sends_going_away() {
    let normal = &b"\x88\x02\x03\xe8"[..];
    let going_away = &b"\x88\x02\x03\xe9"[..];
    let proxy = Proxy::start(|_| {});
    for (is_retired, last, received) in
        [(true, &b""[..], going_away), (true, normal, normal), (false, b"", b"")]
    {
        let service = scripted("127.0.0.1:0", move |mut stream| async move {
            read_head(&mut stream).await;
            stream.write_all(AGREED.as_bytes()).await.unwrap();
            exactly(&mut stream, b"exit").await;
            stream.write_all(last).await.unwrap();
        })
        .await;
        let mut client = serve(&proxy, service.port()).await;
        client.write_all(ASK.as_bytes()).await.unwrap();
        read_head(&mut client).await;
        if is_retired {
            proxy.serve(table(&[], service.port(), |_| {}));
        }
        client.write_all(b"exit").await.unwrap();
        exactly(&mut client, received).await;
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0);
    }
}
