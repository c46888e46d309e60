//! Reads the files that a channel names. They are read for each message, so a change needs no
//! reload.

use hyper::HeaderMap;
use jaco_config::HookUrl;
use jaco_text::{Cause, Form};
use std::fs::File;
use std::io;
use std::path::Path;

pub(crate) fn read(path: &Path, form: Form) -> Result<String, String> {
    open(path, |file| jaco_text::read(file, form))
}

/// Returns the text of a file without its final line break, or empty text for no file.
pub(crate) fn read_optional(path: Option<&Path>) -> Result<String, String> {
    let Some(path) = path else { return Ok(String::new()) };
    Ok(read(path, Form::Document)?.trim_end_matches(['\r', '\n']).to_owned())
}

pub(crate) fn read_url(url: &HookUrl) -> Result<String, String> {
    match url {
        HookUrl::Inline(url) => Ok(url.reveal().to_owned()),
        HookUrl::File(path) => read(path, Form::Value),
    }
}

pub(crate) fn read_headers(path: Option<&Path>) -> Result<HeaderMap, String> {
    let Some(path) = path else { return Ok(HeaderMap::new()) };
    let headers = jaco_https::read_headers(&read(path, Form::Document)?);
    headers.map_err(|reason| format!("{}: {reason}", path.display()))
}

/// Returns the passwords that a file can stand for, in the order in which to try them. A blank
/// file is a password too, because some relays check only the user.
pub(crate) fn read_passwords(path: &Path) -> Result<Vec<String>, String> {
    let bytes = open(path, jaco_text::read_bytes)?;
    match jaco_text::passwords(&bytes) {
        Ok(passwords) => Ok(passwords),
        Err(error) if error.cause == Cause::Empty => Ok(vec![read_optional(Some(path))?]),
        Err(error) => Err(unreadable(path, &error.into())),
    }
}

fn open<T>(path: &Path, read: impl FnOnce(File) -> io::Result<T>) -> Result<T, String> {
    let content = File::open(path).and_then(read);
    content.map_err(|error| unreadable(path, &error))
}

fn unreadable(path: &Path, error: &io::Error) -> String {
    format!("cannot read {}: {error}", path.display())
}
