//! Rewrites the tolerated defects of HTTP/1 requests before they reach the parser.

use crate::request::request_target::escaped;

/// One edit of the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repair {
    /// Drop an empty line before a request.
    EmptyLine,
    /// Percent-encode the target in a request head of this length.
    Target(usize),
}

/// The edits for one read, each with the offset at which its line or head ends.
#[derive(Debug, Default)]
pub struct Repairs(Vec<(usize, Repair)>);

impl Repairs {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn push(&mut self, end: usize, repair: Repair) {
        self.0.push((end, repair));
    }

    /// Returns the buffered bytes `held` followed by the newly accepted bytes `good`, with the
    /// repairs applied.
    pub fn write(&self, held: &[u8], good: &[u8]) -> Vec<u8> {
        let bytes = [held, good].concat();
        let mut out = Vec::with_capacity(bytes.len() + 64);
        let mut from = 0;
        for (end, repair) in &self.0 {
            let end = held.len() + end;
            match repair {
                Repair::EmptyLine => {
                    out.extend_from_slice(&bytes[from..end - 2]);
                    from = end;
                }
                Repair::Target(length) => {
                    let header = end - length;
                    let mut words = bytes[header..end].split(|byte| *byte == b' ');
                    let method = words.next().unwrap_or_default();
                    let target = words.next().unwrap_or_default();
                    let begin = header + method.len() + 1;
                    out.extend_from_slice(&bytes[from..begin]);
                    out.extend_from_slice(escaped(target).as_bytes());
                    from = begin + target.len();
                }
            }
        }
        out.extend_from_slice(&bytes[from..]);
        out
    }
}

#[cfg(test)]
mod tests {
    use crate::request::framing::Framing;

    /// Returns the parser's input when `bytes` arrive in reads of `piece` bytes.
    fn seen(bytes: &[u8], piece: usize) -> Vec<u8> {
        let mut framing = Framing::default();
        let mut held = Vec::new();
        let mut out = Vec::new();
        for fresh in bytes.chunks(piece) {
            let (good, rest) = fresh.split_at(framing.feed(fresh).expect("all is clear"));
            if !good.is_empty() {
                out.extend(framing.repairs().write(&held, good));
                held.clear();
            }
            held.extend_from_slice(rest);
        }
        assert!(held.is_empty());
        out
    }

    #[test]
    fn only_addresses_and_empty_lines_change_however_they_are_cut() {
        let chunked =
            "Host: a\r\nTransfer-Encoding: chunked\r\n\r\n3\r\n\r\n\"\r\n0\r\nA: \"\r\n\r\n";
        let sized = "Host: <a>\r\nContent-Length: 4\r\n\r\n\r\n\"\"";
        let given = format!(
            "\r\nPUT /\"?\" HTTP/1.1\r\n{chunked}\r\nPUT /<a> HTTP/1.1\r\n{sized}\
             GET /a HTTP/1.1\r\nHost: a\r\n\r\n\r\nPUT /` HTTP/1.1\r\n{sized}\r\n"
        );
        let wanted = format!(
            "PUT /%22?%22 HTTP/1.1\r\n{chunked}PUT /%3Ca%3E HTTP/1.1\r\n{sized}\
             GET /a HTTP/1.1\r\nHost: a\r\n\r\nPUT /%60 HTTP/1.1\r\n{sized}"
        );
        for piece in 1..=given.len() {
            let text = String::from_utf8(seen(given.as_bytes(), piece)).expect("a text");
            assert_eq!(text, wanted, "{piece}");
        }
    }
}
