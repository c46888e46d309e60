//! The overview, and the changes between revisions.

use crate::server::backend::Membership;
use crate::testing::TestDaemon;
use crate::tests::data::volume_backups;
use crate::tests::{Lines, Server};
use jaco_endpoints::view::{
    ApplyRequest, DocumentsRequest, NodeCondition, OperationKind, OperationPhase, OverviewGroup,
    OverviewView, ProblemKind,
};
use jaco_endpoints::{
    Apply, BackUpVolumes, ChangesQuery, GetChanges, GetCluster, GetOverview, GetStatus,
    OverviewQuery,
};
use jaco_fixtures as fixtures;
use jaco_model::ErrorCode;
use jaco_model::command::DataReport;
use jaco_model::entity::BackupSchedule;
use std::sync::Arc;

const ONCE: GetOverview = GetOverview { query: OverviewQuery { watch: false } };
const WATCH: GetOverview = GetOverview { query: OverviewQuery { watch: true } };

async fn apply(server: &Server, name: &str, compose: &str) {
    let (name, compose) = (name.to_owned(), compose.to_owned());
    let documents = DocumentsRequest { name, compose, ..Default::default() };
    server.call(Apply { body: ApplyRequest { documents, ..Default::default() } }).await.unwrap();
}

fn add_replica(server: &Server, index: u32) {
    let steps = vec![fixtures::add_replica("shop", "web", index)];
    server.daemon.commit(fixtures::schedule(steps)).unwrap();
}

fn set(server: &Server, key: &str, value: &str) {
    server.daemon.change(|state| {
        Arc::make_mut(state.cluster.as_mut().unwrap()).settings.insert(key.into(), value.into());
    });
}

async fn replicas(lines: &mut Lines<OverviewView>) -> usize {
    lines.next().await.unwrap().deployments[0].services[0].replicas.len()
}

#[actix_web::test]
async fn replicas_are_in_slot_order_and_outlast_their_service() {
    let server = Server::with_shop().await;
    (0..=10).for_each(|index| add_replica(&server, index));
    let place = fixtures::place("shop-web-2", 1, "b", 1);
    server.daemon.commit(fixtures::schedule(vec![place])).unwrap();
    apply(&server, "shop", "services: {worker: {image: 'w:1'}, api: {image: 'a:1'}}").await;
    let view = server.call(ONCE).await.unwrap();
    let services = &view.deployments[0].services;
    assert_eq!(
        Vec::from_iter(services.iter().map(|service| &service.name)),
        ["api", "web", "worker"]
    );
    let replicas = services[1]
        .replicas
        .iter()
        .map(|replica| (&*replica.id, replica.generation, &*replica.host));
    let some = Vec::from_iter(replicas.skip(2).step_by(8));
    assert_eq!(some, [("shop-web-2", 1, "b"), ("shop-web-10", 0, "")]);
    let nodes = view.nodes.iter().map(|node| (&*node.name, node.is_leader));
    assert_eq!((&*view.node, Vec::from_iter(nodes)), ("a", vec![("a", true), ("b", false)]));
}

#[actix_web::test]
async fn a_watch_sends_one_line_for_a_burst_and_none_for_what_the_caller_cannot_see() {
    let server = Server::with_shop().await;
    let mut lines = server.with_token("deploy:shop").lines(WATCH).await;
    assert_eq!(replicas(&mut lines).await, 0);
    (0..3).for_each(|index| add_replica(&server, index));
    assert_eq!(replicas(&mut lines).await, 3);

    apply(&server, "other", "services: {web: {image: 'o:1'}}").await;
    let quiet = std::time::Duration::from_secs(1);
    assert!(tokio::time::timeout(quiet, lines.next()).await.is_err());

    server.daemon.set_membership(Membership::Member { node: "a".into(), leader: None });
    let view = lines.next().await.unwrap();
    assert_eq!((view.deployments.len(), view.warnings[0].code), (1, ErrorCode::NoLeader));
    assert!(view.nodes.iter().all(|node| !node.is_leader));
}

