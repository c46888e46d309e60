//! Tests of paths that several services mount, under the same or different names.

use crate::support::{compile_text, on_first, two_nodes};
use jaco_manifest::{ClusterContext, Outcome};
use jaco_model::spec::{Mount, MountKind, ServiceSpec};

/// Compiles the services `one` and `two` with these mounts.
fn compile([one, two]: [&str; 2], cluster: ClusterContext<'_>) -> Outcome {
    let service = |mounts| {
        format!("{{image: x, labels: {{jaco.io/allow-privileged: 'true'}}, volumes: [{mounts}]}}")
    };
    let device = "{driver_opts: {type: none, o: bind, device: /project/app/up}}";
    let (one, two) = (service(one), service(two));
    compile_text(
        &format!("{{services: {{one: {one}, two: {two}}}, volumes: {{dev: {device}}}}}"),
        cluster,
    )
}

/// The mounts and node of each service, or the first error.
fn summary(outcome: &Outcome) -> String {
    let Some(spec) = &outcome.spec else { return outcome.problems.errors[0].message.clone() };
    let mount = |mount: &Mount| match &mount.kind {
        MountKind::Volume { volume, .. } => format!("volume {volume}"),
        _ => mount.bind_source().unwrap_or_default().replace("/project/app", "$PWD"),
    };
    let service = |service: &ServiceSpec| {
        let files = service.container.files.iter().map(|file| format!("copy of {}", file.source));
        let nodes = service
            .placement
            .constraints
            .iter()
            .map(|constraint| format!("on {}", constraint.value));
        service
            .container
            .mounts
            .iter()
            .map(mount)
            .chain(files)
            .chain(nodes)
            .collect::<Vec<_>>()
            .join(" ")
    };
    spec.services.values().map(service).collect::<Vec<_>>().join("; ")
}

#[test]
fn a_path_is_one_under_all_its_names() {
    let nodes = two_nodes();
    for (mounts, expected) in [
        (["./users.txt:/u", "./users.txt:/u:ro"], "$PWD/users.txt on a; $PWD/users.txt on a"),
        (["./up/old:/u", "./up:/u:ro"], "$PWD/up/old on a; $PWD/up on a"),
        (["/project/app/up:/u", "./up:/u:ro"], "$PWD/up on a; $PWD/up on a"),
        (["./up:/u", "/project/app/up/:/u:ro"], "$PWD/up on a; $PWD/up on a"),
        (["/project/app/up/in:/u", "./up:/u:ro"], "$PWD/up/in on a; $PWD/up on a"),
        (["/project:/u", "./up:/u:ro"], "/project on a; $PWD/up on a"),
        (["./link:/u", "./up:/u:ro"], "$PWD/link on a; $PWD/up on a"),
        (["dev:/u", "./up/old:/u:ro"], "volume dev on a; $PWD/up/old on a"),
        // Nothing else writes these, so their services can run anywhere.
        (["./users.txt:/u", "/:/host"], "copy of ./users.txt; /"),
        (["./users.txt:/u:ro", "./users.txt:/u:ro"], "copy of ./users.txt; copy of ./users.txt"),
        (["/project/app/up:/u:ro", "./up:/u:ro"], "$PWD/up; copy of ./up"),
        (["/project/app/upper:/u", "./up:/u:ro"], "$PWD/upper; copy of ./up"),
    ] {
        assert_eq!(summary(&compile(mounts, on_first(&nodes))), expected, "{mounts:?}");
    }
}

#[test]
fn away_from_a_node_a_shared_path_is_kept_on_one_node_or_rejected() {
    let nodes = two_nodes();
    let away = ClusterContext { directory: None, node: None, ..on_first(&nodes) };
    for (mounts, expected) in [
        (
            ["./users.txt:/u", "./users.txt:/u:ro"],
            "copy of ./users.txt on a; copy of ./users.txt on a",
        ),
        (["./touched:/u", ""], "copy of ./touched on a; "),
        (["/project/app/new:/u", "./new:/u:ro"], "volume new; volume new"),
        (["./link-2:/u", "./up-2:/u:ro"], "volume link-2; volume link-2"),
        (["/project/app/up:/u", "./up:/u:ro"], "./up is writable but is not on a cluster node"),
        (["dev:/u", "./up:/u:ro"], "./up overlaps a path that one writes"),
    ] {
        let found = summary(&compile(mounts, away.clone()));
        assert!(found.starts_with(expected), "{mounts:?}: {found}");
    }
}

