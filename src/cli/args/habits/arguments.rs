//! Answers arguments that other tools take after a command of the same name, as in `scale web 3`.
//!
//! Only lines that JACO would refuse are rewritten or refused here. For a line that may have a
//! meaning in JACO, a hint is kept in case the command fails.

use super::hints::{self, command_line, is_number, is_secret, name_after_kind, shown};
use super::line::Line;
use super::tables::{AMBIGUOUS, Answer, TAKE_ONE_NAME};
use super::{has, refusal};
use crate::Failure;
use crate::args::Rewriter;

/// The names of the arguments that take an object of the cluster, rather than a path.
const OBJECTS: &str = "TARGET|DEPLOYMENT|SERVICE|SERVICE=N|SUBJECT|REPLICA|NODE";

impl Rewriter<'_> {
    pub(in crate::args) fn adapt_arguments(&mut self) -> Result<(), Failure> {
        let command = self.command_name();
        match command.as_str() {
            "scale" => self.arguments = with_joined_counts(&self.arguments),
            "token issue" => self.move_name_to_flag(),
            "move" => self.move_node_to_flag(),
            "cluster init" => {
                self.refuse_name_as_host()?;
                self.add_ssh_schemes();
                self.refuse_further_hosts()?;
            }
            "node add" => self.add_ssh_schemes(),
            _ => {}
        }
        self.refuse_several_names(&command)?;
        self.globals.habit_hint = self.other_meaning(&command).or_else(|| self.hint_on_kind());
        Ok(())
    }

    /// Reads `token issue ci` as `token issue --name ci`.
    fn move_name_to_flag(&mut self) {
        if self.arguments.len() == 1 && !self.words.iter().any(|word| word == "--name") {
            self.words.push("--name".to_owned());
            self.words.append(&mut self.arguments);
        }
    }

    /// Reads `move db node-3` as `move db --to node-3`.
    fn move_node_to_flag(&mut self) {
        if self.arguments.len() == 2 && !self.words.iter().any(|word| word == "--to") {
            self.words.push("--to".to_owned());
            self.words.extend(self.arguments.pop());
        }
    }

    /// Refuses `cluster init home`, where the word may be a host or the name of the cluster.
    fn refuse_name_as_host(&self) -> Result<(), Failure> {
        let [word] = self.arguments.as_slice() else { return Ok(()) };
        if word.contains('@') || !lacks_scheme(word) {
            return Ok(());
        }
        let command = shown(&self.words).join(" ");
        let word = shown(&self.arguments).concat();
        let hint = format!(
            "`jaco {command} ssh://{word}` sets up that host over SSH; \
             `jaco cluster init --name {word}` gives that name to a cluster on this host"
        );
        Err(refusal(format!("{word} may be a host or a name"), &hint))
    }

    /// Reads `root@host` as `ssh://root@host`.
    fn add_ssh_schemes(&mut self) {
        for host in self.arguments.iter_mut().filter(|host| lacks_scheme(host)) {
            host.insert_str(0, "ssh://");
        }
    }

    fn refuse_further_hosts(&self) -> Result<(), Failure> {
        let hosts = shown(&self.arguments);
        let [first, others @ ..] = hosts.as_slice() else { return Ok(()) };
        if others.is_empty() {
            return Ok(());
        }
        let mut steps = vec![format!("jaco {} {first}", shown(&self.words).join(" "))];
        steps.extend(others.iter().map(|host| format!("jaco node add {host}")));
        Err(refusal("`cluster init` takes only the first host".to_owned(), &in_order(&steps)))
    }

    fn refuse_several_names(&self, command: &str) -> Result<(), Failure> {
        if self.arguments.len() < 2 || !has(TAKE_ONE_NAME, command) {
            return Ok(());
        }
        let verbs_and_flags = shown(&self.words).join(" ");
        let step = |name: &String| {
            command_line(&format!("{verbs_and_flags} {name}"), &self.translation.selection)
        };
        let steps = Vec::from_iter(shown(&hints::without_kind(&self.arguments)).iter().map(step));
        Err(refusal(format!("`{command}` takes one name at a time"), &in_order(&steps)))
    }

    /// Returns the advice for what the line means in another tool.
    fn other_meaning(&self, command: &str) -> Option<String> {
        let verbs = command.split(' ').map(str::to_owned);
        let words: Vec<String> = verbs.chain(self.arguments.iter().cloned()).collect();
        let found = Line::new(&words).best_match(AMBIGUOUS)?;
        let Answer::Advice(advice) = found.answer else { return None };
        Some(hints::fill(advice, found.line.rest, &self.translation.selection))
    }

    /// Returns the hint for a name in kubectl's form, as in `logs deployment/web` or `logs pod x`.
    fn hint_on_kind(&self) -> Option<String> {
        let declared = self.command()?.positionals.first()?;
        if !has(OBJECTS, declared.name) {
            return None;
        }
        let typed = self.arguments.first()?;
        let correction = if hints::without_kind(&self.arguments).len() < self.arguments.len() {
            format!("leave out `{typed}`")
        } else {
            format!("write `{}` instead of `{typed}`", name_after_kind(typed)?)
        };
        Some(format!("{correction}; a name in JACO has no kind before it"))
    }
}

/// Turns `web 3` into `web=3`.
fn with_joined_counts(words: &[String]) -> Vec<String> {
    let mut joined: Vec<String> = Vec::new();
    for word in words {
        match joined.last_mut() {
            Some(service) if is_number(word) && !service.contains('=') => {
                service.push('=');
                service.push_str(word);
            }
            _ => joined.push(word.clone()),
        }
    }
    joined
}

/// Returns true for a host without `ssh://`. A token must not reach a name server as a host.
fn lacks_scheme(word: &str) -> bool {
    !word.contains("://") && !is_secret(word)
}

fn in_order(steps: &[String]) -> String {
    format!("run `{}`", steps.join("`, then `"))
}
