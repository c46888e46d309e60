//! The forms of files, and the white space and comments that do not count in each.

use crate::encoding::{MARK, decode};
use crate::{Cause, Error};
use std::io::{self, Read};

/// The largest file. A larger one was named by mistake.
pub const MAX_BYTES: usize = 4 << 20;

/// The structure of a file. For a password, see [`passwords`](crate::passwords).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Text with a syntax of its own, such as YAML. It is only decoded.
    Document,
    /// The [`lines`] that count, each ended by a line feed: certificates, keys and signatures.
    Lines,
    /// The only one of the [`lines`] that count: a URL, or the key of an API.
    Value,
}

/// Reads a file or standard input.
///
/// # Errors
/// Fails as `source` does, and with [`io::ErrorKind::InvalidData`] as [`parse`] does.
pub fn read(source: impl Read, form: Form) -> io::Result<String> {
    Ok(parse(&read_bytes(source)?, form)?)
}

/// Reads at most [`MAX_BYTES`].
///
/// # Errors
/// Fails as `source` does, and if it has more.
pub fn read_bytes(source: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > MAX_BYTES {
        let message = format!("the file is larger than {} MiB", MAX_BYTES >> 20);
        return Err(io::Error::new(io::ErrorKind::InvalidData, message));
    }
    Ok(bytes)
}

/// Returns the text that the user means by `bytes`.
///
/// # Errors
/// Fails as [`decode`] does, and for a [`Form::Value`] that has none or several.
pub fn parse(bytes: &[u8], form: Form) -> Result<String, Error> {
    let text = decode(bytes)?;
    match form {
        Form::Document => Ok(text.into_owned()),
        Form::Lines => Ok(lines(&text).flat_map(|(_, line)| [line, "\n"]).collect()),
        Form::Value => only_line(&text).map(str::to_owned),
    }
}

/// Returns the lines that are neither blank nor begin with `#`, each with its number and without
/// the white space around it. A line ends with LF, CRLF or CR.
pub fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let all = text.lines().flat_map(|line| line.trim_end_matches('\r').split('\r'));
    (1..).zip(all.map(trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}

/// Removes the white space around a text, and the invisible characters that come with files that
/// were concatenated or with text that was copied from a page.
pub(crate) fn trim(text: &str) -> &str {
    const ZERO_WIDTH_SPACE: char = '\u{200b}';
    text.trim_matches(|edge: char| edge.is_whitespace() || edge == MARK || edge == ZERO_WIDTH_SPACE)
}

fn only_line(text: &str) -> Result<&str, Error> {
    let mut lines = lines(text);
    match (lines.next(), lines.next()) {
        (Some((_, value)), None) => Ok(value),
        (Some(_), Some((number, _))) => Err(Error::in_line(number, Cause::SecondValue)),
        (None, _) => Err(Error::in_line(1, Cause::Empty)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    #[test]
    fn each_saved_form_gives_the_same_lines_and_value() {
        for (name, bytes) in samples::commented("one\ntwo # 2\n") {
            assert_eq!(read(&*bytes, Form::Lines).unwrap(), "one\ntwo # 2\n", "{name}");
        }
        for (name, bytes) in samples::commented("https://a/#b\n") {
            assert_eq!(read(&*bytes, Form::Value).unwrap(), "https://a/#b", "{name}");
        }
    }

    #[test]
    fn lines_keep_their_numbers() {
        let found = Vec::from_iter(lines("# a\r\n\r\nb\r\r\n\u{feff}c\rd"));
        assert_eq!(found, [(3, "b"), (4, "c"), (5, "d")]);
    }

    #[test]
    fn a_value_is_there_once() {
        let refusal = |text: &str| read(text.as_bytes(), Form::Value).unwrap_err().to_string();
        assert_eq!(refusal(" \n# old\n"), "line 1: the file is empty");
        assert!(refusal("old\n\nnew\n").starts_with("line 3: a second value"));
    }

    #[test]
    fn an_endless_file_is_refused() {
        let refusal = read(io::repeat(b'a'), Form::Document).unwrap_err();
        assert_eq!(refusal.to_string(), "the file is larger than 4 MiB");
    }
}
