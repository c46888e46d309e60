//! Golden tests that load and compile the manifests in `testdata/good` and `testdata/broken`.

use crate::support::{Case, compile_loaded, describe, load_project};
use jaco_manifest::{Loaded, Outcome, emit, parse_document};

#[test]
fn broken_manifests_say_exactly_what_is_wrong() {
    let cases = Case::all("broken");
    assert!(cases.len() >= 150, "only {} broken manifests", cases.len());
    let mut failures = Vec::new();
    for case in &cases {
        let actual = broken(case);
        if !actual.starts_with("error[") {
            failures.push(format!("{} has no error:\n{actual}", case.name()));
        }
        failures.extend(case.check(&actual).err());
    }
    assert!(failures.is_empty(), "{} differ:\n{}", failures.len(), failures.join("\n"));
}

fn broken(case: &Case) -> String {
    let files = case.files();
    match load_project(&files) {
        Err(problems) => describe(&problems, &[]),
        Ok(loaded) => {
            let outcome = compile_loaded(&loaded, &files);
            assert_eq!(outcome.spec.is_none(), !outcome.problems.errors.is_empty());
            describe(&outcome.problems, &outcome.unimplemented)
        }
    }
}

#[test]
fn good_manifests_compile_to_their_specs() {
    let cases = Case::all("good");
    assert!(cases.len() >= 20, "only {} good manifests", cases.len());
    let mut failures = Vec::new();
    for case in &cases {
        let outcome = good(case);
        let mut actual = describe(&outcome.problems, &outcome.unimplemented);
        for (service, fields) in &outcome.privileged {
            actual.push_str(&format!("privileged: {service}: {}\n", fields.join(", ")));
        }
        let spec = outcome.spec.unwrap_or_else(|| panic!("{}:\n{actual}", case.name()));
        actual.push_str(&serde_json::to_string_pretty(&spec).unwrap());
        actual.push('\n');
        failures.extend(case.check(&actual).err());
    }
    assert!(failures.is_empty(), "{} differ:\n{}", failures.len(), failures.join("\n"));
}

/// Compiles a case as the client does, and checks that the server derives the same spec from the
/// emitted documents.
fn good(case: &Case) -> Outcome {
    let files = case.files();
    let mut loaded = load_project(&files).unwrap_or_else(|problems| {
        panic!("{}:\n{}", case.name(), describe(&problems, &[]));
    });
    loaded.keep_disabled();
    let outcome = compile_loaded(&loaded, &files);
    let read = |node| parse_document(&emit(node), "sent").unwrap();
    let (compose, overlay) = (read(&loaded.compose), loaded.overlay.as_ref().map(read));
    let server = compile_loaded(
        &Loaded { compose, overlay, disabled_services: Vec::new(), ..loaded },
        &files,
    );
    // `apply` rejects unimplemented features, so the server never receives them.
    if outcome.unimplemented.is_empty() {
        assert_eq!(
            server.spec,
            outcome.spec,
            "{}: the server compiles a different spec",
            case.name()
        );
    }
    outcome
}
