//! Golden tests of the explanations for a small cluster.
//!
//! Each `testdata/*.txt` holds blocks of commands, `----`, and the output; `UPDATE_GOLDEN=1`
//! rewrites the outputs. Each file starts with the healthy cluster of `world.rs`.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod backups;
mod broken_paths;
mod crashes;
mod entry;
mod failing_routes;
mod fake_facts;
mod follows;
mod ingress;
mod jobs;
mod planned_stops;
mod ports;
mod problems;
mod standbys;
mod world;

use jaco_fixtures::golden;
use jaco_views::{WhyQuestion, WhyView};
use jaco_why::Diagnosis;
use std::fmt::Write;
use std::sync::Arc;
use world::World;

#[test]
fn chains_are_as_written() {
    golden::check_scripts("tests/testdata", run_script);
}

#[test]
fn a_route_warns_of_a_service_that_is_down_in_its_deployment() {
    let mut world = World::new();
    world.run("route shop.test shop/web off");
    world.run("report beta-db-0 failed container_exited");
    assert!(!why(&world, "shop.test").contains("service_down"));
    world.run("report shop-db-0 failed container_exited");
    let text = why(&world, "shop.test");
    assert!(
        text.contains("served by shop/web port 8080, which may fail without shop/db"),
        "{text}"
    );
    assert!(text.contains("! deployment [state] service_down: no replica of shop/db"), "{text}");
}

/// Runs the blocks of a file and returns it with their outputs.
fn run_script(text: &str) -> String {
    let mut world = World::new();
    let mut open = Vec::new();
    let mut result = String::new();
    for block in text.split("\n\n").map(str::trim).filter(|block| !block.is_empty()) {
        let commands = block.split("\n----").next().unwrap_or_default();
        let mut output = String::new();
        for line in commands.lines().filter(|line| !line.starts_with('#')) {
            match line.strip_prefix("why ") {
                Some(question) => output += &why(&world, question),
                None if line == "problems" => output += &world.problems(&mut open),
                None => world.run(line),
            }
        }
        let separator = if result.is_empty() { "" } else { "\n" };
        if output.is_empty() {
            writeln!(result, "{separator}{commands}").unwrap()
        } else {
            writeln!(result, "{separator}{commands}\n----\n{}", output.trim_end()).unwrap()
        }
    }
    result
}

fn why(world: &World, line: &str) -> String {
    let words: Vec<&str> = line.split_whitespace().collect();
    let some = |text: &str| Some(text.to_owned());
    let mut question = WhyQuestion::default();
    match words.as_slice() {
        ["name", name, from] => (question.name, question.from) = (some(name), some(from)),
        ["path", from, to] => (question.from, question.to) = (some(from), some(to)),
        ["route", route] => question.route = some(route),
        ["cert", domain] => question.cert = some(domain),
        ["node", node] => question.node = some(node),
        [subject] => question.subject = some(subject),
        _ => panic!("invalid question: {line}"),
    }
    let case = match Diagnosis::new(Arc::new(world.state.clone()), &question) {
        Ok(case) => case,
        Err(fault) => {
            let near = fault.detail("suggestion").map(|near| format!(" ({near}?)"));
            return format!("{fault}{}\n", near.unwrap_or_default());
        }
    };
    let mut observed = fake_facts::observations(world, &case.requests());
    observed.listeners = ports::answers(world, &case.ports().listeners());
    render(&case.explain(&observed))
}

fn render(view: &WhyView) -> String {
    let mut text = format!("{} {}: {}\n", view.kind, view.subject, view.summary);
    for step in &view.chain {
        let mark = match (step.ok, step.warning) {
            (true, false) => "+",
            (true, true) => "!",
            (false, _) => "-",
        };
        let code = step.code.as_ref().map(|code| format!("{code}: ")).unwrap_or_default();
        let (name, detail, source) = (&step.step, &step.detail, &step.source);
        writeln!(text, "{mark} {name} [{source}] {code}{detail}").unwrap();
    }
    let first = view.chain.iter().find(|step| !step.ok);
    assert_eq!(view.ok, first.is_none(), "{view:#?}");
    let needs_fix = !view.ok || view.summary.contains("was rolled back");
    assert_eq!(view.hint.is_some(), needs_fix, "every broken link has a fix: {view:#?}");
    if let Some(hint) = &view.hint {
        writeln!(text, "fix: {hint}").unwrap();
    }
    text
}
