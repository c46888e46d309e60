//! Reads the files that a channel names. They are read for each message, so a change needs no
//! reload.

use hyper::HeaderMap;
use jaco_config::{HookUrl, NamedFile};
use jaco_https::Trust;
use jaco_text::{Cause, Form};
use std::io;

pub(crate) fn read(file: &NamedFile, form: Form) -> Result<String, String> {
    jaco_text::parse(&read_bytes(file)?, form).map_err(|error| unreadable(file, &error.into()))
}

/// Returns the text of a file without its final line break, or empty text for no file.
pub(crate) fn read_optional(file: Option<&NamedFile>) -> Result<String, String> {
    let Some(file) = file else { return Ok(String::new()) };
    Ok(read(file, Form::Document)?.trim_end_matches(['\r', '\n']).to_owned())
}

pub(crate) fn read_url(url: &HookUrl) -> Result<String, String> {
    match url {
        HookUrl::Inline(url) => Ok(url.reveal().to_owned()),
        HookUrl::File(file) => read(file, Form::Value),
    }
}

pub(crate) fn read_headers(file: Option<&NamedFile>) -> Result<HeaderMap, String> {
    let Some(file) = file else { return Ok(HeaderMap::new()) };
    let headers = jaco_https::read_headers(&read(file, Form::Document)?);
    headers.map_err(|reason| format!("{file}: {reason}"))
}

/// Returns the passwords that a file can stand for, in the order in which to try them. A blank
/// file is a password too, because some relays check only the user.
pub(crate) fn read_passwords(file: &NamedFile) -> Result<Vec<String>, String> {
    let bytes = read_bytes(file)?;
    match jaco_text::passwords(&bytes) {
        Ok(passwords) => Ok(passwords),
        Err(error) if error.cause == Cause::Empty => Ok(vec![read_optional(Some(file))?]),
        Err(error) => Err(unreadable(file, &error.into())),
    }
}

/// Returns the certificates of `ca_file`, or else those of the host.
pub(crate) fn read_trust(ca_file: Option<&NamedFile>) -> Result<Trust, String> {
    let Some(file) = ca_file else { return Trust::load(None) };
    Trust::of_content(&read_bytes(file)?, file.to_string().as_ref())
}

fn read_bytes(file: &NamedFile) -> Result<Vec<u8>, String> {
    file.read().map_err(|error| unreadable(file, &error))
}

fn unreadable(file: &NamedFile, error: &io::Error) -> String {
    format!("cannot read {file}: {error}")
}
