//! The commands that the view offers, and the items that a token sees.

use super::*;
use crate::testing::{cluster, commit};
use jaco_fixtures as fixtures;
use jaco_model::access::TokenScope;
use jaco_model::entity::{Role, Volume};
use jaco_model::{NodeId, WallMs};
use std::sync::Arc;

const GB: u64 = 1_000_000_000;

/// The deployment `shop` has a replica, the volume `data`, and an external volume. It once had `old`.
fn shop() -> State {
    let mut state = cluster();
    let mut spec = fixtures::deployment("shop", &[fixtures::service("db", &[])]);
    spec.volumes.insert("data".into(), fixtures::data::volume("shop", "data"));
    let mut external = fixtures::data::volume("shop", "legacy");
    "legacy".clone_into(&mut external.name);
    spec.volumes.insert("legacy".into(), external);
    commit(&mut state, fixtures::apply(spec));
    let steps =
        vec![fixtures::add_replica("shop", "db", 0), fixtures::place("shop-db-0", 1, "a", 1)];
    commit(&mut state, fixtures::schedule(steps));
    let mut instance = state.instances.values().next().unwrap().as_ref().clone();
    instance.status.container_id = Some("c1".to_owned());
    state.instances.insert(instance.id.clone(), Arc::new(instance));
    let node = NodeId::new("a");
    for key in ["data", "old"] {
        let name = fixtures::data::volume("shop", key).name;
        let volume = Volume {
            name: name.clone(),
            node: node.clone(),
            deployment: "shop".into(),
            key: key.to_owned(),
            driver: "local".to_owned(),
            created_at: WallMs(0),
            removing: false,
            slot: None,
            adopted: false,
        };
        state.volumes.insert((name, node.clone()), Arc::new(volume));
    }
    for (number, role) in [(1, Role::Retired), (2, Role::Diverged), (3, Role::Standby)] {
        let copy = fixtures::data::directory_copy(&node, "/srv/my db", number, role);
        state.volume_copies.insert(copy.key.clone(), Arc::new(copy));
    }
    state
}

fn volume(name: &str, is_abandoned: bool) -> Occupant {
    Occupant::Volume { name: name.to_owned(), deployment: None, is_abandoned }
}

fn container(id: &str, is_abandoned: bool) -> Container {
    Container { id: id.to_owned(), name: format!("name-{id}"), is_abandoned }
}

fn image(id: &str, names: &[&str], has_container: bool) -> Occupant {
    let names = names.iter().map(ToString::to_string).collect();
    Occupant::Image(Image { id: id.to_owned(), names, has_container })
}

/// Returns a disk on which 100 GB are used, and each occupant has 1 GB more than the one before.
fn report(occupants: Vec<Occupant>, available_bytes: u64) -> DiskReport {
    let measure = |(size, occupant): (u64, Occupant)| Measurement {
        occupant,
        mount_point: Some("/".to_owned()),
        bytes: size * GB,
        files: 7,
        gap: None,
    };
    let figures = FileSystemUse { used_bytes: 100 * GB, available_bytes, ..Default::default() };
    DiskReport {
        file_systems: [("/".to_owned(), figures)].into(),
        measurements: (1..).zip(occupants).map(measure).collect(),
        gaps: Vec::new(),
    }
}

fn view(state: &State, rights: &Rights, report: DiskReport) -> DiskView {
    let state = Arc::new(state.clone()).visible_to(rights);
    describe(&state, &state.nodes[&NodeId::new("a")], rights, report)
}

/// Returns the command for an occupant, after a `!` if it loses data.
fn command(state: &State, occupant: Occupant, available_bytes: u64) -> String {
    let docker = Occupant::Engine { path: "/docker".to_owned() };
    let mut view = view(state, &Rights::local(), report(vec![docker, occupant], available_bytes));
    let free = view.file_systems.remove(0).items.remove(0).free.unwrap_or_default();
    format!("{}{}", if free.loses_data { "!" } else { "" }, free.command)
}

