//! Runs the command lines of `habits.txt`, and checks the tables against JACO's own commands.
//! `UPDATE_GOLDEN=1` rewrites the answers.

use super::tables::{Answer, COMMANDS, FLAGS, FlagAnswer, OF_CONTAINERS, TAKE_A_PROJECT};
use crate::args::{parse, rewrite};
use crate::verbs::Jaco;
use crate::{Format, Globals};
use argh::{ArgsInfo, CommandInfoWithArgs, FromArgs};

fn words(line: &str) -> Vec<String> {
    line.split_whitespace().map(str::to_owned).collect()
}

/// Returns the command that runs with the selected project, or the error with its hint.
fn answer(line: &str) -> String {
    let mut globals = Globals::plain();
    let mut words = match rewrite(&words(line), &mut globals) {
        Ok(words) => words,
        Err(failure) => {
            let fault = failure.fault().unwrap();
            assert_eq!(fault.code.exit_code(), 2, "{line}");
            let format = if globals.output == Format::Json { " [json]" } else { "" };
            return format!("error{format}: {}", fault.detail("hint").unwrap_or(&fault.message));
        }
    };
    let parsed = Jaco::from_args(&["jaco"], &Vec::from_iter(words.iter().map(String::as_str)));
    assert!(parsed.is_ok(), "{line}: {parsed:?}");
    let project = &globals.project;
    words.extend(project.path.iter().map(|path| format!("[in {path}]")));
    words.extend(project.compose.iter().map(|file| format!("[file {file}]")));
    words.extend(project.name.iter().map(|name| format!("[project {name}]")));
    words.extend((globals.imitates_docker && globals.quiet).then(|| "[Docker's -q]".to_owned()));
    words.extend((globals.output == Format::Json).then(|| "[json]".to_owned()));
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
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, &found).unwrap();
    } else {
        assert!(
            found == known,
            "{}",
            crate::unified_diff::unified_diff(("known", &known), ("found", &found))
        );
    }
}

fn exists(command: &str) -> bool {
    fn below(info: &CommandInfoWithArgs, words: &[String]) -> bool {
        let Some((first, rest)) = words.split_first() else { return true };
        info.commands.iter().any(|sub| sub.name == first && below(&sub.command, rest))
    }
    below(&Jaco::get_args_info(), &words(command))
}

#[test]
fn no_habit_hides_a_command_and_each_names_one() {
    let mut named = Vec::from_iter(OF_CONTAINERS.split('|').chain(TAKE_A_PROJECT.split('|')));
    let mut advice = Vec::new();
    for (group, verbs, answer) in COMMANDS {
        assert!(verbs.split('|').all(|verb| !exists(&format!("{group} {verb}"))), "{verbs}");
        match *answer {
            Answer::Runs(command) | Answer::Names(command) => named.push(command),
            Answer::Advice(text) => advice.push(text),
            Answer::Apply => {}
        }
    }
    for (commands, _, answer) in FLAGS {
        named.extend(commands.split('|').filter(|command| *command != "*"));
        if let FlagAnswer::Advice(text) = answer {
            advice.push(text);
        }
    }
    named.retain(|command| !exists(command));
    let quoted = advice.iter().flat_map(|text| text.split('`'));
    let lines = quoted.filter_map(|text| text.strip_prefix("jaco "));
    named.extend(lines.filter(|line| parse(&words(line)).is_err()));
    assert_eq!(named, [""; 0]);
}
