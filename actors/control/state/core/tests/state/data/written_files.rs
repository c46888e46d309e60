//! Tests of the commands that would drop what a container has written to an uploaded file.

use crate::fixture::{self, Harness};
use jaco_fixtures::{project_file, written_file};
use jaco_model::command::{ApplyDeployment, Command};
use jaco_model::spec::{BoundPath, FileMount};
use jaco_model::{ErrorCode, Fault};

fn request(files: &[FileMount]) -> ApplyDeployment {
    let mut web = fixture::service("web", 1);
    web.container.files = files.to_vec();
    fixture::apply_request("shop", vec![web])
}

fn apply(harness: &mut Harness, request: ApplyDeployment) -> Result<(), ErrorCode> {
    harness.run(Command::Apply(Box::new(request))).map(drop).map_err(|fault| fault.code)
}

fn roll_back(harness: &mut Harness, cause: Option<Fault>) -> Result<(), ErrorCode> {
    harness.run(fixture::rollback(None, cause)).map(drop).map_err(|fault| fault.code)
}

/// Revision 2 runs, and has written to version `v2` of its file.
fn written() -> Harness {
    let mut harness = Harness::initialised();
    for version in ["v1", "v2"] {
        apply(&mut harness, request(&[project_file("users", version)]))
            .expect("nothing is written");
    }
    let steps = vec![fixture::add("shop", "web", 0), fixture::place("shop-web-0", 1, "n1", 2)];
    let volumes = vec![written_file(&"shop".into(), &project_file("users", "v2"))];
    for command in [
        fixture::schedule(steps),
        Command::Report { node: "n1".into(), instances: Vec::new(), volumes },
    ] {
        harness.run(command).expect("the command is accepted");
    }
    harness
}

#[test]
fn a_revision_is_rejected_if_containers_would_see_other_content() {
    let same = project_file("users", "v2");
    let mut in_place = request(&[]);
    let at = BoundPath::new("alpha".into(), "/src");
    in_place
        .spec
        .services
        .values_mut()
        .for_each(|service| service.placement.bound_paths = [(String::new(), at.clone())].into());
    for (request, expected) in [
        (request(&[project_file("users", "v3")]), Err(ErrorCode::InUse)),
        (
            request(&[FileMount { target: "/users".into(), ..project_file("b", "v2") }]),
            Err(ErrorCode::InUse),
        ),
        (in_place, Err(ErrorCode::InUse)),
        (request(&[FileMount { read_only: true, ..same.clone() }]), Ok(())),
        (request(&[same, project_file("b", "v3")]), Ok(())),
        (request(&[]), Ok(())),
    ] {
        let mut harness = written();
        assert_eq!(apply(&mut harness, request.clone()), expected, "{:?}", request.spec.services);
        assert_eq!(harness.state.written_files().count(), 1);
    }
}

#[test]
fn only_an_automatic_rollback_passes_and_it_keeps_the_file() {
    let mut harness = written();
    assert_eq!(roll_back(&mut harness, None), Err(ErrorCode::InUse));
    assert_eq!(roll_back(&mut harness, Some(Fault::new(ErrorCode::RolloutFailed, ""))), Ok(()));
    assert_eq!(harness.state.written_files().count(), 1);
    assert_eq!(apply(&mut harness, request(&[project_file("users", "v1")])), Ok(()));
}

#[test]
fn discarding_is_undone_if_the_rollout_fails_while_the_writer_runs() {
    let mut harness = written();
    let forced =
        ApplyDeployment { discard_writes: true, ..request(&[project_file("users", "v3")]) };
    assert_eq!(apply(&mut harness, forced), Ok(()));
    assert_eq!(harness.state.written_files().count(), 0);
    assert_eq!(roll_back(&mut harness, Some(Fault::new(ErrorCode::RolloutFailed, ""))), Ok(()));
    assert_eq!(harness.state.written_files().count(), 1);
}

#[test]
fn a_mounted_file_cannot_be_removed() {
    let name = written_file(&"shop".into(), &project_file("users", "v2")).name;
    let fault = written().run(Command::RemoveVolume { name, node: None }).unwrap_err();
    assert_eq!(fault.code, ErrorCode::InUse);
}
