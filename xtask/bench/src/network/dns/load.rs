//! A DNS load generator that sends from many addresses through one socket.
//!
//! `dnsperf` sends from one address only. This client sets each query's source with `IP_PKTINFO`
//! and receives in batches, so that it needs less CPU time than the server.

use std::io::{IoSlice, IoSliceMut};
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsRawFd;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use nix::errno::Errno;
use nix::libc::{in_addr, in_pktinfo};
use nix::sys::socket::{
    ControlMessage, MsgFlags, MultiHeaders, SockaddrIn, recvmmsg, sendmsg, setsockopt, sockopt,
};

use super::names::{CONTAINERS, GATEWAY, container};
use crate::measure::stopwatch;

/// A query counts as lost after this time.
const LOST_AFTER: Duration = Duration::from_secs(1);
/// Answers per `recvmmsg` call.
const BATCH: usize = 32;
const ANSWER_MAX: usize = 512;
/// Message ids in use, a power of two.
const IDS: usize = 1 << 14;

#[derive(Debug, Clone, Copy)]
pub(super) enum Pacing {
    /// Closed loop with this many outstanding queries.
    InFlight(usize),
    /// Open loop at this rate.
    PerSecond(u32),
    Once,
}

#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) sent: u64,
    /// The latency of each answer.
    pub(super) took: Vec<Duration>,
    /// The duration of the load, capped at the requested length.
    pub(super) length: Duration,
}

impl Outcome {
    /// Returns the number of correct answers that arrived in time.
    pub(super) fn answered(&self) -> u64 {
        self.took.len() as u64
    }

    pub(super) fn lost(&self) -> u64 {
        self.sent - self.answered()
    }
}

/// A client that cycles through all names and all container addresses.
pub(super) struct Client {
    socket: UdpSocket,
    queries: Vec<(Vec<u8>, Ipv4Addr)>,
    server: SockaddrIn,
    sources: Vec<in_pktinfo>,
    /// The send time of each outstanding query, by message id.
    waiting: Vec<Option<Duration>>,
    next: usize,
    in_flight: usize,
    /// The sequence number of the oldest query that may be outstanding.
    oldest: usize,
}

impl Client {
    /// Creates a client in the current thread's network namespace.
    pub(super) fn new(queries: Vec<(Vec<u8>, Ipv4Addr)>) -> Result<Client> {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?;
        setsockopt(&socket, sockopt::RcvBuf, &(1 << 20))?;
        socket.set_nonblocking(true)?;
        let source = |number| in_pktinfo {
            ipi_ifindex: 0,
            ipi_spec_dst: in_addr { s_addr: container(number).to_bits().to_be() },
            ipi_addr: in_addr { s_addr: 0 },
        };
        Ok(Client {
            socket,
            queries,
            server: SockaddrIn::from(std::net::SocketAddrV4::new(GATEWAY, 53)),
            sources: (0..CONTAINERS).map(source).collect(),
            waiting: vec![None; IDS],
            next: 0,
            in_flight: 0,
            oldest: 0,
        })
    }

    /// Sends queries for `length`, then waits for the outstanding answers.
    pub(super) fn run_load(&mut self, pacing: Pacing, length: Duration) -> Result<Outcome> {
        let mut outcome = Outcome::default();
        if let Pacing::PerSecond(rate) = pacing {
            // Growing the vector during the load would delay answers.
            outcome.took.reserve(rate as usize * (length.as_secs() as usize + 1));
        }
        (self.in_flight, self.oldest) = (0, self.next);
        self.waiting.fill(None);
        let mut buffers = [[0; ANSWER_MAX]; BATCH];
        let clock = stopwatch();
        loop {
            let now = clock();
            let is_over = now >= length || matches!(pacing, Pacing::Once) && outcome.sent == 1;
            if !is_over && self.is_due(pacing, outcome.sent, now) {
                self.send(now)?;
                outcome.sent += 1;
                // Send up to 16 due queries between two receive calls.
                if outcome.sent % 16 != 0 && self.is_due(pacing, outcome.sent, now) {
                    continue;
                }
            }
            self.receive(&mut buffers, &clock, &mut outcome)?;
            self.expire_queries(clock());
            if is_over && self.in_flight == 0 {
                break;
            }
        }
        outcome.length = length.min(clock());
        Ok(outcome)
    }

