//! Requests and their responses on one server, with their time limits.

use super::pool::{Connection, Lease, Pool};
use super::undecodable;
use crate::Failure;
use crate::connect::server::Server;
use crate::connect::ssh::printable;
use jaco_endpoints::view::{ClusterView, ErrorBody, VersionView};
use jaco_endpoints::{Endpoint, GetCluster, GetVersion, Method, Request};
use jaco_kit::Entropy;
use jaco_model::{ErrorCode, Fault, level};
use std::cell::RefCell;
use std::future::pending;
use std::io;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::sleep;

/// Requests of a pipeline that await their responses. The next one is sent when one has arrived.
const OUTSTANDING_MAX: usize = 1_024;

/// A request and its idempotency key, which stays the same in every attempt on any server.
pub(super) struct Call {
    pub(super) request: Request,
    key: u128,
    /// The caller reads the body of a success.
    is_stream: bool,
    /// A node that is down or does not fit is reported at once, instead of being waited for.
    pub(super) is_prompt: bool,
    /// A deletion that is in the way is reported at once, because the caller waits for it.
    pub(super) reports_deletion: bool,
    /// The request is also sent to a daemon that is too old for this client.
    pub(super) suits_any_version: bool,
}

impl Call {
    pub(super) fn new(request: Request, is_stream: bool) -> Result<Call, Failure> {
        let key = Entropy.id().map_err(|error| Failure::internal(error.to_string()))?;
        let suits_any_version = request.route == GetVersion::ROUTE;
        Ok(Call {
            request,
            key,
            is_stream,
            is_prompt: false,
            reports_deletion: false,
            suits_any_version,
        })
    }

    pub(super) fn is_read(&self) -> bool {
        self.request.route.method == Method::Get
    }
}

/// A successful response. The body is empty for a stream.
pub(super) struct Response<'a> {
    pub(super) lease: Lease<'a>,
    pub(super) body: Vec<u8>,
}

/// The ways in which an attempt fails.
pub(super) enum Error {
    /// The server cannot serve the cluster; another one may.
    Server(Fault),
    /// The request has failed.
    Request(Failure),
}

/// One server of a pool.
#[derive(Clone, Copy)]
pub(super) struct Exchange<'a> {
    pub(super) pool: &'a Pool,
    pub(super) server: usize,
    /// The request timeout.
    pub(super) limit: Duration,
    /// Receives the cluster as a remote server describes it on a new connection.
    pub(super) cluster: &'a RefCell<Option<ClusterView>>,
}

