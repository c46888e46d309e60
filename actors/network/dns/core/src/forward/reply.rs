//! Validates upstream replies and rewrites them for the client.

use crate::forward::query::Query;
use crate::lookup::kind;
use crate::parse::{HEADER_LEN, RecordCursor, Request, flag, rcode, read_u16, skip_name};
use crate::respond::{Transport, response_flags, write_header};

/// Maximum time to cache a positive reply, in seconds.
const TTL_MAX: u32 = 300;
/// Maximum time to cache NXDOMAIN or NODATA, in seconds.
const NEGATIVE_TTL_MAX: u32 = 60;
/// TTL of the records in a stale answer, in seconds.
const STALE_TTL: u32 = 5;

/// An upstream reply that matches its query.
#[derive(Clone, Debug)]
pub struct Reply {
    /// The message up to the OPT record.
    bytes: Vec<u8>,
    /// Record counts of the answer, authority and additional sections in `bytes`.
    counts: [u16; 3],
    /// For each record, the offsets of its TTL and of its end.
    offsets: Vec<(usize, usize)>,
    rcode: u16,
    cache_ttl: Option<u32>,
}

/// The reason why a message is not accepted as the reply to a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplyError {
    /// The message belongs to another query or is spoofed. Ignore it.
    Unrelated,
    /// The question has different letter case: the resolver does not preserve it, or the reply is
    /// spoofed. Retry over TCP, which rules out off-path spoofing.
    CaseMismatch,
    /// The TC bit is set. Retry over TCP.
    Truncated,
    Malformed,
}

impl Reply {
    /// Parses a reply to `query`. Letter case is checked only over UDP.
    ///
    /// # Errors
    /// Fails if the message does not match the query, is truncated or is malformed.
    pub fn read(query: &Query, bytes: &[u8], transport: Transport) -> Result<Reply, ReplyError> {
        let flags = read_u16(bytes, 2).ok_or(ReplyError::Unrelated)?;
        let is_answer = flags & flag::RESPONSE != 0 && flags & flag::OPCODE == 0;
        if !bytes.starts_with(query.id()) || !is_answer {
            return Err(ReplyError::Unrelated);
        }
        let code = flags & flag::RCODE;
        if matches!(read_u16(bytes, 4), Some(0))
            && code != rcode::NOERROR
            && code != rcode::NXDOMAIN
        {
            // Some resolvers send errors without the question section.
            return Ok(Reply::failure(code));
        }
        let end = HEADER_LEN + query.question().len();
        let question = bytes.get(HEADER_LEN..end).ok_or(ReplyError::Unrelated)?;
        if read_u16(bytes, 4) != Some(1) || !question.eq_ignore_ascii_case(query.question()) {
            return Err(ReplyError::Unrelated);
        }
        if transport == Transport::Udp {
            if question != query.question() {
                return Err(ReplyError::CaseMismatch);
            }
            if flags & flag::TRUNCATED != 0 {
                return Err(ReplyError::Truncated);
            }
        }
        Reply::read_records(bytes, end, code).ok_or(ReplyError::Malformed)
    }

    fn failure(rcode: u16) -> Reply {
        Reply { bytes: Vec::new(), counts: [0; 3], offsets: Vec::new(), rcode, cache_ttl: None }
    }

    fn read_records(bytes: &[u8], end: usize, mut code: u16) -> Option<Reply> {
        let mut records = RecordCursor::new(bytes, end);
        let mut counts = [0; 3];
        let mut offsets = Vec::new();
        let mut shortest = u32::MAX;
        let mut negative_ttl = None;
        let mut cut = None;
        for (section, kept) in counts.iter_mut().enumerate() {
            for _ in 0..read_u16(bytes, 6 + 2 * section)? {
                let record = records.next()?;
                if record.kind == kind::OPT {
                    // The top byte of the OPT TTL holds the upper bits of the extended rcode.
                    code |= (record.ttl >> 20) as u16 & 0xff0;
                    // Compression pointers point backwards, so the message can be cut here.
                    cut.get_or_insert(record.start);
                    continue;
                }
                if cut.is_some() {
                    continue;
                }
                *kept += 1;
                offsets.push((record.ttl_at, records.at));
                shortest = shortest.min(record.ttl);
                if section == 1 && record.kind == kind::SOA {
                    // The negative TTL is the lower of the SOA's TTL and MINIMUM (RFC 2308 §5).
                    negative_ttl =
                        soa_minimum(bytes, record.ttl_at + 6).map(|least| least.min(record.ttl));
                }
            }
        }
        let cache_ttl = match code {
            rcode::NOERROR if counts[0] > 0 => Some(shortest.min(TTL_MAX)),
            rcode::NOERROR | rcode::NXDOMAIN => negative_ttl.map(|ttl| ttl.min(NEGATIVE_TTL_MAX)),
            _ => None,
        };
        let bytes = bytes.get(..cut.unwrap_or(records.at))?.to_vec();
        Some(Reply { bytes, counts, offsets, rcode: code, cache_ttl })
    }

