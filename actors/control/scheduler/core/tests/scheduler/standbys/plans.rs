//! Tests of the promotions and the volumes that `jaco plan` shows.

use super::{AUTO, Cluster, MANUAL, revision};
use crate::world;
use jaco_model::NodeName;
use jaco_model::entity::Drain;
use jaco_scheduler::{Preview, preview};
use jaco_views::{PlanView, ReplicaAction};

impl Cluster {
    fn plan_without(&self, hosts: &[&str]) -> PlanView {
        let request = world::apply_request(self.spec.clone());
        let without_nodes = hosts.iter().map(|host| NodeName::new(*host)).collect();
        preview(&self.world.state, &Preview { request, without_nodes }).unwrap()
    }
}

#[test]
fn a_plan_without_the_primary_shows_who_promotes_the_standby() {
    let mut cluster = Cluster::protected(AUTO);
    let plan = cluster.plan_without(&["a"]);
    assert!(plan.promotions[0].after_seconds.is_some() && plan.unplaced.is_empty(), "{plan:#?}");
    assert_eq!(plan.changes[0].to_host.as_deref(), Some("b"));
    assert_eq!(plan.expected_downtime_seconds, None);
    for hosts in [&[][..], &["b"], &["a", "b"]] {
        assert_eq!(cluster.plan_without(hosts).promotions, [], "{hosts:?}");
    }

    cluster.world.change_node("b", |node| node.drain = Some(Drain::Move));
    let plan = cluster.plan_without(&["a"]);
    assert_eq!(plan.promotions[0].auto_off.as_deref(), Some("the node of its standby is drained"));

    let plan = Cluster::protected(MANUAL).plan_without(&["a"]);
    assert_eq!(plan.promotions[0].command, "jaco promote shop/db");
    assert_eq!(plan.promotions[0].after_seconds, None);
    assert_eq!(plan.changes[0].action, ReplicaAction::Keep);
}

#[test]
fn a_plan_without_the_majority_promises_no_promotion() {
    let plan = Cluster::protected(AUTO).plan_without(&["a", "c"]);
    assert_eq!(plan.promotions[0].after_seconds, None);
    assert_eq!(plan.promotions[0].auto_off.as_deref(), Some("too few voters are up"));
}

#[test]
fn a_plan_shows_the_services_that_need_the_promoted_one() {
    let services = format!("{AUTO}; side joins=db");
    let mut cluster = Cluster::protected(&services);
    cluster.spec = revision(&format!("{services}; web after=db:healthy"));
    let plan = cluster.plan_without(&["a"]);
    let change_of = |service: &str| plan.changes.iter().find(|change| change.service == service);
    for service in ["db", "side"] {
        assert_eq!(change_of(service).unwrap().to_host.as_deref(), Some("b"), "{plan:#?}");
    }
    assert_eq!(change_of("web").map(|change| &change.action), Some(&ReplicaAction::Create));
    assert!(plan.unplaced.is_empty() && plan.volumes.is_empty(), "{plan:#?}");
}

#[test]
fn a_plan_promises_no_promotion_that_would_be_refused() {
    let mut cluster = Cluster::protected("db volume=data file=1 standby=auto; web file=1");
    cluster.write_file();
    let plan = cluster.plan_without(&["a"]);
    let promotion = &plan.promotions[0];
    assert_eq!(promotion.after_seconds, None);
    assert!(promotion.rejection.as_ref().unwrap().contains("the standby lacks"), "{plan:#?}");
}

#[test]
fn a_plan_names_each_node_that_gets_its_own_volume() {
    let spec = revision("web replicas=3 volume=uploads; db volume=data");
    let plan = Cluster { world: world::World::new(3), spec }.plan_without(&[]);
    assert_eq!(plan.volumes, ["jaco_shop_data", "jaco_shop_uploads"]);
    assert_eq!(plan.volume_hosts.len(), 1, "{plan:#?}");
    assert_eq!(plan.volume_hosts["jaco_shop_uploads"], ["a", "b", "c"]);
}
