//! Strict validation of HTTP/1 request framing, against request smuggling.
//!
//! It rejects input on whose message boundaries two parsers could disagree (RFC 9112, 2.2, 5, 6, 7
//! and 11.2), and input that hyper would reject without telling the proxy. Two defects that do not
//! affect framing are repaired: an empty line before a request is dropped, and raw bytes in the
//! target are percent-encoded.

mod repairs;

use super::request_target::{is_target, raw_bytes};
use repairs::Repair;
pub use repairs::Repairs;

/// The reason for rejecting a request before it is routed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wrong {
    /// The request violates the protocol.
    Malformed,
    /// The target exceeds [`MAX_TARGET_LEN`].
    LongTarget,
    /// The head exceeds [`MAX_HEAD_LEN`] or [`MAX_FIELDS`].
    LongHeader,
    /// The header was not complete in time.
    Late,
}

/// Maximum length of a request target after percent-encoding.
pub const TARGET: usize = 16 * 1024;
/// Maximum length of a request head as received.
pub const HEADER: usize = 32 * 1024;
/// Maximum number of header fields. Browsers send up to 180 cookies, in HTTP/2 one per field.
pub const FIELDS: usize = 256;
const CHUNK_LINE: usize = 16;
/// Far above any legitimate chunk size.
const CHUNK: u64 = 1 << 40;
/// Far above any legitimate body size, and below the lengths that hyper rejects.
const LENGTH: u64 = 1 << 62;

/// The position within the current request.
#[derive(Debug, Default)]
enum At {
    #[default]
    Header,
    Body(u64),
    ChunkLine,
    ChunkData(u64),
    /// Bytes of the CR LF after a chunk that are still to come.
    ChunkEnd(u8),
    Trailers,
}

/// Incremental validator of all requests on one connection.
#[derive(Debug, Default)]
pub struct Framing {
    at: At,
    line: Vec<u8>,
    head: Head,
    heads: u64,
    /// The repair that the last line needs.
    repair: Option<Repair>,
    repairs: Repairs,
}

#[derive(Debug, Default)]
struct Head {
    /// Length so far, excluding the LF of each line.
    bytes: usize,
    lines: usize,
    is_after_empty: bool,
    is_raw: bool,
    is_old: bool,
    is_chunked: bool,
    hosts: usize,
    length: Option<u64>,
}

impl Framing {
    /// Returns the number of complete request heads.
    pub fn heads(&self) -> u64 {
        self.heads
    }

    /// Returns true if the next byte starts a request.
    pub fn is_between(&self) -> bool {
        matches!(self.at, At::Header) && self.head.bytes == 0
    }

    /// Returns true if the next byte belongs to a request head.
    pub fn is_in_header(&self) -> bool {
        matches!(self.at, At::Header)
    }

    /// Returns true if the current head has a complete, valid request line.
    pub fn has_request_line(&self) -> bool {
        self.is_in_header() && self.head.lines > 0
    }

    /// Returns true inside a head or chunk size line, which can only be validated when complete.
    fn is_within(&self) -> bool {
        match self.at {
            At::Header => !self.is_between(),
            At::ChunkLine => !self.line.is_empty(),
            At::Body(_) | At::ChunkData(_) | At::ChunkEnd(_) | At::Trailers => false,
        }
    }

    /// Validates received bytes. Returns how many may be passed to the parser: those before an
    /// incomplete head or chunk size line, or before the error.
    pub fn follow(&mut self, bytes: &[u8]) -> Result<usize, (usize, Wrong)> {
        let (mut good, mut at) = (0, 0);
        self.repairs.clear();
        while at < bytes.len() {
            at += match &mut self.at {
                At::Body(left) | At::ChunkData(left) => {
                    let here = u64::try_from(bytes.len() - at).unwrap_or(u64::MAX).min(*left);
                    *left -= here;
                    let is_over = *left == 0;
                    if is_over {
                        self.body_over();
                    }
                    usize::try_from(here).unwrap_or(usize::MAX)
                }
                At::ChunkEnd(_) => {
                    self.byte(bytes[at]).map_err(|wrong| (good, wrong))?;
                    1
                }
                At::Header | At::ChunkLine | At::Trailers => match self.whole_line(&bytes[at..]) {
                    Some(line) => {
                        self.line(line).map_err(|wrong| (good, wrong))?;
                        line.len() + 2
                    }
                    None => {
                        self.byte(bytes[at]).map_err(|wrong| (good, wrong))?;
                        1
                    }
                },
            };
            if let Some(repair) = self.repair.take() {
                self.repairs.push(at, repair);
            }
            if !self.is_within() {
                good = at;
            }
        }
        Ok(good)
    }

