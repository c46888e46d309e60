//! Output formatting. Tables, JSON and YAML go to standard output, the rest to standard error.
//!
//! This folder also has the prompts, and the texts that several verbs print.

pub(crate) mod addresses;
pub(crate) mod check;
mod destination;
mod file;
pub(crate) mod frequent_backups;
pub(crate) mod guards;
pub(crate) mod host_copies;
pub(crate) mod local_backups;
pub(crate) mod overrides;
pub(crate) mod prompt;
pub(crate) mod screen;
pub(crate) mod standbys;
mod table;
mod tone;
pub(crate) mod unified_diff;
pub(crate) mod visitors;
mod width;
pub(crate) mod work;

pub(crate) use destination::{Destination, Stream};
pub(crate) use file::OutputFile;
pub use table::Table;
pub(crate) use tone::{Tone, coloured, state};
pub(crate) use width::wrap_message;

use super::{Format, Globals};
use jaco_manifest::node::{Entry, Node, Position, Value};
use serde::Serialize;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{ErrorKind, Write};
use std::os::fd::AsFd;
use std::rc::Rc;

/// Prints to standard output. If the pipe is closed, the program exits quietly like a Unix filter.
/// Any other error, such as a full disk, ends it with exit code 1.
pub fn print(text: &str) {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::BrokenPipe => std::process::exit(0),
        Err(error) => {
            eprint_line(&format!("Error: cannot write to standard output: {error}"));
            std::process::exit(1);
        }
    }
}

