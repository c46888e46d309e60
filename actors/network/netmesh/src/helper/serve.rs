//! The helper's control socket. It serves one request at a time, only to the same user or root.

use super::device::Tunnel;
use super::protocol::{Hello, Request, Response, VERSION, receive, send};
use super::{Arguments, Files};
use crate::Error;
use crate::keys::{KeyPair, create_private_directory};
use rustix::fs::{Mode, OFlags};
use std::fs::File;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;
use tokio::io::BufReader;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};

/// Time between checks that the socket file still exists.
const SOCKET_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Serves until a stop request arrives or the interface is deleted. The caller holds the lock.
pub(super) async fn serve(arguments: &Arguments, files: &Files) -> Result<(), Error> {
    let key = KeyPair::read(&arguments.data_dir)?;
    let public_key = key.public;
    let mut tunnel = Tunnel::open(&arguments.interface, arguments.port, key).await?;
    let listener = listen(files)?;
    tracing::info!(interface = arguments.interface, port = arguments.port, "mesh helper is up");
    let hello = Hello {
        version: VERSION,
        pid: std::process::id(),
        public_key,
        interface: arguments.interface.clone(),
    };
    let ended = accept(&listener, &mut tunnel, &hello, files).await;
    // Remove the socket while holding the lock, so that the next helper finds no stale one.
    let _ = std::fs::remove_file(&files.socket);
    ended
}

/// Takes the lock that allows one helper per data directory, and writes the process id into it.
pub(super) fn lock(files: &Files) -> Result<File, Error> {
    create_private_directory(&files.directory)?;
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::CLOEXEC;
    let opened = rustix::fs::open(&files.lock, flags, Mode::RUSR | Mode::WUSR);
    let mut file =
        File::from(opened.map_err(|error| Error::io("open the helper's lock")(error.into()))?);
    file.try_lock().map_err(|_| Error::Helper("another helper is already running".to_owned()))?;
    let written = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
    written.map_err(Error::io("write the helper's lock"))?;
    Ok(file)
}

fn listen(files: &Files) -> Result<UnixListener, Error> {
    // A killed helper may have left its socket. It is stale, because we hold the lock.
    let _ = std::fs::remove_file(&files.socket);
    let next = files.socket.with_extension("new");
    let _ = std::fs::remove_file(&next);
    let listener = UnixListener::bind(&next).map_err(Error::io("open the helper's socket"))?;
    // Restrict the permissions before the socket appears under its final name.
    let private = std::fs::Permissions::from_mode(0o600);
    std::fs::set_permissions(&next, private).map_err(Error::io("chmod the helper's socket"))?;
    std::fs::rename(&next, &files.socket).map_err(Error::io("rename the helper's socket"))?;
    Ok(listener)
}

/// A request and the channel for its response.
type PendingRequest = (Request, oneshot::Sender<Response>);

async fn accept(
    listener: &UnixListener,
    tunnel: &mut Tunnel,
    hello: &Hello,
    files: &Files,
) -> Result<(), Error> {
    let mut socket_check = tokio::time::interval(SOCKET_CHECK_INTERVAL);
    let (sender, mut requests) = mpsc::channel::<PendingRequest>(16);
    loop {
        tokio::select! {
            () = tunnel.ended() => return Err(Error::Tunnel("the interface is gone".to_owned())),
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) if is_authorized(&stream) => {
                    tokio::spawn(serve_connection(stream, sender.clone()));
                }
                Ok(_) => tracing::warn!("mesh helper rejected a connection from another user"),
                // Usually temporary, such as running out of file descriptors.
                Err(error) => {
                    tracing::warn!(%error, "mesh helper cannot accept a connection");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            },
            _ = socket_check.tick() => if !matches!(files.socket.try_exists(), Ok(true)) {
                return Err(Error::Helper("its socket is gone".to_owned()));
            },
            Some((request, reply)) = requests.recv() => {
                let is_stop = request == Request::Stop;
                let is_listen = matches!(request, Request::Listen { .. });
                let response = handle_request(request, tunnel, hello).await;
                let listen_failed = is_listen && matches!(response, Response::Failed { .. });
                // The daemon may have disconnected.
                let _ = reply.send(response);
                if is_stop {
                    return Ok(());
                }
                // The tunnel is useless without a port. The next helper reports the cause at
                // startup.
                if listen_failed {
                    return Err(Error::Tunnel("the port cannot be opened".to_owned()));
                }
            },
        }
    }
}

/// Serves one connection until it closes or sends an invalid request.
async fn serve_connection(stream: UnixStream, sender: mpsc::Sender<PendingRequest>) {
    let mut stream = BufReader::new(stream);
    while let Ok(Some(request)) = receive(&mut stream).await {
        let (reply, response) = oneshot::channel();
        if sender.send((request, reply)).await.is_err() {
            return;
        }
        let Ok(response) = response.await else { return };
        if send(&mut stream, &response).await.is_err() {
            return;
        }
    }
}

async fn handle_request(request: Request, tunnel: &Tunnel, hello: &Hello) -> Response {
    let done = |result: Result<(), Error>| match result {
        Ok(()) => Response::Done,
        Err(error) => Response::Failed { reason: error.to_string() },
    };
    match request {
        Request::Hello { .. } => Response::Hello(hello.clone()),
        Request::Listen { port } => done(tunnel.listen(port).await),
        Request::Change { changes } => done(tunnel.change(changes).await),
        Request::Peers => {
            let (port, peers) = tunnel.peers().await;
            Response::Peers { port, peers }
        }
        Request::Stop => Response::Done,
    }
}

/// Returns true if the client runs as this user or as root.
fn is_authorized(stream: &UnixStream) -> bool {
    let own = rustix::process::geteuid();
    let other = rustix::net::sockopt::socket_peercred(stream);
    other.is_ok_and(|other| other.uid == own || other.uid.is_root())
}