    /// Returns the repairs for the bytes accepted by the last call of [`Framing::feed`].
    pub fn repairs(&self) -> &Repairs {
        &self.repairs
    }

    /// Fast path: returns the next line if it is complete and within the limits.
    fn whole_line<'a>(&mut self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        if !self.line.is_empty() {
            return None;
        }
        let end = line_end(bytes)?;
        if bytes.get(end..end + 2)? != b"\r\n" {
            return None;
        }
        let length = end + 1;
        if matches!(self.at, At::ChunkLine) {
            return (length <= CHUNK_LINE).then(|| &bytes[..end]);
        }
        let is_long =
            (self.head.lines == 0 && length > TARGET) || self.head.bytes + length > HEADER;
        if is_long {
            return None;
        }
        self.head.bytes += length;
        Some(&bytes[..end])
    }

    fn body_over(&mut self) {
        self.at = match self.at {
            At::ChunkData(_) => At::ChunkEnd(2),
            _ => self.next(),
        };
    }

    fn next(&mut self) -> At {
        self.head = Head::default();
        At::Header
    }

    fn byte(&mut self, byte: u8) -> Result<(), Wrong> {
        if let At::ChunkEnd(left) = &mut self.at {
            let wanted = if *left == 2 { b'\r' } else { b'\n' };
            if byte != wanted {
                return Err(Wrong::Malformed);
            }
            *left -= 1;
            if *left == 0 {
                self.at = At::ChunkLine;
            }
            return Ok(());
        }
        if self.line.last() == Some(&b'\r') {
            if byte != b'\n' {
                return Err(Wrong::Malformed);
            }
            self.line.pop();
            let line = std::mem::take(&mut self.line);
            return self.line(&line);
        }
        if byte == b'\n' || byte == 0 {
            return Err(Wrong::Malformed);
        }
        self.line.push(byte);
        self.bounds()
    }

    fn bounds(&mut self) -> Result<(), Wrong> {
        if matches!(self.at, At::ChunkLine) {
            return if self.line.len() > CHUNK_LINE { Err(Wrong::Malformed) } else { Ok(()) };
        }
        self.head.bytes += 1;
        if self.head.lines == 0 && self.line.len() > TARGET {
            return Err(Wrong::LongTarget);
        }
        if self.head.bytes > HEADER {
            return Err(Wrong::LongHeader);
        }
        Ok(())
    }

    fn line(&mut self, line: &[u8]) -> Result<(), Wrong> {
        match self.at {
            At::ChunkLine => {
                let size = chunk_size(line).ok_or(Wrong::Malformed)?;
                self.at = if size == 0 { At::Trailers } else { At::ChunkData(size) };
            }
            At::Trailers if line.is_empty() => self.at = self.next(),
            At::Trailers => {
                field(line).ok_or(Wrong::Malformed)?;
            }
            At::Header if self.head.lines == 0 && line.is_empty() && !self.head.is_after_empty => {
                // Some clients send an empty line after a body (RFC 9112, 2.2).
                self.head = Head { is_after_empty: true, ..Head::default() };
                self.repair = Some(Repair::EmptyLine);
            }
            At::Header if self.head.lines == 0 => {
                let (is_old, raw) = request_line(line).ok_or(Wrong::Malformed)?;
                // Each raw byte becomes three.
                if raw > 0 && line.len() + 2 * raw > TARGET {
                    return Err(Wrong::LongTarget);
                }
                self.head.lines = 1;
                (self.head.is_old, self.head.is_raw) = (is_old, raw > 0);
            }
            At::Header if line.is_empty() => {
                let length = self.head.bytes + self.head.lines + 1;
                let repair = self.head.is_raw.then_some(Repair::Target(length));
                self.at = self.begin_body()?;
                self.heads += 1;
                self.repair = repair;
            }
            At::Header if self.head.lines > FIELDS => return Err(Wrong::LongHeader),
            At::Header => {
                self.head.lines += 1;
                self.head.field(line).ok_or(Wrong::Malformed)?;
            }
            At::Body(_) | At::ChunkData(_) | At::ChunkEnd(_) => {}
        }
        Ok(())
    }

    fn begin_body(&mut self) -> Result<At, Wrong> {
        let head = &self.head;
        // Chunked coding is ambiguous together with `Content-Length` or HTTP/1.0 (RFC 9112, 6.1).
        let is_twice = head.is_chunked && (head.length.is_some() || head.is_old);
        if is_twice || head.hosts > 1 || (head.hosts == 0 && !head.is_old) {
            return Err(Wrong::Malformed);
        }
        if head.is_chunked {
            return Ok(At::ChunkLine);
        }
        match head.length {
            Some(length) if length > 0 => Ok(At::Body(length)),
            _ => Ok(self.next()),
        }
    }
}

