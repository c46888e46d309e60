//! Runs the parts of a suite and reports their figures.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use xtask_report::{DistBuild, Figure, Section, missed_goals};

/// A part's name for `--part`, its identifier, and its method for docs/internals/measurements.md.
pub(crate) type PartSpec<P> = (&'static str, P, &'static str);

/// Parses the value of `--part`.
pub(crate) fn parse_part<P: Copy>(parts: &[PartSpec<P>], text: &str) -> Result<P, String> {
    let found = parts.iter().find(|(name, ..)| *name == text);
    found.map(|(_, part, _)| *part).ok_or_else(|| format!("unknown part {text}; see --help"))
}

/// Sends figures to standard output, and optionally to a JSON file and the page of measurements.
///
/// It prints the summary when it is dropped, so a suite that fails lists its missed goals too.
pub(crate) struct Reporter {
    /// The beginning of each section's title.
    pub(crate) suite: &'static str,
    json: Option<File>,
    /// The measured build, if `--write` was given.
    recorded: Option<DistBuild>,
    /// The figures of all parts so far.
    figures: Vec<Figure>,
    /// The index of the current part's first figure.
    part_start: usize,
    /// The destination of the summary.
    terminal: Box<dyn Write + Send>,
}

impl Reporter {
    pub(crate) fn new(
        suite: &'static str,
        json: Option<PathBuf>,
        recorded: Option<DistBuild>,
    ) -> Result<Reporter> {
        let create = |path: PathBuf| {
            File::create(&path).with_context(|| format!("cannot write {}", path.display()))
        };
        Ok(Reporter {
            suite,
            json: json.map(create).transpose()?,
            recorded,
            figures: Vec::new(),
            part_start: 0,
            terminal: Box::new(io::stderr()),
        })
    }

    pub(crate) fn record(&mut self, figure: &Figure) -> Result<()> {
        let line = figure.to_json();
        println!("{line}");
        if let Some(file) = &mut self.json {
            writeln!(file, "{line}")?;
        }
        self.figures.push(figure.clone());
        Ok(())
    }

    /// Returns the value of a figure that this run has recorded.
    pub(crate) fn value_of(&self, name: &str) -> Option<f64> {
        self.figures.iter().find(|figure| figure.name == name).map(|figure| figure.value)
    }

    /// Writes the current figures to docs/internals/measurements.md if `--write` was given.
    pub(crate) fn finish_section(&self, part: Option<&str>, method: &str) -> Result<()> {
        self.write_section(part, args_for_part(std::env::args().skip(1), part), method)
    }

    /// Like [`Reporter::finish_section`], for a run whose switches make it a `variant` of the suite.
    pub(crate) fn finish_variant(&self, variant: &str, method: &str) -> Result<()> {
        let variant = Some(variant).filter(|name| !name.is_empty());
        self.write_section(variant, args_for_part(std::env::args().skip(1), None), method)
    }

    fn write_section(&self, part: Option<&str>, args: Vec<String>, method: &str) -> Result<()> {
        let Some(build) = &self.recorded else { return Ok(()) };
        let figures = &self.figures[self.part_start..];
        if figures.is_empty() {
            return Ok(());
        }
        let title = part.map_or(self.suite.to_owned(), |part| format!("{}: {part}", self.suite));
        let mut section = Section::new(&title, args.into_iter(), method);
        for figure in figures {
            section.add(figure);
        }
        section.write(build)
    }

    /// Measures the selected parts, or all if none is selected.
    ///
    /// A failed part keeps its old section and does not stop the others. The error names it.
    pub(crate) fn measure<P: Copy + PartialEq>(
        mut self,
        parts: &[PartSpec<P>],
        selected: &[P],
        mut run: impl FnMut(P, &mut Reporter) -> Result<()>,
    ) -> Result<()> {
        let mut failed = Vec::new();
        for &(name, part, method) in parts {
            if !selected.is_empty() && !selected.contains(&part) {
                continue;
            }
            let result =
                run(part, &mut self).and_then(|()| self.finish_section(Some(name), method));
            if let Err(error) = result {
                eprintln!("{name}: {error:#}");
                failed.push(name);
            }
            self.part_start = self.figures.len();
        }
        ensure!(failed.is_empty(), "failed parts: {}", failed.join(", "));
        Ok(())
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        let rows = String::from_iter(self.figures.iter().map(|figure| figure.summary() + "\n"));
        // `drop` cannot report an error.
        let _ = writeln!(self.terminal, "{rows}\n{}", missed_goals(&self.figures));
    }
}

/// Returns the `cargo xtask` arguments that repeat only `part` of this run.
fn args_for_part(mut args: impl Iterator<Item = String>, part: Option<&str>) -> Vec<String> {
    let mut kept = vec!["bench".to_owned()];
    while let Some(arg) = args.next() {
        if arg == "--part" {
            args.next();
        } else {
            kept.push(arg);
        }
    }
    kept.extend(part.into_iter().flat_map(|part| ["--part", part]).map(str::to_owned));
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Goal;

    #[test]
    fn a_run_ends_with_the_misses_of_all_parts_even_if_one_fails() {
        let (output, terminal) = io::pipe().unwrap();
        let mut reporter = Reporter::new("suite", None, None).unwrap();
        reporter.terminal = Box::new(terminal);
        let parts = ["first", "broken", "last"].map(|name| (name, name, ""));
        let outcome = reporter.measure(&parts, &[], |part, reporter| {
            reporter.record(&Figure::new(part, 2.0, "s", Goal::AtMost(1.0)))?;
            ensure!(part != "broken", "the lab is gone");
            Ok(())
        });
        assert_eq!(outcome.unwrap_err().to_string(), "failed parts: broken");
        let output = io::read_to_string(output).unwrap();
        let expected = "Missed goals: 3 of 3 measured.\n\n\
            - first: 2 s; the goal is at most 1 s\n\
            - broken: 2 s; the goal is at most 1 s\n\
            - last: 2 s; the goal is at most 1 s\n";
        assert!(output.ends_with(expected), "{output}");
    }

    #[test]
    fn the_command_of_a_section_selects_only_its_part() {
        let args = "raft --part rest --losses 5 --part hosts".split(' ').map(str::to_owned);
        assert_eq!(
            args_for_part(args, Some("hosts")).join(" "),
            "bench raft --losses 5 --part hosts"
        );
    }
}