#[actix_web::test]
async fn a_lost_majority_is_the_only_problem_and_names_the_missing_nodes() {
    let server = Server::with_shop().await;
    add_replica(&server, 0);
    let place = fixtures::place("shop-web-0", 1, "b", 1);
    server.daemon.commit(fixtures::schedule(vec![place])).unwrap();
    server.daemon.change(|state| {
        for id in Vec::from_iter(state.nodes.keys().cloned()) {
            let node = Arc::make_mut(&mut state.nodes[&id]);
            (node.voter, node.schedulable) = (true, false);
        }
    });
    server.daemon.set_membership(Membership::Member { node: "a".into(), leader: None });
    server.daemon.suspects.lock().unwrap().insert("b".into());
    let view = server.call(ONCE).await.unwrap();
    let problems =
        Vec::from_iter(view.problems.iter().map(|problem| (problem.kind, &*problem.summary)));
    let summary = "a has no leader and accepts no changes: it cannot reach b";
    assert_eq!(problems, [(ProblemKind::NoLeader, summary)]);
    let status = server.call(GetStatus { query: Default::default() }).await.unwrap();
    assert_eq!(status.problems, [jaco_endpoints::view::ProblemRow::from(&view.problems[0])]);
    assert_eq!(view.nodes[1].conditions, [NodeCondition::Suspect, NodeCondition::Cordoned]);
}

#[actix_web::test]
async fn a_node_that_reaches_a_majority_but_no_leader_has_a_problem_unless_it_is_an_election() {
    let server = Server::with_shop().await;
    server.daemon.set_membership(Membership::Member { node: "a".into(), leader: None });
    let before = server.call(ONCE).await.unwrap();
    assert_eq!(before.warnings[0].code, ErrorCode::NoLeader);
    assert!(before.problems.iter().all(|problem| problem.kind != ProblemKind::NoLeader));
    *server.daemon.is_stale.lock().unwrap() = true;
    let problem = server.call(ONCE).await.unwrap().problems.remove(0);
    assert_eq!(problem.kind, ProblemKind::NoLeader);
    assert!(!problem.hint.unwrap().contains("recover"));
}

#[actix_web::test]
async fn a_missing_address_is_named_in_place_of_a_rescue() {
    let server = Server::with_shop().await;
    server.daemon.change(|state| {
        for id in Vec::from_iter(state.nodes.keys().cloned()) {
            Arc::make_mut(&mut state.nodes[&id]).voter = true;
        }
    });
    server.daemon.set_membership(Membership::Member { node: "a".into(), leader: None });
    server.daemon.suspects.lock().unwrap().insert("b".into());
    *server.daemon.missing_address.lock().unwrap() = Some([10, 0, 0, 7].into());
    let cluster = server.call(GetCluster {}).await.unwrap();
    let overview = server.call(ONCE).await.unwrap();
    for hint in [cluster.warnings[0].detail("hint"), overview.problems[0].hint.as_deref()] {
        let hint = hint.unwrap();
        assert!(hint.contains("10.0.0.7") && !hint.contains("recover"), "{hint}");
    }
    assert!(cluster.address_error.unwrap().message.contains("10.0.0.7"));
}

#[actix_web::test]
async fn a_lost_carrier_is_named_in_place_of_a_rescue() {
    let server = Server::with_shop().await;
    *server.daemon.unplugged.lock().unwrap() = Some("eth0".to_owned());
    assert!(server.call(GetCluster {}).await.unwrap().address_error.is_none(), "b is in reach");
    server.daemon.set_membership(Membership::Member { node: "a".into(), leader: None });
    server.daemon.suspects.lock().unwrap().insert("b".into());
    let cluster = server.call(GetCluster {}).await.unwrap();
    let hint = cluster.warnings[0].detail("hint").unwrap();
    assert!(hint.contains("eth0") && !hint.contains("recover"), "{hint}");
    assert!(cluster.address_error.unwrap().message.contains("no carrier"));
}

#[actix_web::test]
async fn backups_are_a_problem_only_for_those_who_read_everything() {
    let server = Server::with_shop().await;
    server.daemon.change(|state| {
        let (cron, failure) = ("@daily".into(), Some("no space".into()));
        let id = state.nodes.keys().next().unwrap().clone();
        let node = Arc::make_mut(&mut state.nodes[&id]);
        node.backups = Some(BackupSchedule { cron, succeeded_at: None, failure });
    });
    for (scope, is_shown) in [("read", true), ("deploy:shop", false)] {
        let OverviewView { problems, backup, .. } =
            server.with_token(scope).call(ONCE).await.unwrap();
        assert_eq!(backup.is_some(), is_shown);
        assert_eq!(
            problems.iter().any(|problem| problem.kind == ProblemKind::BackupFailed),
            is_shown
        );
    }
}

#[actix_web::test]
async fn turning_the_dashboard_off_ends_and_refuses_overviews() {
    let server = Server::with_shop().await;
    let mut lines = server.lines(WATCH).await;
    lines.next().await.unwrap();
    set(&server, "dashboard.enabled", "false");
    assert_eq!(lines.next().await, None);
    assert_eq!(server.refusal(ONCE).await, ErrorCode::Unsupported);
}

