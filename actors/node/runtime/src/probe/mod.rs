//! Health probes. All but a command run on the node, and need no tool in the image.

mod command;
mod failure;
mod grpc;
mod http;
mod postgres;
mod tls;

pub(crate) use command::probe_by_command;
pub(crate) use postgres::ping_postgres;

use failure::Failure;
use jaco_model::Millis;
use jaco_model::spec::ProbeCheck;
use std::future::Future;
use tokio::net::TcpStream;

/// Runs one network probe.
///
/// `exec` probes need the engine, and are run by [`probe_by_command`].
pub(crate) async fn probe(
    address: &str,
    check: &ProbeCheck,
    timeout: Millis,
) -> Result<(), Failure> {
    if address.is_empty() {
        let reason = "it has no network, or shares that of a service that is not running";
        return Err(Failure::new(reason.to_owned()));
    }
    let result = tokio::time::timeout(timeout.std(), run(address, check)).await;
    result.unwrap_or_else(|_| Err(Failure::new(format!("no answer within {timeout}"))))
}

async fn run(address: &str, check: &ProbeCheck) -> Result<(), Failure> {
    let result = match check {
        ProbeCheck::Http(http) => http::probe(connect(address, http.port).await?, http).await,
        ProbeCheck::Tcp { port } => return connect(address, *port).await.map(drop),
        ProbeCheck::Grpc { port, service } => {
            grpc::probe(connect(address, *port).await?, address, *port, service).await
        }
        ProbeCheck::Exec { .. } => Err("a command cannot be run over the network".to_owned()),
    };
    result.map_err(Failure::new)
}

async fn connect(address: &str, port: u16) -> Result<TcpStream, Failure> {
    let stream = TcpStream::connect((address, port)).await;
    stream.map_err(|error| Failure::of_connection(address, port, &error))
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
