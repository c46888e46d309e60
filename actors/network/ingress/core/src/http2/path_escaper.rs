//! Percent-encodes bytes in HTTP/2 request paths that the parser would otherwise reject.
//!
//! Encoding makes a path longer. A path that enters the HPACK dynamic table (RFC 7541, 2.3.2) must
//! keep its length, or client and parser would evict different entries and decode later requests
//! differently. Such a path is replaced with a mark: a placeholder of the same length. The parser
//! also yields the mark for later references to the entry, and the proxy swaps in the encoded path
//! after parsing. Marks start with `?`, which no valid path does.

use crate::http2::frames::{HEAD_LEN, PREFACE_LEN, kind, parse};
use crate::http2::hpack::{Path, write_string};
use crate::request::framing::MAX_TARGET_LEN;
use crate::request::request_target::{escaped, raw_bytes};
use std::collections::VecDeque;

/// Maximum frame payload that the parser accepts (RFC 9113, 4.2).
const MAX_FRAME_LEN: usize = 16 * 1024;
// Flags of a HEADERS frame (6.2).
const PADDED: u8 = 8;
const PRIORITY: u8 = 0x20;
/// Limits on the number of marks and the total size of their paths. The 4 KiB dynamic table holds
/// about a hundred; the rest is for requests that are still queued in the parser.
const MAX_MARKS: usize = 512;
const MAX_MARK_BYTES: usize = 256 * 1024;
const DIGITS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

/// Rewrites the incoming bytes of one connection, starting at the preface.
#[derive(Debug)]
pub struct PathEscaper {
    /// Bytes to pass through until the next frame header.
    skip: usize,
    /// An incomplete frame header or HEADERS frame.
    held: Vec<u8>,
    marks: VecDeque<(String, String)>,
    bytes: usize,
    count: usize,
}

impl Default for PathEscaper {
    fn default() -> PathEscaper {
        let held = Vec::new();
        let marks = VecDeque::new();
        PathEscaper { skip: PREFACE_LEN as usize, held, marks, bytes: 0, count: 0 }
    }
}

impl PathEscaper {
    /// Processes received bytes. Returns `None` if they pass unchanged, otherwise their
    /// replacement, which is empty while a frame is being buffered.
    pub fn feed(&mut self, fresh: &[u8]) -> Option<Vec<u8>> {
        if self.held.is_empty() && self.skip >= fresh.len() {
            self.skip -= fresh.len();
            return None;
        }
        let mut held = std::mem::take(&mut self.held);
        let was_held = !held.is_empty();
        let bytes = if was_held {
            held.extend_from_slice(fresh);
            held.as_slice()
        } else {
            fresh
        };
        let mut out = Vec::new();
        let mut from = 0;
        let mut at = 0;
        loop {
            let here = self.skip.min(bytes.len() - at);
            self.skip -= here;
            at += here;
            let Some((head, _)) = bytes[at..].split_first_chunk::<HEAD_LEN>() else { break };
            let head = parse(*head);
            let length = HEAD_LEN + head.length as usize;
            if head.kind != kind::HEADERS || length > HEAD_LEN + MAX_FRAME_LEN {
                self.skip = length;
                continue;
            }
            let Some(frame) = bytes.get(at..at + length) else { break };
            if let Some(changed) = self.rewrite_frame(frame) {
                out.extend_from_slice(&bytes[from..at]);
                out.extend_from_slice(&changed);
                from = at + length;
            }
            at += length;
        }
        if !was_held && from == 0 && at == bytes.len() {
            return None;
        }
        out.extend_from_slice(&bytes[from..at]);
        self.held = bytes[at..].to_vec();
        Some(out)
    }

    /// Returns the encoded path for a mark.
    pub fn path(&self, mark: &str) -> Option<&str> {
        let found = self.marks.iter().rfind(|(known, _)| known == mark)?;
        Some(&found.1)
    }

    /// Returns the HEADERS frame with its path rewritten, or `None` to leave it unchanged.
    fn rewrite_frame(&mut self, frame: &[u8]) -> Option<Vec<u8>> {
        let flags = frame[4];
        let mut begin = HEAD_LEN;
        let mut end = frame.len();
        if flags & PADDED != 0 {
            end = end.checked_sub(usize::from(*frame.get(HEAD_LEN)?))?;
            begin += 1;
        }
        if flags & PRIORITY != 0 {
            begin += 5;
        }
        let path = Path::find(frame.get(begin..end)?)?;
        let raw = path.raw()?;
        // Leave paths with spaces or control characters for the parser to reject.
        raw_bytes(&raw)?;
        let escaped = escaped(&raw);
        let text = if path.is_indexed { self.new_mark(raw.len(), escaped)? } else { escaped };
        let mut changed = frame[..begin + path.from].to_vec();
        write_string(&mut changed, text.as_bytes());
        changed.extend_from_slice(&frame[begin + path.to..]);
        let length = changed.len() - HEAD_LEN;
        changed[..3].copy_from_slice(&(length as u32).to_be_bytes()[1..]);
        (length <= MAX_FRAME_LEN).then_some(changed)
    }

