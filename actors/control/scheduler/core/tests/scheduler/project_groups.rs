//! Tests of a project's group: its members and their node.

mod copies;
mod inventory;
mod observed;
mod refusals;

use crate::world::{World, data, fault, moves, shop, specs, standbys};
use jaco_fixtures::data as fixtures;
use jaco_model::command::{Command, DataReport, InstanceReport, StandbyReport};
use jaco_model::entity::{Desired, GroupKey, InstanceState, Part, PartKind};
use jaco_model::spec::{Capture, DeploymentSpec, ProjectData};
use jaco_model::{Millis, WallMs};
use jaco_state::{DataGroup, host_of};
use std::collections::BTreeSet;
use std::time::Duration;

const SITE: &str = "db volume=data; web volume=uploads";

/// Builds a revision without the project's keys. Its volume `uploads` is shared.
fn plain(services: &str) -> DeploymentSpec {
    let mut spec = specs::deployment("shop");
    services.split("; ").for_each(|service| specs::add(&mut spec, service));
    if let Some(uploads) = spec.volumes.get_mut("uploads") {
        uploads.shared = true;
    }
    spec
}

/// Builds a revision with `standby: auto`. A service `apart` has `data: separate`.
fn project(services: &str) -> DeploymentSpec {
    let standby = Some(standbys::spec("auto"));
    let keys = ProjectData {
        standby,
        backup: None,
        separate: ["apart".into()].into(),
        kept_out: ["apart".into()].into(),
    };
    DeploymentSpec { project_data: Some(Box::new(keys)), ..plain(services) }
}

fn key() -> GroupKey {
    GroupKey::of_project(shop())
}

/// Three nodes with the deployment `shop`.
struct Site {
    world: World,
}

impl Site {
    fn started(spec: DeploymentSpec) -> Site {
        let mut site = Site { world: World::new(3) };
        site.roll_out(spec);
        site
    }

    fn roll_out(&mut self, spec: DeploymentSpec) {
        self.world.apply(spec).unwrap();
        self.wait(0);
        self.wait(60);
    }

    /// Lets the time pass, and then the leader and the nodes do all that they can.
    fn wait(&mut self, seconds: u64) {
        self.world.advance(Duration::from_secs(seconds));
        self.world.converge();
        // The harness lists no volumes of images, so a group with only these never ends its work.
        for _ in 0..10 {
            if !data::work(&mut self.world, false) {
                break;
            }
            self.world.converge();
        }
        // The harness writes nodes directly, which breaks these two.
        let violation = self.world.state.check().err();
        assert_eq!(violation.filter(|violation| ![6, 14].contains(&violation.number)), None);
    }

    fn run(
        &mut self,
        script: fn(&mut World, &DeploymentSpec, &str) -> String,
        text: &str,
    ) -> String {
        script(&mut self.world, &specs::deployment("shop"), text)
    }

    /// Reports the volume that the image of a service declares, as the standby's node would.
    fn list_image_volumes(&mut self, service: &str) {
        let state = &self.world.state;
        let part = |replica| Part {
            kind: PartKind::Anonymous,
            service: service.into(),
            target: "/html".to_owned(),
            replica,
        };
        let parts =
            state.anonymous_replicas(&key(), &service.into()).into_iter().map(part).collect();
        let place = state.standbys[&key()].place.as_ref().unwrap();
        let report = DataReport::Standby { id: place.id, step: StandbyReport::Listed { parts } };
        let command = fixtures::report(&place.node, report);
        self.world.send(command).unwrap();
        self.wait(0);
    }

    fn group(&self) -> DataGroup {
        self.world.state.project_group(&shop()).unwrap()
    }

    fn host(&self) -> String {
        host_of(&self.world.state, &self.group().node.unwrap())
    }

    fn standby_host(&self) -> String {
        host_of(&self.world.state, &self.world.state.whole_standby(&key()).unwrap().node)
    }

    /// Returns the host of each active instance of these services.
    fn hosts_of(&self, services: &[&str]) -> Vec<String> {
        let own = self.world.state.instances.values().filter(|instance| {
            instance.desired == Desired::Run && services.contains(&instance.service.as_str())
        });
        own.map(|instance| self.world.node_name(&instance.node)).collect()
    }
}