impl Head {
    fn field(&mut self, line: &[u8]) -> Option<()> {
        let (name, value) = field(line)?;
        let is = |other: &[u8]| name.eq_ignore_ascii_case(other);
        match name.len() {
            4 if is(b"host") => self.hosts += 1,
            14 if is(b"content-length") => {
                let is_number = !value.is_empty() && value.iter().all(u8::is_ascii_digit);
                if self.length.is_some() || !is_number {
                    return None;
                }
                let length = std::str::from_utf8(value).ok()?.parse().ok()?;
                self.length = (length <= LENGTH).then_some(length);
                self.length?;
            }
            17 if is(b"transfer-encoding") => {
                if self.is_chunked || !value.eq_ignore_ascii_case(b"chunked") {
                    return None;
                }
                self.is_chunked = true;
            }
            _ => {}
        }
        Some(())
    }
}

/// Returns the position of the first CR, LF or NUL.
fn line_end(bytes: &[u8]) -> Option<usize> {
    let clear = 8 * bytes.as_chunks().0.iter().take_while(|eight| !has_below(eight, 14)).count();
    let is_end = |byte: &u8| matches!(byte, b'\r' | b'\n' | 0);
    bytes[clear..].iter().position(is_end).map(|at| clear + at)
}

/// Returns true if any of eight bytes is below `least` (at most 128), using one word operation
/// (SWAR).
fn has_below(bytes: &[u8; 8], least: u8) -> bool {
    const EACH: u64 = u64::MAX / 0xff;
    let bytes = u64::from_ne_bytes(*bytes);
    bytes.wrapping_sub(EACH * u64::from(least)) & !bytes & (EACH * 0x80) != 0
}

/// Validates a request line. Returns true for HTTP/1.0, and the number of raw bytes in the target.
fn request_line(line: &[u8]) -> Option<(bool, usize)> {
    let mut words = line.split(|byte| *byte == b' ');
    let (method, target, version) = (words.next()?, words.next()?, words.next()?);
    if words.next().is_some() || !is_token(method) || !is_target(target) {
        return None;
    }
    let raw = raw_bytes(target)?;
    match version {
        b"HTTP/1.1" => Some((false, raw)),
        b"HTTP/1.0" => Some((true, raw)),
        _ => None,
    }
}

fn field(line: &[u8]) -> Option<(&[u8], &[u8])> {
    let colon = line.iter().position(|byte| *byte == b':')?;
    let (name, value) = (&line[..colon], &line[colon + 1..]);
    let is_legal = |byte: &u8| *byte == b'\t' || (*byte >= 0x20 && *byte != 0x7f);
    let (eights, rest) = value.as_chunks();
    let are_legal = |eight: &[u8; 8]| {
        let has_delete = has_below(&eight.map(|byte| byte ^ 0x7f), 1);
        !(has_below(eight, 0x20) || has_delete) || eight.iter().all(is_legal)
    };
    // Validate the untrimmed value, because trimming also removes illegal whitespace.
    let is_clear = eights.iter().all(are_legal) && rest.iter().all(is_legal);
    (is_clear && is_token(name)).then_some((name, value.trim_ascii()))
}

/// RFC 9110, 5.6.2.
fn is_token(name: &[u8]) -> bool {
    !name.is_empty() && name.iter().all(|byte| TOKEN[usize::from(*byte)])
}

/// Lookup table of token characters.
const TOKEN: [bool; 256] = {
    let mut legal = [false; 256];
    let mut byte = 0;
    while byte < 256 {
        legal[byte] = (byte as u8).is_ascii_alphanumeric();
        byte += 1;
    }
    let (marks, mut at) = (b"!#$%&'*+-.^_`|~", 0);
    while at < marks.len() {
        legal[marks[at] as usize] = true;
        at += 1;
    }
    legal
};

