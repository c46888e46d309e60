//! Generates compose files whose services have every kind of data, and compiles them.

use jaco_manifest::{ClusterContext, Input, LoadOptions, MemFiles, Outcome, PathKind};
use proptest::prelude::*;
use proptest::sample::select;

const PROJECT: &str = "/srv/project";
const SERVICES: [&str; 4] = ["app", "db", "log", "web"];

const VOLUMES: &str = "volumes:
  plain: {}
  other: {}
  named: {name: common}
  foreign: {external: true}
  each: {x-jaco: {per_replica: true}}
  one: {x-jaco: {shared: true}}
  bound: {driver_opts: {type: none, o: bind, device: /data/db/bound}}
  system: {driver_opts: {type: none, o: bind, device: /run/app}}
  memory: {driver_opts: {type: tmpfs, device: tmpfs}}
  nfs: {driver_opts: {type: nfs, device: ':/export'}}
";

/// The sources of mounts. The empty one is an anonymous volume.
const SOURCES: [&str; 24] = [
    "plain",
    "other",
    "named",
    "foreign",
    "each",
    "one",
    "bound",
    "system",
    "memory",
    "nfs",
    "",
    "/",
    "/data",
    "/data/db",
    "/data/db/wal",
    "/srv",
    "/srv/files",
    "/srv/files/{{.Task.Slot}}",
    "/srv/files/{{.Service.Name}}",
    "/var/lib",
    "/var/lib/app",
    "/run/docker.sock",
    "./uploads",
    "./users.txt",
];

/// One service of a generated file.
#[derive(Clone, Debug)]
pub(crate) struct Service {
    /// Each source, and whether it is mounted read-only.
    pub(crate) mounts: Vec<(&'static str, bool)>,
    pub(crate) deploy: &'static str,
    /// The content of `x-jaco`.
    pub(crate) keys: &'static str,
}

pub(crate) fn any_services() -> impl Strategy<Value = Vec<Service>> {
    let mount = (select(&SOURCES[..]), prop::bool::weighted(0.2));
    let deploy = prop_oneof![
        8 => Just("replicas: 1"),
        1 => Just("replicas: 2"),
        1 => Just("mode: global"),
    ];
    let keys = prop_oneof![
        6 => Just(""),
        3 => Just("backup: {to: offsite}"),
        3 => Just("backup: {to: offsite, dump: {command: dump}}"),
        1 => Just("capture: stop"),
        1 => Just("capture: {tar: archive, into: /mount0}"),
        1 => Just("on_node_loss: {action: reschedule, grace: 1m}"),
    ];
    let service = (prop::collection::vec(mount, 1..4), deploy, keys);
    let service = service.prop_map(|(mounts, deploy, keys)| Service { mounts, deploy, keys });
    prop::collection::vec(service, 2..=SERVICES.len())
}

/// Returns the compose file of the deployment `shop`.
pub(crate) fn compose(services: &[Service]) -> String {
    let mut text = "name: shop\nservices:\n".to_owned();
    for (name, Service { mounts, deploy, keys }) in SERVICES.iter().zip(services) {
        let mounts = Vec::from_iter(mounts.iter().enumerate().map(mount)).join(", ");
        text += &format!(
            "  {name}: {{image: x, volumes: [{mounts}], deploy: {{{deploy}}}, x-jaco: {{{keys}}}}}\n"
        );
    }
    text + VOLUMES
}

fn mount((position, &(source, is_read_only)): (usize, &(&str, bool))) -> String {
    let extension = if source.ends_with(".txt") { ".txt" } else { "" };
    let target = format!("/mount{position}{extension}");
    if source.is_empty() {
        return target;
    }
    let mode = if is_read_only { "ro" } else { "rw" };
    format!("'{source}:{target}:{mode}'")
}

/// Compiles a compose file whose project is on the node `a`.
pub(crate) fn compile(compose: &str) -> Outcome {
    let mut files = MemFiles::default();
    files.add(format!("{PROJECT}/compose.yaml"), compose);
    let options =
        LoadOptions { path: PROJECT.into(), current_dir: PROJECT.into(), ..LoadOptions::default() };
    let loaded = jaco_manifest::load(&options, &files).expect("the file is well-formed");
    let path_kind = |path: &str| {
        if path.ends_with(".txt") { PathKind::File(1) } else { PathKind::NonEmptyDir }
    };
    let mut input = Input::new(&loaded.compose, loaded.problems.files.clone());
    input.name = Some("shop");
    input.path_kind = Some(&path_kind);
    input.cluster = ClusterContext {
        directory: Some(PROJECT),
        node: Some("a".into()),
        ..ClusterContext::default()
    };
    jaco_manifest::compile(&input)
}
