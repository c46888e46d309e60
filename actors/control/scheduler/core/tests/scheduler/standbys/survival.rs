//! Tests of the verdict on the loss of a node, also against that loss itself.

use super::{AUTO, Cluster, MANUAL, revision};
use crate::world::{World, shop, specs};
use jaco_model::entity::Drain;
use jaco_model::spec::{DeploymentSpec, Failover, ProjectData, StandbySpec, TlsMode};
use jaco_model::{Millis, NodeName};
use jaco_queries::interrupted_services;
use jaco_scheduler::{Cancellation, settled, survey, survival_without};
use jaco_views::SurvivalView;
use std::collections::BTreeSet;
use std::sync::Arc;

impl Cluster {
    fn spread(n_nodes: usize, services: &str) -> Cluster {
        let mut cluster = Cluster { world: World::new(n_nodes), spec: revision(services) };
        cluster.apply(services);
        cluster.wait(0);
        cluster
    }

    pub(super) fn verdict(&self) -> SurvivalView {
        survey(&self.world.state).remove(&shop()).unwrap()
    }

    pub(super) fn settled_verdict(&self) -> SurvivalView {
        let state = settled(&self.world.state, &[shop()].into(), &Cancellation::default());
        survey(&state.unwrap()).remove(&shop()).unwrap()
    }
}

#[test]
fn the_line_has_the_time_or_the_cause() {
    for (services, expected) in [
        (AUTO, "Survives any host: back in about 130s"),
        ("web", "Survives any host: back in about 10s"),
        (
            "db volume=data recreate=600",
            "Survives any host: back in about 10m, but without the data of db",
        ),
        (
            "web bind=/srv/app.db target=/app.db",
            "Survives any host: back in about 10s, but without the changes to /app.db in web",
        ),
        ("web bind=/srv/app.db target=/app.db read_only", "Survives any host: back in about 10s"),
        (MANUAL, "Does not survive a: the standby of db on b waits for `jaco promote shop/db`"),
        ("db volume=data standby=auto; web volume=up", "Does not survive a: web has no standby"),
    ] {
        assert_eq!(Cluster::protected(services).verdict().summary, expected, "{services}");
    }
    let verdict = Cluster::spread(3, "web replicas=2").verdict();
    assert_eq!(verdict.summary, "Survives any host: no service stops");
}

#[test]
fn the_verdict_is_what_the_loss_then_does() {
    let troubles: [fn(&mut Cluster); 5] = [
        |_| {},
        |cluster| cluster.set_schedulable(false),
        |cluster| cluster.world.change_node("b", |node| node.schedulable = false),
        |cluster| cluster.world.change_node("b", |node| node.drain = Some(Drain::Move)),
        |cluster| cluster.world.change_node("b", |node| node.facts.capacity.memory = 1 << 20),
    ];
    for services in [
        MANUAL,
        "db volume=data memory=500 standby=auto; web after=db:healthy",
        "db volume=data standby=auto; side joins=db",
        "db volume=data standby=auto; web bind=/srv/up",
        "db volume=data recreate=60",
        "web memory=500",
        "web hosts=a",
        "web stays",
    ] {
        for (number, trouble) in troubles.iter().enumerate() {
            let mut cluster = Cluster::protected(services);
            trouble(&mut cluster);
            let verdict = cluster.verdict();
            let absent = BTreeSet::from([NodeName::new("a")]);
            let planned = survival_without(&cluster.world.state, &shop(), &absent).unwrap();
            assert_eq!(planned.survives, verdict.survives);
            cluster.lose("a");
            cluster.wait(verdict.back_in_seconds.unwrap_or(600));
            let is_back = interrupted_services(&cluster.world.state, &shop()).is_empty();
            assert_eq!(is_back, verdict.survives, "{services}, trouble {number}: {verdict:?}");
        }
    }
}

fn project(name: &str, services: &str) -> DeploymentSpec {
    let keys =
        ProjectData { standby: Some(StandbySpec::new(Failover::Auto)), ..Default::default() };
    let mut spec = specs::deployment(name);
    services.split("; ").for_each(|service| specs::add(&mut spec, service));
    DeploymentSpec { project_data: Some(Box::new(keys)), ..spec }
}

#[test]
fn a_cancelled_dry_run_has_no_state_to_judge() {
    let mut world = World::new(2);
    world.apply(project("shop", "db volume=data")).unwrap();
    let cancellation = Cancellation::default();
    cancellation.cancel();
    assert!(settled(&world.state, &[shop()].into(), &cancellation).is_none());
}

#[test]
fn a_hundred_projects_on_fifty_nodes_survive_each_node() {
    let mut world = World::new(50);
    for number in 0..100 {
        let services = "db volume=data; web volume=up after=db:healthy; api replicas=8";
        world.apply(project(&format!("p{number}"), services)).unwrap();
    }
    let names = world.state.deployments.keys().cloned().collect();
    let state = settled(&world.state, &names, &Cancellation::default()).unwrap();
    let verdicts = survey(&state);
    assert_eq!(verdicts.len(), 100);
    for verdict in verdicts.values() {
        assert_eq!(verdict.summary, "Survives any host: back in about 130s");
    }
}