#[test]
fn the_members_share_a_node_and_the_others_spread() {
    let services = "apart volume=own hosts=a; db volume=data; front replicas=3; \
                    web replicas=3 volume=uploads; worker bind=/srv/queue hosts=c";
    let site = Site::started(project(services));
    assert_eq!(site.hosts_of(&["db", "web", "worker"]), ["c"; 5]);
    assert_eq!(BTreeSet::from_iter(site.hosts_of(&["front"])).len(), 3);
    let state = &site.world.state;
    let keys = Vec::from_iter(state.groups_of(&shop()).iter().map(|group| group.key.to_string()));
    assert_eq!(keys, ["shop/@project", "shop/apart"]);
    let has_standby = |service: &str| state.standby_spec_of(&shop(), &service.into()).is_some();
    assert_eq!(["db", "front", "apart"].map(has_standby), [true, false, false]);
    assert_eq!(site.group().promote_command(), "jaco promote shop/");
}

#[test]
fn the_first_member_takes_a_node_with_room_for_all() {
    for large in ["a", "b", "c"] {
        let mut site = Site { world: World::new(3) };
        site.world.change_node(large, |node| node.facts.capacity.memory *= 2);
        site.roll_out(project("db volume=data memory=3000; web volume=uploads memory=3000"));
        assert_eq!(site.hosts_of(&["db", "web"]), [large; 2]);
    }
}

#[test]
fn a_service_that_gets_data_joins_the_others() {
    for first in ["db volume=data", "db image=volume", "db bind=/srv/db"] {
        for data in ["volume=uploads", "image=volume", "anonymous=/cache", "bind=/srv/app"] {
            let mut site = Site::started(project(&format!("app replicas=3; {first}")));
            let host = site.host();
            site.roll_out(project(&format!("app replicas=3 {data}; {first}")));
            assert_eq!(site.hosts_of(&["app", "db"]), [host.as_str(); 4], "{first}, {data}");
            assert_eq!(site.group().services.len(), 2, "{first}, {data}");
        }
    }
}

#[test]
fn services_with_only_volumes_of_images_gather_at_their_first_start() {
    let site = Site::started(project("cache image=volume replicas=3; db image=volume"));
    assert_eq!(site.hosts_of(&["cache", "db"]), [site.host().as_str(); 4]);
}

#[test]
fn a_member_whose_placement_excludes_the_node_waits_with_the_remedy() {
    let site = Site::started(project("cache image=volume hosts=b; db volume=data hosts=a"));
    assert!(site.hosts_of(&["cache"]).is_empty());
    let cache = site.world.state.replicas.values().next().unwrap();
    assert!(format!("{:?}", cache.waiting).contains("data: separate"), "{:?}", cache.waiting);
}

#[test]
fn volumes_that_end_with_their_container_or_cannot_move_make_no_member() {
    for other in ["order=start-first anonymous=/tmp/x", "global", "job", "bind=/tmp"] {
        let site = Site::started(project(&format!("db volume=data; other image=volume {other}")));
        assert_eq!(site.group().services.len(), 1, "{other}");
    }
}

#[test]
fn a_node_that_is_lost_before_the_first_container_parts_no_data() {
    let mut site = Site { world: World::new(3) };
    site.world.apply(project("db volume=data")).unwrap();
    site.world.pass();
    let lost = site.host();
    site.world.set_alive(&lost, false);
    site.roll_out(project(SITE));
    site.world.set_alive(&lost, true);
    site.wait(60);
    assert_eq!(site.hosts_of(&["db", "web"]), [lost.as_str(); 2]);
}

#[test]
fn a_member_does_not_start_empty_while_the_node_is_down() {
    let mut spec = project("cache image=volume; db volume=data");
    spec.project_data.as_mut().unwrap().standby = None;
    let mut site = Site::started(spec);
    let host = site.host();
    site.world.set_alive(&host, false);
    site.wait(0);
    site.wait(3_600);
    assert_eq!(site.hosts_of(&["cache", "db"]), [host.as_str(); 2]);
}

