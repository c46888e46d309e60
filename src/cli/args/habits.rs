//! Answers the command lines of Docker, Compose, Swarm, kubectl, Kamal and Uncloud. One that means
//! the same in JACO is rewritten; any other fails and names the command to use. JACO's own words
//! always win.

mod arguments;
mod flags;
pub(super) mod hints;
mod line;
mod tables;
#[cfg(test)]
mod tests;

use super::{is_flag, is_on};
use crate::{Failure, Globals};
use hints::shown;
use jaco_model::{ErrorCode, Fault};
use line::{Line, Match};
use tables::{Answer, COMMANDS};

/// A command line whose command is JACO's own.
pub(super) struct Translation<'a> {
    pub(super) words: Vec<String>,
    pub(super) typed: &'a [String],
    /// The flags that make the command in a hint act on the same cluster and project.
    selection: Vec<String>,
}

/// Rewrites the command at the start of `args`, and stores the flags that Compose takes before it.
pub(super) fn translate<'a>(
    args: &'a [String],
    globals: &mut Globals,
) -> Result<Translation<'a>, Failure> {
    translate_for(args, globals).inspect_err(|_| set_format(args, globals))
}

/// Applies `-o`, so that a refusal has that format although the flags are never parsed.
fn set_format(args: &[String], globals: &mut Globals) {
    for (at, word) in args.iter().enumerate() {
        if let ("-o" | "--output", value) = split_flag(word) {
            let value = value.or(args.get(at + 1).map(String::as_str));
            // The refusal matters more than a misspelt format.
            let _ = globals.set("--output", value.unwrap_or_default());
        }
    }
}

fn translate_for<'a>(
    args: &'a [String],
    globals: &mut Globals,
) -> Result<Translation<'a>, Failure> {
    let mut line = Line::new(args);
    line.take_prefix(&mut globals.project)?;
    let project = &globals.project;
    if project.path.as_ref().is_some_and(|path| path != ".") && !project.compose.is_empty() {
        let hint = "the directory of the first compose file is that of the project";
        return Err(refusal("--project-directory and -f exclude each other".to_owned(), hint));
    }
    let selection = line.selection();
    let found = line.detached_up().or_else(|| line.best_match(COMMANDS.into_iter().flatten()));
    globals.imitates_docker = line.tool.is_some() || found.is_some();
    let words = match found {
        Some(found) => answer(&found, &selection)?,
        None => line.with_command("", line.rest)?,
    };
    Ok(Translation { words, typed: args, selection })
}

/// Returns the line that runs instead of a foreign command, or the failure that names it.
fn answer(found: &Match<'_>, selection: &[String]) -> Result<Vec<String>, Failure> {
    let Match { typed, line, .. } = found;
    let mut arguments = line.rest.to_vec();
    if typed.starts_with("service ") && !matches!(found.answer, Answer::Runs(_)) {
        arguments = arguments.iter().map(|word| service_name(word)).collect();
    }
    let hint = match found.answer {
        Answer::Runs(command) => return line.with_command(command, &arguments),
        Answer::RunsOnName(command) => {
            return line.with_command(command, &hints::without_kind(&arguments));
        }
        Answer::Advice(advice) => hints::fill(advice, &arguments, selection),
        Answer::Names(command) => line.hint(command, shown(&arguments)),
        Answer::Apply => line.hint("apply", apply_arguments(typed, &arguments)),
    };
    Err(refusal(format!("`{typed}` is not a command of jaco"), &hint))
}

/// Adds the hint for the meaning that the line has in another tool, if a name in it was unknown.
pub(crate) fn explain_habit(mut failure: Failure, globals: &Globals) -> Failure {
    let is_unknown =
        crate::project::is_unknown(&failure) || failure.is(ErrorCode::ValidationFailed);
    if is_unknown
        && let Some(hint) = &globals.habit_hint
        && let Failure::Fault(body) = &mut failure
    {
        let body = &mut **body;
        for fault in std::iter::once(&mut body.error).chain(&mut body.errors) {
            fault.details.entry("hint".to_owned()).or_insert_with(|| hint.clone());
        }
    }
    failure
}