/// Parses a chunk size. Chunk extensions are rejected: they are unused and enable smuggling.
fn chunk_size(line: &[u8]) -> Option<u64> {
    if line.is_empty() || !line.iter().all(u8::is_ascii_hexdigit) {
        return None;
    }
    let size = u64::from_str_radix(std::str::from_utf8(line).ok()?, 16).ok()?;
    (size <= CHUNK).then_some(size)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn follow(text: &str) -> Result<(), (usize, Wrong)> {
        let whole = Framing::default().follow(text.as_bytes()).map(|_| ());
        let mut framing = Framing::default();
        let mut single = Ok(());
        for byte in text.bytes() {
            single = single
                .and_then(|()| framing.follow(&[byte]).map(|_| ()).map_err(|(_, wrong)| wrong));
        }
        assert_eq!(whole.map_err(|(_, wrong)| wrong), single, "in one piece and in many: {text:?}");
        whole
    }

    #[test]
    fn what_is_clear_passes() {
        for text in [
            "GET / HTTP/1.1\r\nHost: a\r\n\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n",
            "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\n\n\0xGET / HTTP/1.1\r\n",
            "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n\
             3\r\n\n\0x\r\n0\r\nA: b\r\n\r\nGET /",
            "GET / HTTP/1.0\r\n\r\n",
        ] {
            assert_eq!(follow(text), Ok(()), "{text:?}");
        }
    }

    #[test]
    fn a_byte_that_is_wrong_is_found_in_one_piece_as_in_many() {
        let good = "POST /a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n\
                    3\r\nabc\r\n0\r\nA: b\r\n\r\n";
        assert_eq!(follow(good), Ok(()));
        let mut refused = 0;
        for at in 0..good.len() {
            for wrong in ["\r", "\n", "\0", " ", ":", "\r\n"] {
                // `feed` asserts that both results agree.
                refused +=
                    usize::from(follow(&format!("{}{wrong}{}", &good[..at], &good[at..])).is_err());
                refused += usize::from(
                    follow(&format!("{}{wrong}{}", &good[..at], &good[at + 1..])).is_err(),
                );
            }
        }
        assert!(refused > 600, "{refused}");
    }

    #[test]
    fn a_fault_leaves_the_requests_before_it() {
        let first = "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc";
        let text = format!("{first}GET / HTTP/1.1\r\nHost : a\r\n\r\n");
        assert_eq!(
            Framing::default().follow(text.as_bytes()),
            Err((first.len(), Wrong::Malformed))
        );
    }

    #[test]
    fn a_fault_in_a_size_leaves_nothing_of_it() {
        let first = "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n";
        for size in ["0;\n\r\n", "3;a=b\r\n", "0\n"] {
            let text = format!("{first}{size}");
            let stopped = Framing::default().follow(text.as_bytes());
            assert_eq!(stopped, Err((first.len(), Wrong::Malformed)), "{size:?}");
        }
    }

    /// The SWAR checks agree with a bytewise check.
    #[test]
    fn every_byte_counts_wherever_it_stands() {
        for (byte, at) in (0..=u8::MAX).flat_map(|byte| (0..20).map(move |at| (byte, at))) {
            let mut text = *b"name:\t value and more";
            text[at] = byte;
            let end = text.iter().position(|byte| b"\r\n\0".contains(byte));
            assert_eq!(line_end(&text), end, "{byte:#x} at {at}");
            let is_legal = byte == b'\t' || (byte >= b' ' && byte != 0x7f);
            assert!(at < 5 || field(&text).is_some() == is_legal, "{byte:#x} at {at}");
        }
    }

    #[test]
    fn lengths_are_bounded() {
        let text = format!("GET /{} HTTP/1.1\r\n", "x".repeat(TARGET));
        assert_eq!(follow(&text), Err((0, Wrong::LongTarget)));
        let text = format!("GET / HTTP/1.1\r\nHost: a\r\nX: {}\r\n", "x".repeat(HEADER));
        assert_eq!(follow(&text), Err((0, Wrong::LongHeader)));
        let text = format!("GET / HTTP/1.1\r\nHost: a\r\n{}\r\n", "X: y\r\n".repeat(FIELDS));
        assert_eq!(follow(&text), Err((0, Wrong::LongHeader)));
    }
}