#[test]
fn three_replicas_with_a_volume_of_their_image_fail_over_with_the_database() {
    let mut site =
        Site::started(project("db volume=data; web replicas=3 image=volume volume=uploads"));
    site.list_image_volumes("web");
    let state = &site.world.state;
    let copies = state.standby_copies(state.whole_standby(&key()).unwrap());
    assert_eq!(BTreeSet::from_iter(copies.iter().map(|copy| copy.part.directory())).len(), 5);

    site.run(standbys::run, "leases");
    assert!(site.world.state.instances.values().all(|own| own.status.holds_data_lease()));
    site.wait(60);
    let lost = site.host();
    let heir = site.standby_host();
    site.world.set_alive(&lost, false);
    for seconds in [0, 300, 60] {
        site.wait(seconds);
    }
    assert_eq!(site.hosts_of(&["db", "web"]), [heir.as_str(); 4]);
    let state = &site.world.state;
    for replica in state.replicas_of(&(shop(), "web".into())) {
        assert_eq!(state.restored_anonymous(&replica.id, &site.world.node_id(&heir)).len(), 1);
    }
}

#[test]
fn a_move_takes_all_members_and_no_other_service() {
    let services = "db volume=data; front; web replicas=2 volume=uploads anonymous=/html";
    let mut site = Site::started(project(services));
    let front = site.world.placed().into_iter().find(|placed| placed.contains("front")).unwrap();
    let from = site.host();
    let to = site.standby_host();
    assert_eq!(site.run(moves::run, &format!("@project to {to}")), "");
    site.wait(0);
    assert_eq!(site.hosts_of(&["db", "web"]), [to.as_str(); 3]);
    assert_eq!(site.standby_host(), from);
    assert!(site.world.placed().contains(&front));
}

#[test]
fn the_longest_pause_holds() {
    let pause = |seconds| Capture::Pause { max_pause: Millis::secs(seconds) };
    let mut spec = project(SITE);
    for (service, seconds) in spec.services.values_mut().zip([20, 30]) {
        service.capture = Some(pause(seconds));
    }
    assert_eq!(Site::started(spec).group().capture, pause(30));
}

#[test]
fn only_start_first_on_shared_volumes_rules_a_migration_out() {
    for (service, may_migrate) in [
        ("web volume=uploads order=start-first", false),
        ("web volume=uploads", true),
        ("web volume=uploads volume=data order=start-first", true),
        ("web volume=uploads bind=/srv/web order=start-first", true),
    ] {
        let mut spec = plain(service);
        let web = spec.services.values().next().unwrap().clone();
        assert!(jaco_model::data::may_migrate(&spec, &web), "without the keys: {service}");
        spec.project_data = Some(Box::default());
        assert_eq!(jaco_model::data::may_migrate(&spec, &web), may_migrate, "{service}");
    }
}

#[test]
fn a_start_first_update_that_never_gets_ready_is_rolled_back() {
    let revision = |image| project(&format!("web volume=uploads order=start-first image={image}"));
    let mut site = Site::started(revision(1));
    let before = site.world.placed();
    site.world.apply(revision(2)).unwrap();
    site.world.pass();
    assert_eq!(site.hosts_of(&["web"]), [site.host().as_str(); 2]);
    let new = site.world.state.instances.values().next_back().unwrap().clone();
    let now = WallMs(site.world.clock().wall.0);
    let started = InstanceReport {
        container_id: Some("new".to_owned()),
        started_at: Some(now),
        fault: Some(fault("start_timeout", None)),
        ..jaco_fixtures::instance_report(new.id.clone(), InstanceState::Starting, now)
    };
    let node = new.node.clone();
    site.world
        .send(Command::Report { node, instances: vec![started], volumes: Vec::new() })
        .unwrap();
    for _ in 0..4 {
        site.world.pass();
        site.world.advance(Duration::from_hours(1));
    }
    assert!(site.world.state.current(&shop()).unwrap().restored_from.is_some());
    assert_eq!(site.world.placed(), before);
}
