//! Tells the form of an encrypted file from its content. Names say little: SOPS writes JSON for
//! `.env.production`, and dotenv for `production.env`.

use crate::sops::{self, VALUE_START};
use crate::{Error, Keys, age_file};
use std::borrow::Cow;

/// An encrypted file, which may still be damaged or unsupported.
#[derive(Debug)]
pub struct Encrypted<'a>(Form<'a>);

#[derive(Debug)]
enum Form<'a> {
    Age(&'a [u8]),
    ArmoredAge(Cow<'a, str>),
    SopsDotenv(Cow<'a, str>),
    SopsJson(Cow<'a, str>),
    SopsOther(&'static str),
}

impl<'a> Encrypted<'a> {
    /// Returns `None` for a file that is not encrypted.
    pub fn recognise(bytes: &'a [u8]) -> Option<Encrypted<'a>> {
        if bytes.starts_with(age_file::MAGIC.as_bytes()) {
            return Some(Encrypted(Form::Age(bytes)));
        }
        let text = jaco_text::decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes));
        // A shell that takes the output of age for text has ruined it. It must not pass as plain.
        if text.starts_with(age_file::MAGIC) {
            return Some(Encrypted(Form::Age(bytes)));
        }
        form_of_text(text).map(Encrypted)
    }

    /// Returns the original content.
    ///
    /// # Errors
    /// Fails if no key fits, and if the file is altered or unsupported.
    pub fn decrypt(&self, keys: &Keys) -> Result<Vec<u8>, Error> {
        match &self.0 {
            Form::Age(bytes) => age_file::decrypt(bytes, keys),
            Form::ArmoredAge(text) => age_file::decrypt_armored(text, keys),
            Form::SopsDotenv(text) => sops::dotenv::decrypt(text, keys),
            Form::SopsJson(text) => sops::binary::decrypt(text, keys),
            Form::SopsOther(name) => Err(Error::OtherForm(name)),
        }
    }
}

fn form_of_text(text: Cow<'_, str>) -> Option<Form<'_>> {
    let (_, first_line) = jaco_text::lines(&text).next()?;
    if first_line == age_file::ARMOR_START {
        return Some(Form::ArmoredAge(text));
    }
    if !text.contains(VALUE_START) {
        return None;
    }
    let has_line = |is_such: fn(&str) -> bool| text.split(['\n', '\r']).any(is_such);
    if first_line.starts_with('{') && text.contains(&format!("\"{VALUE_START}")) {
        Some(Form::SopsJson(text))
    } else if has_line(|line| line.trim_end() == "sops:") {
        Some(Form::SopsOther("YAML"))
    } else if has_line(|line| line.trim_end() == "[sops]") {
        Some(Form::SopsOther("INI"))
    } else if has_line(is_encrypted_variable) {
        Some(Form::SopsDotenv(text))
    } else {
        None
    }
}

/// One such line is enough, so that a file which has lost its metadata does not pass as plain.
fn is_encrypted_variable(line: &str) -> bool {
    let Some((name, value)) = line.split_once('=') else { return false };
    !name.starts_with(['#', ' ', '\t'])
        && (value.starts_with(VALUE_START) || is_quoted_ciphertext(value))
}

/// SOPS writes no quotes, but a formatter may add them. The start alone may be a script's pattern.
fn is_quoted_ciphertext(value: &str) -> bool {
    let quoted = value.trim_start().strip_prefix(['"', '\'']);
    quoted.is_some_and(|text| text.starts_with(VALUE_START) && text.contains(",iv:"))
}
