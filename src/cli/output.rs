//! Output formatting. Tables, JSON and YAML go to standard output, the rest to standard error.

use super::{Format, Globals};
use jaco_manifest::node::{Entry, Node, Position, Value};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::{ErrorKind, Write};

/// Prints to standard output. If the pipe is closed, the program exits quietly like a Unix filter.
/// Any other error, such as a full disk, ends it with exit code 1.
pub(crate) fn print(text: &str) {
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

/// Replaces the text on a terminal. It overwrites from the top left and erases the leftovers, which
/// avoids flicker.
pub(crate) fn redraw(text: &str, is_first: bool) {
    let clear = if is_first { "\u{1b}[2J" } else { "" };
    print(&format!("{clear}\u{1b}[H{}\u{1b}[J", text.replace('\n', "\u{1b}[K\n")));
}

/// Prints one line on standard error.
pub(crate) fn eprint_line(line: &str) {
    // A failure to write to standard error cannot be reported anywhere.
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Prints a line on standard error unless `-q` was given.
pub(crate) fn notice(globals: &Globals, line: &str) {
    if !globals.quiet {
        eprint_line(line);
    }
}

/// Prints a value in the selected format. `table` renders the human-readable form.
pub(crate) fn show<T: Serialize>(globals: &Globals, value: &T, table: impl FnOnce() -> String) {
    match globals.output {
        Format::Table => print(&table()),
        Format::Json => print(&format!("{}\n", json(value))),
        Format::Yaml => print(&yaml(value)),
    }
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

/// A table: headings in capitals, two spaces between columns, `-` for empty cells.
#[derive(Debug)]
pub(crate) struct Table<'a, T> {
    items: &'a [T],
    /// The headings, then one row for each item.
    rows: Vec<Vec<String>>,
}

impl<'a, T> Table<'a, T> {
    pub(crate) fn of(items: &'a [T]) -> Self {
        Table { items, rows: vec![Vec::new(); items.len() + 1] }
    }

    pub(crate) fn column<C: Display>(self, heading: &str, cell: impl Fn(&'a T) -> C) -> Self {
        self.optional(heading, |item| Some(cell(item)))
    }

    /// Adds a column in which some items have no value.
    pub(crate) fn optional<C: Display>(
        mut self,
        heading: &str,
        cell: impl Fn(&'a T) -> Option<C>,
    ) -> Self {
        self.rows[0].push(heading.to_owned());
        for (row, item) in self.rows[1..].iter_mut().zip(self.items) {
            let text = cell(item).map(|it| it.to_string()).filter(|it| !it.is_empty());
            row.push(one_line(text.as_deref().unwrap_or("-")));
        }
        self
    }

    /// Renders the table. The last column is not padded.
    pub(crate) fn text(&self) -> String {
        self.fit(None)
    }

    /// Renders the table with each line truncated to `limit` columns.
    pub(crate) fn fit(&self, limit: Option<usize>) -> String {
        let width = |column: usize| self.rows.iter().map(|row| visible_width(&row[column])).max();
        let widths: Vec<usize> = (0..self.rows[0].len()).filter_map(width).collect();
        let mut text = String::new();
        for row in &self.rows {
            let mut line = String::new();
            for (cell, width) in row.iter().zip(&widths) {
                line.push_str(cell);
                line.push_str(&" ".repeat(width - visible_width(cell) + 2));
            }
            text.push_str(truncate(line.trim_end(), limit));
            text.push('\n');
        }
        text
    }
}

/// Truncates a line to `limit` visible characters. A coloured word is never split, so that its
/// reset sequence is not lost.
fn truncate(line: &str, limit: Option<usize>) -> &str {
    let Some(limit) = limit else { return line };
    let (mut used, mut in_code, mut coloured) = (0, false, false);
    for (at, character) in line.char_indices() {
        if character == '\u{1b}' {
            in_code = true;
            coloured = !coloured;
        } else if in_code {
            in_code = character != 'm';
        } else if used >= limit && !coloured {
            return &line[..at];
        } else {
            used += 1;
        }
    }
    line
}

/// Shortens an id to 12 characters on a terminal, as Docker does. Scripts get the full id.
pub(crate) fn short_id(globals: &Globals, id: &str) -> String {
    let shown = if globals.width().is_some() { id.get(..12) } else { None };
    shown.unwrap_or(id).to_owned()
}

/// Counts the characters of a cell, excluding ANSI colour codes.
fn visible_width(cell: &str) -> usize {
    let mut parts = cell.split('\u{1b}');
    let first = parts.next().map_or(0, |part| part.chars().count());
    let after = parts.map(|part| part.split_once('m').map_or(0, |(_, text)| text.chars().count()));
    first + after.sum::<usize>()
}

/// Replaces line breaks, which would break the table layout, with spaces.
fn one_line(cell: &str) -> String {
    cell.split(['\n', '\r']).filter(|part| !part.is_empty()).collect::<Vec<_>>().join(" ")
}

/// Formats items below a title, one to a line. Without items, the text is empty.
pub(crate) fn list(title: &str, items: impl IntoIterator<Item: Display>) -> String {
    let lines: String = items.into_iter().map(|item| format!("  {item}\n")).collect();
    if lines.is_empty() { lines } else { format!("{title}:\n{lines}") }
}

/// Formats each entry as `key=value`.
pub(crate) fn pairs(map: &BTreeMap<String, String>, separator: &str) -> String {
    Vec::from_iter(map.iter().map(|(key, value)| format!("{key}={value}"))).join(separator)
}

/// Formats an enum value for tables: `rolled_back` becomes `ROLLED_BACK`.
pub(crate) fn upper(word: &str) -> String {
    word.to_uppercase()
}

/// Formats a state in capitals: green if healthy, red if failed, otherwise yellow.
pub(crate) fn state(globals: &Globals, word: &str) -> String {
    let text = upper(word);
    if !globals.is_coloured() {
        return text;
    }
    let colour = match word {
        "running" | "active" | "ready" | "completed" => 32,
        "failed" | "degraded" | "lost" | "down" | "expired" | "paused" => 31,
        _ => 33,
    };
    format!("\u{1b}[{colour}m{text}\u{1b}[0m")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up_and_empty_cells_show_a_dash() {
        let items = [("shop-web-0", "RUNNING"), ("x", "")];
        let table = Table::of(&items).column("NAME", |it| it.0).column("STATE", |it| it.1);
        assert_eq!(table.text(), "NAME        STATE\nshop-web-0  RUNNING\nx           -\n");
    }

    #[test]
    fn lines_are_cut_to_the_terminal_without_breaking_colours() {
        let items = [("web", "\u{1b}[32mRUNNING\u{1b}[0m")];
        let table = Table::of(&items).column("NAME", |it| it.0).column("STATE", |it| it.1);
        assert_eq!(table.fit(Some(7)), "NAME  S\nweb   \u{1b}[32mRUNNING\u{1b}[0m\n");
        assert_eq!(table.fit(Some(4)), "NAME\nweb \n");
    }

    #[test]
    fn yaml_keeps_the_types_of_json() {
        let value = serde_json::json!({"a": "1", "b": 1, "c": true, "d": [{"e": "x: y"}]});
        let text = yaml(&value);
        assert!(text.contains("b: 1\n") && text.contains("c: true\n"), "{text}");
        assert!(!text.contains("a: 1\n"), "text that looks like a number is quoted: {text}");
    }
}
