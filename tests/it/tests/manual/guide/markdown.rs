//! Finds the headings and fenced blocks of a Markdown page.

use anyhow::{Result, bail};

const FENCE: &str = "```";

/// A part of a page that the test reads. Prose is left out.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Item<'a> {
    Heading { line: usize, level: usize, text: &'a str },
    Block(Block<'a>),
}

/// A fenced block, without the indentation that it has in a list.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Block<'a> {
    /// The number in the page of the first of `lines`.
    pub(crate) line: usize,
    pub(crate) language: &'a str,
    pub(crate) lines: Vec<&'a str>,
}

pub(crate) fn items(page: &str) -> Result<Vec<Item<'_>>> {
    let mut items = Vec::new();
    let mut open: Option<(&str, Block<'_>)> = None;
    for (line, text) in (1..).zip(page.lines()) {
        if let Some((indentation, mut block)) = open.take() {
            if text.trim() == FENCE {
                items.push(Item::Block(block));
            } else {
                block.lines.push(text.strip_prefix(indentation).unwrap_or(text));
                open = Some((indentation, block));
            }
        } else if let Some((indentation, language)) = opening_fence(text) {
            open = Some((indentation, Block { line: line + 1, language, lines: Vec::new() }));
        } else {
            items.extend(heading(line, text));
        }
    }
    if let Some((_, block)) = open {
        bail!("line {}: the block has no end", block.line);
    }
    Ok(items)
}

/// Returns the indentation and the language.
fn opening_fence(text: &str) -> Option<(&str, &str)> {
    text.split_once(FENCE).filter(|(indentation, _)| indentation.trim().is_empty())
}

fn heading(line: usize, text: &str) -> Option<Item<'_>> {
    let (marks, text) = text.split_once(' ')?;
    let is_heading = !marks.is_empty() && marks.chars().all(|mark| mark == '#');
    is_heading.then_some(Item::Heading { line, level: marks.len(), text })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_in_a_list_loses_its_indentation_and_has_no_headings() {
        let page = "## Task\n\n1. Run:\n\n   ```sh\n   # on node-1\n     ls\n   ```\n";
        let heading = Item::Heading { line: 1, level: 2, text: "Task" };
        let block = Block { line: 6, language: "sh", lines: vec!["# on node-1", "  ls"] };
        assert_eq!(items(page).unwrap(), [heading, Item::Block(block)]);
    }

    #[test]
    fn an_open_block_is_refused() {
        assert_eq!(items("```sh\nls\n").unwrap_err().to_string(), "line 2: the block has no end");
    }
}