    /// Returns true if the reply goes to the client, which includes NXDOMAIN and NODATA. Otherwise
    /// the next upstream resolver is tried.
    pub fn is_final(&self) -> bool {
        matches!(self.rcode, rcode::NOERROR | rcode::NXDOMAIN)
    }

    /// Returns the seconds for which the reply may be cached, or `None` if it is not cacheable.
    pub fn cache_ttl(&self) -> Option<u32> {
        self.cache_ttl.filter(|ttl| *ttl > 0)
    }

    /// Returns the approximate memory use in bytes.
    pub(crate) fn size(&self) -> usize {
        self.bytes.len() + size_of_val(self.offsets.as_slice())
    }

    /// Writes the answer to `request`. TTLs are reduced by `age` seconds, or set to a short fixed
    /// value if `is_stale`.
    pub fn write(
        &self,
        request: &Request<'_>,
        transport: Transport,
        age: u32,
        is_stale: bool,
        out: &mut Vec<u8>,
    ) {
        out.clear();
        // An OPT record without options takes 11 bytes.
        let opt = if request.edns.is_some() { 11 } else { 0 };
        let (kept, is_truncated) =
            self.records_that_fit(request.max_len(transport).saturating_sub(opt));
        let mut flags = response_flags(request.flags) | self.rcode & flag::RCODE;
        if is_truncated {
            flags |= flag::TRUNCATED;
        }
        let counts = [1, kept[0], kept[1], kept[2] + u16::from(request.edns.is_some())];
        write_header(out, request.id, flags, counts);
        out.extend_from_slice(request.question);
        let offsets = &self.offsets[..kept.into_iter().map(usize::from).sum()];
        if let Some((_, end)) = offsets.last() {
            // Both questions have the same length, so offsets and compression pointers stay valid.
            let answered = HEADER_LEN + request.question.len();
            out.extend_from_slice(self.bytes.get(answered..*end).unwrap_or_default());
            for (at, _) in offsets {
                if let Some(bytes) = out.get_mut(*at..*at + 4) {
                    let ttl = u32::from_be_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]);
                    let left = if is_stale { STALE_TTL } else { ttl.saturating_sub(age) };
                    bytes.copy_from_slice(&left.to_be_bytes());
                }
            }
        }
        request.write_edns(self.rcode, out);
    }

    /// Returns the number of records per section that fit into `max_len` bytes, and true if
    /// required records were cut (RFC 2181 §9). Clients without TCP use the answers that fit.
    fn records_that_fit(&self, max_len: usize) -> ([u16; 3], bool) {
        let [answers, authorities, _] = self.counts;
        match self.offsets.partition_point(|(_, end)| *end <= max_len) {
            fit if fit == self.offsets.len() => (self.counts, false),
            fit if fit >= usize::from(answers + authorities) => ([answers, authorities, 0], false),
            fit => ([answers.min(fit as u16), 0, 0], true),
        }
    }
}

/// Returns the MINIMUM field of the SOA record whose RDATA starts at `rdata_at`.
fn soa_minimum(bytes: &[u8], rdata_at: usize) -> Option<u32> {
    let after_names = skip_name(bytes, skip_name(bytes, rdata_at)?)?;
    let number = bytes.get(after_names + 16..after_names + 20)?;
    Some(u32::from_be_bytes([number[0], number[1], number[2], number[3]]))
}
