//! The order, bases and secrets of the builds of a project.

use crate::support::{Case, load_project};
use jaco_manifest::{BuildStep, Input, compile, plan_builds};

#[test]
fn builds_are_planned_after_their_bases() {
    for case in Case::all("builds") {
        let files = case.files();
        let mut loaded = load_project(&files).unwrap();
        loaded.keep_disabled();
        let input = Input::new(&loaded.compose, loaded.problems.files.clone());
        let outcome = compile(&Input { name: Some("shop"), ..input });
        assert_eq!(outcome.problems.errors, [], "{}", case.name());
        let plan = match plan_builds(&loaded, &outcome.spec.unwrap(), &outcome.builds, &files) {
            Ok(steps) => steps.iter().map(describe).collect(),
            Err(fault) => format!("{}\n", fault.message),
        };
        case.check(&plan).unwrap();
    }
}

fn describe(step: &BuildStep) -> String {
    let bases = step.bases.iter().map(|(name, image)| format!(" {name}<-{image}"));
    let secrets = step.secrets.iter().map(|(id, source)| format!(" {id}<-{source:?}"));
    let flags = step.build.flags.iter().map(|flag| format!(" {flag}"));
    format!("{}:{}\n", step.image, String::from_iter(bases.chain(secrets).chain(flags)))
}