#[test]
fn a_route_needs_its_guard_in_another_deployment() {
    let mut cluster = Cluster::started("auth volume=data");
    let mut blog = DeploymentSpec { name: "blog".into(), ..revision("web replicas=3") };
    cluster.world.apply(blog.clone()).unwrap();
    cluster.world.converge();
    let state = &mut cluster.world.state;
    assert!(survey(state)["blog"].survives);
    let mut route = jaco_fixtures::route("blog.test", "", TlsMode::Off);
    route.options.forward_auth = Some(Box::new(jaco_fixtures::forward_auth("shop", "auth")));
    blog.routes.push(route);
    let key = (blog.name.clone(), state.deployments["blog"].revision);
    Arc::make_mut(state.revisions.get_mut(&key).unwrap()).spec = Arc::new(blog);
    let expected = "Does not survive a: its routes need shop/auth, which would not run";
    assert_eq!(survey(state)["blog"].summary, expected);
}

#[test]
fn a_scheduled_job_needs_its_data() {
    let mut cluster = Cluster::started("web; sum volume=out");
    cluster.apply("web; sum volume=out job=nightly");
    assert_eq!(cluster.settled_verdict().summary, "Does not survive a: sum has no standby");
}

#[test]
fn one_node_has_no_verdict_and_two_need_a_third() {
    assert!(survey(&Cluster::spread(1, "web").world.state).is_empty());
    assert_eq!(Cluster::spread(2, AUTO).verdict().hint.unwrap(), "add a third node");
    let mut cluster = Cluster::protected(AUTO);
    cluster.lose("c");
    assert_eq!(cluster.verdict().hint.unwrap(), "bring c back");
}

#[test]
fn deployments_compete_for_the_room_that_is_left() {
    let mut cluster = Cluster::started("web memory=1000");
    cluster.set_schedulable(false);
    let blog = DeploymentSpec { name: "blog".into(), ..cluster.spec.clone() };
    cluster.world.apply(blog).unwrap();
    cluster.world.converge();
    cluster.world.change_node("b", |node| {
        node.schedulable = true;
        node.facts.capacity.memory = 1_900 << 20;
    });
    let verdicts = survey(&cluster.world.state);
    assert_eq!(verdicts.values().filter(|verdict| verdict.survives).count(), 1, "{verdicts:#?}");
}

#[test]
fn an_image_that_only_its_node_has_does_not_survive_it() {
    let mut cluster = Cluster::started("web");
    let state = &mut cluster.world.state;
    let key = (shop(), state.deployments[&shop()].revision);
    let record = Arc::make_mut(state.revisions.get_mut(&key).unwrap());
    record.images.values_mut().for_each(|pin| pin.local = true);
    let later = record.applied_at.after(Millis(1));
    assert!(cluster.verdict().survives, "the apply has found it on each node");
    for host in ["b", "c"] {
        cluster.world.change_node(host, |node| node.joined_at = later);
    }
    assert!(cluster.verdict().summary.contains("the image of web is in no registry"));
}

#[test]
fn the_node_of_a_standby_has_fetched_an_image_that_is_in_no_registry() {
    let mut cluster = Cluster::protected(AUTO);
    let state = &mut cluster.world.state;
    let key = (shop(), state.deployments[&shop()].revision);
    let record = Arc::make_mut(state.revisions.get_mut(&key).unwrap());
    record.images.values_mut().for_each(|pin| pin.local = true);
    let later = record.applied_at.after(Millis(1));
    for host in ["b", "c"] {
        cluster.world.change_node(host, |node| node.joined_at = later);
    }
    assert!(cluster.verdict().survives, "{:?}", cluster.verdict());
}

#[test]
fn a_command_is_judged_by_its_end() {
    let cluster = Cluster::started(AUTO);
    assert!(!cluster.verdict().survives && cluster.settled_verdict().survives);

    for (command, survives) in
        [("db to b", true), ("db to c", true), ("drain a db:b", true), ("remove c", false)]
    {
        let mut cluster = Cluster::protected(AUTO);
        assert_eq!(cluster.moves(command), "");
        let verdict = cluster.settled_verdict();
        assert_eq!(verdict.survives, survives, "{command}: {verdict:?}");
    }

    let mut cluster = Cluster::protected(AUTO);
    cluster.world.change_node("c", |node| node.schedulable = false);
    cluster.moves("drain a db:b");
    let verdict = cluster.settled_verdict();
    assert_eq!(verdict.summary, "Does not survive b: the standby of db is on a, which is drained");
}

#[test]
fn the_line_names_each_host_that_is_needed() {
    let verdict = Cluster::spread(3, "db volume=data hosts=a; web volume=up hosts=c").verdict();
    assert_eq!(verdict.summary, "Does not survive a: db has no standby; shop also needs c");
}
