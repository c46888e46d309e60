//! Detects that the client of a streamed response or of a slow request is gone.
//!
//! actix notices a closed connection only when it writes, so a silent stream would keep its peer
//! streams and engine connections. actix could instead abort at the end of the client's input, but
//! that would also cut off clients that only half-close, and interrupt commands in progress.

use actix_web::HttpRequest;
use actix_web::rt::net::{TcpStream, UnixStream};
use jaco_api_core::Cancellation;
use jaco_kit::descriptors::Purpose;
use jaco_model::Fault;
use std::any::Any;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::rc::Rc;
use tokio::io::Interest;
use tokio::sync::watch;

/// A duplicate of a connection's socket.
#[derive(Clone, Debug)]
pub(crate) struct ClientSocket {
    socket: Rc<OwnedFd>,
    /// The direction whose end shows that the client is gone. TCP reports a closed connection like
    /// a half-closed one.
    direction: Interest,
    purpose: Purpose,
}

impl ClientSocket {
    /// Duplicates the socket when a connection opens, unless descriptors are short.
    pub(crate) fn of_connection(connection: &dyn Any) -> Option<ClientSocket> {
        let (socket, purpose) = socket_of(connection)?;
        let direction =
            if purpose == Purpose::LocalApi { Interest::WRITABLE } else { Interest::READABLE };
        let duplicate = purpose.admit(socket.try_clone_to_owned().ok()?).ok()?;
        Some(ClientSocket { socket: Rc::new(duplicate), direction, purpose })
    }

    async fn wait_until_closed(&self) -> io::Result<()> {
        // Only readiness is used, which is the same for all stream sockets.
        let socket = UnixStream::from_std(self.purpose.admit(self.socket.try_clone()?)?.into())?;
        loop {
            let ready = socket.ready(self.direction).await?;
            if ready.is_read_closed() || ready.is_write_closed() {
                return Ok(());
            }
            // Clears the readiness, so that the next wait lasts until the socket changes.
            let _ =
                socket.try_io(self.direction, || Err::<(), _>(io::ErrorKind::WouldBlock.into()));
        }
    }
}

/// Returns the socket of a connection that actix has accepted.
pub(crate) fn socket_of(connection: &dyn Any) -> Option<(BorrowedFd<'_>, Purpose)> {
    match connection.downcast_ref::<UnixStream>() {
        Some(unix) => Some((unix.as_fd(), Purpose::LocalApi)),
        None => Some((connection.downcast_ref::<TcpStream>()?.as_fd(), Purpose::RemoteApi)),
    }
}

/// Completes when the client is gone.
pub(crate) fn hangup(http: &HttpRequest) -> impl Future<Output = ()> + use<> {
    let socket = http.conn_data::<ClientSocket>().cloned();
    async move {
        match socket {
            Some(socket) if socket.wait_until_closed().await.is_ok() => {}
            // The next write still ends the stream.
            _ => std::future::pending().await,
        }
    }
}

/// Tells a handler that its client is gone. The default never does.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientWatch(Option<watch::Receiver<()>>);

impl ClientWatch {
    /// Returns a watch, and the future that must be polled for it to work. That never completes.
    pub(crate) fn of(http: &HttpRequest) -> (ClientWatch, impl Future<Output = !> + use<>) {
        let (connected, receiver) = watch::channel(());
        let hangup = hangup(http);
        let watching = async move {
            hangup.await;
            drop(connected);
            std::future::pending().await
        };
        (ClientWatch(Some(receiver)), watching)
    }

    /// Drops `work` when the client leaves, so `work` must have no change in progress at any wait.
    pub(crate) async fn unless_gone<T>(&self, work: impl Future<Output = T>) -> Result<T, Fault> {
        let Some(mut connected) = self.0.clone() else { return Ok(work.await) };
        tokio::select! {
            biased;
            _ = connected.changed() => Err(Cancellation::fault()),
            output = work => Ok(output),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::stream::ndjson;
    use actix_web::{App, HttpServer, web};
    use futures_util::{StreamExt, stream};
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{self, SocketAddr, UnixListener};
    use std::time::Duration;
    use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

    #[actix_web::test]
    async fn a_silent_stream_survives_a_half_close_and_ends_with_its_client() {
        let name = format!("jaco-hangup-{}", jaco_kit::Entropy.id().unwrap());
        let address = SocketAddr::from_abstract_name(name).unwrap();
        let lines = watch::Sender::new("first");
        let source = lines.clone();
        let follow = move |http: HttpRequest| {
            let mut lines = source.subscribe();
            lines.mark_changed();
            let lines = stream::unfold(lines, |mut lines| async move {
                lines.changed().await.ok()?;
                let line = *lines.borrow();
                Some((line, lines))
            });
            std::future::ready(ndjson(lines.boxed_local(), &http))
        };
        let app = move || App::new().default_service(web::to(follow.clone()));
        let server = HttpServer::new(app)
            .workers(1)
            .on_connect(crate::server::http_server::describe_connection);
        let listener = UnixListener::bind_addr(&address).unwrap();
        actix_web::rt::spawn(server.disable_signals().listen_uds(listener).unwrap().run());

        let client = net::UnixStream::connect_addr(&address).unwrap();
        client.set_nonblocking(true).unwrap();
        let mut client = UnixStream::from_std(client).unwrap();
        client.write_all(b"GET / HTTP/1.1\r\nHost: jaco\r\n\r\n").await.unwrap();
        client.shutdown().await.unwrap();
        let mut response = BufReader::new(client).lines();
        while response.next_line().await.unwrap().unwrap() != "\"first\"" {}
        lines.send_replace("second");
        while response.next_line().await.unwrap().unwrap() != "\"second\"" {}
        drop(response);
        let ended = tokio::time::timeout(Duration::from_secs(60), lines.closed());
        ended.await.expect("the stream is dropped");
    }
}