#[actix_web::test]
async fn changes_name_every_field_and_show_only_harmless_values() {
    let server = Server::of(TestDaemon::member_of(&["a"]));
    for (n, more) in [(1, "user: hush"), (2, "restart: always")] {
        let compose = format!(
            "services: {{web: {{image: 'w:{n}', command: [hush{n}], {more}, \
             environment: {{image: hush{n}, SAME: hush}}, labels: {{hush: '{n}'}}, \
             healthcheck: {{test: [CMD, hush{n}], retries: {n}}}, \
             deploy: {{replicas: {n}, labels: {{a: hush{n}}}}}, \
             x-jaco: {{routes: [{{domain: s{n}.example.com, port: 80}}]}}}}}}"
        );
        apply(&server, "shop", &compose).await;
    }
    let reader = server.with_token("read");
    let call = |from| GetChanges { name: "shop".into(), query: ChangesQuery { from, to: None } };
    let lines = reader.call(call(Some(1))).await.unwrap().into_iter().map(|change| {
        let values = Vec::from_iter(change.from.into_iter().chain(change.to)).join(" > ");
        format!("{} {} {values}", change.change, change.field)
            .trim_end()
            .replace("services.web.", "")
    });
    let expected = [
        "changed command",
        "changed deploy.labels",
        "changed deploy.replicas 1 > 2",
        "changed digest sha256:w:1 > sha256:w:2",
        "changed environment.image",
        "changed healthcheck.retries 1 > 2",
        "changed healthcheck.test",
        "changed image w:1 > w:2",
        "changed labels",
        "added restart always",
        "removed user",
        "changed x-jaco.routes[0].domain s1.example.com > s2.example.com",
    ];
    assert_eq!(Vec::from_iter(lines), expected);
    let all = format!("{:?}", reader.call(call(None)).await.unwrap());
    assert!(all.contains("environment.SAME") && !all.contains("hush"), "{all}");
    assert_eq!(reader.refusal(call(Some(9))).await, ErrorCode::RevisionNotFound);
}

#[actix_web::test]
async fn each_data_group_has_its_last_backup_and_its_open_operation() {
    let server = volume_backups::shop().await;
    let data = async || server.call(ONCE).await.unwrap().deployments.remove(0).data;
    let back_up = BackUpVolumes { name: "shop".into(), body: volume_backups::group("db") };
    let operation = server.call(back_up).await.unwrap().id;
    let [cache, db] = <[_; 2]>::try_from(data().await).unwrap();
    let (name, parts) = ("shop/cache".to_owned(), vec!["cache".to_owned()]);
    assert_eq!(cache, OverviewGroup { name, parts, ..Default::default() });
    assert_eq!((db.target.as_deref(), db.last_backup), (Some("offsite"), None));
    assert_eq!(db.operation, Some(OperationKind::Backup));
    assert_eq!(db.phase, Some(OperationPhase::Waiting));

    let (backup, maintenance) = (volume_backups::backup("cc44", 1_000), Default::default());
    let time = backup.time.to_string();
    volume_backups::report(&server, "a", DataReport::BackedUp { operation, backup, maintenance });
    let db = data().await.remove(1);
    assert_eq!((db.last_backup, db.last_size, db.operation), (Some(time), Some(100), None));
    assert!(db.next_backup.is_some());
}

#[actix_web::test]
async fn the_anonymous_volume_of_a_job_is_no_data_to_back_up() {
    let server = Server::with_shop().await;
    let compose = "services:
  db: {image: 'd:1', volumes: [/data]}
  export: {image: 'e:1', volumes: ['files:/files'], deploy: {mode: replicated-job}}
  migrate: {image: 'm:1', volumes: [/scratch], deploy: {mode: replicated-job}}
  report: {image: 'r:1', volumes: [/scratch], x-jaco: {schedule: '@daily'}}
volumes: {files: {}}";
    apply(&server, "shop", compose).await;
    let data = server.call(ONCE).await.unwrap().deployments.remove(0).data;
    assert_eq!(Vec::from_iter(data.iter().map(|group| &group.name)), ["shop/db", "shop/export"]);
}

#[actix_web::test]
async fn a_node_has_as_many_replicas_as_in_the_list_of_nodes() {
    let server = Server::with_shop().await;
    add_replica(&server, 0);
    let place = fixtures::place("shop-web-0", 1, "b", 1);
    server.daemon.commit(fixtures::schedule(vec![place])).unwrap();
    let shown = server.call(ONCE).await.unwrap().nodes;
    let listed = server.call(jaco_endpoints::ListNodes {}).await.unwrap().nodes;
    assert_eq!(Vec::from_iter(shown.iter().map(|node| node.replicas)), [0, 1]);
    assert_eq!(Vec::from_iter(listed.iter().map(|node| node.replicas)), [0, 1]);
}
