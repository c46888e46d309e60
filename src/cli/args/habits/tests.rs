//! Runs the command lines of `habits.txt`, and checks the tables against JACO's own commands.
//! `UPDATE_GOLDEN=1` rewrites the answers.

use super::line::command_words;
use super::tables::{
    AMBIGUOUS, Answer, COMMANDS, FLAGS, FlagAnswer, OF_CONTAINERS, TAKE_A_PROJECT, TAKE_ONE_NAME,
};
use super::{explain_habit, hints};
use crate::args::{Request, parse, parse_words, rewrite};
use crate::help::entry::Entry;
use crate::{Failure, Format, Globals};
use jaco_model::{ErrorCode, Fault};

fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

/// Returns the command that runs with the selected project, or the error with its hint.
fn answer(line: &str) -> String {
    let mut globals = Globals::plain();
    let parsed = rewrite(&words(line), &mut globals).and_then(|request| match request {
        Request::Run(words) => parse_words(&words, &globals).map(|_| words),
        Request::Help(_) | Request::Version => Ok(vec![format!("{request:?}")]),
    });
    let mut words = match parsed {
        Ok(words) => words,
        Err(failure) => {
            let fault = failure.fault().unwrap();
            assert_eq!(fault.code.exit_code(), 2, "{line}");
            let format = if globals.output == Format::Json { " [json]" } else { "" };
            return format!("error{format}: {}", fault.detail("hint").unwrap_or(&fault.message));
        }
    };
    let project = &globals.project;
    words.extend(project.path.iter().map(|path| format!("[in {path}]")));
    words.extend(project.compose.iter().map(|file| format!("[file {file}]")));
    words.extend(project.name.iter().map(|name| format!("[project {name}]")));
    words.extend((globals.imitates_docker && globals.quiet).then(|| "[Docker's -q]".to_owned()));
    words.extend((globals.output == Format::Json).then(|| "[json]".to_owned()));
    words.extend(globals.habit_hint.iter().map(|hint| format!("[if unknown: {hint}]")));
    words.join(" ")
}

#[test]
fn each_command_line_gets_its_answer() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/habits.txt");
    let known = std::fs::read_to_string(path).unwrap();
    let lines = known.lines().filter(|line| !line.starts_with("  ")).map(|line| {
        if line.is_empty() || line.starts_with('#') {
            format!("{line}\n")
        } else {
            format!("{line}\n  {}\n", answer(line))
        }
    });
    let found: String = lines.collect();
    assert!(!found.contains("error: jaco "), "a line has no answer:\n{found}");
    let mut answers = found.lines().filter(|line| line.starts_with("  "));
    assert_eq!(answers.find(|answer| answer.contains("hunter")), None, "a secret is repeated");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, &found).unwrap();
    } else {
        assert!(
            found == known,
            "{}",
            crate::output::unified_diff::unified_diff(("known", &known), ("found", &found))
        );
    }
}

fn exists(command: &str) -> bool {
    Entry::find(command).is_some()
}

/// Returns every command that a pattern matches.
fn spellings(pattern: &str) -> Vec<String> {
    command_words(pattern).fold(vec![String::new()], |starts, list| {
        let longer =
            |start: &String| Vec::from_iter(list.split('|').map(|word| format!("{start} {word}")));
        starts.iter().flat_map(longer).collect()
    })
}

#[test]
fn no_habit_hides_a_command() {
    let root = Entry::root();
    let commands = root.descendants();
    for spelling in COMMANDS.into_iter().flatten().flat_map(|(pattern, _)| spellings(pattern)) {
        let mut words = spelling.split_whitespace();
        let own = words.try_fold(root.clone(), |entry, word| entry.subcommand(word));
        assert!(own.is_none(), "{spelling} is a command");
        let takes_it = |entry: &Entry| {
            !entry.needs_subcommand() && spelling.starts_with(&format!(" {} ", entry.name))
        };
        assert!(!commands.iter().any(takes_it), "{spelling} has an argument");
    }
}

#[test]
fn each_habit_names_a_command() {
    let lists = [OF_CONTAINERS, TAKE_A_PROJECT, TAKE_ONE_NAME];
    let mut named = Vec::from_iter(lists.into_iter().flat_map(|list| list.split('|')));
    let mut advice = Vec::new();
    for (_, answer) in COMMANDS.into_iter().flatten().chain(AMBIGUOUS) {
        match *answer {
            Answer::Runs(command) | Answer::RunsOnName(command) | Answer::Names(command) => {
                named.push(command);
            }
            Answer::Advice(text) => advice.push(hints::fill(text, &[], &[])),
            Answer::Apply => {}
        }
    }
    for (commands, _, answer) in FLAGS {
        named.extend(commands.split('|').filter(|command| *command != "*"));
        if let FlagAnswer::Advice(text) = answer {
            advice.push(hints::fill(text, &[], &[]));
        }
    }
    named.retain(|command| !exists(command));
    let quoted = advice.iter().flat_map(|text| text.split('`'));
    let lines = quoted.filter_map(|text| text.strip_prefix("jaco "));
    named.extend(lines.filter(|line| parse(&words(line)).is_err()));
    assert_eq!(named, [""; 0]);
}

#[test]
fn an_ambiguous_line_gets_its_hint_only_if_a_name_is_unknown() {
    let mut globals = Globals::plain();
    rewrite(&words("delete node a"), &mut globals).unwrap();
    let hint = |code: ErrorCode| {
        let failure = explain_habit(Failure::from(Fault::new(code, "it failed")), &globals);
        failure.fault().unwrap().detail("hint").map(str::to_owned)
    };
    assert_eq!(hint(ErrorCode::DeploymentNotFound).as_deref(), Some("use `jaco node remove a`"));
    assert_eq!(hint(ErrorCode::Unreachable), None);
}