impl<'a> Exchange<'a> {
    /// Sends a request and reads the response.
    pub(super) async fn send(self, call: &Call) -> Result<Response<'a>, Error> {
        loop {
            let mut lease =
                self.pool.lease(self.server, self.limit).await.map_err(Error::Server)?;
            let is_reused = lease.is_reused;
            let outcome = tokio::select! {
                biased;
                outcome = self.converse(&mut lease, call) => outcome,
                fault = self.time_out(call.request.route.is_slow) => return Err(Error::Server(fault)),
            };
            match outcome {
                Ok(body) => return Ok(Response { lease, body: body? }),
                // The daemon closes connections that are idle for long.
                Err(_) if is_reused => {}
                Err(error) => return Err(Error::Server(self.lost(&error))),
            }
        }
    }

    /// Sends requests without waiting for their responses, and returns the bodies in order.
    pub(super) async fn pipeline(
        self,
        connection: &mut Connection,
        calls: &mut dyn Iterator<Item = Result<Call, Failure>>,
    ) -> Result<Vec<Vec<u8>>, Failure> {
        let Connection { requests, responses, .. } = connection;
        let (sent, mut outstanding) = mpsc::channel(OUTSTANDING_MAX);
        let write = async move {
            for call in calls {
                let Call { request, key, .. } = &call?;
                // The reader reports a broken connection, or the response that explains it.
                if sent.send(()).await.is_err() || requests.write(&[(request, *key)]).await.is_err()
                {
                    break;
                }
            }
            Ok(())
        };
        let read = async {
            let mut bodies = Vec::new();
            while outstanding.recv().await.is_some() {
                let response = async { Ok((responses.status().await?, responses.body().await?)) };
                let (status, body) = tokio::select! {
                    biased;
                    response = response => response.map_err(|error| self.lost(&error))?,
                    fault = self.time_out(true) => return Err(fault.into()),
                };
                bodies.push(body_or_failure(status, body)?);
            }
            Ok::<_, Failure>(bodies)
        };
        tokio::try_join!(write, read).map(|((), bodies)| bodies)
    }

    /// The outer error is a broken connection.
    async fn converse(
        self,
        connection: &mut Connection,
        call: &Call,
    ) -> io::Result<Result<Vec<u8>, Error>> {
        let asks_version = connection.needs_version_check && !call.suits_any_version;
        let asks_cluster = connection.needs_cluster_check;
        let Connection { requests, responses, .. } = connection;
        let mut unsent: &[_] = &[(&call.request, call.key)];
        if asks_version || asks_cluster {
            let version = asks_version.then(|| GetVersion {}.encode());
            let cluster = asks_cluster.then(|| GetCluster {}.encode());
            let checks = version.iter().chain(&cluster).map(|request| (request, 0));
            // A read travels with the checks and saves a round trip. A change awaits their results.
            let along = if call.is_read() { std::mem::take(&mut unsent) } else { &[] };
            requests.write(&Vec::from_iter(checks.chain(along.iter().copied()))).await?;
        }
        if asks_version {
            let answer = body_or_failure(responses.status().await?, responses.body().await?);
            if let Err(error) = self.check_version(answer) {
                return Ok(Err(error));
            }
            connection.needs_version_check = false;
        }
        if asks_cluster {
            let answer = body_or_failure(responses.status().await?, responses.body().await?);
            if let Err(error) = self.check_cluster(answer, responses.is_last()) {
                // The connection can serve the retry once the last response is out of the way.
                if call.is_read() && !call.is_stream && !responses.is_last() {
                    responses.status().await?;
                    responses.body().await?;
                }
                return Ok(Err(error));
            }
            connection.needs_cluster_check = false;
        }
        let write = async {
            // The server may reject a request without reading its body; its response says why.
            let _ = requests.write(unsent).await;
            pending().await
        };
        let status = tokio::select! {
            biased;
            status = write => status,
            status = responses.status() => status,
        }?;
        let is_open = call.is_stream && is_success(status);
        let body = if is_open { Vec::new() } else { responses.body().await? };
        Ok(body_or_failure(status, body).map_err(classify))
    }

    /// Refuses a daemon before the last release, whose replies this client could misread.
    fn check_version(self, answer: Result<Vec<u8>, Failure>) -> Result<(), Error> {
        let body = answer.map_err(classify)?;
        let VersionView { version, .. } =
            serde_json::from_slice(&body).map_err(|error| Error::Request(undecodable(error)))?;
        if level::of_version(&version) < level::FLOOR {
            let daemon = format!("the daemon at {}", self.address());
            return Err(Error::Server(level::too_old(&daemon, &printable(&version))));
        }
        Ok(())
    }

    /// Decides from its description of the cluster whether a remote server may be used.
    fn check_cluster(self, answer: Result<Vec<u8>, Failure>, is_last: bool) -> Result<(), Error> {
        let target = &self.pool.target;
        let has_others = target.servers.len() > 1;
        let view: ClusterView = match answer.map_err(classify) {
            Ok(body) => serde_json::from_slice(&body).unwrap_or_default(),
            Err(error @ Error::Server(_)) if has_others => return Err(error),
            // The cluster of this server is still unknown, or no other response will follow.
            Err(error) if target.cluster_id.is_some() || is_last => return Err(error),
            Err(_) => return Ok(()),
        };
        let server = self.address();
        if has_others && !view.initialized {
            let message = format!("{server} is not in a cluster");
            return Err(Error::Server(Fault::new(ErrorCode::ClusterUninitialized, message)));
        }
        if let Some((expected, actual)) = target.cluster_id.as_ref().zip(view.cluster_id.as_ref())
            && expected != actual
        {
            let message = format!("{server} belongs to another cluster than the context");
            let fault = Fault::new(ErrorCode::Unreachable, message)
                .with("hint", "if the cluster was created anew, remove and add the context");
            return Err(Error::Server(fault));
        }
        self.cluster.replace(Some(view));
        Ok(())
    }

    /// Completes when the server has had its time. A slow request has time while the daemon lives.
    pub(super) async fn time_out(self, is_slow: bool) -> Fault {
        loop {
            sleep(self.limit).await;
            if !is_slow {
                return self.timed_out();
            }
            // Another connection would need another login, and `ssh` has its own keep-alive.
            if let (Server::Socket(_) | Server::Tls(_), Ok(call)) =
                (self.address(), Call::new(GetVersion {}.encode(), false))
                && let Err(Error::Server(fault)) = Box::pin(self.send(&call)).await
            {
                return fault;
            }
        }
    }

    fn address(self) -> &'a Server {
        &self.pool.target.servers[self.server]
    }

    pub(super) fn lost(self, error: &io::Error) -> Fault {
        let message = format!("lost the connection to the daemon: {error}");
        Fault::new(ErrorCode::Unreachable, message).with_server(self.address())
    }

    fn timed_out(self) -> Fault {
        let message = format!("the daemon did not respond within {} ms", self.limit.as_millis());
        Fault::new(ErrorCode::Unreachable, message)
            .with_server(self.address())
            .with("hint", "--request-timeout raises the limit")
    }
}

fn is_success(status: u16) -> bool {
    (200..300).contains(&status)
}

fn body_or_failure(status: u16, body: Vec<u8>) -> Result<Vec<u8>, Failure> {
    if is_success(status) {
        return Ok(body);
    }
    Err(match serde_json::from_slice::<ErrorBody>(&body) {
        Ok(body) => body.into(),
        Err(_) => Failure::internal(format!("the daemon returned status {status} without details")),
    })
}

/// Separates the errors of a node that is out of its cluster from those of a request.
fn classify(failure: Failure) -> Error {
    let is_out = is_out_of_cluster(&failure);
    match failure {
        Failure::Fault(body) if is_out => Error::Server(body.error),
        failure => Error::Request(failure),
    }
}

/// Returns true for the errors of a node that cannot serve its cluster, or has none.
pub(crate) fn is_out_of_cluster(failure: &Failure) -> bool {
    use ErrorCode::*;
    const OUT: [ErrorCode; 8] = [
        ClusterUninitialized,
        EpochConflict,
        EpochSuperseded,
        NodeFenced,
        StateDivergence,
        StorageCorrupt,
        StorageFailed,
        UpgradeRequired,
    ];
    OUT.into_iter().any(|code| failure.is(code))
}
