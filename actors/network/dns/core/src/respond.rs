//! Turns a query packet into an answer packet: encoding, EDNS and truncation.
//!
//! Tested in `tests/dns/protocol.rs`.

use crate::lookup::{Answer, Question, answer, kind};
use crate::parse::{CLASS_IN, Edns, HEADER_LEN, InvalidQuery, Request, flag, rcode};
use crate::shuffle::RecordShuffler;
use crate::view::Target;
use crate::zones::{Client, Zones};
use std::net::Ipv4Addr;

/// Maximum records per answer, chosen so that A records fit into 512 bytes without EDNS.
pub(crate) const RECORDS_MAX: usize = 25;
/// The largest UDP payload that is sent and advertised, in bytes.
pub(crate) const EDNS_SIZE: u16 = 1_232;
/// The largest UDP payload for a client without EDNS, in bytes.
const PLAIN_SIZE: usize = 512;
/// TTL of NXDOMAIN and NODATA answers, in seconds.
const NEGATIVE_TTL: u32 = 1;
/// The bits that mark a compression pointer (RFC 1035 §4.1.4).
const POINTER: u16 = 0xc000;

/// The transport of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// Large answers are truncated.
    Udp,
    /// The caller handles the length prefix.
    Tcp,
}

/// The result of [`respond`].
#[derive(Debug)]
pub enum Response<'z> {
    /// Send nothing: the sender is not a local container, or the message is not a query.
    Ignore,
    /// The answer is in the output buffer.
    Written,
    /// Forward the query to an upstream resolver on behalf of this client.
    Forward(&'z Client),
}

/// Answers a message from the container at `source`; `out` is replaced by the answer.
pub fn respond<'z>(
    zones: &'z Zones,
    source: Ipv4Addr,
    packet: &[u8],
    transport: Transport,
    shuffler: &mut RecordShuffler,
    out: &mut Vec<u8>,
) -> Response<'z> {
    out.clear();
    let Some(client) = zones.source(source) else { return Response::Ignore };
    let request = match Request::read(packet) {
        Ok(request) => request,
        Err(InvalidQuery::Ignore) => return Response::Ignore,
        Err(InvalidQuery::Reject { id, flags, rcode }) => {
            write_header(out, id, response_flags(flags) | rcode, [0; 4]);
            return Response::Written;
        }
    };
    if let Some(rcode) = request.unsupported() {
        request.write_error(rcode, out);
        return Response::Written;
    }
    let question = Question { name: &request.name, kind: request.kind };
    match answer(zones, source, question) {
        Answer::Dropped => return Response::Ignore,
        Answer::Forward(source) => return Response::Forward(source),
        Answer::Refused => request.write_error(rcode::REFUSED, out),
        found => {
            let max_len = request.max_len(transport);
            Writer { out, request: &request, zones, client, shuffler }.write(&found, max_len);
        }
    }
    Response::Written
}

/// Like [`respond`], but allocates the buffer. Returns `None` if the message would be ignored or
/// forwarded.
pub fn respond_locally(
    zones: &Zones,
    source: Ipv4Addr,
    packet: &[u8],
    transport: Transport,
) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(PLAIN_SIZE);
    // Seeding from the packet keeps this function deterministic.
    let mut shuffler = RecordShuffler::new(
        packet.iter().fold(0_u64, |sum, byte| sum.wrapping_mul(31) ^ u64::from(*byte)),
    );
    match respond(zones, source, packet, transport, &mut shuffler, &mut out) {
        Response::Written => Some(out),
        Response::Ignore | Response::Forward(_) => None,
    }
}

