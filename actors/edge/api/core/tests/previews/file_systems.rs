//! An apply whose host directory is on a file system that does not show which files have changed.

use crate::world::{World, answer};
use jaco_api_core::{Facts, Inventory, Need, Options};
use jaco_model::Fault;
use jaco_model::data::UntrustedDirectory;

/// The service with the photos is new beside this one, so it may get any node.
const OTHER_SERVICE: &str = "proxy: {image: app}";

fn photos(keys: &str) -> String {
    format!("web: {{image: app, volumes: ['/mnt/photos:/photos'], x-jaco: {{{keys}}}}}")
}

/// Returns the messages of an apply's notices, if `/mnt/photos` is on NFS on these nodes.
fn notices(world: &World, services: &str, nodes: &[&str]) -> Vec<String> {
    notices_about("nfs4", world, services, nodes).into_iter().map(|notice| notice.message).collect()
}

/// Returns the notices of an apply, if `/mnt/photos` has this file system on these nodes.
fn notices_about(file_system: &str, world: &World, services: &str, nodes: &[&str]) -> Vec<Fault> {
    let answer_of_nodes = |need, facts: &mut Facts| {
        let Need::Inventories(query) = need else { return answer(need, facts) };
        let inventory_of = |node: &str| {
            let mut inventory = Inventory::default();
            if !nodes.contains(&node) {
                return inventory;
            }
            for path in &query.request.copied_paths {
                let file_system_type = file_system.to_owned();
                let directory = UntrustedDirectory { path: path.clone(), file_system_type };
                inventory.untrusted_directories.insert(path.clone(), directory);
            }
            inventory
        };
        let answers = query.nodes.iter().map(|id| (id.clone(), Ok(inventory_of(id.as_str()))));
        let answers = answers.collect();
        facts.inventories.insert(*query, answers);
    };
    let spec = world.compile(services);
    let decision = world.try_decide_by(&spec, Options::default(), answer_of_nodes).unwrap();
    let notices = decision.warnings.into_iter().filter(Fault::is_notice);
    notices.filter(|notice| notice.message.contains(file_system)).collect()
}

#[test]
fn the_notice_names_the_nodes_and_the_cost() {
    let world = World::running(OTHER_SERVICE);
    let expected = "/mnt/photos on a and c has the file system nfs4, where JACO cannot tell which \
                    files have changed; each backup reads all of them, while their writers are paused";
    assert_eq!(notices(&world, &photos("backup: {to: offsite}"), &["a", "c"]), [expected]);
    for (keys, end) in [
        (
            "standby: auto",
            "each refresh of the standby reads all of them, while their writers are paused",
        ),
        ("backup: {to: offsite}, capture: stop", "while their writers are stopped"),
        ("backup: {to: offsite}, capture: live", "; each backup reads all of them"),
    ] {
        let found = notices(&world, &photos(keys), &["a"]);
        assert!(matches!(&found[..], [notice] if notice.ends_with(end)), "{keys}: {found:?}");
    }
}

#[test]
fn only_the_hint_for_a_tmpfs_warns_of_a_reboot() {
    let world = World::running(OTHER_SERVICE);
    for (file_system, warns) in [("tmpfs", true), ("nfs4", false)] {
        let found = notices_about(file_system, &world, &photos("standby: auto"), &["a"]);
        let hint = found[0].detail("hint").unwrap();
        assert_eq!(hint.contains("a reboot also empties"), warns, "{hint}");
    }
}

#[test]
fn files_that_nothing_reads_draw_none() {
    let world = World::running(OTHER_SERVICE);
    for keys in [
        "",
        "backup: {to: offsite, files: false, dump: {command: [cat, /photos/index], name: index}}",
    ] {
        assert_eq!(notices(&world, &photos(keys), &["a", "b", "c"]), [""; 0], "{keys}");
    }
}

#[test]
fn only_the_node_that_has_the_data_counts() {
    let world = World::running(&photos(""));
    let home = world.state.instances.values().next().unwrap().node.to_string();
    let found = notices(&world, &photos("backup: {to: offsite}"), &["a", "b", "c"]);
    let start = format!("/mnt/photos on {home} has");
    assert!(matches!(&found[..], [notice] if notice.starts_with(&start)), "{found:?}");
}
