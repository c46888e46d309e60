//! Reads a password, which has no comments, and which may have been set with more than it shows.

use crate::encoding::{HashLine, MARK, decode_with};
use crate::form::trim;
use crate::{Cause, Error};

/// Returns the passwords that a file can stand for, in the order in which to try them. There is at
/// least one.
///
/// The first is the text without the byte order mark and the white space around it. The others keep
/// these, because a program that read the file literally may have set the password.
///
/// # Errors
/// Fails if the file is empty or is not text.
pub fn passwords(bytes: &[u8]) -> Result<Vec<String>, Error> {
    let decoded = decode_with(bytes, HashLine::Content);
    let meant = decoded.as_deref().map_or("", trim);
    let literal = str::from_utf8(bytes).unwrap_or_default();
    let mut passwords = Vec::new();
    for password in [meant, literal.trim(), literal.trim_end_matches(['\r', '\n'])] {
        let password = password.to_owned();
        if !password.is_empty() && !passwords.contains(&password) {
            passwords.push(password);
        }
    }
    let is_blank = decoded.is_ok() && meant.is_empty();
    if is_blank || passwords.is_empty() {
        return Err(decoded.err().unwrap_or(Error::in_line(1, Cause::Empty)));
    }
    Ok(passwords)
}

/// Returns `password` as a program reads it that takes the byte order mark for text.
pub fn marked(password: &str) -> String {
    format!("{MARK}{password}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    #[test]
    fn each_saved_form_gives_the_same_password_first() {
        for (name, bytes) in samples::spaced("#two wörds\n") {
            assert_eq!(passwords(&bytes).unwrap()[0], "#two wörds", "{name}");
        }
    }

    #[test]
    fn the_literal_forms_follow() {
        assert_eq!(passwords(b"sesame\r\n").unwrap(), ["sesame"]);
        let forms = passwords("\u{feff}sesame \r\n".as_bytes()).unwrap();
        assert_eq!(forms, ["sesame", "\u{feff}sesame", "\u{feff}sesame "]);
        assert_eq!(passwords(b"a\0b\0").unwrap(), ["ab", "a\0b\0"]);
        assert_eq!(passwords(b"key\0\x01").unwrap(), ["key\0\x01"]);
    }

    #[test]
    fn a_code_page_is_not_guessed_and_a_blank_file_is_empty() {
        assert_eq!(passwords(b"#caf\xe9").unwrap_err().cause, Cause::Encoding);
        assert_eq!(passwords("\u{feff} \r\n".as_bytes()).unwrap_err().cause, Cause::Empty);
    }
}