    fn is_due(&self, pacing: Pacing, sent: u64, now: Duration) -> bool {
        match pacing {
            Pacing::InFlight(limit) => self.in_flight < limit,
            Pacing::PerSecond(rate) => sent as f64 <= now.as_secs_f64() * f64::from(rate),
            Pacing::Once => sent == 0,
        }
    }

    /// Sends the next query. Fails if its message id is still in use.
    fn send(&mut self, now: Duration) -> Result<()> {
        let id = self.next % IDS;
        ensure!(self.waiting[id].is_none(), "all message ids are in use");
        let at = self.next % self.queries.len();
        let query = &mut self.queries[at].0;
        query[..2].copy_from_slice(&(id as u16).to_be_bytes());
        let source = &self.sources[self.next % self.sources.len()];
        let from = [ControlMessage::Ipv4PacketInfo(source)];
        let (slices, server) = ([IoSlice::new(query)], Some(&self.server));
        // A full buffer drops the query, as a network would.
        let result =
            sendmsg(self.socket.as_raw_fd(), &slices, &from, MsgFlags::MSG_DONTWAIT, server);
        if let Err(error) = result
            && error != Errno::EAGAIN
            && error != Errno::ECONNREFUSED
        {
            return Err(error).context("cannot send a query");
        }
        self.waiting[id] = Some(now);
        self.in_flight += 1;
        self.next += 1;
        Ok(())
    }

    /// Receives one batch of answers without blocking.
    fn receive(
        &mut self,
        buffers: &mut [[u8; ANSWER_MAX]; BATCH],
        clock: &impl Fn() -> Duration,
        outcome: &mut Outcome,
    ) -> Result<()> {
        let mut slices = buffers.each_mut().map(|buffer| [IoSliceMut::new(buffer)]);
        let mut headers = MultiHeaders::<SockaddrIn>::preallocate(BATCH, None);
        let (socket, flags) = (self.socket.as_raw_fd(), MsgFlags::MSG_DONTWAIT);
        let received = match recvmmsg(socket, &mut headers, slices.iter_mut(), flags, None) {
            Ok(received) => received,
            Err(Errno::EAGAIN | Errno::EINTR | Errno::ECONNREFUSED) => return Ok(()),
            Err(error) => return Err(error).context("cannot receive answers"),
        };
        let now = clock();
        for message in received {
            let Some(answer) = message.iovs().next() else { continue };
            let id = match answer {
                [high, low, ..] => usize::from(u16::from_be_bytes([*high, *low])),
                _ => continue,
            };
            let Some(sent) = self.waiting.get_mut(id).and_then(Option::take) else { continue };
            self.in_flight -= 1;
            let number = self.id_to_number(id);
            let (_, right) = &self.queries[number % self.queries.len()];
            ensure!(is_expected(answer, *right), "a wrong answer: {answer:?}");
            outcome.took.push(now.saturating_sub(sent));
        }
        Ok(())
    }

    /// Returns the sequence number of the latest query with this id.
    fn id_to_number(&self, id: usize) -> usize {
        let latest = self.next.saturating_sub(1);
        let back = (latest % IDS + IDS - id) % IDS;
        latest - back
    }

    /// Drops queries that have timed out.
    fn expire_queries(&mut self, now: Duration) {
        while self.oldest < self.next {
            let waiting = &mut self.waiting[self.oldest % IDS];
            match waiting {
                Some(sent) if now.saturating_sub(*sent) < LOST_AFTER => return,
                Some(_) => {
                    *waiting = None;
                    self.in_flight -= 1;
                }
                None => {}
            }
            self.oldest += 1;
        }
    }
}

/// Returns true if the answer is NOERROR with exactly the expected address.
fn is_expected(answer: &[u8], address: Ipv4Addr) -> bool {
    let is_answer = answer.get(2).is_some_and(|flags| flags & 0x80 != 0);
    let is_fine = answer.get(3).is_some_and(|flags| flags & 0x0f == 0);
    let has_one = answer.get(6..8) == Some(&[0, 1]);
    is_answer && is_fine && has_one && answer.windows(4).any(|part| part == address.octets())
}
