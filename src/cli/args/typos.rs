//! Answers an unknown command with the line that the user has probably meant.

use super::habits::{self, hints};
use super::{Rewriter, usage, with_help};
use crate::Failure;
use argh::CommandInfoWithArgs;
use jaco_model::suggest::{closest, edit_distance};

/// A word of up to this many letters is another word after two edits, not a typo.
const SHORT_WORD: usize = 4;

/// The fewest letters that count as the beginning of a command.
const SHORTEST_PREFIX: usize = 3;

/// The commands whose arguments may hold a secret in any place.
const WITH_FREE_TEXT: &str = "exec|debug|run|secret|secrets|config|registry|login|set|target";

impl Rewriter<'_> {
    /// Returns the failure for the word just read, which is no subcommand of `parent`.
    pub(super) fn unknown_command(&self, word: &str, parent: &CommandInfoWithArgs) -> Failure {
        let fault = usage(format!("unknown command \"{word}\""), word);
        let path = self.command_name();
        let own = parent.commands.iter().map(|sub| sub.name).chain(["help"]);
        let known: Vec<&str> = own.chain(habits::words_after(&path)).collect();
        // A foreign word in a place where it was not translated would be suggested for itself.
        let near = intended(&word.to_lowercase(), &known).filter(|near| *near != word);
        let Some(intended) = near else { return with_help(fault, &path) };
        // The translation leaves the words after a command at the end of the line.
        let mut line = self.translation.typed.to_vec();
        let last_read = line.len().saturating_sub(self.args.len() + 1);
        let position = line.iter().take(last_read + 1).rposition(|typed| typed == word);
        let fault = fault.with_suggestion(intended);
        let Some(position) = position else { return fault.into() };
        intended.clone_into(&mut line[position]);
        let refusal = habits::translate(&line, &mut self.globals.clone()).err();
        if let Some(hint) = refusal.as_ref().and_then(|failure| failure.fault()?.detail("hint")) {
            return fault.with("hint", hint).into();
        }
        let hint = format!("did you mean `jaco {}`?", repeatable(&line, position).join(" "));
        fault.with("hint", hint).suggested_in_hint().into()
    }
}

/// Returns the known word that begins with `word`, or else the one that it nearly is.
fn intended<'a>(word: &str, known: &[&'a str]) -> Option<&'a str> {
    let completed = known.iter().copied().find(|name| name.starts_with(word));
    if word.len() >= SHORTEST_PREFIX && completed.is_some() {
        return completed;
    }
    let nearest = closest(word, known.iter().copied())?;
    (word.len() > SHORT_WORD || edit_distance(word, nearest) <= 1).then_some(nearest)
}

/// Returns the line as a hint may repeat it. `verb` is the position of the corrected word.
fn repeatable(line: &[String], verb: usize) -> Vec<String> {
    let (command, arguments) = line.split_at(verb + 1);
    if !line.iter().any(|word| habits::has(WITH_FREE_TEXT, word)) {
        return hints::shown(line);
    }
    let name = arguments.first().filter(|word| !word.starts_with('-') && !word.contains('='));
    let mut words = hints::shown(&Vec::from_iter(command.iter().chain(name).cloned()));
    if words.len() < line.len() {
        words.push(hints::HIDDEN.to_owned());
    }
    words
}
