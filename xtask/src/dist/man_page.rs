//! Manual pages in roff, made from the output of `--help`.

use anyhow::{Context, Result};

use super::source::VERSION;

/// Runs `jaco` with arguments and returns its output.
type Run<'a> = &'a dyn Fn(&[&str]) -> Result<String>;

/// The width of the column with the names of options and commands.
const NAME_COLUMN: usize = 20;

const COMMANDS: &str = "Commands:";
const GLOBAL_FLAGS: &str = "Global flags:";

/// The sections of jacod(8) that its help lacks.
const JACOD: &str = include_str!("../../../dist/jacod.8.in");

/// Returns jaco(1), which has every command.
pub(super) fn jaco(run: Run<'_>, date: &str) -> Result<String> {
    let help = Help::of(run, &[])?;
    let mut page = title("JACO 1", date);
    page += ".SH NAME\njaco \\- run compose files on a cluster of Docker hosts\n";
    page += &format!(".SH SYNOPSIS\n{}\n.SH DESCRIPTION\n{}", escape(&help.usage), help.text);
    page += &format!(".SH OPTIONS\n{}.SH COMMANDS\n", help.list(|heading| heading != COMMANDS));
    page += &commands(run, &[], &help)?;
    Ok(page + ".SH SEE ALSO\n.BR jacod (8)\n")
}

/// Returns jacod(8).
pub(super) fn jacod(run: Run<'_>, date: &str) -> Result<String> {
    let options = Help::of(run, &["daemon"])?.list(|heading| heading != GLOBAL_FLAGS);
    Ok(title("JACOD 8", date) + &JACOD.replace("@OPTIONS@\n", &options))
}

fn title(name: &str, date: &str) -> String {
    format!(".TH {name} {date} \"JACO {VERSION}\"\n.nh\n.ad l\n")
}

/// Describes the commands below `path`, each followed by its own.
fn commands(run: Run<'_>, path: &[&str], parent: &Help) -> Result<String> {
    let mut page = String::new();
    for entry in parent.entries.iter().filter(|entry| entry.heading == COMMANDS) {
        let path = [path, &[&entry.name]].concat();
        let help = Help::of(run, &path)?;
        page += &format!(".SS jaco {}\n{}\n", escape(&path.join(" ")), escape(&help.usage));
        page += &help.text;
        page += &help.list(|heading| heading != COMMANDS && heading != GLOBAL_FLAGS);
        page += &commands(run, &path, &help)?;
    }
    Ok(page)
}

/// The help of one command.
struct Help {
    usage: String,
    /// The paragraphs of the description, in roff.
    text: String,
    entries: Vec<Entry>,
}

/// An option, argument or command.
struct Entry {
    heading: String,
    name: String,
    text: String,
}

impl Help {
    fn of(run: Run<'_>, path: &[&str]) -> Result<Self> {
        let printed = run(&[path, &["--help"]].concat())?;
        let mut paragraphs = printed.trim_end().split("\n\n");
        let usage = paragraphs.next().and_then(|paragraph| paragraph.strip_prefix("Usage: "));
        let usage = usage.with_context(|| format!("the help of {path:?} has no usage"))?;
        let mut help = Self { usage: usage.to_owned(), text: String::new(), entries: Vec::new() };
        for paragraph in paragraphs {
            match paragraph.split_once('\n') {
                Some((
                    heading @ (COMMANDS | GLOBAL_FLAGS | "Options:" | "Positional Arguments:"),
                    list,
                )) => {
                    list.lines().for_each(|line| help.add_line(heading, line));
                }
                _ => help.text += &format!(".PP\n{}\n", escape(paragraph)),
            }
        }
        Ok(help)
    }

    fn add_line(&mut self, heading: &str, line: &str) {
        // A name that does not fit its column is alone on its line.
        let columns = line.split_at_checked(NAME_COLUMN).filter(|(name, _)| name.ends_with(' '));
        let (name, text) = columns.unwrap_or((line, ""));
        match self.entries.last_mut() {
            Some(last) if name.trim().is_empty() => last.text += &format!(" {text}"),
            _ => {
                let (heading, name, text) = (heading.into(), name.trim().into(), text.into());
                self.entries.push(Entry { heading, name, text });
            }
        }
    }

    /// Formats the entries below the wanted headings, without `--help`, which every command has.
    fn list(&self, is_wanted: impl Fn(&str) -> bool) -> String {
        let entries = self.entries.iter().filter(|entry| is_wanted(&entry.heading));
        let entries = entries.filter(|entry| !entry.name.starts_with("--help"));
        let format = |entry: &Entry| {
            format!(".TP\n.B {}\n{}\n", escape(&entry.name), escape(entry.text.trim()))
        };
        entries.map(format).collect()
    }
}

/// Escapes text, so that no line is a request and hyphens can be copied into a shell.
fn escape(text: &str) -> String {
    let text = text.replace('\\', "\\e").replace('-', "\\-").replace('"', "\\(dq");
    format!("\\&{}", text.replace('\n', "\n\\&"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE_ADD: &str = "Usage: jaco node add [--no-systemd-enable]

.env is read

Options:
  --no-systemd-enable
                    do not enable the
                    service
  --help, help      display usage information

Global flags:
  --request-timeout timeout of one request
";

    #[test]
    fn nested_commands_have_their_own_options_and_global_flags_appear_once() {
        let run = |args: &[&str]| {
            let global = NODE_ADD.split("\n\n").last().unwrap();
            Ok(match args {
                ["--help"] => {
                    format!("Usage: jaco\n\nCommands:\n  node              x\n\n{global}")
                }
                ["node", "--help"] => "Usage: jaco node\n\nCommands:\n  add               x".into(),
                _ => NODE_ADD.into(),
            })
        };
        let page = jaco(&run, "2026-01-01").unwrap().replace("\\-", "-");
        let end = ".SS jaco \\&node add\n\\&jaco node add [--no-systemd-enable]\n.PP\n\\&.env is read\n\
                   .TP\n.B \\&--no-systemd-enable\n\\&do not enable the service\n.SH SEE ALSO";
        assert!(page.contains(end), "{page}");
        assert_eq!(page.matches(".B \\&--request-timeout\n\\&timeout of one").count(), 1, "{page}");
    }
}
