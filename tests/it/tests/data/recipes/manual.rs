//! Reads recipes from the manual, so that the tests run what a user copies.

use anyhow::{Context, Result};

const BACKUPS: &str = include_str!("../../../../../docs/reference/backups.md");
const STANDBYS: &str = include_str!("../../../../../docs/reference/standbys.md");

/// A piece of a page.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Passage(&'static str);

impl Passage {
    pub(crate) fn on_backups(heading: &str) -> Result<Passage> {
        Passage(BACKUPS).between(&format!("\n### {heading}\n"), "\n##")
    }

    pub(crate) fn on_standbys(heading: &str) -> Result<Passage> {
        Passage(STANDBYS).between(&format!("\n### {heading}\n"), "\n##")
    }

    /// Returns the text after the first `start`, up to the next `end`.
    pub(crate) fn between(self, start: &str, end: &str) -> Result<Passage> {
        let parts = self.0.split_once(start).and_then(|(_, rest)| rest.split_once(end));
        let (text, _) = parts.with_context(|| format!("the manual lacks {start:?} or {end:?}"))?;
        Ok(Passage(text))
    }

    /// Returns the first block of code whose opening is followed by `start`, such as `yaml`.
    pub(crate) fn block(self, start: &str) -> Result<&'static str> {
        Ok(self.between(&format!("```{start}\n"), "```")?.0)
    }

    /// Returns the pieces of inline code that begin with `start`.
    pub(crate) fn spans(self, start: &str) -> Vec<&'static str> {
        let prose = self.0.split("```").step_by(2);
        let spans = prose.flat_map(|text| text.split('`').skip(1).step_by(2));
        spans.filter(|span| span.starts_with(start)).collect()
    }

    /// Returns the first of [`Passage::spans`].
    pub(crate) fn span(self, start: &str) -> Result<&'static str> {
        self.spans(start).first().copied().with_context(|| format!("the manual lacks `{start}`"))
    }

    /// Returns a compose file that gives `db` the values of `x-jaco` that the text has for `keys`.
    pub(crate) fn settings(self, keys: &[&str]) -> Result<String> {
        let mut settings = "x-jaco:".to_owned();
        for key in keys {
            settings += "\n  ";
            settings += self.span(&format!("{key}: "))?;
        }
        Ok(file_with(&settings))
    }
}

/// Returns a compose file that adds these lines to the service `db`.
pub(crate) fn file_with(lines: &str) -> String {
    format!("services:\n  db:\n    {}\n", lines.trim_end().replace('\n', "\n    "))
}
