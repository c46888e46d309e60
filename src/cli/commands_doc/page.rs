//! Writes the Markdown of the index and of each command.

use super::notes::Notes;
use super::scope::Rules;
use crate::connect::access::Command;
use crate::help::entry::{Entry, Row};
use crate::help::groups::GROUPS;
use crate::help::texts::{self, Example};
use crate::help::{ABOUT_GLOBAL_FLAGS, global_flags};
use jaco_model::ErrorCode;
use std::collections::BTreeMap;

const GENERATED: &str = "<!-- Generated from src/cli. -->";

const INTRODUCTION: &str = "\
Each page has the help of a command, further details, and the [scope](../access.md#scopes) that a token needs for it. You need no
token on a node or over SSH. [The command line](../cli.md) explains what all commands share, such as targets, output formats and
the [usual exit codes](../cli.md#exit-codes).";

const CHOICE_OF_SERVER: &str =
    "[Access](../access.md#choice-of-the-server) explains which server a command uses.";

/// Returns the pages by their file names.
pub(super) fn all(notes: &[Notes]) -> BTreeMap<String, String> {
    let rules = Rules::new();
    let mut pages = BTreeMap::from([("README.md".to_owned(), index())]);
    for entry in Entry::root().descendants() {
        let mut parts = help(&entry);
        if let Some(notes) = notes.iter().find(|notes| notes.command == entry.name) {
            parts.extend([
                section("Details", &notes.text),
                section("Scope", &rules.describe(notes).join("\n")),
                section("Exit codes", &exit_codes(notes)),
                format!("See also: {}.", notes.see.join(", ")),
            ]);
        }
        pages.insert(file(&entry.name), document(parts));
    }
    pages
}

fn index() -> String {
    let mut parts = ["# Commands", GENERATED, INTRODUCTION].map(str::to_owned).to_vec();
    for group in &GROUPS {
        let commands = group.commands().into_iter().map(|name| Entry::find(name).unwrap());
        parts.push(section(group.title, &list(&Vec::from_iter(commands))));
    }
    parts.extend([
        section("Global flags", ABOUT_GLOBAL_FLAGS),
        code_table("flag", &global_flags()),
        CHOICE_OF_SERVER.to_owned(),
    ]);
    document(parts)
}

/// Returns the blocks of a page that `--help` shows too.
fn help(entry: &Entry) -> Vec<String> {
    let text = texts::of(&entry.name);
    let mut parts = vec![
        format!("# jaco {}", entry.name),
        GENERATED.to_owned(),
        format!("{}.", entry.summary()),
        fenced("text", &[entry.usage()]),
    ];
    parts.extend(text.paragraphs);
    parts.extend(
        entry
            .aliases
            .iter()
            .map(|alias| format!("You can write `{alias}` instead of `{}`.", entry.info.name)),
    );
    parts.extend([
        section("Commands", &list(&entry.subcommands())),
        section("Examples", &fenced("sh", &example_lines(&text.examples))),
        section("Arguments", &code_table("argument", &entry.arguments())),
        section("Flags", &code_table("flag", &entry.flags())),
    ]);
    parts
}

/// Lists the codes that the command has beyond success, an error and invalid usage.
fn exit_codes(notes: &Notes) -> String {
    let mut codes = BTreeMap::new();
    if notes.endpoints().any(|name| name == "Wait") {
        codes
            .insert(ErrorCode::WaitTimeout.exit_code(), "the wait timed out; the change continues");
    }
    if notes.endpoints().any(|name| name == "Wait" || name == "GetOperation") {
        codes
            .insert(ErrorCode::Canceled.exit_code(), "Ctrl-C ended the wait; the change continues");
    }
    let runs_a_program = Command(notes.command.clone()).runs_a_program();
    if runs_a_program {
        codes = BTreeMap::from([
            (125, "invalid usage, or JACO failed: the program did not start, or output is missing"),
            (126, "the program is not executable"),
            (127, "the program was not found"),
            (141, "the reader of the output left, as `head` does; the program is stopped"),
        ]);
    }
    codes.extend(notes.exits.iter().map(|(code, meaning)| (*code, meaning.as_str())));
    let mut rows: Vec<(String, String)> =
        codes.iter().map(|(code, meaning)| (code.to_string(), (*meaning).to_owned())).collect();
    if runs_a_program {
        rows.push(("any other".to_owned(), "the exit code of the program".to_owned()));
    }
    table("code", rows.into_iter())
}

/// Returns a table of commands with their summaries.
fn list(commands: &[Entry]) -> String {
    let link = |entry: &Entry| format!("[`{}`]({})", entry.name, file(&entry.name));
    table("command", commands.iter().map(|entry| (link(entry), entry.summary())))
}

fn example_lines(examples: &[Example]) -> Vec<String> {
    let mut lines = Vec::new();
    for example in examples {
        lines.extend(example.purpose.map(|purpose| format!("# {purpose}")));
        lines.push(example.line.to_owned());
    }
    lines
}

fn file(name: &str) -> String {
    format!("{}.md", name.replace(' ', "-"))
}

fn document(mut parts: Vec<String>) -> String {
    parts.retain(|part| !part.is_empty());
    parts.join("\n\n") + "\n"
}

/// Returns a heading with its body, or nothing if the body is empty.
fn section(heading: &str, body: &str) -> String {
    if body.is_empty() { String::new() } else { format!("## {heading}\n\n{body}") }
}

fn fenced(language: &str, lines: &[String]) -> String {
    format!("```{language}\n{}\n```", lines.join("\n"))
}

fn code_table(heading: &str, rows: &[Row]) -> String {
    table(heading, rows.iter().map(|row| (format!("`{}`", row.name), row.description.clone())))
}

/// Returns a table of two columns, or nothing if there are no rows.
fn table(heading: &str, rows: impl Iterator<Item = (String, String)>) -> String {
    let line = |(name, meaning): (String, String)| {
        assert!(!meaning.is_empty(), "the {heading} {name} lacks a description");
        format!("| {} | {} |", name.replace('|', "\\|"), meaning.replace('|', "\\|"))
    };
    let lines: Vec<String> = rows.map(line).collect();
    if lines.is_empty() {
        return String::new();
    }
    format!("| {heading} | meaning |\n|---|---|\n{}", lines.join("\n"))
}
