//! A relay in front of an HTTP server that refuses or cuts requests, and counts their bytes.
//!
//! It serves one request on each connection, and needs a `Content-Length` for a body.

use std::fmt;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;

use anyhow::Result;

const SLOW_DOWN: &str = "HTTP/1.1 503 Slow Down\r\nRetry-After: 2\r\nConnection: close\r\n\r\n\
                         <Error><Code>SlowDown</Code></Error>";

/// A running relay. It stops at the first connection after it was dropped.
pub struct HttpRelay {
    address: SocketAddr,
    shared: Arc<Mutex<Shared>>,
}

/// The treatment of one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    Forward,
    /// The relay reads the request, and answers as an overloaded S3 server does.
    SlowDown,
    /// The connection closes in the middle of the request's body.
    CutRequest,
    /// The server gets the request, and the connection closes instead of its response.
    CutResponse,
}

/// A request that the relay has seen.
#[derive(Clone, Debug)]
pub struct Relayed {
    /// The length of its body.
    pub bytes: u64,
    pub treatment: Treatment,
}

type Rule = Box<dyn FnMut(u64) -> Treatment + Send>;

struct Shared {
    rule: Rule,
    requests: Vec<Relayed>,
}

impl HttpRelay {
    /// Listens on a free port of `address`, and forwards everything to `server`.
    pub fn start(address: Ipv4Addr, server: SocketAddr) -> Result<HttpRelay> {
        let listener = TcpListener::bind((address, 0))?;
        let address = listener.local_addr()?;
        let rule = Box::new(|_| Treatment::Forward);
        let shared = Arc::new(Mutex::new(Shared { rule, requests: Vec::new() }));
        let relay = Arc::downgrade(&shared);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let Some(shared) = relay.upgrade() else { return };
                // The client sees the failure of its connection.
                thread::spawn(move || drop(serve(&client, server, &shared)));
            }
        });
        Ok(HttpRelay { address, shared })
    }

    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Treats each later request as `rule` says for the length of its body.
    pub fn set_rule(&self, rule: impl FnMut(u64) -> Treatment + Send + 'static) {
        locked(&self.shared).rule = Box::new(rule);
    }

    /// Returns the requests since the last call.
    #[must_use]
    pub fn take_requests(&self) -> Vec<Relayed> {
        std::mem::take(&mut locked(&self.shared).requests)
    }
}

impl fmt::Debug for HttpRelay {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("HttpRelay").field("address", &self.address).finish_non_exhaustive()
    }
}

fn serve(mut client: &TcpStream, server: SocketAddr, shared: &Mutex<Shared>) -> io::Result<()> {
    let mut reader = BufReader::new(client);
    let (head, bytes) = read_head(&mut reader)?;
    let treatment = (locked(shared).rule)(bytes);
    locked(shared).requests.push(Relayed { bytes, treatment });
    let wanted = if treatment == Treatment::CutRequest { bytes / 2 } else { bytes };
    let mut body = Vec::new();
    reader.take(wanted).read_to_end(&mut body)?;
    match treatment {
        Treatment::Forward => exchange(server, &head, &body, &mut client),
        Treatment::SlowDown => client.write_all(SLOW_DOWN.as_bytes()),
        Treatment::CutRequest => Ok(()),
        Treatment::CutResponse => exchange(server, &head, &body, &mut io::sink()),
    }
}

/// Returns the lines before the empty one, and the length of the body.
fn read_head(reader: &mut impl BufRead) -> io::Result<(String, u64)> {
    let mut head = String::new();
    let mut bytes = 0;
    for line in reader.lines() {
        let line = line?;
        if line.is_empty() {
            return Ok((head, bytes));
        }
        if let Some(length) = line.to_lowercase().strip_prefix("content-length:") {
            bytes = length.trim().parse().map_err(io::Error::other)?;
        }
        head += &line;
        head += "\r\n";
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

/// Passes the response on as it arrives, because SeaweedFS at times leaves the connection open after it.
fn exchange(
    server: SocketAddr,
    head: &str,
    body: &[u8],
    client: &mut impl Write,
) -> io::Result<()> {
    let mut connection = TcpStream::connect(server)?;
    connection.write_all(format!("{head}Connection: close\r\n\r\n").as_bytes())?;
    connection.write_all(body)?;
    io::copy(&mut connection, client).map(drop)
}

fn locked(shared: &Mutex<Shared>) -> MutexGuard<'_, Shared> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