/// Returns the words that complete a foreign command after `path`, without the abbreviations.
pub(super) fn words_after(path: &str) -> Vec<&'static str> {
    let path: Vec<&str> = path.split_whitespace().collect();
    let mut words = Vec::new();
    for (pattern, _) in COMMANDS.into_iter().flatten() {
        let lists: Vec<&'static str> = line::command_words(pattern).collect();
        if let Some((last, before)) = lists.split_last()
            && before.len() == path.len()
            && before.iter().zip(&path).all(|(list, word)| has(list, word))
        {
            words.extend(last.split('|').filter(|word| word.len() > 2));
        }
    }
    words
}

/// Returns true if a list that is separated by `|` has the word.
pub(super) fn has(list: &str, word: &str) -> bool {
    list.split('|').any(|listed| listed == word)
}

fn flags(args: &[String]) -> impl Iterator<Item = &str> {
    args.iter()
        .map(String::as_str)
        .take_while(|word| *word != "--")
        .filter(|word| word.starts_with('-'))
}

/// Splits `--flag=value` and `-fvalue`.
fn split_flag(word: &str) -> (&str, Option<&str>) {
    let parts = if word.starts_with("--") {
        word.split_once('=')
    } else {
        word.split_at_checked(2).map(|(flag, rest)| (flag, rest.trim_start_matches('=')))
    };
    match parts.filter(|(flag, _)| word.starts_with('-') && *flag != word) {
        Some((flag, value)) => (flag, Some(value)),
        None => (word, None),
    }
}

/// Returns the flag of a word such as `--build` or `--build=true`, unless it turns a switch off.
fn switch_on(word: &str) -> Option<&str> {
    let (flag, value) =
        word.split_once('=').map_or((word, None), |(flag, value)| (flag, Some(value)));
    is_on(flag, value).ok()?.then_some(flag)
}

fn is_among(known: &[(&str, Option<char>)], flag: &str) -> bool {
    known.iter().any(|(long, short)| is_flag(flag, long, *short))
}

/// Converts Swarm's `stack_service` to `deployment/service`.
fn service_name(word: &str) -> String {
    if word.starts_with('-') || word.contains('/') {
        word.into()
    } else {
        word.replacen('_', "/", 1)
    }
}

/// Converts the arguments of `up -d` or `stack deploy` to those of `apply`.
fn apply_arguments(typed: &str, args: &[String]) -> Vec<String> {
    const KEPT_OPTIONS: &str =
        "--pull|--resolve-image|--name|--jaco|--profile|--env-file|--env|--age-key-file";
    const KEPT_SWITCHES: &str =
        "--build|--no-build|--force-recreate|--dry-run|--adopt-volumes|--new-volumes";
    // Uncloud's `deploy` takes services, and Docker's a stack after its file.
    let takes_a_stack = has("stack deploy|stack up", typed)
        || flags(args).any(|word| has("-c|--compose-file", split_flag(word).0));
    let mut found = Vec::new();
    let mut args = args.iter();
    while let Some(word) = args.next() {
        let (flag, inline) = split_flag(word);
        let mut value = || inline.map(str::to_owned).or_else(|| args.next().cloned());
        let mut keep = |flag: &str, value: Option<String>| {
            found.extend(std::iter::once(flag.to_owned()).chain(value));
        };
        match flag {
            "-c" | "--compose-file" | "-f" | "--file" => keep("-f", value()),
            "-p" | "--project-name" => keep("--name", value()),
            _ if has(KEPT_OPTIONS, flag) || is_among(crate::OPTIONS, flag) => keep(flag, value()),
            _ if has(KEPT_SWITCHES, flag) && switch_on(word).is_some() => keep(flag, None),
            "-t" | "--timeout" | "--wait-timeout" | "--scale" | "--data-dir" => drop(value()),
            _ if flag.starts_with('-') => {}
            _ if takes_a_stack => keep("--name", Some(word.clone())),
            // Compose takes services here, and `apply` always takes all of them.
            _ if word.contains(['/', '.']) => keep(word, None),
            _ => {}
        }
    }
    shown(&found)
}

fn refusal(message: String, hint: &str) -> Failure {
    Fault::new(ErrorCode::Usage, message).with("hint", hint).into()
}
