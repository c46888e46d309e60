//! Uploads to servers that are slow, and to servers that are silent.

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, StatusCode, Uri};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;

const LIMIT: Duration = Duration::from_secs(2);
const STEP_BYTES: usize = 128 << 10;
const STEPS: usize = 64;

/// All steps together take longer than [`LIMIT`].
const STEP_PAUSE: Duration = Duration::from_millis(50);

/// Uploads to a server that stops after `steps`, and answers only if that was all.
async fn upload(steps: usize) -> std::io::Result<Option<StatusCode>> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(STEP_BYTES as u32)?;
    socket.bind(([127, 0, 0, 1], 0).into())?;
    let listener = socket.listen(1)?;
    let url: Uri = format!("http://{}/", listener.local_addr()?).parse().expect("a valid URL");
    let serve = async {
        let (mut connection, _) = listener.accept().await?;
        let mut step = vec![0; STEP_BYTES];
        for _ in 0..steps {
            tokio::time::sleep(STEP_PAUSE).await;
            connection.read_exact(&mut step).await?;
        }
        if steps == STEPS {
            connection.write_all(b"HTTP/1.1 204 No Content\r\n\r\n").await?;
        }
        std::future::pending().await
    };
    let client = jaco_https::transfer_client_for(&url).expect("plain HTTP needs no roots");
    let body = Full::new(Bytes::from(vec![0; STEPS * STEP_BYTES]));
    let request = Request::put(url).body(body).expect("a valid request");
    tokio::select! {
        failure = serve => failure,
        response = client.request_unless_silent(request, LIMIT) => {
            Ok(response.map(|response| response.expect("the connection stays").status()))
        }
    }
}

#[tokio::test]
async fn only_a_lack_of_progress_ends_an_upload() {
    let (slow, stalled, mute) = tokio::join!(upload(STEPS), upload(3), upload(STEPS - 1));
    assert_eq!(slow.unwrap(), Some(StatusCode::NO_CONTENT));
    assert_eq!([stalled.unwrap(), mute.unwrap()], [None, None]);
}