    /// Allocates a mark of `length` bytes. Fails below three bytes, where marks would repeat too
    /// soon.
    fn new_mark(&mut self, length: usize, path: String) -> Option<String> {
        if length < 3 || path.len() > MAX_TARGET_LEN || !path.starts_with('/') {
            return None;
        }
        self.count += 1;
        let digit = |at| if at < 5 { DIGITS[self.count >> (6 * at) & 63] } else { b'.' };
        let mark: String = (0..length - 1).map(|at| char::from(digit(at))).collect();
        let mark = format!("?{mark}");
        self.bytes += path.len();
        self.marks.push_back((mark.clone(), path));
        while self.marks.len() > MAX_MARKS || self.bytes > MAX_MARK_BYTES {
            let Some((_, path)) = self.marks.pop_front() else { break };
            self.bytes -= path.len();
        }
        Some(mark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SERIES: &[u8] = b"/series?up{job=\"x\"}";

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = (payload.len() as u32).to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    /// Builds a header block like those of curl or Go, around a field with this first byte and
    /// value.
    fn block(first: u8, text: &[u8]) -> Vec<u8> {
        let mut block = vec![0x82, first];
        write_string(&mut block, text);
        block.extend(b"\x87\x41\x06a.test\x40\x01x\x01\"");
        block
    }

    fn feed_all(escaper: &mut PathEscaper, parts: &[&[u8]]) -> Vec<u8> {
        let seen = |part: &&[u8]| escaper.feed(part).unwrap_or_else(|| part.to_vec());
        parts.iter().flat_map(seen).collect()
    }

    fn started() -> PathEscaper {
        let mut escaper = PathEscaper::default();
        assert_eq!(escaper.feed(&[b'p'; PREFACE_LEN as usize]), None);
        escaper
    }

    #[test]
    fn a_path_outside_the_table_becomes_its_escape() {
        let wanted = block(4, b"/series?up{job=%22x%22}");
        for (flags, begin, end) in [
            (5, &b""[..], &b""[..]),
            (5 | PADDED, b"\x03", b"\0\0\0"),
            (5 | PRIORITY, b"\0\0\0\0\x0f", b""),
            (5 | PADDED | PRIORITY, b"\x01\0\0\0\0\x0f", b"\0"),
        ] {
            let whole = |block: &[u8]| frame(1, flags, &[begin, block, end].concat());
            let changed = started().feed(&whole(&block(4, SERIES)));
            assert_eq!(changed, Some(whole(&wanted)), "{flags:#x}");
        }
    }

    #[test]
    fn a_path_in_the_table_keeps_its_length_and_comes_back_by_its_mark() {
        let mut escaper = started();
        let given = frame(1, 5, &block(0x44, SERIES));
        let first = escaper.feed(&given).expect("another path");
        let second = escaper.feed(&given).expect("another path");
        assert_eq!((first.len(), second.len()), (given.len(), given.len()));
        assert_ne!(first, second);
        for changed in [first, second] {
            let mark = std::str::from_utf8(&changed[12..12 + SERIES.len()]).expect("a text");
            assert_eq!(escaper.path(mark), Some("/series?up{job=%22x%22}"), "{mark}");
        }
        assert_eq!(escaper.path("?series"), None);
    }

    #[test]
    fn other_frames_pass_unchanged() {
        let long = [b"/\"", &[b'x'; MAX_FRAME_LEN][..]].concat();
        for bytes in [
            frame(1, 5, &block(4, b"/plain?a=b")),
            frame(1, 5, &block(4, b"/\" x")),
            frame(1, 5, &block(0x44, b"/\"")),
            frame(1, 5, &block(0x0f, b"\"")),
            frame(1, 5, b"\x82\x84\x87\x04\x01\""),
            frame(1, 5, &[0x3f, 0xff, 0xff, 0xff, 0xff]),
            frame(1, 5 | PADDED, &[9, 4, 1, b'"']),
            frame(1, 5, &long),
            frame(0, 1, &block(4, SERIES)),
        ] {
            assert_eq!(started().feed(&bytes), None, "{:?}", &bytes[..12]);
        }
    }

    #[test]
    fn marks_are_forgotten_from_the_first_on_and_never_mixed_up() {
        let mut escaper = started();
        let path = |at: usize| format!("/{at}\"");
        let mut marks = Vec::new();
        for at in 0..2 * MAX_MARKS {
            let given = frame(1, 5, &block(0x44, path(at).as_bytes()));
            let changed = escaper.feed(&given).expect("another path");
            let mark = changed[12..12 + path(at).len()].to_vec();
            marks.push(String::from_utf8(mark).expect("a text"));
        }
        for (at, mark) in marks.iter().enumerate() {
            let wanted = (at >= MAX_MARKS).then(|| path(at).replace('"', "%22"));
            assert_eq!(escaper.path(mark), wanted.as_deref(), "{mark}");
        }
    }

    proptest! {
        #[test]
        fn it_is_the_same_however_it_is_cut(
            kinds in prop::collection::vec(0_usize..6, 0..9),
            piece in 1_usize..80,
        ) {
            let all = [
                frame(1, 5, &block(4, SERIES)),
                frame(1, 5, &block(0x44, SERIES)),
                frame(1, 5, &block(4, b"/plain")),
                frame(0, 1, &[b'"'; 50]),
                frame(4, 0, &[]),
                frame(1, 5, &[]),
            ];
            let bytes: Vec<u8> = kinds.iter().flat_map(|kind| all[*kind].clone()).collect();
            let parts: Vec<&[u8]> = bytes.chunks(piece).collect();
            prop_assert_eq!(feed_all(&mut started(), &parts), feed_all(&mut started(), &[&bytes]));
        }

        #[test]
        fn arbitrary_input_does_not_panic(block in prop::collection::vec(any::<u8>(), 0..60)) {
            let _ = started().feed(&frame(1, 5, &block));
            let _ = started().feed(&block);
        }
    }
}
