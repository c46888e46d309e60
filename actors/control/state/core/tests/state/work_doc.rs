//! Keeps the tables of the manual and of `testdata/work.md` equal to `jaco_model::work`.

use jaco_model::work::{Disruption, Rule, WorkKind};
use std::fs;

const PAGE: &str = "../../../../docs/reference/stopping.md";

/// The text before this line is written by hand.
const MARKER: &str =
    "<!-- The rest is generated from proto/model/src/work; UPDATE_GOLDEN=1 rewrites it. -->\n";

#[test]
fn the_manual_prints_every_outcome() {
    let page = fs::read_to_string(PAGE).unwrap();
    let (head, _) = page.split_once(MARKER).unwrap();
    jaco_fixtures::golden::check(PAGE, &format!("{head}{MARKER}\n{}", overview()));
}

#[test]
fn the_golden_file_prints_every_rule() {
    let mut expected = "# The rules of work\n".to_owned();
    for alike in Disruption::ALL.chunk_by(|left, right| rules(*left) == rules(*right)) {
        expected += &section(alike);
    }
    jaco_fixtures::golden::check("testdata/work.md", &expected);
}

fn rules(disruption: Disruption) -> Vec<Rule> {
    WorkKind::ALL.iter().map(|kind| kind.rule(disruption)).collect()
}

fn overview() -> String {
    let kinds = Vec::from_iter(WorkKind::ALL.iter().map(|kind| kind.title()));
    let mut table = format!("| | {} |\n|---|{}\n", kinds.join(" | "), "---|".repeat(kinds.len()));
    for disruption in Disruption::ALL {
        let outcomes = Vec::from_iter(rules(*disruption).iter().map(|rule| rule.outcome.title()));
        table += &format!("| {} | {} |\n", disruption.title(), outcomes.join(" | "));
    }
    table
}

/// Returns the table of disruptions that have the same rules. Kinds with one rule share a row.
fn section(alike: &[Disruption]) -> String {
    let title = Vec::from_iter(alike.iter().map(|disruption| disruption.title())).join(" and ");
    let (initial, rest) = title.split_at(1);
    let mut text = format!("\n## {}{rest}\n\n", initial.to_uppercase());
    text += "| work | outcome | what happens | you learn it from |\n|---|---|---|---|\n";
    let mut printed = Vec::new();
    for rule in rules(alike[0]) {
        if printed.contains(&rule) {
            continue;
        }
        let kinds = WorkKind::ALL.iter().filter(|kind| kind.rule(alike[0]) == rule);
        let kinds = Vec::from_iter(kinds.map(|kind| kind.title())).join(", ");
        let Rule { outcome, report, effect } = rule;
        text += &format!("| {kinds} | {} | {effect} | {} |\n", outcome.title(), report.title());
        printed.push(rule);
    }
    text
}
