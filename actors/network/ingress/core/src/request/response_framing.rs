//! Strict framing of HTTP/1 responses from upstreams (RFC 9112, 6 and 7).

/// Maximum length of a chunk size line. Extensions are ignored.
const MAX_SIZE_LINE_LEN: usize = 4 * 1024;
/// Longest trailer section.
const MAX_TRAILERS_LEN: usize = 16 * 1024;

/// The framing of a response body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    /// A fixed number of bytes; zero for responses without a body.
    Known(u64),
    /// Chunks, then trailers.
    Chunked,
    /// Everything until the connection ends.
    UntilClose,
}

/// Determines the framing of a response (RFC 9112, 6.3). Returns `None` if it is ambiguous.
pub fn length<'a>(
    status: u16,
    is_http10: bool,
    is_head_request: bool,
    lengths: impl IntoIterator<Item = &'a [u8]>,
    codings: impl IntoIterator<Item = &'a [u8]>,
) -> Option<Length> {
    let mut lengths = lengths.into_iter();
    let mut codings = codings.into_iter();
    let declared = match (lengths.next(), codings.next()) {
        (None, None) => Length::UntilClose,
        (Some(length), None) if lengths.next().is_none() => Length::Known(number(length)?),
        (None, Some(coding)) if codings.next().is_none() && !is_http10 => {
            coding.eq_ignore_ascii_case(b"chunked").then_some(Length::Chunked)?
        }
        _ => return None,
    };
    // Checked last, so that ambiguous headers are rejected even without a body.
    let has_none = is_head_request || status < 200 || status == 204 || status == 304;
    Some(if has_none { Length::Known(0) } else { declared })
}

/// Parses decimal digits. `str::parse` alone would accept a leading `+`.
fn number(text: &[u8]) -> Option<u64> {
    let is_number = !text.is_empty() && text.iter().all(u8::is_ascii_digit);
    is_number.then(|| std::str::from_utf8(text).ok()?.parse().ok())?
}

/// Returns the seconds of `timeout` in a `Keep-Alive` value such as `timeout=5, max=100`.
pub fn idle_timeout(keep_alive: &[u8]) -> Option<u64> {
    let parameters = keep_alive.split(|byte| *byte == b',').map(<[u8]>::trim_ascii);
    let mut declared = parameters.filter_map(|parameter| {
        let (name, value) = parameter.split_at_checked(b"timeout=".len())?;
        name.eq_ignore_ascii_case(b"timeout=").then(|| number(value))?
    });
    declared.next()
}

/// The next element of a chunked body, with its length in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chunk {
    /// A size line or CRLF to skip.
    Framing(usize),
    Data(usize),
    /// Trailer lines, each with its CRLF. The final CRLF of the body follows and is not counted.
    Trailers(usize),
    /// More input is needed.
    Incomplete,
}

/// The chunked encoding is malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BadChunk;

/// Incremental decoder of chunked encoding (RFC 9112, 7.1).
#[derive(Clone, Copy, Debug, Default)]
pub struct ChunkDecoder(Part);

#[derive(Clone, Copy, Debug, Default)]
enum Part {
    #[default]
    Size,
    Data(u64),
    DataEnd,
    Trailers,
}

impl ChunkDecoder {
    /// Classifies the start of `bytes`. The caller must consume the reported length before the next
    /// call, or append input after [`Chunk::Incomplete`].
    ///
    /// # Errors
    /// Fails if the encoding is malformed.
    pub fn next(&mut self, bytes: &[u8]) -> Result<Chunk, BadChunk> {
        match self.0 {
            Part::Size => {
                let Some(line) = line(bytes, MAX_SIZE_LINE_LEN)? else {
                    return Ok(Chunk::Incomplete);
                };
                let size = line.split(|byte| *byte == b';').next().unwrap_or_default();
                let size = chunk_size(size.trim_ascii_end()).ok_or(BadChunk)?;
                self.0 = if size == 0 { Part::Trailers } else { Part::Data(size) };
                Ok(Chunk::Framing(line.len() + 2))
            }
            Part::Data(_) if bytes.is_empty() => Ok(Chunk::Incomplete),
            Part::Data(left) => {
                let here = u64::try_from(bytes.len()).unwrap_or(u64::MAX).min(left);
                self.0 = if here == left { Part::DataEnd } else { Part::Data(left - here) };
                Ok(Chunk::Data(usize::try_from(here).unwrap_or(bytes.len())))
            }
            Part::DataEnd => match bytes {
                [b'\r', b'\n', ..] => {
                    self.0 = Part::Size;
                    Ok(Chunk::Framing(2))
                }
                [] | [b'\r'] => Ok(Chunk::Incomplete),
                _ => Err(BadChunk),
            },
            Part::Trailers => {
                let mut length = 0;
                loop {
                    match line(&bytes[length..], MAX_TRAILERS_LEN.saturating_sub(length))? {
                        None => return Ok(Chunk::Incomplete),
                        Some([]) => return Ok(Chunk::Trailers(length)),
                        Some(line) => length += line.len() + 2,
                    }
                }
            }
        }
    }
}

/// Returns the next line without its CRLF, or `None` if it is incomplete.
fn line(bytes: &[u8], max_len: usize) -> Result<Option<&[u8]>, BadChunk> {
    match bytes.iter().take(max_len).position(|byte| matches!(byte, b'\r' | b'\n' | 0)) {
        None if bytes.len() >= max_len => Err(BadChunk),
        None => Ok(None),
        Some(end) => match &bytes[end..] {
            [b'\r', b'\n', ..] => Ok(Some(&bytes[..end])),
            [b'\r'] => Ok(None),
            _ => Err(BadChunk),
        },
    }
}

