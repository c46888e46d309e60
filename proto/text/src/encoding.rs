//! Turns the bytes of a file into text. A legacy code page is never guessed.

use crate::{Cause, Error};
use std::borrow::Cow;

/// The byte order mark.
pub(crate) const MARK: char = '\u{feff}';

/// The meaning of a line that begins with `#`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum HashLine {
    /// It is not used, so it may be in any encoding.
    Comment,
    Content,
}

/// Decodes UTF-8 or UTF-16, and removes the byte order mark. A line that begins with `#` may be in
/// any encoding.
///
/// # Errors
/// Fails for another encoding, and for a binary file.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Error> {
    decode_with(bytes, HashLine::Comment)
}

pub(crate) fn decode_with(bytes: &[u8], hash_line: HashLine) -> Result<Cow<'_, str>, Error> {
    let text = match bytes {
        // UTF-32
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            return Err(Error::in_line(1, Cause::Encoding));
        }
        [0xff, 0xfe, ..] | [1..=0x7f, 0, 1..=0x7f, 0, ..] => {
            utf16(bytes, u16::from_le_bytes)?.into()
        }
        [0xfe, 0xff, ..] | [0, 1..=0x7f, 0, 1..=0x7f, ..] => {
            utf16(bytes, u16::from_be_bytes)?.into()
        }
        _ => utf8(bytes, hash_line)?,
    };
    match text.split_once('\0') {
        Some((before, after)) => Err(Error::after(before, cause_of_nul(after))),
        None => Ok(text),
    }
}

fn utf8(mut bytes: &[u8], hash_line: HashLine) -> Result<Cow<'_, str>, Error> {
    // A tool that takes the mark for text writes a second one.
    while let [0xef, 0xbb, 0xbf, rest @ ..] = bytes {
        bytes = rest;
    }
    for (index, line) in bytes.split(|byte| *byte == b'\n').enumerate() {
        let Some(chunk) = line.utf8_chunks().next() else { continue };
        let is_comment =
            hash_line == HashLine::Comment && chunk.valid().trim_start().starts_with('#');
        if !chunk.invalid().is_empty() && !is_comment {
            return Err(Error { line: index + 1, ..Error::after(chunk.valid(), Cause::Encoding) });
        }
    }
    Ok(String::from_utf8_lossy(bytes))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, Error> {
    let (pairs, odd_byte) = bytes.as_chunks();
    let mut text = String::new();
    for character in char::decode_utf16(pairs.iter().copied().map(unit)) {
        match character {
            Ok(MARK) if text.is_empty() => {}
            Ok(character) => text.push(character),
            Err(_) => return Err(Error::after(&text, Cause::Encoding)),
        }
    }
    // Appended UTF-8 decodes without an error, but its line feed is then no character of its own.
    let last_line = text.rsplit('\n').next().unwrap_or_default();
    let has_appended_line = bytes.ends_with(b"\n") && !last_line.is_empty();
    if has_appended_line && !last_line.starts_with(|first: char| first.is_ascii()) {
        return Err(Error { column: 1, ..Error::after(&text, Cause::MixedEncodings) });
    }
    if odd_byte.is_empty() { Ok(text) } else { Err(Error::after(&text, Cause::Encoding)) }
}

/// In UTF-16, every other byte of ASCII text is NUL.
fn cause_of_nul(after: &str) -> Cause {
    match after.as_bytes() {
        [b' '..=b'~' | b'\r', 0, b' '..=b'~' | b'\r' | b'\n', 0, ..] => Cause::MixedEncodings,
        _ => Cause::Binary,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    #[test]
    fn each_encoding_gives_the_same_text() {
        let text = "a: é\r\nb: 🔑 \n";
        for (name, bytes) in samples::encodings(text) {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{name}");
        }
    }

    #[test]
    fn only_a_comment_may_be_in_a_legacy_encoding() {
        assert_eq!(decode(b" # caf\xe9\na").as_deref(), Ok(" # caf\u{fffd}\na"));
        assert!(decode_with(b"#caf\xe9", HashLine::Content).is_err());
    }

    #[test]
    fn each_refusal_has_its_place_and_cause() {
        let cases: [(&[u8], _); 8] = [
            (b"a\n\xc3\xa9=caf\xe9\n", (2, 6, Cause::Encoding)),
            (b"\xff\xfe\0\0a\0\0\0", (1, 1, Cause::Encoding)),
            (b"\xff\xfea\0\n\0b\0\0\xd8", (2, 2, Cause::Encoding)),
            (b"\xff\xfea\0b", (1, 2, Cause::Encoding)),
            (b"A=1\nB\0=\x002\0\r\0\n\0", (2, 2, Cause::MixedEncodings)),
            (b"\xff\xfeA\0\n\0B=2\n", (2, 1, Cause::MixedEncodings)),
            (b"\xff\xfeA\0\n\0B=22\n", (2, 1, Cause::MixedEncodings)),
            (b"\x7fELF\x02\x01\x01\0\0\0", (1, 8, Cause::Binary)),
        ];
        for (bytes, expected) in cases {
            let Error { line, column, cause } = decode(bytes).unwrap_err();
            assert_eq!((line, column, cause), expected, "{bytes:?}");
        }
    }
}
