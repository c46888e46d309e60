//! A client of the site `shop.test` that runs on a host of the lab, and its record of each request.
//!
//! It sends one request at a time, each on a new connection. So the host's own neighbour cache
//! decides which node gets it.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::hosts::host::Host;
use crate::ledger::Commit;
use crate::wait::until;

/// The time between a success and the next request.
const PAUSE: Duration = Duration::from_millis(20);

/// TCP repeats a lost SYN after a second, which would hide that the address was gone.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(900);

/// Timeout for a site to work again. It outlasts the default `after` of a standby.
const STEADY_TIMEOUT: Duration = Duration::from_mins(4);

/// A running client. Dropping it ends the client.
#[derive(Debug)]
pub struct Visitor {
    record: Arc<Record>,
    thread: Option<JoinHandle<Result<()>>>,
}

/// A request that has ended.
#[derive(Clone, Debug)]
pub struct Visit {
    /// It is higher than those of all earlier visitors.
    pub number: u64,
    pub ended_at: SystemTime,
    /// `None` for the status 200.
    pub failure: Option<String>,
}

#[derive(Debug, Default)]
struct Record {
    visits: Mutex<Vec<Visit>>,
    is_done: AtomicBool,
}

/// The requests of a visitor.
#[derive(Clone, Copy, Debug)]
struct Requests {
    server: SocketAddr,
    /// The start of the request line, to which the number is appended.
    start: &'static str,
    timeout: Duration,
}

impl Visitor {
    /// Starts to fetch the first page. A request fails if it takes longer than `timeout`.
    pub fn reading(host: &Host, address: IpAddr, timeout: Duration) -> Result<Visitor> {
        Visitor::start(host, Requests { server: (address, 80).into(), start: "GET /?n=", timeout })
    }

    /// Starts to post entries to the site of a [`ledger`](crate::ledger).
    pub fn writing(host: &Host, address: IpAddr, timeout: Duration) -> Result<Visitor> {
        Visitor::start(host, Requests { server: (address, 80).into(), start: "POST /", timeout })
    }

    fn start(host: &Host, requests: Requests) -> Result<Visitor> {
        let namespace = File::open(host.layout.net_namespace())?;
        let record = Arc::<Record>::default();
        let shared = Arc::clone(&record);
        let thread = thread::spawn(move || {
            move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
            requests.send_all(&shared)
        });
        Ok(Visitor { record, thread: Some(thread) })
    }

    /// Returns the requests that have ended since `time`, oldest first.
    #[must_use]
    pub fn visits_since(&self, time: SystemTime) -> Vec<Visit> {
        let visits = self.record.visits();
        visits[visits.partition_point(|visit| visit.ended_at < time)..].to_vec()
    }

    /// Returns the requests that have succeeded since `time`. Their `time` counts from then.
    #[must_use]
    pub fn successes_since(&self, time: SystemTime) -> Vec<Commit> {
        let visits = self.visits_since(time).into_iter();
        let successes = visits.filter(|visit| visit.failure.is_none());
        Vec::from_iter(successes.map(|visit| Commit {
            number: visit.number,
            time: visit.ended_at.duration_since(time).unwrap_or_default(),
            acknowledged_at: visit.ended_at,
        }))
    }

    /// Waits for `count` successes in a row after `time`, and returns the time of the first.
    pub fn await_steady(&self, time: SystemTime, count: usize) -> Result<SystemTime> {
        until("answers without a failure", STEADY_TIMEOUT, || {
            ensure!(!self.thread.as_ref().is_none_or(JoinHandle::is_finished), "the client ended");
            Ok(first_of_successes(&self.visits_since(time), count))
        })
        .with_context(|| format!("the last request: {:?}", self.record.visits().last()))
    }
}

impl Drop for Visitor {
    fn drop(&mut self) {
        self.record.is_done.store(true, Ordering::Relaxed);
        // `await_steady` reports a client that has ended early.
        drop(self.thread.take().map(JoinHandle::join));
    }
}

impl Record {
    fn visits(&self) -> MutexGuard<'_, Vec<Visit>> {
        self.visits.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Requests {
    #[expect(clippy::disallowed_methods, reason = "a client of real processes works in real time")]
    fn send_all(self, record: &Record) -> Result<()> {
        while !record.is_done.load(Ordering::Relaxed) {
            let number = SystemTime::now().duration_since(UNIX_EPOCH)?.as_micros().try_into()?;
            let failure = self.send(number).err().map(|error| error.to_string());
            let pause = if failure.is_some() { self.timeout / 10 } else { PAUSE };
            record.visits().push(Visit { number, ended_at: SystemTime::now(), failure });
            thread::sleep(pause);
        }
        Ok(())
    }

    fn send(self, number: u64) -> Result<()> {
        let mut stream =
            TcpStream::connect_timeout(&self.server, self.timeout.min(CONNECT_TIMEOUT))?;
        stream.set_read_timeout(Some(self.timeout))?;
        let headers = "Host: shop.test\r\nConnection: close\r\nContent-Length: 0";
        let request = format!("{}{number} HTTP/1.1\r\n{headers}\r\n\r\n", self.start);
        stream.write_all(request.as_bytes())?;
        let mut status = String::new();
        BufReader::new(stream).read_line(&mut status)?;
        ensure!(status.starts_with("HTTP/1.1 200 "), "the answer is {:?}", status.trim());
        Ok(())
    }
}

fn first_of_successes(visits: &[Visit], count: usize) -> Option<SystemTime> {
    let mut successes = visits.split(|visit| visit.failure.is_some());
    Some(successes.find(|row| row.len() >= count)?.first()?.ended_at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_is_steady_from_the_first_long_row_of_successes() {
        let at = |second| UNIX_EPOCH + Duration::from_secs(second);
        let visits = Vec::from_iter((0..).zip("+-++-+++-".chars()).map(|(number, outcome)| {
            Visit { number, ended_at: at(number), failure: (outcome == '-').then(String::new) }
        }));
        let found = [1, 2, 3, 4].map(|count| first_of_successes(&visits, count));
        assert_eq!(found, [Some(at(0)), Some(at(2)), Some(at(5)), None]);
    }
}
