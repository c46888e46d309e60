//! Tests of relative mounts, for new deployments and for deployments with earlier revisions.

use crate::support::{PROJECT, compile_for, load_project};
use jaco_manifest::{ClusterContext, MemFiles, Outcome};
use jaco_model::spec::{Mount, MountKind};
use std::assert_matches;

fn compile(volumes: &str, cluster: ClusterContext<'_>) -> Outcome {
    let mut files = MemFiles::default();
    let compose = format!("services: {{app: {{image: x, volumes: [{volumes}]}}}}");
    for (path, text) in
        [("compose.yaml", &*compose), ("conf/app.conf", "a"), ("app.sqlite", "a"), ("touched", "")]
    {
        files.add(format!("{PROJECT}/{path}"), text);
    }
    compile_for(&load_project(&files).unwrap(), &files, cluster)
}

/// The mounts, files and node of the service, or the first error.
fn summary(outcome: Outcome) -> String {
    let Some(spec) = outcome.spec else {
        return outcome.problems.errors.last().unwrap().code.to_string();
    };
    let service = spec.services.values().next().unwrap();
    let mount = |mount: &Mount| match &mount.kind {
        MountKind::Volume { volume, .. } => format!("volume {volume}"),
        _ => mount.bind_source().unwrap().to_owned(),
    };
    let files = spec.files().map(|file| format!("uploads {}", file.source));
    let nodes =
        service.placement.constraints.iter().map(|constraint| format!("on {}", constraint.value));
    service
        .container
        .mounts
        .iter()
        .map(mount)
        .chain(files)
        .chain(nodes)
        .collect::<Vec<_>>()
        .join(", ")
}

fn on<'a>(node: &str, directory: &'a str) -> ClusterContext<'a> {
    ClusterContext {
        node: Some(node.into()),
        directory: Some(directory),
        ..ClusterContext::default()
    }
}

#[test]
fn data_is_bound_in_place_and_other_files_are_uploaded() {
    for (volumes, expected) in [
        ("./conf/app.conf:/a", "uploads ./conf/app.conf"),
        ("./conf:/a:ro, ../shared:/b:ro", "uploads ./conf, uploads ./../shared"),
        ("./conf:/a", "/srv/p/conf, on a"),
        ("./conf:/a, ./conf/app.conf:/b:ro", "/srv/p/conf, /srv/p/conf/app.conf, on a"),
        (".:/a:ro, ./data:/b", "/srv/p, /srv/p/data, on a"),
        ("./con:/a, ./conf:/b:ro", "/srv/p/con, uploads ./conf, on a"),
        ("./app.sqlite:/a, ./touched:/b", "/srv/p/app.sqlite, /srv/p/touched, on a"),
        (
            "./数据:/a, ./日志:/b, ../example.com:/c",
            "/srv/p/数据, /srv/p/日志, /srv/example.com, on a",
        ),
        ("./nginx.conf:/etc/nginx.conf", "bind_mount_invalid"),
        ("~/music:/a", "/srv/ann/music"),
    ] {
        assert_eq!(summary(compile(volumes, on("a", "/srv/p"))), expected, "{volumes}");
    }
}

#[test]
fn data_never_moves_to_an_empty_place() {
    let first = compile("./data:/a", on("a", "/srv/p")).spec;
    let unimplemented =
        ClusterContext { bound: first.as_ref().unwrap().bound_paths(), ..on("b", "/srv/q") };
    for (volumes, cluster, expected) in [
        ("./data:/a", unimplemented.clone(), "/srv/p/data, on a"),
        (
            "./data:/a",
            ClusterContext { directory: None, node: None, ..unimplemented.clone() },
            "/srv/p/data, on a",
        ),
        ("./data:/a", ClusterContext { rebinds: true, ..unimplemented }, "/srv/q/data, on b"),
        (
            "./data:/a",
            ClusterContext { volumes: ["data".into()].into(), ..on("a", "/srv/p") },
            "volume data",
        ),
        (
            "./conf:/a:ro",
            ClusterContext {
                volumes: ["conf".into()].into(),
                rebinds: true,
                ..ClusterContext::default()
            },
            "uploads ./conf",
        ),
        ("./conf:/a", ClusterContext::default(), "bind_mount_invalid"),
    ] {
        assert_eq!(summary(compile(volumes, cluster.clone())), expected, "{cluster:?}");
    }
}

#[test]
fn the_mounts_of_a_revision_from_level_1_replace_no_container() {
    let volumes = "/srv/media:/m, ./data:/d, ./empty:/e:ro, /anonymous";
    // Such a revision has volumes for its empty project paths, and creates no host path.
    let with_volumes =
        ClusterContext { volumes: ["data".into(), "empty".into()].into(), ..on("a", "/srv/p") };
    let mut old = compile(volumes, with_volumes).spec.unwrap();
    for mount in old.services.values_mut().flat_map(|service| &mut service.container.mounts) {
        if let MountKind::Bind { create_host_path, .. } = &mut mount.kind {
            *create_host_path = false;
        }
    }
    let cluster = ClusterContext {
        current: Some(&old),
        volumes: old.volumes.keys().cloned().collect(),
        ..on("a", "/srv/p")
    };
    let new = compile(volumes, cluster).spec.unwrap();
    assert_eq!(new, old);
}

#[test]
fn a_data_file_has_one_writer_and_is_never_recreated() {
    let service = compile("./app.sqlite:/app.db", on("a", "/srv/p"))
        .spec
        .unwrap()
        .services
        .pop_first()
        .unwrap()
        .1;
    assert_eq!(service.update.order, jaco_model::spec::UpdateOrder::StopFirst);
    assert_matches!(
        service.container.mounts[0].kind,
        MountKind::Bind { create_host_path: false, .. }
    );
}
