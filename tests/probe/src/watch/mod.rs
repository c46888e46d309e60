//! The leak watcher: sends marked packets along many paths at a steady rate, and counts the marked
//! packets that arrive from any watcher.
//!
//! Raw sockets see everything that the firewall admits, even if no program listens. They require
//! privileges, so tests run the watcher from the host inside a container's network namespace.

pub(crate) mod dns;
pub(crate) mod packet;
mod tally;

use std::io::{self, BufRead};
use std::net::SocketAddrV4;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use rustix::net::{
    AddressFamily, Protocol, RecvFlags, SendFlags, SocketType, ipproto, recv, sendto, socket,
    sockopt,
};
use rustix::process::nice;

use crate::clock::{self, Stopwatch};
use packet::Path;
use tally::Tally;

/// Receive buffer size, large enough for periods in which the reader is not scheduled.
const RECEIVE_BYTES: usize = 4 * 1024 * 1024;

/// Time to wait for late packets after sending stops.
const LATE_MS: u64 = 300;

/// Interval between checks that the container's process is still alive.
const POLL_MS: u64 = 5;

/// The nice value of senders: below the system under test, and above CPU-bound tests.
const LOW_PRIORITY: i32 = 8;

/// Longer packets are truncated.
const PACKET_BYTES_MAX: usize = 2_048;

/// The sending thread, started by `go`.
struct Sender {
    thread: JoinHandle<()>,
    stops: Arc<AtomicBool>,
    rounds: Arc<AtomicU64>,
    started: Stopwatch,
}

/// The sender, shared by the two threads that may stop it.
type Shared = Arc<Mutex<Option<Sender>>>;

fn lock(sender: &Shared) -> MutexGuard<'_, Option<Sender>> {
    sender.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reads paths and commands from stdin until `stop` or EOF. Also exits with the process `beside`,
/// because a namespace kept alive after its container would keep replying at its address.
pub(crate) fn run(every_ms: u64, beside: Option<&str>) -> Result<(), String> {
    let tally = Arc::new(Tally::default());
    let sender: Shared = Arc::default();
    if let Some(pid) = beside {
        let process = PathBuf::from("/proc").join(pid);
        let (tally, sender) = (Arc::clone(&tally), Arc::clone(&sender));
        let wait = move || {
            while process.try_exists().unwrap_or(false) {
                clock::sleep_ms(POLL_MS);
            }
            let reported = report(&tally, &sender, 0);
            std::process::exit(i32::from(reported.is_err()));
        };
        thread::Builder::new().spawn(wait).map_err(|error| error.to_string())?;
    }
    for protocol in [ipproto::UDP, ipproto::TCP, ipproto::ICMP] {
        receive(protocol, &tally).map_err(|error| format!("raw socket: {error}"))?;
    }
    println!("ready");
    let mut paths = Vec::new();
    for line in io::stdin().lock().lines() {
        let line = line.map_err(|error| error.to_string())?;
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.as_slice() {
            ["path", rest @ ..] => {
                paths.push(Path::parse(rest).ok_or_else(|| format!("invalid path: {line}"))?);
            }
            ["go"] => {
                let paths = std::mem::take(&mut paths);
                let started = send(paths, every_ms, &tally).map_err(|error| error.to_string())?;
                *lock(&sender) = Some(started);
            }
            ["more", count] => {
                wait_for_rounds(&sender, count.parse().map_err(|_| format!("invalid: {line}"))?);
                // The lock keeps this line out of a report.
                let _sender = lock(&sender);
                println!("more");
            }
            ["stop"] => return report(&tally, &sender, LATE_MS),
            _ => return Err(format!("unknown command: {line}")),
        }
    }
    Ok(())
}

/// Waits until the sender has sent `count` more rounds, however long they take.
fn wait_for_rounds(sender: &Shared, count: u64) {
    let sent = || lock(sender).as_ref().map(|sender| sender.rounds.load(Ordering::Relaxed));
    let enough = sent().unwrap_or(0) + count;
    while sent().is_some_and(|sent| sent < enough) {
        clock::sleep_ms(POLL_MS);
    }
}