#[test]
fn only_what_no_service_needs_has_a_command_and_each_loss_is_marked() {
    let state = shop();
    let pinned = state.revisions.values().next().unwrap().images.values().next().unwrap();
    let loaded = format!("jaco-cache:{}", pinned.digest.replace(':', "-"));
    let directory = |path: &str| Occupant::Directory { path: path.to_owned() };
    let store = |name: &str| Occupant::Store { name: name.into(), path: format!("/jaco/{name}") };
    for (occupant, expected) in [
        (volume("jaco_shop_data", false), ""),
        (volume("jaco_shop_old", false), "!jaco volume rm jaco_shop_old --node a"),
        // A stopped deployment has no container that would protect its external volume.
        (volume("legacy", true), ""),
        (volume("compose_db", true), "!docker volume rm compose_db"),
        (volume("compose_db", false), ""),
        (directory("/srv/my db.c1"), "!jaco volume rm '/srv/my db' --copy 1 --node a"),
        (directory("/srv/my db.c2"), "!jaco volume rm '/srv/my db' --copy 2 --node a"),
        (directory("/srv/my db.c3"), ""),
        (Occupant::Layer(container("c1", false)), "!jaco restart shop-db-0"),
        (Occupant::Log(container("c1", false)), "!jaco restart shop-db-0"),
        (Occupant::Layer(container("c2", false)), ""),
        (Occupant::Layer(container("c2", true)), "!docker rm name-c2"),
        (image(&pinned.digest, &[], false), ""),
        (image("sha256:f", &[&format!("db@{}", pinned.digest)], false), ""),
        (image("sha256:f", &[&loaded], false), ""),
        (image("sha256:f", &["app:1"], true), ""),
        (image("sha256:f", &["jaco-volume-agent:1"], false), ""),
        (
            image("sha256:f", &["app:1", "app:2", "app@sha256:e"], false),
            "docker image rm app:1 app:2",
        ),
        (image("sha256:0123456789abcdef", &[], false), "docker image rm 0123456789ab"),
        (store("raft"), ""),
        (store("content"), ""),
        (store("raft.before-3"), "!sudo rm -r /jaco/raft.before-3"),
    ] {
        assert_eq!(command(&state, occupant.clone(), GB), expected, "{occupant:?}");
    }
}

#[test]
fn on_a_full_disk_a_container_is_removed_without_the_cluster() {
    let layer = Occupant::Layer(container("c1", false));
    assert_eq!(command(&shop(), layer, 0), "!docker rm --force shop-db-0.g1");
}

#[test]
fn no_container_is_removed_that_could_not_be_replaced() {
    let commands = |change: fn(&mut Measurement)| {
        let daemon = Occupant::Store { name: "raft".into(), path: "/jaco/raft".into() };
        let mut report = report(vec![daemon, Occupant::Layer(container("c1", false))], 0);
        let roomy = FileSystemUse { available_bytes: GB, ..FileSystemUse::default() };
        report.file_systems.insert("/docker".to_owned(), roomy);
        change(&mut report.measurements[1]);
        let file_systems = view(&shop(), &Rights::local(), report).file_systems;
        file_systems.iter().flat_map(|disk| &disk.items).filter(|item| item.free.is_some()).count()
    };
    assert_eq!(commands(|_| {}), 1);
    assert_eq!(commands(|layer| layer.mount_point = Some("/docker".to_owned())), 0);
    assert_eq!(commands(|layer| layer.bytes = 1_000_000), 0);
}

#[test]
fn an_image_of_several_deployments_names_them_all() {
    let mut state = shop();
    commit(
        &mut state,
        fixtures::apply(fixtures::deployment("blog", &[fixtures::service("db", &[])])),
    );
    let pinned = state.revisions.values().next().unwrap().images.values().next().unwrap();
    let report = report(vec![image(&pinned.digest, &[], true)], GB);
    let item = view(&state, &Rights::local(), report).file_systems.remove(0).items.remove(0);
    assert!(item.detail.contains("by blog, shop;") && item.deployment.is_none(), "{item:?}");
}

#[test]
fn the_largest_is_first_and_a_token_sees_only_its_deployments() {
    let logs = |name: &str| Occupant::KeptLogs { deployment: name.into() };
    let occupants = vec![volume("jaco_shop_data", false), logs("blog"), logs("shop"), logs("wiki")];
    let mut report = report(occupants, GB);
    report.measurements[3].mount_point = None;
    report.measurements[3].gap = Some("it hangs".to_owned());
    let names = |view: &DiskView| {
        Vec::from_iter(view.file_systems[0].items.iter().map(|item| item.name.clone()))
    };

    let whole = view(&shop(), &Rights::local(), report.clone());
    assert_eq!(names(&whole), ["shop", "blog", "jaco_shop_data"]);
    assert_eq!(whole.file_systems[0].unexplained_bytes, 94 * GB);
    assert_eq!(whole.not_measured, ["kept_logs wiki: it hangs"]);

    let rights =
        Rights { scopes: [TokenScope::DeployOne("shop".into())].into(), privileged: false };
    let part = view(&shop(), &rights, report);
    assert_eq!(names(&part), ["shop", "jaco_shop_data"]);
    assert_eq!(part.file_systems[0].unexplained_bytes, 96 * GB);
    assert!(part.partial && part.not_measured.is_empty(), "{part:?}");
}

#[test]
fn a_lack_of_inodes_shows_who_has_the_files() {
    let mut report = report(vec![volume("jaco_shop_data", false)], 50 * GB);
    let figures = report.file_systems.get_mut("/").unwrap();
    (figures.used_inodes, figures.available_inodes) = (1_000, 3);
    let found = view(&shop(), &Rights::local(), report).file_systems.remove(0);
    assert!(found.warning.unwrap().contains("only 3 more files"));
    assert!(found.items[0].detail.starts_with("7 files;"));
}
