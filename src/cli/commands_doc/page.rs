//! Writes the Markdown of the index, of each command and of each group of commands.

use super::notes::Notes;
use super::scope::Rules;
use super::{Commands, is_group};
use crate::access::Command;
use crate::args::{Parsed, parse};
use crate::{OPTIONS, SWITCHES};
use argh::{CommandInfoWithArgs, FlagInfo, FlagInfoKind, Optionality, PositionalInfo};
use jaco_model::ErrorCode;
use std::collections::BTreeMap;

const GENERATED: &str = "<!-- Generated from the code and src/cli/commands_doc/notes. -->";

const INTRODUCTION: &str = "\
Each page has a command's flags, the [scope](../tokens.md#scopes) that a token needs for it, its exit codes and examples.
The socket and SSH need no token. [The command line](../cli.md) has what all commands share: targets, output formats and errors.";

const GLOBAL_FLAGS: &str = "\
These flags may stand before or after the command. A flag overrides the variable in parentheses, and a command's own flag
overrides a global one of the same name. [Access](../access.md#choice-of-the-server) gives the order in which the server is chosen.";

/// Returns the pages by their file names.
pub(super) fn all(commands: &Commands, notes: &[Notes]) -> BTreeMap<String, String> {
    let rules = Rules::new();
    let mut pages = BTreeMap::from([("README.md".to_owned(), index(commands, notes))]);
    for (name, info) in commands.without_aliases() {
        let mut parts = vec![format!("# jaco {name}"), GENERATED.to_owned(), summary(info)];
        let own = notes.iter().find(|notes| notes.command == *name);
        if let Some(notes) = own {
            parts.extend(body(commands, notes, &rules));
        }
        if !info.commands.is_empty() {
            let below = info.commands.iter().map(|sub| format!("{name} {}", sub.name));
            let below = below.filter(|name| commands.alias_of(name).is_none());
            parts.extend(own.map(|_| "## Subcommands".to_owned()));
            parts.push(list(commands, below));
        }
        parts.push(see_also(name, own));
        pages.insert(file(name), document(&parts));
    }
    pages
}

fn index(commands: &Commands, notes: &[Notes]) -> String {
    let mut parts = ["# Commands", GENERATED, INTRODUCTION].map(str::to_owned).to_vec();
    for section in notes.chunk_by(|a, b| a.section == b.section) {
        parts.push(format!("## {}", section[0].section));
        parts.push(list(commands, section.iter().map(|notes| notes.command.clone())));
    }
    parts.extend(["## Global flags".to_owned(), GLOBAL_FLAGS.to_owned(), global_flags()]);
    document(&parts)
}

/// Reads the global flags from the help, so that they have one description.
fn global_flags() -> String {
    let Ok(Parsed::Print(help)) = parse(&[]) else { panic!("jaco prints no help") };
    let (_, lines) = help.split_once("Global flags:\n").unwrap();
    let rows = lines.lines().map(|line| {
        let (before, rest) = line.trim().split_once("--").unwrap();
        let (long, meaning) = rest.split_once(' ').unwrap();
        let long = format!("--{long}");
        let value = if OPTIONS.iter().any(|(option, _)| *option == long) { " VALUE" } else { "" };
        (flag_names(before.chars().nth(1), &format!("{long}{value}")), cell(meaning))
    });
    let table = table("flag", rows);
    for (long, _) in OPTIONS.iter().chain(SWITCHES) {
        assert!(lines.contains(&format!("{long} ")), "the help lacks {long}");
    }
    table
}

/// Returns the blocks of a command's page between its summary and its links.
fn body(commands: &Commands, notes: &Notes, rules: &Rules) -> Vec<String> {
    let name = &notes.command;
    let info = &commands.0[name];
    assert!(!is_group(info), "{name} is a group, which has no notes");
    let flags =
        Vec::from_iter(info.flags.iter().filter(|flag| !flag.hidden && flag.long != "--help"));
    let arguments = Vec::from_iter(info.positionals.iter().filter(|argument| !argument.hidden));
    let aliases = commands.0.keys().filter(|other| commands.alias_of(other).as_ref() == Some(name));
    let synopses =
        [name].into_iter().chain(aliases).map(|command| synopsis(command, &flags, &arguments));
    let mut parts = vec![fenced("text", synopses), notes.text.clone()];
    parts.extend(["## Examples".to_owned(), fenced("sh", aligned(&notes.examples))]);
    if !arguments.is_empty() {
        let rows = arguments
            .iter()
            .map(|argument| (format!("`{}`", value(argument.name)), cell(argument.description)));
        parts.extend(["## Arguments".to_owned(), table("argument", rows)]);
    }
    if !flags.is_empty() {
        let rows =
            flags.iter().map(|flag| (flag_names(flag.short, &usage(flag)), cell(flag.description)));
        parts.extend(["## Flags".to_owned(), table("flag", rows)]);
    }
    parts.extend(["## Scope".to_owned(), rules.describe(notes).join("\n")]);
    parts.extend(["## Exit codes".to_owned(), exit_codes(notes)]);
    parts
}

fn synopsis(name: &str, flags: &[&FlagInfo<'_>], arguments: &[&PositionalInfo<'_>]) -> String {
    let (required, optional): (Vec<&FlagInfo<'_>>, Vec<_>) =
        flags.iter().partition(|flag| flag.optionality == Optionality::Required);
    let mut words = vec![format!("jaco {name}")];
    words.extend(required.into_iter().map(usage));
    words.extend((!optional.is_empty()).then(|| "[FLAGS]".to_owned()));
    words.extend(arguments.iter().map(|argument| match argument.optionality {
        Optionality::Required => value(argument.name),
        Optionality::Optional => format!("[{}]", value(argument.name)),
        Optionality::Repeating | Optionality::Greedy => format!("[{}…]", value(argument.name)),
    }));
    words.join(" ")
}

/// Formats a flag with its value, which ends in `…` if the flag may be repeated.
fn usage(flag: &FlagInfo<'_>) -> String {
    let repeats = if flag.optionality == Optionality::Repeating { "…" } else { "" };
    match flag.kind {
        FlagInfoKind::Switch => flag.long.to_owned(),
        FlagInfoKind::Option { arg_name } => format!("{} {}{repeats}", flag.long, value(arg_name)),
    }
}

fn value(name: &str) -> String {
    name.to_uppercase()
}

fn flag_names(short: Option<char>, long: &str) -> String {
    short.map_or_else(|| format!("`{long}`"), |short| format!("`-{short}`, `{long}`"))
}

/// Lists the codes of all commands of this kind, and then those of the notes in their place.
fn exit_codes(notes: &Notes) -> String {
    let usage = ErrorCode::Usage.exit_code();
    let canceled = ErrorCode::Canceled.exit_code();
    let mut codes = BTreeMap::from([(0, "success"), (1, "an error"), (usage, "invalid usage")]);
    if notes.endpoints().any(|name| name == "Wait") {
        codes
            .insert(ErrorCode::WaitTimeout.exit_code(), "the wait timed out; the change continues");
    }
    if notes.endpoints().any(|name| name == "Wait" || name == "GetOperation") {
        codes.insert(canceled, "Ctrl-C ended the wait; the change continues");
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
    let rows = codes.iter().map(|(code, meaning)| (code.to_string(), *meaning));
    let rows = rows.chain(runs_a_program.then(|| ("any other".to_owned(), "the program's own")));
    table("code", rows.map(|(code, meaning)| (code, cell(meaning))))
}

fn see_also(name: &str, notes: Option<&Notes>) -> String {
    let mut links = notes.map(|notes| notes.see.clone()).unwrap_or_default();
    links.extend(name.rsplit_once(' ').map(|(group, _)| link(group)));
    links.push("[global flags](README.md#global-flags)".to_owned());
    format!("See also: {}.", links.join(", "))
}

/// Returns a table of commands with their summaries.
fn list(commands: &Commands, names: impl Iterator<Item = String>) -> String {
    table("command", names.map(|name| (link(&name), cell(commands.0[&name].description))))
}

fn summary(info: &CommandInfoWithArgs) -> String {
    let mut text = cell(info.description);
    text[..1].make_ascii_uppercase();
    text + "."
}

/// Moves the comments of the examples into one column.
fn aligned(examples: &[String]) -> impl Iterator<Item = String> {
    let commented = examples.iter().filter_map(|line| line.split_once(" # "));
    let width = commented.map(|(command, _)| command.chars().count()).max().unwrap_or(0);
    examples.iter().map(move |line| match line.split_once(" # ") {
        Some((command, comment)) => format!("{command:width$}   # {comment}"),
        None => line.clone(),
    })
}

fn file(name: &str) -> String {
    format!("{}.md", name.replace(' ', "-"))
}

fn link(name: &str) -> String {
    format!("[`{name}`]({})", file(name))
}

fn document(parts: &[String]) -> String {
    parts.join("\n\n") + "\n"
}

fn fenced(language: &str, lines: impl Iterator<Item = String>) -> String {
    format!("```{language}\n{}\n```", Vec::from_iter(lines).join("\n"))
}

fn table(heading: &str, rows: impl Iterator<Item = (String, String)>) -> String {
    rows.fold(format!("| {heading} | meaning |\n|---|---|"), |table, (name, meaning)| {
        assert!(!meaning.is_empty(), "the {heading} {name} lacks a description");
        format!("{table}\n| {name} | {meaning} |")
    })
}

fn cell(text: &str) -> String {
    Vec::from_iter(text.split_whitespace()).join(" ").replace('|', "\\|")
}
