//! Turns the blocks of a page into the steps that a reader takes.
//!
//! | block | steps |
//! |---|---|
//! | first line `# FILE` | saves the file |
//! | first line `# FILE (excerpt)` | merges the block into that YAML file |
//! | `console` | runs each line after `$ `, and expects the lines below it |
//! | `sh` | runs each line |
//! | one of [`ILLUSTRATIONS`] | none |

use anyhow::{Result, bail, ensure};

use super::markdown::{self, Block, Item};

const PROMPT: &str = "$ ";

/// The languages of blocks that only show something.
const ILLUSTRATIONS: [&str; 4] = ["json", "mermaid", "text", "yaml"];

/// An action, and its line in the page.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) line: usize,
    pub(crate) action: Action,
}

/// A thing that a reader does.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Save { file: String, text: String },
    Merge { file: String, text: String },
    Run { command: String, expected: Vec<String> },
}

impl Step {
    /// Returns the step as a page shows it. Every command gets a prompt.
    pub(crate) fn source(&self) -> String {
        match &self.action {
            Action::Save { text, .. } | Action::Merge { text, .. } => text.clone(),
            Action::Run { command, expected } => {
                format!("{PROMPT}{command}\n{}", expected.join("\n"))
            }
        }
    }
}

pub(crate) fn of_page(page: &str) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    for item in markdown::items(page)? {
        if let Item::Block(block) = item {
            steps.extend(of_block(&block)?);
        }
    }
    Ok(steps)
}

pub(crate) fn of_block(block: &Block<'_>) -> Result<Vec<Step>> {
    if let Some(action) = file_action(block) {
        return Ok(vec![Step { line: block.line, action }]);
    }
    if matches!(block.language, "console" | "sh") {
        return commands(block);
    }
    let has_prompt = block.lines.iter().any(|text| text.starts_with(PROMPT));
    ensure!(
        ILLUSTRATIONS.contains(&block.language) && !has_prompt,
        "line {}: no test runs this block; mark it as `console` or `sh`, or start it with `# FILE`",
        block.line
    );
    Ok(Vec::new())
}

fn file_action(block: &Block<'_>) -> Option<Action> {
    let comment = block.lines.first()?.strip_prefix("# ")?;
    let text = block.lines.join("\n") + "\n";
    if let Some(file) = comment.strip_suffix(" (excerpt)") {
        return Some(Action::Merge { file: file.to_owned(), text });
    }
    let is_path = comment.contains(['.', '/']) || comment == "Dockerfile";
    let is_file = is_path && !comment.contains(' ');
    is_file.then(|| Action::Save { file: comment.to_owned(), text })
}

fn commands(block: &Block<'_>) -> Result<Vec<Step>> {
    let prompt = if block.language == "console" { PROMPT } else { "" };
    let mut steps: Vec<Step> = Vec::new();
    for (line, text) in (block.line..).zip(block.lines.iter().copied()) {
        let is_blank = text.trim().is_empty();
        match (steps.last_mut().map(|step| &mut step.action), text.strip_prefix(prompt)) {
            (Some(Action::Run { command, .. }), _) if continues(command) => {
                command.push('\n');
                command.push_str(text);
            }
            _ if is_blank => {}
            (_, Some(comment)) if comment.starts_with('#') => {}
            (_, Some(command)) => {
                let action = Action::Run { command: command.to_owned(), expected: Vec::new() };
                steps.push(Step { line, action });
            }
            (Some(Action::Run { expected, .. }), None) => expected.push(text.to_owned()),
            (_, None) => bail!("line {line}: output without a command"),
        }
    }
    Ok(steps)
}

/// Returns true if the next line belongs to the command: after a backslash, in a loop, or in a
/// here-document, which must end with `EOF`.
fn continues(command: &str) -> bool {
    let count = |is_such: fn(&str) -> bool| command.lines().filter(|text| is_such(text)).count();
    let loops = count(|text| text.ends_with("; do"));
    let ended_loops = count(|text| text.trim_start().starts_with("done"));
    let documents = count(|text| text.contains("<<") && text.contains("EOF"));
    let ended_documents = count(|text| text == "EOF");
    command.ends_with('\\') || loops > ended_loops || documents > ended_documents
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn run(line: usize, command: &str, expected: &[&str]) -> Step {
        let expected = expected.iter().map(ToString::to_string).collect();
        Step { line, action: Action::Run { command: command.to_owned(), expected } }
    }

    #[test]
    fn a_console_block_has_commands_with_their_output() {
        let steps = of_page("```console\n$ ls \\\n  -a\n.\n\n..\n$ true\n```\n").unwrap();
        assert_eq!(steps, [run(2, "ls \\\n  -a", &[".", ".."]), run(7, "true", &[])]);
    }

    #[test]
    fn a_loop_and_a_here_document_are_one_command_each() {
        let in_loop = "for host in a b; do\n  echo $host\ndone";
        let document = "cat <<'EOF'\n# text\n\nEOF";
        let steps = of_page(&format!("```sh\n# a comment\n{in_loop}\n{document}\nls\n```\n"));
        assert_eq!(
            steps.unwrap(),
            [run(3, in_loop, &[]), run(6, document, &[]), run(10, "ls", &[])]
        );
    }

    #[test]
    fn a_first_line_names_a_file() {
        let page = "```yaml\n# a.yaml\nb: 1\n```\n```yaml\n# a.yaml (excerpt)\nb: 2\n```\n\
                    ```yaml\n# an illustration\nb: 3\n```\n";
        let file = "a.yaml".to_owned();
        let save = Action::Save { file: file.clone(), text: "# a.yaml\nb: 1\n".to_owned() };
        let merge = Action::Merge { file, text: "# a.yaml (excerpt)\nb: 2\n".to_owned() };
        let steps = [Step { line: 2, action: save }, Step { line: 6, action: merge }];
        assert_eq!(of_page(page).unwrap(), steps);
    }

    #[test]
    fn a_file_needs_no_extension() {
        for name in ["Dockerfile", "api/Dockerfile"] {
            let steps = of_page(&format!("```dockerfile\n# {name}\n```\n")).unwrap();
            assert_matches!(&steps[0].action, Action::Save { file, .. } if file == name);
        }
    }

    #[test]
    fn commands_that_would_not_run_are_refused() {
        for block in ["bash\nls", "\nls", "text\n$ ls", "console\nls"] {
            let error = of_page(&format!("```{block}\n```\n")).unwrap_err();
            assert!(error.to_string().starts_with("line 2: "), "{block}: {error}");
        }
    }
}
