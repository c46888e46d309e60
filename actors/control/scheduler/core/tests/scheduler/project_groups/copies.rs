//! The copies of a project's standby while its parts change.

use super::{SITE, Site, key, plain, project};
use crate::world::{data, standbys};
use std::sync::Arc;

/// Returns the copies outside the primary's node, as `volumes/data.1 standby`.
fn copies(site: &Site, primary: &str) -> Vec<String> {
    let node = site.world.node_id(primary);
    let others = site.world.state.volume_copies.values().filter(|copy| copy.key.node != node);
    let describe = others.map(|copy| {
        format!("{}.{} {}", copy.part.directory(), copy.key.number, copy.role.as_str())
    });
    describe.collect()
}

#[test]
fn the_standby_keeps_the_others_when_a_part_joins_or_leaves() {
    let mut site = Site::started(project("db volume=data"));
    let host = site.host();
    let first = site.world.state.whole_standby(&key()).unwrap().id;
    site.world.apply(project(SITE)).unwrap();
    site.world.converge();
    assert_eq!(copies(&site, &host), ["volumes/data.1 filling", "volumes/uploads.1 filling"]);
    site.wait(60);
    assert_ne!(site.world.state.whole_standby(&key()).unwrap().id, first);

    site.roll_out(project("db volume=data; apart volume=uploads"));
    assert_eq!(copies(&site, &host), ["volumes/data.1 standby", "volumes/uploads.1 retired"]);
}

#[test]
fn the_data_of_a_service_that_has_never_run_holds_no_standby_back() {
    for mount in ["volume=reports", "bind=/srv/reports"] {
        let mut site =
            Site::started(project(&format!("db volume=data; report {mount} replicas=0")));
        let host = site.host();
        assert_eq!(copies(&site, &host), ["volumes/data.1 standby"], "{mount}");
        site.world.set_alive(&host, false);
        site.wait(0);
        assert_eq!(site.run(standbys::run, "promote @project"), "");
        for seconds in [0, 300, 60] {
            site.wait(seconds);
        }
        assert_ne!(site.host(), host);
        assert_eq!(site.world.state.whole_standby(&key()).unwrap().copies.len(), 1, "{mount}");
    }
}

/// Returns a site whose standby is being filled again, and the host of that standby.
fn changing(before: &str, after: &str) -> (Site, String) {
    let mut site = Site::started(project(before));
    let heir = site.standby_host();
    site.world.apply(project(after)).unwrap();
    site.world.converge();
    (site, heir)
}

#[test]
fn a_primary_that_is_lost_while_the_parts_change_leaves_a_copy_and_the_way_to_it() {
    let alone = "db volume=data";
    for (before, after) in [(SITE, alone), (alone, SITE)] {
        let (mut site, heir) = changing(before, after);
        let host = site.host();
        site.world.set_alive(&host, false);
        // The harness marks a node as down without an entry.
        site.roll_out(project(&format!("{after}; front")));
        assert_eq!(copies(&site, &host)[0], "volumes/data.1 retired");
        let refusal = site.world.state.check_standby_promotion(&site.group()).unwrap_err();
        let hint = refusal.detail("hint").unwrap();
        assert!(hint.contains(&format!("`jaco promote shop/ --copy 1 --node {heir}`")), "{hint}");
        assert_eq!(hint.contains("a file without"), after == SITE, "{hint}");

        site.roll_out(project(alone));
        assert_eq!(site.run(data::run, &format!("promote @project 1 {heir}")), "");
        for seconds in [0, 300, 60] {
            site.wait(seconds);
        }
        assert_eq!(site.hosts_of(&["db"]), [heir]);
    }
}

#[test]
fn kept_copies_diverge_from_a_primary_with_other_data() {
    let (mut site, _) = changing("db volume=data", SITE);
    assert_eq!(site.run(standbys::run, "diverged @project"), "");
    let expected = ["volumes/data.1 diverged", "volumes/uploads.1 removing"];
    assert_eq!(copies(&site, &site.host()), expected);
}

#[test]
fn the_last_copy_is_not_filled_again() {
    let mut site = Site::started(project("db volume=data"));
    let host = site.host();
    site.world.set_alive(&host, false);
    site.roll_out(project("db volume=data; web bind=/srv/web"));
    assert_eq!(copies(&site, &host), ["volumes/data.1 standby"]);
}

#[test]
fn joining_and_dividing_replace_no_container_and_remove_no_copy() {
    let divided = || plain("db volume=data standby=manual@b; web volume=uploads standby=manual@b");
    let mut site = Site { world: crate::world::World::new(2) };
    site.world.change_node("b", |node| node.schedulable = false);
    site.roll_out(divided());
    site.world.change_node("b", |node| node.schedulable = true);
    site.wait(60);
    let placed = site.world.placed();

    site.roll_out(project(SITE));
    let kept = ["volumes/data.1 standby", "volumes/uploads.1 retired"];
    assert_eq!(copies(&site, "a"), [kept[0], kept[1], "volumes/uploads.2 standby"]);
    site.roll_out(divided());
    let expected = [kept[0], kept[1], "volumes/uploads.2 retired", "volumes/uploads.3 standby"];
    assert_eq!(copies(&site, "a"), expected);
    assert_eq!(site.world.placed(), placed);
}

#[test]
fn a_restore_of_one_part_retires_only_its_copy() {
    let mut site = Site::started(project(SITE));
    let host = site.host();
    site.run(data::run, "target");
    assert_eq!(site.run(data::run, &format!("restore @project {host} data")), "");
    site.wait(0);
    let expected =
        ["volumes/data.1 retired", "volumes/data.3 standby", "volumes/uploads.1 standby"];
    assert_eq!(copies(&site, &host), expected);
}

#[test]
fn only_a_group_with_unrelated_data_is_divisible() {
    for (services, expected) in
        [(SITE, true), ("db volume=data; front", false), ("db volume=data; web volume=data", false)]
    {
        let site = Site::started(project(services));
        assert_eq!(site.world.state.is_divisible(&site.group()), expected, "{services}");
    }
}

#[test]
fn the_highest_number_of_a_set_finds_the_copy_of_each_member() {
    let site = Site::started(project(SITE));
    let mut state = jaco_state::State::clone(&site.world.state);
    let of_database = state.volume_copies.values().find(|copy| copy.part.service.as_str() == "db");
    let mut earlier = Arc::clone(of_database.unwrap());
    let mut copy = Arc::clone(&earlier);
    state.volume_copies.remove(&copy.key);
    Arc::make_mut(&mut copy).key.number = 2;
    state.volume_copies.insert(copy.key.clone(), copy);
    for (service, number, expected) in
        [("db", 2, Some(2)), ("web", 2, Some(1)), ("web", 1, Some(1)), ("db", 1, None)]
    {
        let found = state.find_copies_of_service(&site.group(), &service.into(), number, None);
        assert_eq!(found.ok().map(|set| set.number()), expected, "{service} {number}");
    }

    Arc::make_mut(&mut earlier).key.node = site.world.node_id(&site.host());
    state.volume_copies.insert(earlier.key.clone(), earlier);
    let fault = state.find_retired_set(&site.group(), 1, None).unwrap_err();
    assert!(fault.detail("hint").unwrap().contains("--node"), "{fault:?}");
}
