//! [`Line`]: reads the start of a command line, and matches it against the patterns of the tables.

use super::hints::{Arguments, shown};
use super::tables::{Answer, COMMANDS, Habit, OF_CONTAINERS};
use super::{flags, has, is_among, refusal, split_flag, switch_on};
use crate::project::input_flags::InputFlags;
use crate::{Failure, OPTIONS, SWITCHES};

/// The global flags that select a cluster, or the credentials for it.
const ACCESS_FLAGS: &str = "--context|--server|--socket|--token-file|--ca-cert";

/// Those that mean something else after a command of another tool, as in `swarm join --token`.
const ACCESS_FLAGS_BEFORE_COMMAND: &str = "-c|--token";

/// A command line that is being read.
#[derive(Clone)]
pub(super) struct Line<'a> {
    /// The global flags so far.
    flags: Vec<String>,
    /// The flags that select a project.
    project_flags: Vec<String>,
    asks_for_help: bool,
    /// The last of `docker`, `compose` and `container` before the command.
    pub(super) tool: Option<&'a str>,
    pub(super) rest: &'a [String],
}

/// A foreign command with its answer.
pub(super) struct Match<'a> {
    /// The words that name the command.
    pub(super) typed: String,
    pub(super) answer: Answer,
    /// The line after these words.
    pub(super) line: Line<'a>,
}

impl<'a> Line<'a> {
    pub(super) fn new(rest: &'a [String]) -> Line<'a> {
        Line {
            flags: Vec::new(),
            project_flags: Vec::new(),
            asks_for_help: false,
            tool: None,
            rest,
        }
    }

    /// Takes everything before the command, and stores the flags that select a project.
    pub(super) fn take_prefix(&mut self, project: &mut InputFlags) -> Result<(), Failure> {
        loop {
            self.take_globals();
            let next = self.rest.first().map(String::as_str);
            match next {
                Some("help" | "--help" | "-h") => self.asks_for_help = true,
                // `compose ps` is about the project, while `ps` is about the cluster.
                Some("compose" | "docker-compose") => {
                    project.path.get_or_insert_with(|| ".".to_owned());
                    self.tool = Some("compose");
                }
                Some("docker") => self.tool = next,
                Some("container") if self.has_container_verb() => self.tool = next,
                _ if self.take_project_flag(project)? => continue,
                _ => return Ok(()),
            }
            self.rest = &self.rest[1..];
        }
    }

    /// Returns true if the line is `container X`, and that is the long form of `docker X`.
    fn has_container_verb(&self) -> bool {
        let mut after = Line { tool: Some("container"), rest: &self.rest[1..], ..self.clone() };
        after.take_globals();
        after.rest.first().is_some_and(|verb| has(OF_CONTAINERS, verb))
            || after.best_match(COMMANDS.into_iter().flatten()).is_some()
    }

    fn take_globals(&mut self) {
        while let Some(count) = self.rest.first().and_then(|word| global_length(word)) {
            let (taken, rest) = self.rest.split_at(count.min(self.rest.len()));
            self.flags.extend_from_slice(taken);
            self.rest = rest;
        }
    }

    /// Returns false if the next word is not a flag that selects a project.
    fn take_project_flag(&mut self, project: &mut InputFlags) -> Result<bool, Failure> {
        let Some((word, mut rest)) = self.rest.split_first() else { return Ok(false) };
        let (flag, mut value) = split_flag(word);
        let set: fn(&mut InputFlags, String) = match flag {
            "-f" | "--file" => |input, file| input.compose.push(file),
            "-p" | "--project-name" => |input, name| input.name = Some(name),
            "--project-directory" => |input, path| input.path = Some(path),
            "--profile" => |input, profile| input.profile.push(profile),
            "--env-file" => |input, file| input.env_file.push(file),
            _ => return Ok(false),
        };
        if let (None, Some((next, after))) = (value, rest.split_first()) {
            (value, rest) = (Some(next.as_str()), after);
        }
        let value = value.filter(|value| !value.is_empty());
        set(project, value.ok_or_else(|| Failure::usage(format!("{flag} needs a value")))?.into());
        self.project_flags.extend_from_slice(&self.rest[..self.rest.len() - rest.len()]);
        self.rest = rest;
        Ok(true)
    }

    /// Matches `up -d`. JACO's own `up` stays in the foreground.
    pub(super) fn detached_up(&self) -> Option<Match<'a>> {
        let (_, rest) = self.rest.split_first().filter(|(verb, _)| *verb == "up")?;
        let detaches = |word: &&str| has("-d|--detach|--wait", switch_on(word).unwrap_or_default());
        let flag = flags(rest).find(detaches)?;
        let line = Line { rest, ..self.clone() };
        Some(Match { typed: format!("up {flag}"), answer: Answer::Apply, line })
    }

