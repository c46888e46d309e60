//! Tests of the times of mounted files, of volumes with a device, and of JACO's own ports.

use crate::feature_level::{at_level, raise_level};
use crate::fixture::{self, Harness};
use jaco_fixtures::project_file;
use jaco_model::command::{Command, VolumeReport};
use jaco_model::spec::{Mount, MountKind, VolumeSpec};
use jaco_model::{Fault, WallMs, level};
use jaco_queries::freed_ports;
use std::sync::Arc;

/// Applies a revision that mounts `content`, and returns the time of its files.
pub(crate) fn apply_file(harness: &mut Harness, replicas: u32, content: &str) -> WallMs {
    let mut web = fixture::service("web", replicas);
    web.container.files.push(project_file("site", content));
    harness.run(fixture::apply_command("shop", vec![web])).expect("the apply is accepted");
    harness.state.file_time(&"shop".into(), &content.into()).expect("it is mounted")
}

#[test]
fn content_keeps_its_time_and_other_content_gets_a_later_second() {
    let mut harness = at_level(level::FLOOR);
    let first = apply_file(&mut harness, 1, "v1");
    // More revisions than are retained.
    (2..20).for_each(|replicas| assert_eq!(apply_file(&mut harness, replicas, "v1"), first));
    let [second, back] = ["v2", "v1"].map(|content| apply_file(&mut harness, 1, content));
    assert!(first.0 / 1_000 < second.0 / 1_000 && second.0 / 1_000 < back.0 / 1_000);

    let revision = harness.state.current(&"shop".into()).unwrap().number.0;
    let steps =
        vec![fixture::add("shop", "web", 0), fixture::place("shop-web-0", 1, "n1", revision)];
    harness.run(fixture::schedule(steps)).unwrap();
    apply_file(&mut harness, 1, "v3");
    assert_eq!(apply_file(&mut harness, 1, "v1"), back, "a node still has these files");
}

fn apply_volume(harness: &mut Harness, device: Option<&str>) -> Result<(), Fault> {
    let mut web = fixture::service("web", 1);
    let kind = MountKind::Volume { volume: "store".into(), no_copy: false, subpath: None };
    web.container.mounts.push(Mount { kind, target: "/store".into(), read_only: false });
    let mut request = fixture::apply_request("shop", vec![web]);
    let driver_opts =
        device.map(|path| ("device".to_owned(), path.to_owned())).into_iter().collect();
    let (name, driver) = ("jaco_shop_store".to_owned(), "local".to_owned());
    let volume = VolumeSpec { name, driver, driver_opts, ..VolumeSpec::default() };
    request.spec.volumes.insert("store".into(), volume);
    harness.run(Command::Apply(Box::new(request))).map(drop)
}

#[test]
fn a_device_can_be_corrected_once_its_services_are_stopped() {
    let mut harness = at_level(5);
    apply_volume(&mut harness, Some("./store")).unwrap();
    let steps = vec![fixture::add("shop", "web", 0), fixture::place("shop-web-0", 1, "n1", 1)];
    let volumes = vec![VolumeReport {
        name: "jaco_shop_store".into(),
        deployment: "shop".into(),
        key: "store".into(),
        driver: "local".into(),
        present: true,
    }];
    harness.run(fixture::schedule(steps)).unwrap();
    harness.run(Command::Report { node: "n1".into(), instances: Vec::new(), volumes }).unwrap();
    let hint = |harness: &mut Harness, device| {
        apply_volume(harness, device).unwrap_err().detail("hint").map(str::to_owned)
    };
    assert_eq!(hint(&mut harness, Some("/srv/store")), None);
    raise_level(&mut harness, level::FLOOR);
    assert_eq!(hint(&mut harness, Some("/srv/store")).unwrap(), "run `jaco stop shop` first");

    harness.run(Command::Stop { deployment: "shop".into(), services: [].into() }).unwrap();
    assert_eq!(hint(&mut harness, None), None, "the service would start empty");
    apply_volume(&mut harness, Some("/srv/store")).unwrap();
}

#[test]
fn a_default_port_is_free_once_every_node_listens_elsewhere() {
    let mut harness = at_level(level::FLOOR);
    let mut freed = |api: [&str; 2], peers: &str| {
        for (id, api) in ["n1", "n2"].into_iter().zip(api) {
            let mut node = fixture::node(id, id);
            (node.facts.api_address, node.facts.address) = (api.to_owned(), peers.to_owned());
            harness.state.nodes.insert(id.into(), Arc::new(node));
        }
        freed_ports(&harness.state)
    };
    assert_eq!(freed(["a:7100", "[::1]:7100"], "a:7101"), [7000, 7001]);
    assert_eq!(freed(["a:7100", "b:7000"], "a:7101"), [7001]);
    assert_eq!(freed(["a:7100", ""], "a:7001"), [0; 0]);
    assert_eq!(freed(["a:7100", "b:7100"], "a:7000"), [7001]);
}
