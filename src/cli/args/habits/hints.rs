//! Writes the user's own arguments into hints, and leaves out whatever may be a secret.
//!
//! In an advice, `{1:SERVICE}` stands for the first argument and `{-u|--username:USER}` for the
//! value of a flag. `{deployment:NAME}` is the part of the first argument before its slash. The text
//! after the colon is shown if the line has no such word.

use super::{has, split_flag};
use crate::connect::access::Command;
use jaco_kit::shell_quote;

/// The text in the place of a secret.
pub(in crate::args) const HIDDEN: &str = "…";

/// The flags whose values may be secrets.
const WITH_SECRETS: &str = "--token|--env|-e|--set|--password";

/// The switches of other tools. Any other flag is taken to have a value, which is no argument then.
const FOREIGN_SWITCHES: &str = "-a|--all|-A|--all-namespaces|-d|--detach|--dry-run|-f|--follow|\
    --force|-i|--interactive|--ignore-daemonsets|--delete-emptydir-data|--no-caddy|--no-dns|\
    --no-trunc|--overwrite|--password-stdin|--pretty|-q|--quiet|--reuse|--rm|--rollback|-t|--tty|\
    -v|--verbose|-w|--watch|--with-registry-auth|-y|--yes";

/// The kinds that kubectl takes before a name, as in `deployment/web` or `pod web-0`.
const KINDS: &str = "deployment|deployments|deploy|statefulset|sts|daemonset|ds|service|services|\
    svc|pod|pods|po|node|nodes";

/// The words after a command of another tool, whose flags are not known exactly.
pub(super) struct Arguments {
    names: Vec<String>,
    flags: Vec<(String, Option<String>)>,
}

impl Arguments {
    pub(super) fn read(words: &[String]) -> Arguments {
        let mut names = Vec::new();
        let mut flags = Vec::new();
        let mut words = words.iter().take_while(|word| *word != "--").peekable();
        while let Some(word) = words.next() {
            if !word.starts_with('-') {
                names.push(word.clone());
                continue;
            }
            let (flag, inline) = split_flag(word);
            let mut value = inline.map(str::to_owned);
            if value.is_none() && !has(FOREIGN_SWITCHES, flag) {
                value = words.next_if(|next| !next.starts_with('-')).cloned();
            }
            flags.push((flag.to_owned(), value));
        }
        Arguments { names: without_kind(&names), flags }
    }

    /// Returns true if the arguments meet the conditions of a pattern.
    pub(super) fn meet<'a>(&self, mut conditions: impl Iterator<Item = &'a str>) -> bool {
        let mut names = self.names.iter();
        conditions.all(|condition| match (condition, condition.split_once('=')) {
            ("NAME", _) => names.next().is_some(),
            ("NUMBER", _) => names.next().is_some_and(|name| is_number(name)),
            ("FILE", _) => names.next().is_some_and(|name| name.contains('.')),
            (_, Some((flags, value))) => self.value_of(flags) == Some(value),
            (flags, None) => self.flags.iter().any(|(flag, _)| has(flags, flag)),
        })
    }

    fn value_of(&self, flags: &str) -> Option<&str> {
        self.flags.iter().find(|(flag, _)| has(flags, flag))?.1.as_deref()
    }

    /// Returns the text for a placeholder, which is given without its braces.
    fn fill(&self, placeholder: &str) -> String {
        let (source, fallback) = placeholder.split_once(':').unwrap_or_default();
        let typed = match source.parse::<usize>() {
            Ok(number) => self.name(number),
            Err(_) if source == "deployment" => {
                self.name(1).and_then(|service| service.split_once('/')).map(|(name, _)| name)
            }
            Err(_) => self.value_of(source),
        };
        // An advice has the scheme itself.
        let typed = typed.map(|word| word.split_once("://").map_or(word, |(_, rest)| rest));
        typed.filter(|word| is_plain(word) && !is_secret(word)).unwrap_or(fallback).to_owned()
    }

    /// Returns an argument by its number, unless it is an assignment, whose value may be a secret.
    fn name(&self, number: usize) -> Option<&str> {
        let name = self.names.get(number.checked_sub(1)?)?;
        (!name.contains('=')).then_some(name.as_str())
    }
}

/// Returns an advice with the typed `arguments`, whose commands have the flags of `selection`.
pub(super) fn fill(advice: &str, arguments: &[String], selection: &[String]) -> String {
    let arguments = Arguments::read(arguments);
    let mut parts = advice.split('{');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for (placeholder, after) in parts.filter_map(|part| part.split_once('}')) {
        text.push_str(&arguments.fill(placeholder));
        text.push_str(after);
    }
    let spans = text.split('`').map(|span| match span.strip_prefix("jaco ") {
        Some(command) => command_line(command, selection),
        None => span.to_owned(),
    });
    Vec::from_iter(spans).join("`")
}

/// Returns `jaco` with `command`, and with `selection` unless the command ignores or refuses it.
pub(super) fn command_line(command: &str, selection: &[String]) -> String {
    let words: Vec<&str> = command.split(' ').collect();
    let is_local = |verbs: &[&str]| {
        has("context|help|--help", verbs[0]) || Command(verbs.join(" ")).is_on_this_host()
    };
    if selection.is_empty() || is_local(&words[..1]) || words.get(..2).is_some_and(is_local) {
        return format!("jaco {command}");
    }
    format!("jaco {} {command}", selection.join(" "))
}

/// Returns words as they may be repeated in an error: quoted for a shell, and without secrets.
pub(in crate::args) fn shown(words: &[String]) -> Vec<String> {
    let before = std::iter::once("").chain(words.iter().map(String::as_str));
    let show = |(word, before): (&String, &str)| match split_flag(word) {
        (flag, Some(_)) if has(WITH_SECRETS, flag) => format!("{flag}={HIDDEN}"),
        _ if has(WITH_SECRETS, before) || is_secret(word) => HIDDEN.to_owned(),
        _ if is_plain(word) => word.clone(),
        _ => shell_quote(word),
    };
    words.iter().zip(before).map(show).collect()
}

/// Removes kubectl's kinds, so that `deployment/web` and `deployment web` become `web`.
pub(super) fn without_kind(words: &[String]) -> Vec<String> {
    let names = match words {
        [kind, name, ..] if has(KINDS, kind) && !name.starts_with('-') => &words[1..],
        _ => words,
    };
    names.iter().map(|word| name_after_kind(word).unwrap_or(word).to_owned()).collect()
}

/// Returns `web` for `deployment/web`, and for `deployment.apps/web`.
pub(super) fn name_after_kind(word: &str) -> Option<&str> {
    let (kind, name) = word.split_once('/')?;
    has(KINDS, kind.trim_end_matches(".apps")).then_some(name)
}

pub(super) fn is_number(word: &str) -> bool {
    word.parse::<u32>().is_ok()
}

/// Returns true for a token, a join token, and a login with a password.
pub(super) fn is_secret(word: &str) -> bool {
    let login = word.rsplit_once('@').map_or("", |(login, _)| login);
    let user = login.split_once("://").map_or(login, |(_, user)| user);
    user.contains(':') || word.contains("JACOT-") || word.contains("JACO1-")
}

/// Returns true if a shell reads the word as it is.
fn is_plain(word: &str) -> bool {
    let is_allowed = |letter: char| letter.is_alphanumeric() || "-_./:=@,+".contains(letter);
    !word.is_empty() && word.chars().all(is_allowed)
}