fn chunk_size(text: &[u8]) -> Option<u64> {
    let is_number = !text.is_empty() && text.iter().all(u8::is_ascii_hexdigit);
    is_number.then(|| u64::from_str_radix(std::str::from_utf8(text).ok()?, 16).ok())?
}

/// Returns true if a field is allowed in trailers. Fields that affect framing, routing,
/// authentication or content handling are not (RFC 9110, 6.5.1).
pub fn is_allowed_in_trailers(name: &str) -> bool {
    const NEVER: [&str; 18] = [
        "authorization",
        "cache-control",
        "connection",
        "content-encoding",
        "content-length",
        "content-range",
        "content-type",
        "cookie",
        "expect",
        "host",
        "keep-alive",
        "max-forwards",
        "proxy-authorization",
        "set-cookie",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
    ];
    !NEVER.contains(&name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared(status: u16, lengths: &[&str], codings: &[&str]) -> Option<Length> {
        let lengths: Vec<&[u8]> = lengths.iter().map(|text| text.as_bytes()).collect();
        let codings: Vec<&[u8]> = codings.iter().map(|text| text.as_bytes()).collect();
        length(status, false, false, lengths, codings)
    }

    #[test]
    fn only_one_clear_length_counts() {
        assert_eq!(declared(200, &["3"], &[]), Some(Length::Known(3)));
        assert_eq!(declared(200, &[], &["Chunked"]), Some(Length::Chunked));
        assert_eq!(declared(200, &[], &[]), Some(Length::UntilClose));
        for status in [101, 204, 304] {
            assert_eq!(declared(status, &["3"], &[]), Some(Length::Known(0)));
            assert_eq!(declared(status, &[], &[]), Some(Length::Known(0)));
        }
        for lengths in [&["+3"][..], &[""], &["3", "3"], &["99999999999999999999"], &["0x3"]] {
            assert_eq!(declared(200, lengths, &[]), None, "{lengths:?}");
        }
        assert_eq!(declared(200, &["3"], &["chunked"]), None);
        assert_eq!(declared(304, &["3"], &["chunked"]), None);
        for codings in [&["gzip"][..], &["gzip, chunked"], &["chunked", "chunked"]] {
            assert_eq!(declared(200, &[], codings), None, "{codings:?}");
        }
        assert_eq!(length(200, true, false, [], [&b"chunked"[..]]), None, "of HTTP/1.0");
        assert_eq!(length(200, false, true, [&b"3"[..]], []), Some(Length::Known(0)), "to HEAD");
    }

    #[test]
    fn the_keep_alive_timeout_is_parsed() {
        for (text, wanted) in [
            ("timeout=5", Some(5)),
            ("max=100, Timeout=15", Some(15)),
            ("timeout=0,max=1", Some(0)),
            ("timeout=", None),
            ("timeout=-1", None),
            ("timeout", None),
            ("xtimeout=5", None),
            ("300", None),
            ("", None),
        ] {
            assert_eq!(idle_timeout(text.as_bytes()), wanted, "{text}");
        }
    }

    /// A body and its trailers.
    type Whole = (Vec<u8>, Vec<u8>);

    /// Decodes `text` in reads of `step` bytes.
    fn read(text: &[u8], step: usize) -> Result<Option<Whole>, BadChunk> {
        let mut chunks = ChunkDecoder::default();
        let mut body = Vec::new();
        let mut held = Vec::new();
        for piece in text.chunks(step) {
            held.extend_from_slice(piece);
            loop {
                match chunks.next(&held)? {
                    Chunk::Incomplete => break,
                    Chunk::Framing(count) => drop(held.drain(..count)),
                    Chunk::Data(count) => body.extend(held.drain(..count)),
                    Chunk::Trailers(count) => return Ok(Some((body, held[..count].to_vec()))),
                }
            }
        }
        Ok(None)
    }

    #[test]
    fn chunks_are_read_alike_in_pieces_of_any_size() {
        let text = b"3\r\nabc\r\n0a;x=\"y\"\r\n0123\r\n678\n\r\n0\r\nA: b\r\nC: d\r\n\r\n";
        for step in 1..text.len() {
            let (body, trailers) = read(text, step).unwrap().expect("it ends");
            assert_eq!(body, b"abc0123\r\n678\n", "{step}");
            assert_eq!(trailers, b"A: b\r\nC: d\r\n", "{step}");
        }
        for end in 0..text.len() {
            assert_eq!(read(&text[..end], 1), Ok(None), "it is not over after {end}");
        }
    }

    #[test]
    fn malformed_chunks_are_rejected() {
        for text in [
            "x\r\n",
            "\r\n",
            "-1\r\n",
            "+1\r\n",
            "3\nabc\r\n",
            "3\r\nabcd\r\n",
            "3\r\nabc\n\r",
            "10000000000000003\r\n",
            "0\r\nA: b\n\r\n",
            "3 3\r\n",
            " 3\r\n",
            "0\r\n\n",
        ] {
            for step in 1..=text.len() {
                assert_eq!(read(text.as_bytes(), step), Err(BadChunk), "{text:?} by {step}");
            }
        }
        let long = format!("1;{}", "x".repeat(MAX_SIZE_LINE_LEN));
        assert_eq!(read(long.as_bytes(), 100), Err(BadChunk));
        let long = format!("0\r\n{}", "A: b\r\n".repeat(MAX_TRAILERS_LEN / 6 + 1));
        assert_eq!(read(long.as_bytes(), 100), Err(BadChunk));
    }
}
