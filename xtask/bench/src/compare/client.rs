//! Requests to the front of one host: single ones, a steady stream, and as many as it serves.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_lab::{Host, Program, output};

use crate::ingress::load::parse_wrk;
use crate::measure::{sleep, stopwatch, timed};

/// The time between two requests of the steady stream.
const PERIOD: Duration = Duration::from_millis(10);

/// A request of the stream is slow after the first time, and has failed after the second.
const SLOW: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);

/// Short, because a request that hangs at a lost host would lengthen a timed wait.
const POLL_TIMEOUT: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Client {
    front: SocketAddr,
}

/// The requests of a stream that a visitor would have noticed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Disruption {
    pub(crate) failed: usize,
    pub(super) slow: usize,
}

impl Client {
    pub(crate) fn of(host: &Host) -> Client {
        Client { front: (host.address(), 80).into() }
    }

    /// Returns true if the domain responds, and the response contains `text`.
    pub(crate) fn finds(self, domain: &str, text: &str) -> bool {
        self.get(domain, POLL_TIMEOUT).is_ok_and(|response| response.contains(text))
    }

    /// Requests the domains in turn while `work` runs. The load is open-loop: each request has its
    /// own thread and connection, so one that hangs delays no other.
    pub(crate) fn during<T>(
        self,
        domains: &[String],
        work: impl FnOnce() -> Result<T>,
    ) -> Result<(T, Disruption)> {
        let is_done = AtomicBool::new(false);
        let stream = || {
            let (since, mut requests) = (stopwatch(), Vec::new());
            let mut disruption = Disruption::default();
            let mut count = |request: JoinHandle<Result<(Duration, String)>>| match request.join() {
                Ok(Ok((took, _))) => disruption.slow += usize::from(took > SLOW),
                _ => disruption.failed += 1,
            };
            let due = (0..).map(|number| PERIOD * number).zip(domains.iter().cloned().cycle());
            for (at, domain) in due.take_while(|_| !is_done.load(Ordering::Relaxed)) {
                sleep(at.saturating_sub(since()));
                requests.push(std::thread::spawn(move || timed(|| self.get(&domain, TIMEOUT))));
                // A thread keeps its stack until it is joined, and a process has room for 32,000.
                requests.extract_if(.., |request| request.is_finished()).for_each(&mut count);
            }
            requests.into_iter().for_each(count);
            disruption
        };
        std::thread::scope(|scope| {
            let stream = scope.spawn(stream);
            let outcome = work();
            is_done.store(true, Ordering::Relaxed);
            Ok((outcome?, stream.join().ok().context("the client panicked")?))
        })
    }

    /// Returns the requests per second of closed-loop clients. Fails if any request fails.
    pub(super) fn throughput(self, domain: &str) -> Result<f64> {
        let mut wrk = Program::fetch("wrk", "wrk")?.command();
        wrk.args(["-t1", "-c32", "-d5s", "--timeout", "5s", "-H", &format!("Host: {domain}")]);
        Ok(parse_wrk(&output(wrk.arg(format!("http://{}/", self.front)))?)?.per_second)
    }

    fn get(self, domain: &str, timeout: Duration) -> Result<String> {
        let mut stream = TcpStream::connect_timeout(&self.front, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        let request = format!("GET / HTTP/1.1\r\nHost: {domain}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes())?;
        let mut response = String::new();
        stream.read_to_string(&mut response)?;
        ensure!(response.starts_with("HTTP/1.1 200 "), "{domain}: {response}");
        Ok(response)
    }
}
