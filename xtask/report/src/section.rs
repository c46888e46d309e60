//! Renders one section of `docs/benchmarks.md` and replaces it in the file.

use std::collections::BTreeMap;
use std::{fs, io};

use anyhow::{Context, Result};

use crate::{Figure, machine};

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/benchmarks.md");

const INTRODUCTION: &str = "# Benchmarks

This page is generated. Run a section's command with `--write` to update that section.

The peer is the program or baseline that JACO is compared with, measured in the same run. The ratio
is JACO's value divided by the peer's. The column 0.1.0 shows the ratio of the first release, or its
value if there is no peer; it comes from earlier runs, possibly on other hardware.
";

/// The figures of one benchmark, with the command and method that produced them.
#[derive(Debug)]
pub struct Section {
    title: String,
    command: String,
    method: String,
    rows: Vec<(Figure, Option<&'static str>)>,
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

    /// Adds a figure, with its result in release 0.1.0 if that is known.
    pub fn add(&mut self, figure: &Figure, first_release: Option<&'static str>) {
        self.rows.push((figure.clone(), first_release));
    }

    /// Replaces the section with the same title, or adds this one. Other sections are kept.
    pub fn write(&self) -> Result<()> {
        let page = match fs::read_to_string(PATH) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            result => result.context("cannot read docs/benchmarks.md")?,
        };
        let page = replace_section(&page, &self.title, &self.render(&machine::describe()?));
        fs::write(PATH, page).context("cannot write docs/benchmarks.md")
    }

    fn render(&self, machine: &str) -> String {
        let has_history = self.rows.iter().any(|(_, first_release)| first_release.is_some());
        let row = |cells: [&str; 7], first_release: &str| {
            let cells = cells.into_iter().chain(has_history.then_some(first_release));
            let cells: Vec<_> = cells.map(|cell| cell.replace('|', "\\|")).collect();
            format!("| {} |\n", cells.join(" | "))
        };
        let mut text = format!("`{}`\n\n{}\n\n{machine}\n\n", self.command, self.method);
        text += &row(Figure::COLUMNS, "0.1.0");
        text += &row(["---"; 7], "---");
        for (figure, first_release) in &self.rows {
            text +=
                &row(figure.cells().each_ref().map(String::as_str), first_release.unwrap_or(""));
        }
        text
    }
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
    let mut page = INTRODUCTION.to_owned();
    page.extend(sections.iter().map(|(title, body)| format!("\n## {title}\n\n{}\n", body.trim())));
    page
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Goal;

    #[test]
    fn only_the_measured_section_is_replaced() {
        let page = replace_section("", "raft: join", "kept\n\n| a |\n");
        let page = replace_section(&page, "dist", "old");
        let page = replace_section(&page, "dist", "new");
        assert_eq!(
            page,
            format!("{INTRODUCTION}\n## dist\n\nnew\n\n## raft: join\n\nkept\n\n| a |\n")
        );
    }

    #[test]
    fn a_section_has_its_command_without_paths_and_a_table() {
        let args =
            "bench --write images --json /a --jaco /b --size 9".split(' ').map(str::to_owned);
        let mut section = Section::new("images", args, "Method.");
        assert!(!section.render("").contains("0.1.0"));
        let figure = Figure::new("send", 3.0, "s", Goal::RatioAtMost(0.5));
        section.add(&Figure { peer: Some(("save | load", 4.0)), ..figure }, Some("0.9"));
        let expected = "`cargo xtask bench images --jaco BIN --size 9`\n\nMethod.\n\nMachine.\n\n\
            | figure | JACO | peer | peer value | ratio | goal | met | 0.1.0 |\n\
            | --- | --- | --- | --- | --- | --- | --- | --- |\n\
            | send | 3 s | save \\| load | 4 s | 0.75 | <= 0.5 x peer | no | 0.9 |\n";
        assert_eq!(section.render("Machine."), expected);
    }
}
