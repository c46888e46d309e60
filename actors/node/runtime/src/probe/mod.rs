//! HTTP, TCP and gRPC health probes. They run on the node and need no tool in the image.

mod grpc;
mod http;
mod tls;

use jaco_model::Millis;
use jaco_model::spec::ProbeCheck;
use std::future::Future;
use tokio::net::TcpStream;

/// Runs one network probe. The error is a message for users.
///
/// `exec` probes need the engine and are run by the driver.
pub(crate) async fn probe(
    address: &str,
    check: &ProbeCheck,
    timeout: Millis,
) -> Result<(), String> {
    if address.is_empty() {
        return Err("it has no network, or shares that of a service that is not running".to_owned());
    }
    let run = async {
        match check {
            ProbeCheck::Http(http) => http::probe(address, http).await,
            ProbeCheck::Tcp { port } => connect(address, *port).await.map(drop),
            ProbeCheck::Grpc { port, service } => grpc::probe(address, *port, service).await,
            ProbeCheck::Exec { .. } => Err("a command cannot be run over the network".to_owned()),
        }
    };
    let result = tokio::time::timeout(timeout.std(), run).await;
    let result = result.unwrap_or_else(|_| Err(format!("no answer within {timeout}")));
    result.map_err(|reason| crate::error::last_512(&reason))
}

async fn connect(address: &str, port: u16) -> Result<TcpStream, String> {
    let stream = TcpStream::connect((address, port)).await;
    stream.map_err(|error| format!("connect to {address}:{port}: {error}"))
}

/// Polls a hyper connection until `request` completes, then drops the connection.
async fn with_connection<T>(
    connection: impl Future<Output = Result<(), hyper::Error>>,
    request: impl Future<Output = Result<T, String>>,
) -> Result<T, String> {
    let idle = async {
        // If the connection fails, the request reports the error.
        let _ended = connection.await;
        std::future::pending().await
    };
    tokio::select! {
        biased;
        response = request => response,
        never = idle => never,
    }
}
