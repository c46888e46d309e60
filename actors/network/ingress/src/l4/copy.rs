//! Bidirectional copy between two TCP streams, with half-close.

use super::counters::{Counters, add};
use super::sys::{receive, report_unread};
use super::traffic::Traffic;
use socket2::SockRef;
use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::net::Shutdown;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio::io::Interest;
use tokio::net::TcpStream;

const BUFFER: usize = 64 << 10;
/// Reads after which a connection yields to the others.
const YIELD_AFTER: u32 = 8;

thread_local! {
    // One buffer per thread, so that idle connections hold none.
    static BYTES: RefCell<Vec<u8>> = RefCell::new(vec![0; BUFFER]);
}

/// Copies until both directions reach EOF.
///
/// # Errors
/// Fails on a socket error, or if both directions are idle for `idle`.
pub(super) async fn bidirectional(
    client: &TcpStream,
    upstream: &TcpStream,
    counters: &Counters,
    traffic: &Traffic,
    idle: Option<Duration>,
) -> io::Result<()> {
    let up = one_way(client, upstream, &counters.received, || traffic.record(true));
    let down = one_way(upstream, client, &counters.sent, || traffic.record(false));
    tokio::select! {
        ended = async { tokio::try_join!(up, down) } => ended.map(|_| ()),
        () = traffic.idle_for(idle) => Err(ErrorKind::TimedOut.into()),
    }
}

async fn one_way(
    from: &TcpStream,
    to: &TcpStream,
    counter: &AtomicU64,
    on_transfer: impl Fn(),
) -> io::Result<()> {
    report_unread(from);
    let mut rest = Vec::new();
    let mut turn = 0;
    loop {
        from.readable().await?;
        let read = match step(from, to, &mut rest) {
            Ok(0) => break,
            Ok(read) => read,
            Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
            Err(error) => return Err(error),
        };
        add(counter, read);
        on_transfer();
        let mut at = 0;
        while at < rest.len() {
            to.writable().await?;
            match to.try_write(&rest[at..]) {
                Ok(written) => at += written,
                Err(error) if error.kind() == ErrorKind::WouldBlock => continue,
                Err(error) => return Err(error),
            }
            on_transfer();
        }
        // Free the memory, which `clear` would keep.
        rest = Vec::new();
        turn += 1;
        if turn % YIELD_AFTER == 0 {
            tokio::task::yield_now().await;
        }
    }
    match SockRef::from(to).shutdown(Shutdown::Write) {
        Err(error) if error.kind() != ErrorKind::NotConnected => Err(error),
        _ => Ok(()),
    }
}

/// Reads once and writes without blocking. Unwritten bytes are copied to `rest`.
fn step(from: &TcpStream, to: &TcpStream, rest: &mut Vec<u8>) -> io::Result<usize> {
    BYTES.with_borrow_mut(|bytes| {
        let read = read(from, bytes)?;
        let written = match to.try_write(&bytes[..read]) {
            Ok(written) => written,
            Err(error) if error.kind() == ErrorKind::WouldBlock => 0,
            Err(error) => return Err(error),
        };
        rest.extend_from_slice(&bytes[written..read]);
        Ok(read)
    })
}

/// Like `try_read`, but clears the readiness with the last bytes, which saves the read that fails.
/// A short read would not show that they are the last: reads also stop at urgent data, as in FTP.
fn read(from: &TcpStream, bytes: &mut [u8]) -> io::Result<usize> {
    let mut last = None;
    let read = from.try_io(Interest::READABLE, || match receive(from, bytes)? {
        (count @ 1.., true) => {
            last = Some(count);
            Err(ErrorKind::WouldBlock.into())
        }
        (count, _) => Ok(count),
    });
    last.map_or(read, Ok)
}
