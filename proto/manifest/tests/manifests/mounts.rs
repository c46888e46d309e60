//! Tests of the devices of volumes and the modes of configs, which depend on earlier revisions.

use crate::support::{PROJECT, compile_for, load_project};
use jaco_manifest::{ClusterContext, Input, MemFiles, Outcome, compile, parse_document};
use jaco_model::spec::{DeploymentSpec, FileSource};

fn on<'a>(node: &str, directory: &'a str) -> ClusterContext<'a> {
    let (node, directory) = (Some(node.into()), Some(directory));
    ClusterContext { node, directory, ..ClusterContext::default() }
}

fn with_device(device: &str, cluster: ClusterContext<'_>) -> Outcome {
    let mut files = MemFiles::default();
    let volumes = format!("volumes: {{store: {{driver_opts: {{o: bind, device: '{device}'}}}}}}");
    let compose = "include: [parts/volumes.yaml]\nservices: {app: {image: x, volumes: ['store:/s'], \
                   labels: {jaco.io/allow-privileged: 'true'}}}";
    files.add(format!("{PROJECT}/compose.yaml"), compose);
    files.add(format!("{PROJECT}/parts/volumes.yaml"), volumes);
    files.add_directory(format!("{PROJECT}/store"));
    compile_for(&load_project(&files).unwrap(), &files, cluster)
}

/// Returns the device and the node of the service, or the error.
fn summary(outcome: Outcome) -> String {
    let Some(spec) = outcome.spec else { return outcome.problems.errors[0].message.clone() };
    let nodes = spec.services["app"]
        .placement
        .constraints
        .iter()
        .map(|constraint| constraint.value.as_str());
    format!("{} on {}", spec.volumes["store"].driver_opts["device"], String::from_iter(nodes))
}

#[test]
fn a_relative_device_is_a_directory_of_the_project_on_its_node() {
    let first = with_device("../store", on("a", PROJECT)).spec.unwrap();
    let later =
        |cluster| ClusterContext { current: Some(&first), bound: first.bound_paths(), ..cluster };
    let mut relative = first.clone();
    let options = &mut relative.volumes.get_mut("store").unwrap().driver_opts;
    options.insert("device".into(), "./srv/data".into());
    let running = ClusterContext { current: Some(&relative), ..on("a", PROJECT) };
    for (device, cluster, expected) in [
        ("../store", on("a", PROJECT), "/project/app/store on a"),
        ("../store", later(on("b", "/srv/q")), "/project/app/store on a"),
        ("../store", later(ClusterContext::default()), "/project/app/store on a"),
        ("../store", ClusterContext { rebinds: true, ..later(on("b", "/q")) }, "/q/store on b"),
        ("~/store", on("a", PROJECT), "/srv/ann/store on "),
        ("../srv/data", running, "./srv/data on "),
        ("store", on("a", PROJECT), "the device ./parts/store is missing; create the directory"),
        ("../store", ClusterContext::default(), "the device ./store is not on a cluster node"),
    ] {
        let actual = summary(with_device(device, cluster));
        assert!(actual == expected || actual.starts_with(&format!("{expected};")), "{actual}");
    }
}

/// Compiles a service whose config `start` is an executable file with this content.
fn with_script(content: &str, cluster: ClusterContext<'_>) -> Outcome {
    let text = "{name: shop, configs: {start: {file: a}, plain: {file: b}}, services: {app: {image: x, \
                configs: [plain, start, {source: start, target: /with-mode, mode: 0440}]}}}";
    let compose = parse_document(text, "compose.yaml").unwrap();
    let executable = |name: &str| (name == "config start").then(|| content.into());
    let files = vec!["compose.yaml".to_owned()];
    compile(&Input { executable: Some(&executable), cluster, ..Input::new(&compose, files) })
}

fn modes(spec: &DeploymentSpec) -> Vec<u32> {
    let mode =
        |source: &FileSource| if let FileSource::Object(object) = source { object.mode } else { 0 };
    spec.files().map(|file| mode(&file.source)).collect()
}

#[test]
fn an_executable_file_stays_executable_unless_only_that_would_replace_a_container() {
    let mut deployed = with_script("v1", ClusterContext::default()).spec.unwrap();
    assert_eq!(modes(&deployed), [0o444, 0o555, 0o440]);
    for file in deployed.files_mut() {
        file.content = "v1".into();
        if let FileSource::Object(object) = &mut file.source {
            object.mode &= 0o666;
        }
    }
    for (content, failed_service, mode, warnings) in [
        ("v1", None, 0o444, 1),
        ("v2", None, 0o555, 0),
        ("v1", Some("app"), 0o555, 0),
        ("v1", Some("other"), 0o444, 1),
    ] {
        let current = Some(&deployed);
        let outcome = with_script(
            content,
            ClusterContext { current, failed_service, ..ClusterContext::default() },
        );
        assert_eq!(outcome.problems.warnings.len(), warnings);
        assert_eq!(modes(&outcome.spec.unwrap()), [0o444, mode, 0o440]);
    }
}
