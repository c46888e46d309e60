//! Minimal HPACK (RFC 7541) decoder that locates `:path` in a request's header block.

mod huffman;

use crate::request::request_target::is_raw;
use std::borrow::Cow;
use std::ops::Range;

/// Maximum number of pseudo-header fields, which come first (RFC 9113, 8.3.1 and RFC 8441, 4).
const PSEUDO_FIELDS: usize = 5;
/// `:path` in the static table, with either of its values.
const PATHS: Range<usize> = 4..6;

/// A `:path` field with a literal value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Path<'a> {
    /// Offsets of the string literal in the block, including its length prefix.
    pub(crate) from: usize,
    pub(crate) to: usize,
    /// True if the field enters the dynamic table, where later requests may refer to it.
    pub(crate) is_indexed: bool,
    text: StringLiteral<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct StringLiteral<'a> {
    is_huffman: bool,
    bytes: &'a [u8],
}

impl<'a> Path<'a> {
    /// Searches the pseudo-header fields. Returns `None` if the path is a table reference (the
    /// common case) or is not found. Names in the dynamic table are not resolved; clients take this
    /// name from the static table.
    pub(crate) fn find(block: &'a [u8]) -> Option<Path<'a>> {
        let mut reader = Reader { block, at: 0 };
        let mut fields = 0;
        while fields < PSEUDO_FIELDS {
            let first = *block.get(reader.at)?;
            // The prefix length identifies the representation (6): indexed field, literal with
            // indexing, table size update, literal without indexing.
            let bits = match first {
                0x80.. => 7,
                0x40.. => 6,
                0x20.. => 5,
                _ => 4,
            };
            let name = reader.read_integer(bits)?;
            fields += usize::from(bits != 5);
            match bits {
                7 if PATHS.contains(&name) => return None,
                5 | 7 => continue,
                _ => {}
            }
            let is_path = match name {
                0 => reader.read_string()? == StringLiteral { is_huffman: false, bytes: b":path" },
                _ => PATHS.contains(&name),
            };
            let from = reader.at;
            let text = reader.read_string()?;
            if is_path {
                return Some(Path { from, to: reader.at, is_indexed: bits == 6, text });
            }
        }
        None
    }

    /// Returns the decoded path if it contains bytes that need percent-encoding.
    pub(crate) fn raw(&self) -> Option<Cow<'a, [u8]>> {
        let StringLiteral { is_huffman, bytes } = self.text;
        if !is_huffman {
            return bytes.iter().any(|byte| is_raw(*byte)).then_some(Cow::Borrowed(bytes));
        }
        let mut has_raw = false;
        if huffman::may_be_raw(bytes) {
            huffman::decode(bytes, |byte| has_raw |= is_raw(byte))?;
        }
        if !has_raw {
            return None;
        }
        let mut text = Vec::with_capacity(2 * bytes.len());
        huffman::decode(bytes, |byte| text.push(byte))?;
        Some(Cow::Owned(text))
    }
}

struct Reader<'a> {
    block: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    /// Decodes an integer with a prefix of `bits` bits (5.1).
    fn read_integer(&mut self, bits: u8) -> Option<usize> {
        let max = (1 << bits) - 1;
        let mut number = usize::from(*self.block.get(self.at)?) & max;
        self.at += 1;
        if number < max {
            return Some(number);
        }
        for shift in [0, 7, 14] {
            let byte = usize::from(*self.block.get(self.at)?);
            self.at += 1;
            number += (byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        // The value is larger than any accepted frame.
        None
    }

    fn read_string(&mut self) -> Option<StringLiteral<'a>> {
        let is_huffman = *self.block.get(self.at)? >= 0x80;
        let length = self.read_integer(7)?;
        let bytes = self.block.get(self.at..self.at + length)?;
        self.at += length;
        Some(StringLiteral { is_huffman, bytes })
    }
}

/// Encodes a string literal without Huffman coding (5.2).
pub(crate) fn write_string(out: &mut Vec<u8>, text: &[u8]) {
    let mut length = text.len();
    if length < 0x7f {
        out.push(length as u8);
    } else {
        out.push(0x7f);
        length -= 0x7f;
        while length >= 0x80 {
            out.push(length as u8 | 0x80);
            length >>= 7;
        }
        out.push(length as u8);
    }
    out.extend_from_slice(text);
}
