//! Checks without a lab that a test runs each command of the guide.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::directions::{Course, Direction, FIRST_YEAR, STORY};
use super::markdown::{self, Item};
use super::steps::{self, Action, Step};
use super::{PAGES, read_course, read_page};

/// The tests of the pages that are no part of the course. They name each block that they run.
const OTHER_TESTS: [&str; 2] =
    [include_str!("../switching/compose.rs"), include_str!("../switching/swarm.rs")];

#[test]
fn a_test_runs_each_block_of_commands() -> Result<()> {
    let mut pages = read_course(STORY)?.pages;
    pages.extend(read_course(FIRST_YEAR)?.pages);
    for entry in fs::read_dir(PAGES)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let is_in_course = pages.iter().any(|page| page.name == name);
        if is_in_course || !name.ends_with(".md") {
            continue;
        }
        for block in blocks_of_commands(&read_page(&name)?).with_context(|| name.clone())? {
            let named = format!("\"guide/{name}#{block}\"");
            let is_run = OTHER_TESTS.iter().any(|source| source.contains(&named));
            ensure!(is_run, "no test runs {named}; add the page to {STORY}");
        }
    }
    Ok(())
}

#[test]
fn each_direction_finds_its_steps() -> Result<()> {
    check_directions(&read_course(STORY)?)?;
    check_directions(&read_course(FIRST_YEAR)?)
}

fn check_directions(course: &Course) -> Result<()> {
    let mut all_steps = Vec::new();
    for page in &course.pages {
        let steps = steps::of_page(&read_page(&page.name)?).with_context(|| page.name.clone())?;
        for (place, count) in occurrences(course.file, &page.directions, &steps) {
            ensure!(count == 1, "{place} is in {count} steps of {}", page.name);
        }
        all_steps.extend(steps);
    }
    for (place, count) in occurrences(course.file, &course.common, &all_steps) {
        ensure!(count > 0, "{place} is in no step");
    }
    Ok(())
}

/// Returns the names by which a `Runbook` finds the blocks, such as `Move` and `Move#2`.
fn blocks_of_commands(page: &str) -> Result<Vec<String>> {
    let mut names = Vec::new();
    let mut section = "";
    let mut number = 0;
    for item in markdown::items(page)? {
        match item {
            Item::Heading { level: 2, text, .. } => {
                section = text;
                number = 0;
            }
            Item::Block(block) if steps::of_block(&block)?.iter().any(is_command) => {
                ensure!(block.language == "sh", "line {}: no test runs this block", block.line);
                number += 1;
                let suffix = if number == 1 { String::new() } else { format!("#{number}") };
                names.push(format!("{section}{suffix}"));
            }
            Item::Heading { .. } | Item::Block(_) => {}
        }
    }
    Ok(names)
}

fn is_command(step: &Step) -> bool {
    matches!(step.action, Action::Run { .. })
}

/// Returns each quotation with its place, and the number of steps that contain it.
fn occurrences(file: &str, directions: &[Direction], steps: &[Step]) -> Vec<(String, usize)> {
    let mut counts = Vec::new();
    for direction in directions {
        for quotation in &direction.quotations {
            let count = steps.iter().filter(|step| step.source().contains(quotation)).count();
            counts.push((format!("{file}:{}: `{quotation}`", direction.line), count));
        }
    }
    counts
}
