//! A TCP relay that delays bytes as a long link does, for kernels without netem.
//!
//! Each direction has a reader and a writer with an unbounded queue between them, so the delay does
//! not limit the throughput.

use std::fs::File;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_lab::Host;
use nix::sched::{CloneFlags, setns};

use crate::measure::{sleep, stopwatch};

/// Relays a port of `host`'s loopback address to `target` until the process ends. Returns the port.
pub(super) fn start(host: &Host, target: SocketAddr, round_trip: Duration) -> Result<u16> {
    let namespace = File::open(format!("/proc/{}/ns/net", host.engine_pid()?))?;
    let listen = move || {
        setns(namespace, CloneFlags::CLONE_NEWNET)?;
        serve(target, round_trip)
    };
    thread::spawn(listen).join().ok().context("the relay has panicked")?.map_err(Into::into)
}

/// Starts the relay's threads, which inherit the caller's network namespace.
fn serve(target: SocketAddr, round_trip: Duration) -> io::Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let port = listener.local_addr()?.port();
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            thread::spawn(move || {
                // The TCP handshake, which the relay has answered at once.
                sleep(round_trip);
                let server = TcpStream::connect(target)?;
                forward(client.try_clone()?, server.try_clone()?, round_trip / 2)?;
                forward(server, client, round_trip / 2)
            });
        }
    });
    Ok(port)
}

fn forward(mut from: TcpStream, mut to: TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let (sender, queue) = channel::<(Duration, Vec<u8>)>();
    let now = std::sync::Arc::new(stopwatch());
    let arrival = now.clone();
    thread::spawn(move || {
        let mut buffer = vec![0; 256 << 10];
        while let Ok(count @ 1..) = from.read(&mut buffer)
            && sender.send((arrival() + delay, buffer[..count].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        let written = queue.into_iter().try_for_each(|(due, bytes)| {
            sleep(due.saturating_sub(now()));
            to.write_all(&bytes)
        });
        to.shutdown(Shutdown::Write).and(written)
    });
    Ok(())
}