impl Request<'_> {
    /// Returns an error rcode if the EDNS version or the class is not supported.
    fn unsupported(&self) -> Option<u16> {
        match self.edns {
            Some(edns) if edns.version > 0 => Some(rcode::BADVERS),
            _ if self.class != CLASS_IN => Some(rcode::REFUSED),
            _ => None,
        }
    }

    /// Returns the maximum length of the answer in bytes.
    pub(crate) fn max_len(&self, transport: Transport) -> usize {
        let largest = usize::from(EDNS_SIZE);
        match (transport, self.edns) {
            (Transport::Tcp, _) => usize::from(u16::MAX),
            (Transport::Udp, Some(edns)) => usize::from(edns.udp_size).clamp(PLAIN_SIZE, largest),
            (Transport::Udp, None) => PLAIN_SIZE,
        }
    }

    /// Returns true if the RD bit is set.
    pub fn wants_recursion(&self) -> bool {
        self.flags & flag::RECURSION_DESIRED != 0
    }

    /// Writes an answer with `rcode` and no records.
    pub fn write_error(&self, rcode: u16, out: &mut Vec<u8>) {
        out.clear();
        let additional = u16::from(self.edns.is_some());
        let flags = response_flags(self.flags) | rcode & flag::RCODE;
        write_header(out, self.id, flags, [1, 0, 0, additional]);
        out.extend_from_slice(self.question);
        self.write_edns(rcode, out);
    }

    /// Appends an OPT record if the query had one.
    pub(crate) fn write_edns(&self, rcode: u16, out: &mut Vec<u8>) {
        if let Some(edns) = self.edns {
            write_opt(out, rcode, edns);
        }
    }
}

/// Derives the flags of an answer from those of the query: RA is set, RD and CD are copied (RFC
/// 4035 §3.2.2), AD and the reserved bit are cleared.
pub(crate) fn response_flags(flags: u16) -> u16 {
    let copied = flag::OPCODE | flag::RECURSION_DESIRED | flag::CHECKING_DISABLED;
    flags & copied | flag::RESPONSE | flag::RECURSION_AVAILABLE
}

pub(crate) fn write_header(out: &mut Vec<u8>, id: u16, flags: u16, counts: [u16; 4]) {
    out.extend_from_slice(&id.to_be_bytes());
    out.extend_from_slice(&flags.to_be_bytes());
    for count in counts {
        out.extend_from_slice(&count.to_be_bytes());
    }
}

/// Appends an OPT record without options. DO is the only flag that is copied.
pub(crate) fn write_opt(out: &mut Vec<u8>, rcode: u16, edns: Edns) {
    out.push(0);
    out.extend_from_slice(&kind::OPT.to_be_bytes());
    out.extend_from_slice(&EDNS_SIZE.to_be_bytes());
    out.extend_from_slice(&[(rcode >> 4) as u8, 0, u8::from(edns.dnssec_ok) << 7, 0, 0, 0]);
}

/// Encodes one authoritative answer.
struct Writer<'a, 'p> {
    out: &'a mut Vec<u8>,
    request: &'a Request<'p>,
    zones: &'a Zones,

    client: &'a Client,
    shuffler: &'a mut RecordShuffler,
}

impl Writer<'_, '_> {
    /// Writes the answer. If it exceeds `max_len`, omits the records and sets TC.
    fn write(&mut self, answer: &Answer<'_>, max_len: usize) {
        let is_missing = matches!(answer, Answer::NxDomain { .. });
        let rcode = if is_missing { rcode::NXDOMAIN } else { rcode::NOERROR };
        let flags = response_flags(self.request.flags) | flag::AUTHORITATIVE | rcode;
        write_header(self.out, self.request.id, flags, [1, 0, 0, 0]);
        self.out.extend_from_slice(self.request.question);
        let start = self.out.len();
        // An OPT record without options takes 11 bytes.
        let opt = if self.request.edns.is_some() { 11 } else { 0 };
        let mut counts = self.sections(answer, max_len.saturating_sub(opt));
        if self.out.len() + opt > max_len {
            self.out.truncate(start);
            counts = [0; 3];
            let flags = flags | flag::TRUNCATED;
            self.out[2..4].copy_from_slice(&flags.to_be_bytes());
        }
        counts[2] += u16::from(self.request.edns.is_some());
        for (at, count) in counts.into_iter().enumerate() {
            self.out[6 + 2 * at..8 + 2 * at].copy_from_slice(&count.to_be_bytes());
        }
        self.request.write_edns(rcode, self.out);
    }

