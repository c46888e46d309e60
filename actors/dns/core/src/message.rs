//! Parses DNS queries and resource records (RFC 1035 §4, RFC 6891).

use crate::answer::kind;
use crate::name::QueryName;

/// Length of the message header in bytes.
pub(crate) const HEADER: usize = 12;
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
pub(crate) enum Unreadable {
    /// The message is shorter than a header or is a response. Answering could start a packet loop.
    Silence,
    /// Answer with only a header that carries `rcode`.
    Refuse { id: u16, flags: u16, rcode: u16 },
}

impl<'p> Request<'p> {
    /// Parses a complete message.
    pub(crate) fn read(packet: &'p [u8]) -> Result<Request<'p>, Unreadable> {
        let (Some(id), Some(flags)) = (word(packet, 0), word(packet, 2)) else {
            return Err(Unreadable::Silence);
        };
        if packet.len() < HEADER || flags & flag::RESPONSE != 0 {
            return Err(Unreadable::Silence);
        }
        let refuse = |rcode| Unreadable::Refuse { id, flags, rcode };
        if flags & flag::OPCODE != 0 {
            return Err(refuse(rcode::NOTIMP));
        }
        Request::read_body(packet, id, flags).ok_or(refuse(rcode::FORMERR))
    }

    /// Parses a message, or returns `None` if it is not a valid query.
    pub fn parse(packet: &'p [u8]) -> Option<Request<'p>> {
        Request::read(packet).ok()
    }

    fn read_body(packet: &'p [u8], id: u16, flags: u16) -> Option<Request<'p>> {
        // QDCOUNT must be 1 (RFC 9619).
        if word(packet, 4)? != 1 {
            return None;
        }
        let (name, taken) = QueryName::read(&packet[HEADER..])?;
        let end = HEADER + taken + 4;
        let kind = word(packet, end - 4)?;
        let class = word(packet, end - 2)?;
        let question = packet.get(HEADER..end)?;
        let mut records = Records::new(packet, end);
        // Skip the answer and authority sections to reach the OPT record.
        for _ in 0..u32::from(word(packet, 6)?) + u32::from(word(packet, 8)?) {
            records.next()?;
        }
        let mut edns = None;
        for _ in 0..word(packet, 10)? {
            let record = records.next()?;
            if record.kind != kind::OPT {
                continue;
            }
            // RFC 6891 §6.1 allows one OPT record, owned by the root.
            if !record.is_of_root || edns.is_some() || !are_options(record.content) {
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
fn are_options(mut content: &[u8]) -> bool {
    while !content.is_empty() {
        let Some(length) = word(content, 2) else { return false };
        match content.get(4 + usize::from(length)..) {
            Some(rest) => content = rest,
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
    pub(crate) is_of_root: bool,
    pub(crate) kind: u16,
    pub(crate) class: u16,
    pub(crate) ttl: u32,
    pub(crate) content: &'p [u8],
}

/// A cursor over the records of a message.
#[derive(Debug)]
pub(crate) struct Records<'p> {
    packet: &'p [u8],
    pub(crate) at: usize,
}

impl<'p> Records<'p> {
    pub(crate) fn new(packet: &'p [u8], at: usize) -> Records<'p> {
        Records { packet, at }
    }

    /// Returns the next record, or `None` if it is incomplete or malformed.
    pub(crate) fn next(&mut self) -> Option<Record<'p>> {
        let start = self.at;
        let name_end = skip_name(self.packet, start)?;
        let kind = word(self.packet, name_end)?;
        let class = word(self.packet, name_end + 2)?;
        let ttl = u32::from(word(self.packet, name_end + 4)?) << 16
            | u32::from(word(self.packet, name_end + 6)?);
        let content_at = name_end + 10;
        let end = content_at + usize::from(word(self.packet, name_end + 8)?);
        let content = self.packet.get(content_at..end)?;
        self.at = end;
        let is_of_root = self.packet.get(start) == Some(&0);
        Some(Record { start, ttl_at: name_end + 4, is_of_root, kind, class, ttl, content })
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
pub(crate) fn word(packet: &[u8], at: usize) -> Option<u16> {
    let bytes = packet.get(at..at.checked_add(2)?)?;
    Some(u16::from_be_bytes([bytes[0], bytes[1]]))
}
