//! Both ends of the leader's connection to a joining node, which has no certificate yet.
//!
//! The node sends a random text that is also in its request. An accepted connection alone proves
//! nothing, because the private address of a host behind NAT may lead to another host.

use crate::address::CONNECT_TIMEOUT;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// Maximum length of a greeting, in bytes.
const GREETING_MAX: u64 = 64;

/// Delay after `accept` fails, usually for lack of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Opens the peer port. Returns `None` if it is taken, as on a member that joins a rescued cluster.
pub(crate) fn listen(address: SocketAddr) -> io::Result<Option<TcpListener>> {
    match jaco_peers::transport::listen(address) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => Ok(None),
        opened => TcpListener::from_std(opened?).map(Some),
    }
}

/// Sends the greeting to each caller, until the future is dropped.
pub(crate) async fn serve(listener: Option<TcpListener>, greeting: &str) -> ! {
    let Some(listener) = listener else { std::future::pending::<!>().await };
    loop {
        match listener.accept().await {
            // The leader reports a greeting that does not arrive.
            Ok((mut stream, _)) => drop(stream.write_all(greeting.as_bytes()).await),
            Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}

/// Checks that `address` sends this greeting. The error is the cause, for the user.
pub(crate) async fn verify(address: &str, greeting: &str) -> Result<(), String> {
    match tokio::time::timeout(CONNECT_TIMEOUT, read(address)).await {
        Ok(Ok(received)) if received == greeting.as_bytes() => Ok(()),
        Ok(Ok(_)) => Err("another host or program answers there".to_owned()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err("no answer".to_owned()),
    }
}

async fn read(address: &str) -> io::Result<Vec<u8>> {
    let mut received = Vec::new();
    TcpStream::connect(address).await?.take(GREETING_MAX).read_to_end(&mut received).await?;
    Ok(received)
}
