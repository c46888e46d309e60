//! One text in each form in which people save it, for the tests of every reader of a file.

use crate::encoding::MARK;

/// The name of a form, and the bytes of the file.
pub type Sample = (&'static str, Vec<u8>);

/// Returns `text` in each encoding.
pub fn encodings(text: &str) -> Vec<Sample> {
    let marked = format!("{MARK}{text}");
    let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    };
    vec![
        ("UTF-8", text.into()),
        ("UTF-8 with a mark", marked.clone().into()),
        ("UTF-8 with two marks", format!("{MARK}{marked}").into()),
        ("UTF-16LE", utf16(&marked, u16::to_le_bytes)),
        ("UTF-16BE", utf16(&marked, u16::to_be_bytes)),
        ("UTF-16LE without a mark", utf16(text, u16::to_le_bytes)),
        ("UTF-16BE without a mark", utf16(text, u16::to_be_bytes)),
    ]
}

/// Returns the [`encodings`] of `text` with CRLF, and `text` with other white space.
pub fn spaced(text: &str) -> Vec<Sample> {
    let mut samples = encodings(&text.replace('\n', "\r\n"));
    samples.extend([
        ("LF", text.into()),
        ("CR", text.replace('\n', "\r").into()),
        ("no final line break", text.trim_end().into()),
        ("trailing spaces", text.replace('\n', " \t \n").into()),
        ("blank lines", format!("\n \n{text}\n\n").into()),
    ]);
    samples
}

/// Returns the forms of [`spaced`], and `text` with comments.
pub fn commented(text: &str) -> Vec<Sample> {
    let mut samples = spaced(text);
    samples.extend([
        ("comments", format!("# from: the vault\n{text}  # the end\n").into()),
        ("a comment in Latin-1", [b"# caf\xe9\n", text.as_bytes()].concat()),
    ]);
    samples
}
