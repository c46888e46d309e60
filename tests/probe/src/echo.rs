//! TCP and UDP echo: every byte and every datagram comes back to its sender.

use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::sync::PoisonError;
use std::thread;

use crate::serve::Watched;
use crate::watch::packet::path_of_payload;

/// The largest UDP datagram.
const DATAGRAM_BYTES_MAX: usize = 65_535;

pub(crate) fn serve_tcp(listener: TcpListener) -> io::Result<()> {
    thread::Builder::new().name("tcp-echo".into()).spawn(move || {
        for stream in listener.incoming().flatten() {
            // If the thread cannot be spawned, the connection is closed, which the client notices.
            let _closed = thread::Builder::new().spawn(move || echo_stream(stream));
        }
    })?;
    Ok(())
}

fn echo_stream(mut stream: TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut buffer = [0; 16 * 1024];
    loop {
        let count = stream.read(&mut buffer)?;
        if count == 0 {
            return Ok(());
        }
        stream.write_all(&buffer[..count])?;
    }
}

pub(crate) fn serve_udp(socket: UdpSocket, watched: Watched) -> io::Result<()> {
    thread::Builder::new().name("udp-echo".into()).spawn(move || {
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        // Ignore receive errors: they report that one earlier peer's port was unreachable.
        loop {
            if let Ok((count, peer)) = socket.recv_from(&mut buffer) {
                if let Some(path) = path_of_payload(&buffer[..count]) {
                    let mut watched = watched.lock().unwrap_or_else(PoisonError::into_inner);
                    *watched.entry(path).or_insert(0) += 1;
                }
                let _lost = if buffer[..count].starts_with(b"who am I") {
                    socket.send_to(peer.ip().to_canonical().to_string().as_bytes(), peer)
                } else {
                    socket.send_to(&buffer[..count], peer)
                };
            }
        }
    })?;
    Ok(())
}
