//! Renders one section of `docs/internals/measurements.md` and replaces it in the file.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::{DistBuild, Figure, machine, missed_goals, quote, ranges};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const MEASUREMENTS: &str = "docs/internals/measurements.md";
const README: &str = "README.md";

/// The pages that may quote figures.
const QUOTING_PAGES: [&str; 3] =
    ["docs/benchmarks.md", "docs/guide/failover.md", "docs/guide/host-loss.md"];

/// The figures of one benchmark, with the command and method that produced them.
#[derive(Debug)]
pub struct Section {
    title: String,
    command: String,
    method: String,
    rows: Vec<Figure>,
}

impl Section {
    /// Creates an empty section. `args` are the arguments of `cargo xtask`.
    pub fn new(title: &str, args: impl Iterator<Item = String>, method: &str) -> Section {
        Section {
            title: title.to_owned(),
            command: command(args),
            method: method.to_owned(),
            rows: Vec::new(),
        }
    }

    pub fn add(&mut self, figure: &Figure) {
        self.rows.push(figure.clone());
    }

    /// Replaces the section with the same title, or adds this one, and updates the quotes of its
    /// figures. Other sections are kept.
    pub fn write(&self, build: &DistBuild) -> Result<()> {
        let body = self.render(&format!("{} {build}", machine::describe()?));
        let measurements = replace_section(&read_page(MEASUREMENTS)?, &self.title, &body);
        write_page(MEASUREMENTS, &measurements)?;
        for path in QUOTING_PAGES {
            write_page(path, &quote::refresh(&read_page(path)?, &measurements))?;
        }
        write_page(README, &ranges::refresh(&read_page(README)?, &measurements))
    }

    fn render(&self, stamp: &str) -> String {
        let row = |cells: [&str; 5]| {
            format!("| {} |\n", cells.map(|cell| cell.replace('|', "\\|")).join(" | "))
        };
        let mut text = format!("`{}`\n\n{}\n\n{stamp}\n\n", self.command, self.method);
        text += &row(Figure::COLUMNS);
        text += &row(["---"; 5]);
        for figure in &self.rows {
            text += &row(figure.cells().each_ref().map(String::as_str));
        }
        format!("{text}\n{}\n", missed_goals(&self.rows))
    }
}

fn read_page(path: &str) -> Result<String> {
    fs::read_to_string(Path::new(REPOSITORY).join(path))
        .with_context(|| format!("cannot read {path}"))
}

fn write_page(path: &str, text: &str) -> Result<()> {
    fs::write(Path::new(REPOSITORY).join(path), text)
        .with_context(|| format!("cannot write {path}"))
}

/// Formats the command line without output options and local paths.
fn command(mut args: impl Iterator<Item = String>) -> String {
    let mut command = "cargo xtask".to_owned();
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--write" => {}
            "--json" => drop(args.next()),
            "--jaco" => {
                args.next();
                command += " --jaco BIN";
            }
            _ => command += &format!(" {arg}"),
        }
    }
    command
}

/// Sections are sorted by title, so that the page does not depend on the order of the runs.
fn replace_section(page: &str, title: &str, body: &str) -> String {
    let mut sections: BTreeMap<&str, &str> =
        page.split("\n## ").skip(1).filter_map(|section| section.split_once('\n')).collect();
    sections.insert(title, body);
    let introduction = page.split_once("\n## ").map_or(page, |(introduction, _)| introduction);
    let mut page = introduction.to_owned();
    page.extend(sections.iter().map(|(title, body)| format!("\n## {title}\n\n{}\n", body.trim())));
    page
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Goal;

    #[test]
    fn only_the_measured_section_is_replaced() {
        let page = replace_section("# Title\n", "raft: loss", "kept\n\n| a |\n");
        let page = replace_section(&page, "dist", "old");
        let page = replace_section(&page, "dist", "new");
        assert_eq!(page, "# Title\n\n## dist\n\nnew\n\n## raft: loss\n\nkept\n\n| a |\n");
    }

    #[test]
    fn each_quote_has_the_measured_value() {
        let measurements = read_page(MEASUREMENTS).unwrap();
        for path in QUOTING_PAGES {
            let page = read_page(path).unwrap();
            let refreshed = quote::refresh(&page, &measurements);
            for (line, expected) in page.lines().zip(refreshed.lines()) {
                assert_eq!(line, expected, "{path}");
                assert!(!line.contains(&format!("[{}]", quote::MISSING)), "{path}: {line}");
            }
        }
    }

    #[test]
    fn all_sections_are_from_one_commit_and_one_machine() {
        let measurements = read_page(MEASUREMENTS).unwrap();
        let mut stamps = Vec::new();
        for section in measurements.split("\n## ").skip(1) {
            let line = section.lines().find(|line| line.starts_with("Measured on ")).unwrap();
            let (_date, stamp) = line.split_once(": ").unwrap();
            stamps.push(stamp);
        }
        stamps.dedup();
        assert_eq!(stamps.len(), 1, "measure all sections with one build: {stamps:#?}");
    }

    #[test]
    fn the_readme_has_the_measured_ranges() {
        let readme = read_page(README).unwrap();
        assert_eq!(readme, ranges::refresh(&readme, &read_page(MEASUREMENTS).unwrap()));
        assert!(!readme.contains(quote::MISSING));
        for (label, _) in ranges::ROWS {
            assert!(readme.contains(&format!("| {label} ")), "the row {label:?} is gone");
        }
    }

    #[test]
    fn a_section_has_its_command_without_paths_a_table_and_its_missed_goals() {
        let args =
            "bench --write images --json /a --jaco /b --size 9".split(' ').map(str::to_owned);
        let mut section = Section::new("images", args, "Method.");
        let figure = Figure::new("send", 3.0, "s", Goal::RatioAtMost(0.5));
        section.add(&Figure { peer: Some(("save | load", 4.0)), ..figure });
        let expected = "`cargo xtask bench images --jaco BIN --size 9`\n\nMethod.\n\nMachine.\n\n\
            | figure | JACO | peer | peer value | ratio |\n\
            | --- | --- | --- | --- | --- |\n\
            | send | 3 s | save \\| load | 4 s | 0.75 |\n\n\
            Missed goals: 1 of 1 measured.\n\n\
            - send: 3 s, a ratio of 0.75 to save | load; the goal is at most 0.5\n";
        assert_eq!(section.render("Machine."), expected);
    }
}
