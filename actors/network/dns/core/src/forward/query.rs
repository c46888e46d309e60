//! Encodes queries to upstream resolvers.

use crate::lookup::kind;
use crate::parse::{Edns, HEADER_LEN, Request, flag};
use crate::respond::{write_header, write_opt};

/// An encoded upstream query. A reply must echo its id and question.
#[derive(Clone, Debug)]
pub struct Query {
    bytes: Vec<u8>,
    question_end: usize,
}

impl Query {
    /// Copies the client's question with a new id and randomised letter case (DNS 0x20).
    /// A spoofed reply would have to guess both. `case` supplies one bit per letter and repeats.
    pub fn new(request: &Request<'_>, id: u16, case: u128) -> Query {
        let mut bytes = Vec::with_capacity(HEADER_LEN + request.question.len() + 11);
        let checking = request.flags & flag::CHECKING_DISABLED;
        write_header(&mut bytes, id, flag::RECURSION_DESIRED | checking, [1, 0, 0, 1]);
        bytes.extend_from_slice(request.question);
        let question_end = bytes.len();
        let mut at = HEADER_LEN;
        let mut bit = 0;
        // The question has already been parsed, so its labels are complete.
        while let Some(length) = bytes.get(at).map(|length| usize::from(*length)) {
            if length == 0 {
                break;
            }
            let Some(label) = bytes.get_mut(at + 1..at + 1 + length) else {
                break;
            };
            for letter in label.iter_mut().filter(|byte| byte.is_ascii_alphabetic()) {
                match case >> (bit % 128) & 1 {
                    0 => letter.make_ascii_lowercase(),
                    _ => letter.make_ascii_uppercase(),
                }
                bit += 1;
            }
            at += 1 + length;
        }
        let dnssec_ok = request.edns.is_some_and(|edns| edns.dnssec_ok);
        write_opt(&mut bytes, 0, Edns { version: 0, udp_size: 0, dnssec_ok });
        Query { bytes, question_end }
    }

    /// Returns the query in lower case, for resolvers that do not preserve letter case.
    #[must_use]
    pub fn to_lowercase_name(&self) -> Query {
        let mut query = self.clone();
        // Exclude the four bytes of type and class, which may look like letters.
        let name_end = self.question_end.saturating_sub(4).max(HEADER_LEN);
        query.bytes[HEADER_LEN..name_end].make_ascii_lowercase();
        query
    }

    /// Builds the A query used for loop detection.
    pub fn probe(name: &str, id: u16) -> Option<Query> {
        let name = crate::name::key(name)?;
        let mut bytes = Vec::new();
        write_header(&mut bytes, id, flag::RECURSION_DESIRED, [1, 0, 0, 0]);
        bytes.extend_from_slice(&name);
        bytes.push(0);
        bytes.extend_from_slice(&kind::A.to_be_bytes());
        bytes.extend_from_slice(&crate::parse::CLASS_IN.to_be_bytes());
        let question_end = bytes.len();
        Some(Query { bytes, question_end })
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn id(&self) -> &[u8] {
        &self.bytes[..2]
    }

    pub(crate) fn question(&self) -> &[u8] {
        &self.bytes[HEADER_LEN..self.question_end]
    }
}