    /// Returns the match of the longest pattern, and of the first among equally long ones.
    pub(super) fn best_match(
        &self,
        habits: impl IntoIterator<Item = &'static Habit>,
    ) -> Option<Match<'a>> {
        let matches = habits.into_iter().filter_map(|(pattern, answer)| {
            Some((pattern.split(' ').count(), self.matched(pattern, *answer)?))
        });
        matches.min_by_key(|(length, _)| std::cmp::Reverse(*length)).map(|(_, found)| found)
    }

    fn matched(&self, pattern: &str, answer: Answer) -> Option<Match<'a>> {
        let mut line = self.clone();
        let mut typed = Vec::new();
        let lists: Vec<&str> = command_words(pattern).collect();
        for list in &lists {
            if let Some(tool) = self.tool
                && typed.is_empty()
                && lists.len() > 1
                && has(list, tool)
            {
                typed.push(tool);
                continue;
            }
            line.take_globals();
            let (word, rest) = line.rest.split_first().filter(|(word, _)| has(list, word))?;
            typed.push(word.as_str());
            line.rest = rest;
        }
        let conditions = pattern.split(' ').skip(lists.len());
        let is_met = Arguments::read(line.rest).meet(conditions);
        is_met.then(|| Match { typed: typed.join(" "), answer, line })
    }

    /// Returns the line with `command` and `arguments` in place of the rest.
    pub(super) fn with_command(
        &self,
        command: &str,
        arguments: &[String],
    ) -> Result<Vec<String>, Failure> {
        let command = command.split_whitespace().map(str::to_owned);
        let words: Vec<String> = command.chain(arguments.iter().cloned()).collect();
        // Compose would delete data here, and `-v` is `--verbose` in every command of JACO.
        if let Some(verb) = words.first().filter(|verb| matches!(verb.as_str(), "down" | "rm"))
            && flags(&words).any(|flag| short_switches(flag).contains('v'))
        {
            let hint =
                format!("`jaco {verb} --volumes` deletes the volumes and their data as well");
            return Err(refusal("-v does not mean --volumes in jaco".to_owned(), &hint));
        }
        let help = self.asks_for_help.then(|| "--help".to_owned());
        Ok(help.into_iter().chain(self.flags.clone()).chain(words).collect())
    }

    /// Formats a command for the same cluster and project as this line.
    pub(super) fn hint(&self, command: &str, arguments: Vec<String>) -> String {
        let words =
            [shown(&self.flags), shown(&self.project_flags), vec![command.into()], arguments];
        format!("use `jaco {}`", words.concat().join(" "))
    }

    /// Returns the flags that select the cluster and the project, as a hint may show them.
    pub(super) fn selection(&self) -> Vec<String> {
        let mut selection = Vec::new();
        for (position, word) in self.flags.iter().chain(self.rest).enumerate() {
            let (flag, inline) = split_flag(word);
            let is_before_command = position < self.flags.len();
            if has(ACCESS_FLAGS, flag)
                || (is_before_command && has(ACCESS_FLAGS_BEFORE_COMMAND, flag))
            {
                let length = 1 + usize::from(inline.is_none());
                let words = self.flags.iter().chain(self.rest).skip(position).take(length);
                selection.extend(words.cloned());
            }
        }
        shown(&[selection, self.project_flags.clone()].concat())
    }
}

/// Returns the lists of words with which a pattern begins, without its conditions.
pub(super) fn command_words(pattern: &str) -> impl Iterator<Item = &str> {
    pattern.split(' ').take_while(|part| part.starts_with(char::is_lowercase))
}

/// Returns the letters of `-abc` before the value of `-o` or `-p`, and none for a long flag.
fn short_switches(flag: &str) -> &str {
    flag[1..].split(['-', 'o', 'p']).next().unwrap_or_default()
}

/// Returns the number of words of a global flag, or `None` if `word` is not one.
fn global_length(word: &str) -> Option<usize> {
    match split_flag(word) {
        (flag, value) if is_among(OPTIONS, flag) || has("-c|--ansi", flag) => {
            Some(1 + usize::from(value.is_none()))
        }
        // The last of combined switches may be the option `-o`.
        (flag, value) if is_among(SWITCHES, flag) => Some(
            1 + usize::from(
                value.is_some_and(|rest| rest.trim_start_matches(['q', 'v', 'y']) == "o"),
            ),
        ),
        ("--compatibility" | "--no-ansi", _) => Some(1),
        _ => None,
    }
}
