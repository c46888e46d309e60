//! A relay that records the traffic between the proxy and a server.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixStream};

/// The listen address of a server.
#[derive(Clone, Debug)]
pub(crate) enum ServerAddress {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

/// One connection of the proxy to the server.
#[derive(Clone, Debug, Default)]
pub(crate) struct Recording {
    pub(crate) asked: Vec<u8>,
    pub(crate) answered: Vec<u8>,
    is_over: bool,
}

type SharedRecording = Arc<Mutex<Recording>>;

pub(crate) struct Tap {
    pub(crate) address: SocketAddr,
    kept: Arc<Mutex<Vec<SharedRecording>>>,
}

impl Tap {
    pub(crate) async fn before(server: ServerAddress) -> Tap {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let kept: Arc<Mutex<Vec<SharedRecording>>> = Arc::default();
        let all = kept.clone();
        tokio::spawn(async move {
            loop {
                let (client, _) = listener.accept().await.unwrap();
                client.set_nodelay(true).unwrap();
                let one = SharedRecording::default();
                all.lock().unwrap().push(one.clone());
                tokio::spawn(relay(client, server.clone(), one));
            }
        });
        Tap { address, kept }
    }

    /// Waits for all connections to close and returns their traffic. The flag is false if some
    /// stayed open.
    pub(crate) async fn finish(&self, timeout: Duration) -> (Vec<Recording>, bool) {
        let mut is_over = false;
        for _ in 0..timeout.as_millis() / 20 {
            is_over = self.kept.lock().unwrap().iter().all(|one| one.lock().unwrap().is_over);
            if is_over {
                break;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        let kept = self.kept.lock().unwrap();
        (kept.iter().map(|one| one.lock().unwrap().clone()).collect(), is_over)
    }
}

async fn relay(client: TcpStream, server: ServerAddress, kept: SharedRecording) {
    match server {
        ServerAddress::Tcp(address) => {
            if let Ok(stream) = TcpStream::connect(address).await {
                stream.set_nodelay(true).unwrap();
                both(client, stream, &kept).await;
            }
        }
        ServerAddress::Unix(path) => {
            if let Ok(stream) = UnixStream::connect(path).await {
                both(client, stream, &kept).await;
            }
        }
    }
    kept.lock().unwrap().is_over = true;
}

async fn both(
    client: TcpStream,
    server: impl AsyncRead + AsyncWrite + Unpin,
    kept: &SharedRecording,
) {
    let (from_client, to_client) = tokio::io::split(client);
    let (from_server, to_server) = tokio::io::split(server);
    let there = copy(from_client, to_server, |bytes| {
        kept.lock().unwrap().asked.extend_from_slice(bytes);
    });
    let back = copy(from_server, to_client, |bytes| {
        kept.lock().unwrap().answered.extend_from_slice(bytes);
    });
    // Record the server's output after the proxy has closed too, because it shows what the server
    // parsed.
    let late = Duration::from_millis(500);
    let mut back = std::pin::pin!(back);
    tokio::select! {
        () = back.as_mut() => {}
        () = there => {
            let _ = tokio::time::timeout(late, back).await;
        }
    }
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    keep: impl Fn(&[u8]),
) {
    let mut buffer = vec![0; 16 * 1024];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        keep(&buffer[..count]);
        // Keep recording even if the receiver has closed.
        let _ = to.write_all(&buffer[..count]).await;
    }
    let _ = to.shutdown().await;
}