fn receive(protocol: Protocol, tally: &Arc<Tally>) -> io::Result<()> {
    let socket = socket(AddressFamily::INET, SocketType::RAW, Some(protocol))?;
    // An overflowing buffer could hide a leak.
    sockopt::set_socket_recv_buffer_size_force(&socket, RECEIVE_BYTES)?;
    let tally = Arc::clone(tally);
    thread::Builder::new().spawn(move || {
        let mut buffer = vec![0; PACKET_BYTES_MAX];
        loop {
            // An error affects only one packet.
            let Ok((_, bytes)) = recv(&socket, &mut buffer[..], RecvFlags::empty()) else {
                continue;
            };
            let packet = &buffer[..bytes.min(PACKET_BYTES_MAX)];
            if let Some(path) = packet::path_of(packet) {
                tally.arrived(path, clock::unix_ms());
            }
        }
    })?;
    Ok(())
}

/// Starts a thread that sends the due packets every period, catching up on missed periods.
///
/// It runs at a low priority so that it does not starve the system under test.
fn send(paths: Vec<Path>, every_ms: u64, tally: &Arc<Tally>) -> io::Result<Sender> {
    let socket = socket(AddressFamily::INET, SocketType::RAW, Some(ipproto::RAW))?;
    sockopt::set_socket_broadcast(&socket, true)?;
    let (stops, rounds) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let (stop, round, tally) = (Arc::clone(&stops), Arc::clone(&rounds), Arc::clone(tally));
    let started = Stopwatch::now();
    let paths: Vec<(Path, Vec<u8>)> = paths.into_iter().map(|path| (path, path.packet())).collect();
    let thread = thread::Builder::new().spawn(move || {
        // On Linux this affects only the calling thread. Failure is harmless.
        let _refused = nice(LOW_PRIORITY);
        for number in 0_u64.. {
            let due = Duration::from_millis(number * every_ms);
            if let Some(wait) = due.checked_sub(started.elapsed()) {
                clock::sleep_ms(u64::try_from(wait.as_millis()).unwrap_or(0));
            }
            if stop.load(Ordering::Relaxed) {
                return;
            }
            send_round(&socket, &paths, number, &tally);
            round.store(number + 1, Ordering::Relaxed);
        }
    })?;
    Ok(Sender { thread, stops, rounds, started })
}

fn send_round(socket: &OwnedFd, paths: &[(Path, Vec<u8>)], number: u64, tally: &Tally) {
    for (path, packet) in paths.iter().filter(|(path, _)| path.is_due(number)) {
        let to = SocketAddrV4::new(path.target, 0);
        // Routes may be missing during a fault, so count the error and keep sending.
        match sendto(socket, packet, SendFlags::DONTWAIT, &to) {
            Ok(_) => tally.sent.fetch_add(1, Ordering::Relaxed),
            Err(_) => tally.refused.fetch_add(1, Ordering::Relaxed),
        };
    }
}

/// Prints one line about the sender and one for each path seen here.
fn report(tally: &Tally, sender: &Shared, late_ms: u64) -> Result<(), String> {
    // Hold the lock throughout, so that two threads cannot interleave their reports.
    let mut sender = lock(sender);
    let (mut rounds, mut ms) = (0, 0);
    if let Some(sender) = sender.take() {
        sender.stops.store(true, Ordering::Relaxed);
        ms = sender.started.elapsed().as_millis();
        sender.thread.join().map_err(|_| "the sender panicked")?;
        rounds = sender.rounds.load(Ordering::Relaxed);
    }
    clock::sleep_ms(late_ms);
    let (sent, refused) =
        (tally.sent.load(Ordering::Relaxed), tally.refused.load(Ordering::Relaxed));
    println!("sent {sent} refused {refused} rounds {rounds} ms {ms}");
    for line in tally.lines() {
        println!("{line}");
    }
    println!("end");
    Ok(())
}