    /// Writes the records and returns the counts of the answer, authority and additional sections.
    fn sections(&mut self, answer: &Answer<'_>, max_len: usize) -> [u16; 3] {
        match answer {
            Answer::Addresses(addresses) => {
                let picked = self.shuffler.pick::<RECORDS_MAX>(addresses.len());
                for at in picked.as_slice() {
                    self.address(&POINTER_TO_NAME, self.client.visible_address(addresses[*at]));
                }
                [picked.as_slice().len() as u16, 0, 0]
            }
            Answer::Services(targets) => self.services(targets, max_len),
            Answer::Pointer(name) => {
                self.record(&POINTER_TO_NAME, kind::PTR, self.zones.ttl);
                self.rdata(&[name, &[0]]);
                [1, 0, 0]
            }
            Answer::Soa => {
                self.soa(&POINTER_TO_NAME, self.zones.ttl);
                [1, 0, 0]
            }
            Answer::MinimalAny => {
                self.record(&POINTER_TO_NAME, kind::HINFO, self.zones.ttl);
                self.rdata(&[b"\x07RFC8482", &[0]]);
                [1, 0, 0]
            }
            Answer::NoData { apex } | Answer::NxDomain { apex } => {
                let apex = HEADER_LEN + self.request.name.tail_start(*apex);
                self.soa(&(POINTER | apex as u16).to_be_bytes(), NEGATIVE_TTL);
                [0, 1, 0]
            }
            Answer::Dropped | Answer::Refused | Answer::Forward(_) => [0; 3],
        }
    }

    /// Writes SRV records, followed by as many A records of their targets as fit.
    fn services(&mut self, targets: &[Target], max_len: usize) -> [u16; 3] {
        let picked = self.shuffler.pick::<RECORDS_MAX>(targets.len());
        let mut names = [0; RECORDS_MAX];
        for (at, name_at) in picked.as_slice().iter().zip(&mut names) {
            let target = &targets[*at];
            self.record(&POINTER_TO_NAME, kind::SRV, self.zones.ttl);
            // Priority 0, weight 1, port.
            let fixed = [0, 0, 0, 1, (target.port >> 8) as u8, target.port as u8];
            *name_at = self.out.len() + 2 + fixed.len();
            // RFC 2782 forbids compressing the target.
            self.rdata(&[&fixed, &target.name, &[0]]);
        }
        let mut additional = 0;
        for (at, name_at) in picked.as_slice().iter().zip(names) {
            // An A record with a compressed owner takes 16 bytes.
            if self.out.len() + 16 > max_len {
                break;
            }
            // A pointer can address 16 KiB, which 25 records never reach.
            let owner = (POINTER | name_at as u16).to_be_bytes();
            self.address(&owner, targets[*at].address);
            additional += 1;
        }
        [picked.as_slice().len() as u16, 0, additional]
    }

    fn address(&mut self, owner: &[u8], address: Ipv4Addr) {
        self.record(owner, kind::A, self.zones.ttl);
        self.rdata(&[&address.octets()]);
    }

    fn soa(&mut self, owner: &[u8], ttl: u32) {
        self.record(owner, kind::SOA, ttl);
        let mut numbers = [0; 20];
        // SERIAL, REFRESH, RETRY, EXPIRE and MINIMUM.
        let values = [self.zones.serial, 5, 5, 60, NEGATIVE_TTL];
        for (bytes, value) in numbers.as_chunks_mut().0.iter_mut().zip(values) {
            *bytes = value.to_be_bytes();
        }
        let server = b"\x02ns\x04jaco\x08internal\0";
        let mailbox = b"\x0ahostmaster\x04jaco\x08internal\0";
        self.rdata(&[server, mailbox, &numbers]);
    }

    fn record(&mut self, owner: &[u8], kind: u16, ttl: u32) {
        self.out.extend_from_slice(owner);
        self.out.extend_from_slice(&kind.to_be_bytes());
        self.out.extend_from_slice(&CLASS_IN.to_be_bytes());
        self.out.extend_from_slice(&ttl.to_be_bytes());
    }

    fn rdata(&mut self, parts: &[&[u8]]) {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        self.out.extend_from_slice(&(length as u16).to_be_bytes());
        for part in parts {
            self.out.extend_from_slice(part);
        }
    }
}

/// Compression pointer to the query name, which directly follows the header.
const POINTER_TO_NAME: [u8; 2] = (POINTER | HEADER_LEN as u16).to_be_bytes();
