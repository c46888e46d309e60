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
pub enum FramingError {
    /// The request violates the protocol.
    Malformed,
    /// The target exceeds [`MAX_TARGET_LEN`].
    LongTarget,
    /// The head exceeds [`MAX_HEAD_LEN`] or [`MAX_FIELDS`].
    LongHeader,
    /// The header was not complete in time.
    Timeout,
}

/// Maximum length of a request target after percent-encoding.
pub const MAX_TARGET_LEN: usize = 16 * 1024;
/// Maximum length of a request head as received.
pub const MAX_HEAD_LEN: usize = 32 * 1024;
/// Maximum number of header fields. Browsers send up to 180 cookies, in HTTP/2 one per field.
pub const MAX_FIELDS: usize = 256;
const MAX_CHUNK_LINE_LEN: usize = 16;
/// Far above any legitimate chunk size.
const MAX_CHUNK_LEN: u64 = 1 << 40;
/// Far above any legitimate body size, and below the lengths that hyper rejects.
const MAX_BODY_LEN: u64 = 1 << 62;

/// The position within the current request.
#[derive(Debug, Default)]
enum State {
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
    at: State,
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
    is_http10: bool,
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
    pub fn is_at_boundary(&self) -> bool {
        matches!(self.at, State::Header) && self.head.bytes == 0
    }

    /// Returns true if the next byte belongs to a request head.
    pub fn is_in_header(&self) -> bool {
        matches!(self.at, State::Header)
    }

    /// Returns true if the current head has a complete, valid request line.
    pub fn has_request_line(&self) -> bool {
        self.is_in_header() && self.head.lines > 0
    }

    /// Returns true inside a head, chunk size or trailer, which can only be validated when complete.
    fn is_incomplete(&self) -> bool {
        match self.at {
            State::Header => !self.is_at_boundary(),
            State::ChunkLine | State::Trailers => !self.line.is_empty(),
            State::Body(_) | State::ChunkData(_) | State::ChunkEnd(_) => false,
        }
    }

