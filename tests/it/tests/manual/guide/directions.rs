//! Reads `directions.md`: the order of the pages, and what the test does besides their steps.
//!
//! That file describes its own form.

use anyhow::{Context, Result, bail};

use super::markdown::{self, Item};
use super::steps::{self, Step};

/// The directions for the story that most pages tell together.
pub(crate) const STORY: &str = "directions.md";
/// The directions for the page with a site's first year, which runs alone.
pub(crate) const FIRST_YEAR: &str = "first-year-directions.md";

/// The pages in the order in which they run, with their directions.
#[derive(Debug)]
pub(crate) struct Course {
    /// The name of the file with the directions.
    pub(crate) file: &'static str,
    /// The steps before the first page.
    pub(crate) set_up: Vec<Step>,
    /// The directions for the steps of all pages.
    pub(crate) common: Vec<Direction>,
    pub(crate) pages: Vec<Page>,
}

/// A page of the guide, and the directions that each name one of its steps.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) name: String,
    pub(crate) directions: Vec<Direction>,
}

/// A rule for the steps that contain one of its quotations.
#[derive(Debug)]
pub(crate) struct Direction {
    pub(crate) line: usize,
    pub(crate) kind: Kind,
    pub(crate) quotations: Vec<String>,
    /// The hidden steps of `Before`, `After` and `InsteadOf`.
    pub(crate) steps: Vec<Step>,
}

/// The effect of a direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Before,
    After,
    InsteadOf,
    Skip,
    Repeat,
    Interrupt,
    ExpectFailure,
}

const KINDS: [(&str, Kind); 7] = [
    ("Before", Kind::Before),
    ("After", Kind::After),
    ("Instead of", Kind::InsteadOf),
    ("Skip", Kind::Skip),
    ("Repeat", Kind::Repeat),
    ("Interrupt", Kind::Interrupt),
    ("Expect a failure of", Kind::ExpectFailure),
];

impl Course {
    pub(crate) fn parse(file: &'static str, text: &str) -> Result<Course> {
        let mut course = Course { file, set_up: Vec::new(), common: Vec::new(), pages: Vec::new() };
        for item in markdown::items(text)? {
            match item {
                Item::Heading { level: 2, text, .. } if text.ends_with(".md") => {
                    course.pages.push(Page { name: text.to_owned(), directions: Vec::new() });
                }
                Item::Heading { level: 3, line, text } => {
                    course.last_directions().push(Direction::parse(line, text)?);
                }
                Item::Heading { .. } => {}
                Item::Block(block) => course.add_steps(steps::of_block(&block)?, block.line)?,
            }
        }
        Ok(course)
    }

    fn last_directions(&mut self) -> &mut Vec<Direction> {
        match self.pages.last_mut() {
            Some(page) => &mut page.directions,
            None => &mut self.common,
        }
    }

    fn add_steps(&mut self, steps: Vec<Step>, line: usize) -> Result<()> {
        if self.common.is_empty() && self.pages.is_empty() {
            self.set_up.extend(steps);
            return Ok(());
        }
        match self.last_directions().last_mut() {
            Some(direction) if direction.kind.has_steps() => direction.steps.extend(steps),
            _ => bail!("line {line}: the block belongs to no direction that has steps"),
        }
        Ok(())
    }
}

impl Direction {
    fn parse(line: usize, heading: &str) -> Result<Direction> {
        let words = heading.split_once(" `").map(|(words, _)| words);
        let known = KINDS.iter().find(|(name, _)| Some(*name) == words);
        let (_, kind) = known.with_context(|| format!("line {line}: no direction: {heading}"))?;
        let quotations = heading.split('`').skip(1).step_by(2).map(str::to_owned).collect();
        Ok(Direction { line, kind: *kind, quotations, steps: Vec::new() })
    }

    pub(crate) fn applies_to(&self, step: &Step) -> bool {
        let source = step.source();
        self.quotations.iter().any(|quotation| source.contains(quotation))
    }
}

impl Kind {
    fn has_steps(self) -> bool {
        matches!(self, Kind::Before | Kind::After | Kind::InsteadOf)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_belong_to_the_set_up_or_to_the_last_direction() {
        let text = "```sh\nset-up\n```\n## All pages\n### Repeat `$ curl`, `$ jaco ps`\n\
                    ## a.md\n### Before `DOWN`\n```sh\nunplug\n```\n## b.md\n";
        let course = Course::parse(STORY, text).unwrap();
        let page =
            steps::of_page("```console\n$ jaco ps\n$ jaco node ls\nnode-3 DOWN\n```").unwrap();
        let before = &course.pages[0].directions[0];
        assert_eq!(course.set_up[0].source(), "$ set-up\n");
        assert_eq!(before.kind, Kind::Before);
        assert_eq!(before.steps[0].source(), "$ unplug\n");
        assert!(!before.applies_to(&page[0]) && before.applies_to(&page[1]));
        assert!(course.common[0].applies_to(&page[0]) && !course.common[0].applies_to(&page[1]));
        assert_eq!(course.pages[1].name, "b.md");
    }

    #[test]
    fn a_direction_without_an_effect_is_refused() {
        for text in ["### Omit `ls`", "### Skip ls", "### Skip `ls`\n```sh\nls\n```"] {
            assert!(Course::parse(STORY, text).is_err(), "{text}");
        }
    }
}