/// Prints one line on standard error.
pub fn eprint_line(line: &str) {
    // A failure to write to standard error cannot be reported anywhere.
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Returns the width of a terminal, or `None` if `stream` is not one.
pub(crate) fn columns(stream: impl AsFd) -> Option<usize> {
    let size = rustix::termios::tcgetwinsize(stream).ok()?;
    Some(usize::from(size.ws_col)).filter(|columns| *columns > 0)
}

/// Prints a line on standard error unless `-q` was given. A terminal gets it wrapped between words.
pub fn notice(globals: &Globals, line: &str) {
    if !globals.quiet {
        eprint_line(&wrap_lines(line, columns(std::io::stderr())));
    }
}

/// Wraps each line of a text for standard output between words, if that is a terminal.
pub(crate) fn paragraphs(globals: &Globals, text: &str) -> String {
    wrap_lines(text, globals.width())
}

fn wrap_lines(text: &str, columns: Option<usize>) -> String {
    let Some(limit) = columns else { return text.to_owned() };
    Vec::from_iter(text.split('\n').map(|line| wrap_message(line, limit))).join("\n")
}

/// Prints a value in the selected format. `table` renders the human-readable form.
pub fn show<T: Serialize>(globals: &Globals, value: &T, table: impl FnOnce() -> String) {
    if let Some(results) = &globals.results {
        results.borrow_mut().push(serde_json::to_value(value).unwrap_or_default());
        return;
    }
    match globals.output {
        Format::Table => print(&table()),
        Format::Json => print(&format!("{}\n", json(value))),
        Format::Yaml => print(&yaml(value)),
    }
}

/// The values that [`as_list`] has yet to print.
pub(crate) type Results = Rc<RefCell<Vec<serde_json::Value>>>;

/// Prints all that `act` shows as one JSON or YAML list, also if it fails after some.
pub(crate) fn as_list<T>(globals: &Globals, act: impl FnOnce(&Globals) -> T) -> T {
    if globals.output == Format::Table {
        return act(globals);
    }
    let results = Results::default();
    let mut collecting = globals.clone();
    collecting.results = Some(results.clone());
    let outcome = act(&collecting);
    let values = results.take();
    if !values.is_empty() {
        show(globals, &values, String::new);
    }
    outcome
}

/// Prints one object of a stream.
pub(crate) fn show_item<T: Serialize>(globals: &Globals, value: &T, line: impl FnOnce() -> String) {
    match globals.output {
        Format::Table => print(&line()),
        Format::Json => print(&format!("{}\n", serde_json::to_string(value).unwrap_or_default())),
        Format::Yaml => print(&format!("---\n{}", yaml(value))),
    }
}

/// Formats a value as JSON with a two-space indent.
pub(crate) fn json<T: Serialize>(value: &T) -> String {
    serde_json::to_string_pretty(value).unwrap_or_default()
}

/// Formats a value as YAML with the same structure as its JSON.
pub(crate) fn yaml<T: Serialize>(value: &T) -> String {
    let value = serde_json::to_value(value).unwrap_or_default();
    match value {
        serde_json::Value::Array(items) if items.is_empty() => "[]\n".to_owned(),
        serde_json::Value::Object(map) if map.is_empty() => "{}\n".to_owned(),
        value => jaco_manifest::emit(&node(value)),
    }
}

/// Converts JSON to the tree type of the YAML emitter.
fn node(value: serde_json::Value) -> Node {
    let at = Position::default();
    let plain = |text: String| Value::Scalar { text, plain: true };
    let value = match value {
        serde_json::Value::Null => Value::Null,
        serde_json::Value::Bool(yes) => plain(yes.to_string()),
        serde_json::Value::Number(number) => plain(number.to_string()),
        serde_json::Value::String(text) => Value::Scalar { text, plain: false },
        serde_json::Value::Array(items) => Value::List(items.into_iter().map(node).collect()),
        serde_json::Value::Object(map) => {
            let entries = map.into_iter();
            Value::Map(entries.map(|(key, v)| Entry { key, key_at: at, value: node(v) }).collect())
        }
    };
    Node { value, at }
}

/// Formats `text` after `prefix`. On a terminal, further lines start below the text.
pub(crate) fn hanging(globals: &Globals, prefix: &str, text: &str) -> String {
    let indent = width::width(prefix);
    let room = globals.width().and_then(|all| all.checked_sub(indent)).filter(|room| *room >= 20);
    let Some(room) = room else { return format!("{prefix}{text}\n") };
    let lines = width::wrap(&one_line(text), room, width::Overflow::Break);
    format!("{prefix}{}\n", lines.join(&format!("\n{}", " ".repeat(indent))))
}

/// Formats aligned `key: value` lines. Empty values are shown as a dash.
pub(crate) fn key_values(pairs: &[(&str, String)]) -> String {
    let width = pairs.iter().map(|(key, _)| key.len()).max().unwrap_or_default() + 1;
    let lines = pairs.iter().map(|(key, value)| {
        let value = if value.is_empty() { "-" } else { value };
        format!("{:<width$}  {value}\n", format!("{key}:"))
    });
    lines.collect()
}

/// Shortens an id to 12 characters on a terminal, as Docker does. Scripts get the full id.
pub(crate) fn short_id(globals: &Globals, id: &str) -> String {
    let shown = if globals.width().is_some() { id.get(..12) } else { None };
    shown.unwrap_or(id).to_owned()
}

/// Like [`short_id`], for a digest that starts with `sha256:`.
pub(crate) fn short_digest(globals: &Globals, digest: &str) -> String {
    if globals.width().is_none() {
        return digest.to_owned();
    }
    short_id(globals, digest.trim_start_matches("sha256:"))
}

/// Leaves out the registry and the namespace of an image on a terminal that is not wide, and
/// shortens its digest on any terminal. Scripts get the full reference.
pub(crate) fn short_image(globals: &Globals, reference: &str) -> String {
    const WIDE: usize = 130;
    let Some(columns) = globals.width() else { return reference.to_owned() };
    let mut name = reference;
    if columns < WIDE {
        name = reference.rsplit('/').next().unwrap_or(reference);
    }
    match name.split_once("sha256:") {
        Some((start, digest)) => format!("{start}{}", short_id(globals, digest)),
        None => name.to_owned(),
    }
}

/// Formats a timestamp relative to now on a terminal, as `5m ago`. Scripts get the timestamp.
pub(crate) fn short_time(globals: &Globals, time: &str) -> String {
    if globals.width().is_none() {
        return time.to_owned();
    }
    crate::time::format_relative(time, crate::time::now())
}

/// Like [`short_time`], for the time of a backup or a copy, whose age is rounded up.
pub(crate) fn data_age(globals: &Globals, time: &str) -> String {
    if globals.width().is_none() {
        return time.to_owned();
    }
    crate::time::format_age(time, crate::time::now())
}

/// Replaces line breaks and other control characters, which would break a layout, with spaces.
pub(crate) fn one_line(text: &str) -> String {
    text.split(char::is_control).filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" ")
}

/// Formats items below a title, one to a line. Without items, the text is empty.
pub fn list(title: &str, items: impl IntoIterator<Item: Display>) -> String {
    let lines: String = items.into_iter().map(|item| format!("  {item}\n")).collect();
    if lines.is_empty() { lines } else { format!("{title}:\n{lines}") }
}

/// Formats each entry as `key=value`.
pub(crate) fn pairs(map: &BTreeMap<String, String>, separator: &str) -> String {
    Vec::from_iter(map.iter().map(|(key, value)| format!("{key}={value}"))).join(separator)
}

/// Formats an enum value for tables: `rolled_back` becomes `ROLLED_BACK`.
pub(crate) fn upper(word: impl Display) -> String {
    word.to_string().to_uppercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn yaml_keeps_the_types_of_json() {
        let value = serde_json::json!({"a": "1", "b": 1, "c": true, "d": [{"e": "x: y"}]});
        let text = yaml(&value);
        assert!(text.contains("b: 1\n") && text.contains("c: true\n"), "{text}");
        assert!(!text.contains("a: 1\n"), "text that looks like a number is quoted: {text}");
    }
}