    /// Validates received bytes. Returns how many may be passed to the parser: those before an
    /// incomplete head, chunk size or trailer, or before the error.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<usize, (usize, FramingError)> {
        let mut good = 0;
        let mut at = 0;
        self.repairs.clear();
        while at < bytes.len() {
            at += match &mut self.at {
                State::Body(left) | State::ChunkData(left) => {
                    let here = u64::try_from(bytes.len() - at).unwrap_or(u64::MAX).min(*left);
                    *left -= here;
                    let is_over = *left == 0;
                    if is_over {
                        self.end_body();
                    }
                    usize::try_from(here).unwrap_or(usize::MAX)
                }
                State::ChunkEnd(_) => {
                    self.on_byte(bytes[at]).map_err(|error| (good, error))?;
                    1
                }
                State::Header | State::ChunkLine | State::Trailers => {
                    match self.whole_line(&bytes[at..]) {
                        Some(line) => {
                            self.on_line(line).map_err(|error| (good, error))?;
                            line.len() + 2
                        }
                        None => {
                            self.on_byte(bytes[at]).map_err(|error| (good, error))?;
                            1
                        }
                    }
                }
            };
            if let Some(repair) = self.repair.take() {
                self.repairs.push(at, repair);
            }
            if !self.is_incomplete() {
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
        if matches!(self.at, State::ChunkLine) {
            return (length <= MAX_CHUNK_LINE_LEN).then(|| &bytes[..end]);
        }
        let is_long = (self.head.lines == 0 && length > MAX_TARGET_LEN)
            || self.head.bytes + length > MAX_HEAD_LEN;
        if is_long {
            return None;
        }
        self.head.bytes += length;
        Some(&bytes[..end])
    }

    fn end_body(&mut self) {
        self.at = match self.at {
            State::ChunkData(_) => State::ChunkEnd(2),
            _ => self.next(),
        };
    }

    fn next(&mut self) -> State {
        self.head = Head::default();
        State::Header
    }

    fn on_byte(&mut self, byte: u8) -> Result<(), FramingError> {
        if let State::ChunkEnd(left) = &mut self.at {
            let wanted = if *left == 2 { b'\r' } else { b'\n' };
            if byte != wanted {
                return Err(FramingError::Malformed);
            }
            *left -= 1;
            if *left == 0 {
                self.at = State::ChunkLine;
            }
            return Ok(());
        }
        if self.line.last() == Some(&b'\r') {
            if byte != b'\n' {
                return Err(FramingError::Malformed);
            }
            self.line.pop();
            let line = std::mem::take(&mut self.line);
            return self.on_line(&line);
        }
        if byte == b'\n' || byte == 0 {
            return Err(FramingError::Malformed);
        }
        self.line.push(byte);
        self.check_limits()
    }

    fn check_limits(&mut self) -> Result<(), FramingError> {
        if matches!(self.at, State::ChunkLine) {
            return if self.line.len() > MAX_CHUNK_LINE_LEN {
                Err(FramingError::Malformed)
            } else {
                Ok(())
            };
        }
        self.head.bytes += 1;
        if self.head.lines == 0 && self.line.len() > MAX_TARGET_LEN {
            return Err(FramingError::LongTarget);
        }
        if self.head.bytes > MAX_HEAD_LEN {
            return Err(FramingError::LongHeader);
        }
        Ok(())
    }

    fn on_line(&mut self, line: &[u8]) -> Result<(), FramingError> {
        match self.at {
            State::ChunkLine => {
                let size = chunk_size(line).ok_or(FramingError::Malformed)?;
                self.at = if size == 0 { State::Trailers } else { State::ChunkData(size) };
            }
            State::Trailers if line.is_empty() => self.at = self.next(),
            State::Trailers => {
                field(line).ok_or(FramingError::Malformed)?;
            }
            State::Header
                if self.head.lines == 0 && line.is_empty() && !self.head.is_after_empty =>
            {
                // Some clients send an empty line after a body (RFC 9112, 2.2).
                self.head = Head { is_after_empty: true, ..Head::default() };
                self.repair = Some(Repair::EmptyLine);
            }
            State::Header if self.head.lines == 0 => {
                let (is_http10, raw) = request_line(line).ok_or(FramingError::Malformed)?;
                // Each raw byte becomes three.
                if raw > 0 && line.len() + 2 * raw > MAX_TARGET_LEN {
                    return Err(FramingError::LongTarget);
                }
                self.head.lines = 1;
                self.head.is_http10 = is_http10;
                self.head.is_raw = raw > 0;
            }
            State::Header if line.is_empty() => {
                let length = self.head.bytes + self.head.lines + 1;
                let repair = self.head.is_raw.then_some(Repair::Target(length));
                self.at = self.begin_body()?;
                self.heads += 1;
                self.repair = repair;
            }
            State::Header if self.head.lines > MAX_FIELDS => return Err(FramingError::LongHeader),
            State::Header => {
                self.head.lines += 1;
                self.head.field(line).ok_or(FramingError::Malformed)?;
            }
            State::Body(_) | State::ChunkData(_) | State::ChunkEnd(_) => {}
        }
        Ok(())
    }

    fn begin_body(&mut self) -> Result<State, FramingError> {
        let head = &self.head;
        // Chunked coding is ambiguous together with `Content-Length` or HTTP/1.0 (RFC 9112, 6.1).
        let is_ambiguous = head.is_chunked && (head.length.is_some() || head.is_http10);
        if is_ambiguous || head.hosts > 1 || (head.hosts == 0 && !head.is_http10) {
            return Err(FramingError::Malformed);
        }
        if head.is_chunked {
            return Ok(State::ChunkLine);
        }
        match head.length {
            Some(length) if length > 0 => Ok(State::Body(length)),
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
                self.length = (length <= MAX_BODY_LEN).then_some(length);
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
    let method = words.next()?;
    let target = words.next()?;
    let version = words.next()?;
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
    let name = &line[..colon];
    let value = &line[colon + 1..];
    let is_legal = |byte: &u8| *byte == b'\t' || (*byte >= 0x20 && *byte != 0x7f);
    let (eights, rest) = value.as_chunks();
    let are_legal = |eight: &[u8; 8]| {
        let has_delete = has_below(&eight.map(|byte| byte ^ 0x7f), 1);
        !(has_below(eight, 0x20) || has_delete) || eight.iter().all(is_legal)
    };
    // Validate the untrimmed value, because trimming also removes illegal whitespace.
    let is_valid = eights.iter().all(are_legal) && rest.iter().all(is_legal);
    (is_valid && is_token(name)).then_some((name, value.trim_ascii()))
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
    let marks = b"!#$%&'*+-.^_`|~";
    let mut at = 0;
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
    (size <= MAX_CHUNK_LEN).then_some(size)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn feed(text: &str) -> Result<(), (usize, FramingError)> {
        let whole = Framing::default().feed(text.as_bytes()).map(|_| ());
        let mut framing = Framing::default();
        let mut single = Ok(());
        for byte in text.bytes() {
            single =
                single.and_then(|()| framing.feed(&[byte]).map(|_| ()).map_err(|(_, error)| error));
        }
        assert_eq!(whole.map_err(|(_, error)| error), single, "in one piece and in many: {text:?}");
        whole
    }

    #[test]
    fn valid_requests_pass() {
        for text in [
            "GET / HTTP/1.1\r\nHost: a\r\n\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n",
            "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\n\n\0xGET / HTTP/1.1\r\n",
            "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n\
             3\r\n\n\0x\r\n0\r\nA: b\r\n\r\nGET /",
            "GET / HTTP/1.0\r\n\r\n",
        ] {
            assert_eq!(feed(text), Ok(()), "{text:?}");
        }
    }

    #[test]
    fn a_byte_that_is_wrong_is_found_in_one_piece_as_in_many() {
        let good = "POST /a HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n\
                    3\r\nabc\r\n0\r\nA: b\r\n\r\n";
        assert_eq!(feed(good), Ok(()));
        let mut refused = 0;
        for at in 0..good.len() {
            for wrong in ["\r", "\n", "\0", " ", ":", "\r\n"] {
                // `feed` asserts that both results agree.
                refused +=
                    usize::from(feed(&format!("{}{wrong}{}", &good[..at], &good[at..])).is_err());
                refused += usize::from(
                    feed(&format!("{}{wrong}{}", &good[..at], &good[at + 1..])).is_err(),
                );
            }
        }
        assert!(refused > 600, "{refused}");
    }

    #[test]
    fn requests_before_an_error_pass() {
        let first = "POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n\r\nabc";
        let text = format!("{first}GET / HTTP/1.1\r\nHost : a\r\n\r\n");
        assert_eq!(
            Framing::default().feed(text.as_bytes()),
            Err((first.len(), FramingError::Malformed))
        );
    }

    #[test]
    fn an_invalid_chunk_size_is_withheld() {
        let first = "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n";
        for size in ["0;\n\r\n", "3;a=b\r\n", "0\n"] {
            let text = format!("{first}{size}");
            let stopped = Framing::default().feed(text.as_bytes());
            assert_eq!(stopped, Err((first.len(), FramingError::Malformed)), "{size:?}");
        }
    }

    #[test]
    fn a_trailer_is_withheld_until_it_is_validated() {
        let first = "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n";
        let mut framing = Framing::default();
        assert_eq!(framing.feed(format!("{first}no name").as_bytes()), Ok(first.len()));
        assert_eq!(framing.feed(b": b\r\n"), Err((0, FramingError::Malformed)));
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
        let text = format!("GET /{} HTTP/1.1\r\n", "x".repeat(MAX_TARGET_LEN));
        assert_eq!(feed(&text), Err((0, FramingError::LongTarget)));
        let text = format!("GET / HTTP/1.1\r\nHost: a\r\nX: {}\r\n", "x".repeat(MAX_HEAD_LEN));
        assert_eq!(feed(&text), Err((0, FramingError::LongHeader)));
        let text = format!("GET / HTTP/1.1\r\nHost: a\r\n{}\r\n", "X: y\r\n".repeat(MAX_FIELDS));
        assert_eq!(feed(&text), Err((0, FramingError::LongHeader)));
    }
}
