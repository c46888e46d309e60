//! Open-loop load generator: requests follow a fixed schedule, however slow the responses are.
//!
//! Each keep-alive connection has its own schedule. Latency is measured from the time a request was
//! due, which avoids coordinated omission.

use std::io::{self, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use crate::client::connect;
use crate::clock::{Stopwatch, sleep_ms};
use crate::http::body::{Body, Framing};
use crate::http::head::{Head, bad};
use crate::http::url::Url;
use crate::ws;

/// Failures that are printed in full.
const FAILURES_SHOWN: usize = 100;

/// Bytes of an uploaded body.
const UPLOAD: usize = 16 * 1024;

/// Stands for the seconds of a load that has no planned end.
const ENDLESS: &str = "endless";

/// Set by the line `stop` on stdin, and for an endless load also by the end of stdin.
static IS_STOPPED: AtomicBool = AtomicBool::new(false);

/// Target, rate and duration of a load.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    url: Url,
    host: String,
    kind: Kind,
    connections: u32,
    per_second: u32,
    /// `None` for an endless load.
    seconds: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Get,
    /// A GET with a name lookup and a connection of its own.
    Fresh,
    Post,
    /// A message over a WebSocket.
    Message,
}

/// Results of all connections.
#[derive(Debug, Default)]
struct Tally {
    good: u64,
    failures: Vec<String>,
    failed: u64,
    /// Idle connections that the server had closed before the next request.
    reopened: u64,
    /// Microseconds from each request's due time to its response.
    latency: Vec<u32>,
}

impl Plan {
    /// Reads `get|fresh|post|ws <connections> <per second> <seconds>|endless <url> [<host>]`.
    pub(crate) fn from_args(args: &[&str]) -> Result<Plan, String> {
        let [method, connections, per_second, seconds, url, host @ ..] = args else {
            return Err(
                "load takes get|fresh|post|ws, connections, per second, seconds, url".to_owned()
            );
        };
        let (connections, per_second) = (positive(connections)?, positive(per_second)?);
        let seconds = if *seconds == ENDLESS { None } else { Some(positive(seconds)?) };
        let url = Url::parse(url)?;
        let host = host.first().map_or_else(|| url.authority.clone(), |host| (*host).to_owned());
        let kind = match *method {
            "get" => Kind::Get,
            "fresh" => Kind::Fresh,
            "post" => Kind::Post,
            "ws" => Kind::Message,
            other => return Err(format!("{other:?} is none of get, fresh, post and ws")),
        };
        Ok(Plan { url, host, kind, connections, per_second, seconds })
    }

    /// Runs the load and prints the results. Fails if any request failed.
    pub(crate) fn run(&self, timeout: Duration) -> Result<(), String> {
        let tally: Arc<Mutex<Tally>> = Arc::default();
        let begin = Stopwatch::now();
        let is_endless = self.seconds.is_none();
        thread::spawn(move || obey_stdin(is_endless));
        let period = Duration::from_secs(1) * self.connections / self.per_second;
        let each = self.requests_per_connection();
        thread::scope(|scope| {
            for one in 0..self.connections {
                let (tally, first) = (tally.clone(), period * one / self.connections);
                scope.spawn(move || {
                    let mut sender = Sender { plan: self, open: None, timeout };
                    for turn in (0..each).take_while(|_| !IS_STOPPED.load(Ordering::Relaxed)) {
                        let due = first + period * u32::try_from(turn).unwrap_or(u32::MAX);
                        let early = due.saturating_sub(begin.elapsed());
                        sleep_ms(u64::try_from(early.as_millis()).unwrap_or(u64::MAX));
                        sender.send_and_record(due, begin, &tally);
                    }
                });
            }
        });
        let mut tally = tally.lock().map_err(|_| "a sender panicked".to_owned())?;
        tally.latency.sort_unstable();
        let at = |share: usize| tally.latency.get(tally.latency.len() * share / 1000).unwrap_or(&0);
        println!(
            "good {} failed {} reopened {} p50 {} p99 {} p999 {} us",
            tally.good,
            tally.failed,
            tally.reopened,
            at(500),
            at(990),
            at(999)
        );
        tally.failures.iter().for_each(|failure| println!("failed {failure}"));
        if tally.failed == 0 { Ok(()) } else { Err(format!("{} requests failed", tally.failed)) }
    }

    fn requests_per_connection(&self) -> u64 {
        let Some(seconds) = self.seconds else { return u64::MAX };
        let requests = u64::from(self.per_second) * u64::from(seconds);
        requests.div_ceil(u64::from(self.connections))
    }
}

fn positive(text: &str) -> Result<u32, String> {
    let number = text.parse().ok().filter(|number| *number > 0);
    number.ok_or_else(|| format!("{text:?} is no whole number above 0"))
}

fn obey_stdin(is_endless: bool) {
    for line in io::stdin().lines().map_while(Result::ok) {
        match line.as_str() {
            // Lets a test wait until the load runs.
            "ping" => println!("pong"),
            "stop" => return IS_STOPPED.store(true, Ordering::Relaxed),
            _ => {}
        }
    }
    // A test that has failed sends no `stop`, and its load must not outlive it.
    if is_endless {
        IS_STOPPED.store(true, Ordering::Relaxed);
    }
}

