//! Parses DNS queries and resource records (RFC 1035 §4, RFC 6891).

use crate::lookup::kind;
use crate::name::QueryName;

/// Length of the message header in bytes.
pub(crate) const HEADER_LEN: usize = 12;
pub(crate) const CLASS_IN: u16 = 1;

/// Response codes, numbered as in the IANA registry.
pub mod rcode {
    pub const NOERROR: u16 = 0;
    /// The query is malformed.
    pub const FORMERR: u16 = 1;
    pub const SERVFAIL: u16 = 2;
    pub const NXDOMAIN: u16 = 3;
    /// The opcode is not supported.
    pub const NOTIMP: u16 = 4;
    pub const REFUSED: u16 = 5;
    /// The EDNS version is not supported.
    pub const BADVERS: u16 = 16;
}

/// Masks for the flags field of the header.
pub(crate) mod flag {
    pub(crate) const RESPONSE: u16 = 0x8000;
    pub(crate) const OPCODE: u16 = 0x7800;
    pub(crate) const AUTHORITATIVE: u16 = 0x0400;
    pub(crate) const TRUNCATED: u16 = 0x0200;
    pub(crate) const RECURSION_DESIRED: u16 = 0x0100;
    pub(crate) const RECURSION_AVAILABLE: u16 = 0x0080;
    pub(crate) const CHECKING_DISABLED: u16 = 0x0010;
    pub(crate) const RCODE: u16 = 0x000f;
}

/// A parsed query from a client.
#[derive(Clone, Debug)]
pub struct Request<'p> {
    pub id: u16,
    pub(crate) flags: u16,
    /// The raw question section, in its original letter case.
    pub(crate) question: &'p [u8],
    pub name: QueryName,
    /// The record type.
    pub kind: u16,
    pub(crate) class: u16,
    pub(crate) edns: Option<Edns>,
}

/// The fields of a query's OPT record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Edns {
    pub(crate) version: u8,
    /// The largest UDP answer that the client accepts, in bytes.
    pub(crate) udp_size: u16,
    pub(crate) dnssec_ok: bool,
}

/// The handling of a message that is not a valid query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InvalidQuery {
    /// The message is shorter than a header or is a response. Answering could start a packet loop.
    Ignore,
    /// Answer with only a header that carries `rcode`.
    Reject { id: u16, flags: u16, rcode: u16 },
}

impl<'p> Request<'p> {
    /// Parses a complete message.
    pub(crate) fn read(packet: &'p [u8]) -> Result<Request<'p>, InvalidQuery> {
        let (Some(id), Some(flags)) = (read_u16(packet, 0), read_u16(packet, 2)) else {
            return Err(InvalidQuery::Ignore);
        };
        if packet.len() < HEADER_LEN || flags & flag::RESPONSE != 0 {
            return Err(InvalidQuery::Ignore);
        }
        let reject = |rcode| InvalidQuery::Reject { id, flags, rcode };
        if flags & flag::OPCODE != 0 {
            return Err(reject(rcode::NOTIMP));
        }
        Request::read_body(packet, id, flags).ok_or(reject(rcode::FORMERR))
    }

    /// Parses a message, or returns `None` if it is not a valid query.
    pub fn parse(packet: &'p [u8]) -> Option<Request<'p>> {
        Request::read(packet).ok()
    }

    fn read_body(packet: &'p [u8], id: u16, flags: u16) -> Option<Request<'p>> {
        // QDCOUNT must be 1 (RFC 9619).
        if read_u16(packet, 4)? != 1 {
            return None;
        }
        let (name, taken) = QueryName::read(&packet[HEADER_LEN..])?;
        let end = HEADER_LEN + taken + 4;
        let kind = read_u16(packet, end - 4)?;
        let class = read_u16(packet, end - 2)?;
        let question = packet.get(HEADER_LEN..end)?;
        let mut records = RecordCursor::new(packet, end);
        // Skip the answer and authority sections to reach the OPT record.
        for _ in 0..u32::from(read_u16(packet, 6)?) + u32::from(read_u16(packet, 8)?) {
            records.next()?;
        }
        let mut edns = None;
        for _ in 0..read_u16(packet, 10)? {
            let record = records.next()?;
            if record.kind != kind::OPT {
                continue;
            }
            // RFC 6891 §6.1 allows one OPT record, owned by the root.
            if !record.is_root_owned || edns.is_some() || !are_options(record.rdata) {
                return None;
            }
            edns = Some(Edns {
                version: (record.ttl >> 16) as u8,
                udp_size: record.class,
                dnssec_ok: record.ttl & 0x8000 != 0,
            });
        }
        (records.at == packet.len()).then_some(Request {
            id,
            flags,
            question,
            name,
            kind,
            class,
            edns,
        })
    }
}

/// Returns true if the RDATA of an OPT record is a well-formed list of options.
fn are_options(mut rdata: &[u8]) -> bool {
    while !rdata.is_empty() {
        let Some(length) = read_u16(rdata, 2) else { return false };
        match rdata.get(4 + usize::from(length)..) {
            Some(rest) => rdata = rest,
            None => return false,
        }
    }
    true
}

/// A resource record within a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Record<'p> {
    /// Offset of the record in the message.
    pub(crate) start: usize,
    /// Offset of the TTL in the message.
    pub(crate) ttl_at: usize,
    pub(crate) is_root_owned: bool,
    pub(crate) kind: u16,
    pub(crate) class: u16,
    pub(crate) ttl: u32,
    pub(crate) rdata: &'p [u8],
}

/// A cursor over the records of a message.
#[derive(Debug)]
pub(crate) struct RecordCursor<'p> {
    packet: &'p [u8],
    pub(crate) at: usize,
}

impl<'p> RecordCursor<'p> {
    pub(crate) fn new(packet: &'p [u8], at: usize) -> RecordCursor<'p> {
        RecordCursor { packet, at }
    }

    /// Returns the next record, or `None` if it is incomplete or malformed.
    pub(crate) fn next(&mut self) -> Option<Record<'p>> {
        let start = self.at;
        let name_end = skip_name(self.packet, start)?;
        let kind = read_u16(self.packet, name_end)?;
        let class = read_u16(self.packet, name_end + 2)?;
        let ttl = u32::from(read_u16(self.packet, name_end + 4)?) << 16
            | u32::from(read_u16(self.packet, name_end + 6)?);
        let rdata_at = name_end + 10;
        let end = rdata_at + usize::from(read_u16(self.packet, name_end + 8)?);
        let rdata = self.packet.get(rdata_at..end)?;
        self.at = end;
        let is_root_owned = self.packet.get(start) == Some(&0);
        Some(Record { start, ttl_at: name_end + 4, is_root_owned, kind, class, ttl, rdata })
    }
}

/// Returns the end offset of the name at `at`. A compression pointer ends it and is not followed.
pub(crate) fn skip_name(packet: &[u8], mut at: usize) -> Option<usize> {
    loop {
        match *packet.get(at)? {
            0 => return Some(at + 1),
            length @ 1..=63 => at += 1 + usize::from(length),
            0xc0.. => return packet.get(at + 1).map(|_| at + 2),
            _ => return None,
        }
    }
}

/// Reads a big-endian `u16` at offset `at`.
pub(crate) fn read_u16(packet: &[u8], at: usize) -> Option<u16> {
    let bytes = packet.get(at..at.checked_add(2)?)?;
    Some(u16::from_be_bytes([bytes[0], bytes[1]]))
}