#[test]
fn away_from_a_node_nested_empty_directories_become_two_volumes_with_a_warning() {
    let nodes = two_nodes();
    let away = ClusterContext { directory: None, node: None, ..on_first(&nodes) };
    let outcome = compile(["./new:/u", "./new/in:/u"], away);
    assert_eq!(summary(&outcome), "volume new; volume new-in");
    let mut warnings = outcome.problems.warnings.iter();
    assert!(warnings.any(|warning| warning.message.starts_with("./new overlaps a path of two")));
}

#[test]
fn sharing_a_path_needs_no_label_that_mounting_it_alone_does_not() {
    let nodes = two_nodes();
    // The directory is not one of the paths that any service may bind.
    let gated = ClusterContext { directory: Some("/home/ann"), ..on_first(&nodes) };
    for (one, two, expected) in [
        (
            "./users.txt:/u",
            "./users.txt:/u:ro",
            "copy of ./users.txt on a; copy of ./users.txt on a",
        ),
        ("./up:/u", "./up:/u:ro", "needs the label"),
    ] {
        let service = |mount| format!("{{image: x, volumes: ['{mount}']}}");
        let compose = format!("{{services: {{one: {}, two: {}}}}}", service(one), service(two));
        let found = summary(&compile_text(&compose, gated.clone()));
        assert!(found.starts_with(expected), "{one}, {two}: {found}");
    }
    let labelled = compile(["./users.txt:/u", "./users.txt:/u:ro"], gated);
    assert_eq!(summary(&labelled), "/home/ann/users.txt on a; /home/ann/users.txt on a");
}

#[test]
fn another_checkout_reaches_the_kept_directory_under_both_names() {
    let nodes = two_nodes();
    let kept = ClusterContext { directory: Some("/project/first"), ..on_first(&nodes) };
    let first = compile(["./up:/u", ""], kept).spec.unwrap();
    let later =
        ClusterContext { bound: first.bound_paths(), current: Some(&first), ..on_first(&nodes) };
    let found = summary(&compile(["./up:/u", "/project/app/up:/u:ro"], later));
    assert_eq!(found, "/project/first/up on a; /project/first/up on a");
}

#[test]
fn a_directory_that_another_deployment_writes_is_not_copied() {
    let nodes = two_nodes();
    for (path, expected) in [("/project/app/up", "$PWD/up on a; "), ("/project", "copy of ./up; ")]
    {
        let written_by_others = [(path, "blog/web".to_owned())].into();
        let cluster = ClusterContext { written_by_others, ..on_first(&nodes) };
        assert_eq!(summary(&compile(["./up:/u:ro", ""], cluster)), expected);
    }
}

#[test]
fn a_file_that_was_bound_stays_bound_when_it_has_content() {
    let nodes = two_nodes();
    let bound_files = ["/project/app/users.txt".to_owned()].into();
    let cluster = ClusterContext { bound_files, rebinds: true, ..on_first(&nodes) };
    assert_eq!(summary(&compile(["./users.txt:/u", ""], cluster)), "$PWD/users.txt on a; ");
}

#[test]
fn a_deployed_copy_stays_with_a_warning_until_its_mounts_change_or_it_is_rebound() {
    let nodes = two_nodes();
    for mounts in [["./users.txt:/u", "./users.txt:/u:ro"], ["/project/app/up:/u", "./up:/u:ro"]] {
        // Release 0.5.0 compiled each of these services as if it were alone.
        let alone = |mounts| compile(mounts, on_first(&nodes)).spec.unwrap();
        let (only_reader, mut old) = (alone(["", mounts[1]]), alone([mounts[0], ""]));
        old.services.extend(only_reader.services.clone().pop_last());
        let after = |current, rebinds| {
            compile(mounts, ClusterContext { current: Some(current), rebinds, ..on_first(&nodes) })
        };
        let unchanged = after(&old, false);
        assert!(unchanged.problems.warnings[0].message.contains("may lack what one writes"));
        assert_eq!(unchanged.spec.as_ref(), Some(&old));
        for outcome in [after(&old, true), after(&only_reader, false)] {
            assert!(!summary(&outcome).contains("copy"), "{}", summary(&outcome));
        }
    }
}