/// Sends requests over one connection, reconnecting when needed.
struct Sender<'a> {
    plan: &'a Plan,
    open: Option<BufReader<TcpStream>>,
    timeout: Duration,
}

impl Sender<'_> {
    fn send_and_record(&mut self, due: Duration, begin: Stopwatch, tally: &Mutex<Tally>) {
        let sent = begin.elapsed();
        let (outcome, reopened) = self.request();
        let latency = begin.elapsed().saturating_sub(due);
        let latency = u32::try_from(latency.as_micros()).unwrap_or(u32::MAX);
        let Ok(mut tally) = tally.lock() else { return };
        tally.reopened += u64::from(reopened);
        tally.latency.push(latency);
        match outcome {
            Ok(()) => tally.good += 1,
            Err(why) => {
                tally.failed += 1;
                if tally.failures.len() < FAILURES_SHOWN {
                    let at = sent.as_secs_f64();
                    tally.failures.push(format!("sent at {at:.3} s: {why}"));
                }
            }
        }
    }

    /// Sends one request. The flag is true if the server had closed the idle connection, which is
    /// not a failure.
    fn request(&mut self) -> (Result<(), String>, bool) {
        if let Some(open) = self.open.take()
            && self.plan.kind != Kind::Fresh
        {
            match self.request_on(open) {
                Err(RequestError::Unanswered(_)) => {
                    return (self.request_on_new_connection(), true);
                }
                other => return (other.map_err(RequestError::into_text), false),
            }
        }
        (self.request_on_new_connection(), false)
    }

    fn request_on_new_connection(&mut self) -> Result<(), String> {
        let stream = connect(&self.plan.url.authority, self.timeout)?;
        let mut open = BufReader::new(stream);
        if self.plan.kind == Kind::Message {
            let write =
                |open: &mut BufReader<TcpStream>, request: &[u8]| open.get_mut().write_all(request);
            let opened = ws::client::open(&mut open, write, &self.plan.host, &self.plan.url.target);
            opened.map_err(|error| format!("no upgrade: {error}"))?;
        }
        self.request_on(open).map_err(RequestError::into_text)
    }

    fn request_on(&mut self, open: BufReader<TcpStream>) -> Result<(), RequestError> {
        match self.plan.kind {
            Kind::Message => self.exchange_message(open),
            Kind::Get | Kind::Fresh => self.exchange(open, "GET", 0),
            Kind::Post => self.exchange(open, "POST", UPLOAD),
        }
    }

    /// Sends one WebSocket message. A close instead of the echo leads to a reconnect, because it
    /// may have crossed the message in flight.
    fn exchange_message(&mut self, mut open: BufReader<TcpStream>) -> Result<(), RequestError> {
        let talked = ws::client::send(open.get_mut()).and_then(|()| ws::client::receive(&mut open));
        match talked {
            Ok(()) => {
                self.open = Some(open);
                Ok(())
            }
            Err(error) => Err(match error.kind() {
                io::ErrorKind::UnexpectedEof
                | io::ErrorKind::ConnectionReset
                | io::ErrorKind::BrokenPipe => RequestError::Unanswered(error.to_string()),
                _ => RequestError::Broken(format!("no echo: {error}")),
            }),
        }
    }

    fn exchange(
        &mut self,
        mut open: BufReader<TcpStream>,
        method: &str,
        length: usize,
    ) -> Result<(), RequestError> {
        let Plan { url, host, .. } = self.plan;
        let head = format!(
            "{method} {} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n\r\n",
            url.target
        );
        let mut request = head.into_bytes();
        request.resize(request.len() + length, b'x');
        open.get_mut()
            .write_all(&request)
            .map_err(|error| RequestError::Unanswered(error.to_string()))?;
        let head = match Head::read(&mut open) {
            Ok(Some(head)) => head,
            Ok(None) => {
                return Err(RequestError::Unanswered("closed without an answer".to_owned()));
            }
            Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {
                return Err(RequestError::Unanswered(error.to_string()));
            }
            Err(error) => return Err(RequestError::Broken(format!("no answer: {error}"))),
        };
        let mut read = || -> io::Result<()> {
            let framing = Framing::of(&head)?.ok_or_else(|| bad("an answer without length"))?;
            Body::new(&mut open, Some(framing)).read_to_end(&mut Vec::new()).map(|_| ())
        };
        read().map_err(|error| RequestError::Broken(format!("{}: {error}", head.first_line)))?;
        if !head.first_line.contains(" 200 ") {
            return Err(RequestError::Broken(head.first_line));
        }
        if !head.lists("connection", "close") {
            self.open = Some(open);
        }
        Ok(())
    }
}

enum RequestError {
    /// The connection closed before the first byte of a response.
    Unanswered(String),
    Broken(String),
}

impl RequestError {
    fn into_text(self) -> String {
        match self {
            RequestError::Unanswered(text) | RequestError::Broken(text) => text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_are_read() {
        let plan = Plan::from_args(&["get", "4", "100", "2", "http://a:81/x", "shop.test"]);
        let plan = plan.unwrap();
        assert_eq!((plan.host.as_str(), plan.url.authority.as_str()), ("shop.test", "a:81"));
        for bad in [
            &["get", "0", "1", "1", "http://a"][..],
            &["put", "1", "1", "1", "http://a"],
            &["get", "1", "1", "http://a"],
        ] {
            assert!(Plan::from_args(bad).is_err(), "{bad:?}");
        }
    }
}
