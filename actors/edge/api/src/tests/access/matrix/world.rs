//! The cluster of the matrix: two deployments with one object of every kind.

use crate::testing::TestDaemon;
use crate::tests::data::volume_backups;
use crate::tests::jobs::runs;
use crate::tests::observe::usage;
use crate::tests::{Server, follows};
use jaco_endpoints::view::{
    ApplyRequest, ContentRequest, DocumentsRequest, ObjectRequest, RunRequest,
};
use jaco_endpoints::*;
use jaco_fixtures as fixtures;
use jaco_model::command::{
    Command, FollowFinding, FollowNews, FollowReport, InstanceReport, ResourceChange, VolumeReport,
};
use jaco_model::entity::{ClusterNetwork, Consent, InstanceState, StoredImage};
use jaco_model::{ContentId, WallMs};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The deployment of the confined tokens.
pub(super) const OWN: &str = "shop";
/// The other deployment. Its replicas could be mistaken for those of a service of [`OWN`].
pub(super) const OTHER: &str = "shop-canary";
/// No deployment, but so close to [`OTHER`] that an error would suggest that.
pub(super) const MISSING: &str = "shop-canarx";

/// The running run of the deployment `$`.
pub(super) const RUN: &str = "$-web.run1";

/// Part of every name that [`OWN`] does not use.
pub(super) const FOREIGN: &str = "canary";
/// The value of every command, label, variable and config.
pub(super) const PRIVATE: &str = "private";
/// The value of every secret.
pub(super) const SECRET: &str = "hush";

pub(super) async fn cluster() -> Server {
    let server = Server::of(TestDaemon::member_of(&["a"]));
    for name in ["offsite", "spare"] {
        server.call(volume_backups::target(name, &format!("s3://{name}"))).await.unwrap();
    }
    for name in [OWN, OTHER] {
        add_deployment(&server, name).await;
        volume_backups::stock(&server, &format!("{name}/web"));
        add_run(&server, name).await;
        add_blocked_follow(&server, name).await;
        add_objects(&server, "key", Some(name)).await;
    }
    server.daemon.rings.lock().unwrap().insert("a".into(), usage::ring(&[OWN, OTHER]));
    add_objects(&server, "canary-key", None).await;
    let body = ClusterNetwork { name: "canary-net".into(), internal: false, labels: labels() };
    server.call(CreateClusterNetwork { body }).await.unwrap();
    server
}

pub(super) fn compose(name: &str, version: u32) -> String {
    format!(
        "{{volumes: {{data: {{}}}}, services: {{web: {{image: '{name}:1', \
         command: [serve, {PRIVATE}], labels: {{a: {PRIVATE}}}, volumes: ['data:/data'], \
         environment: {{DSN: {PRIVATE}{version}}}, healthcheck: {{test: [CMD, {PRIVATE}]}}, \
         x-jaco: {{routes: [{{domain: {name}.example.com, port: 80}}], backup: {{to: offsite}}, \
         cron: [{{name: sweep, schedule: '@daily', command: [{PRIVATE}]}}]}}}}}}}}"
    )
}

pub(super) fn apply(name: &str, compose: String) -> Apply {
    let documents = DocumentsRequest { name: name.into(), compose, ..Default::default() };
    Apply { body: ApplyRequest { documents, ..Default::default() } }
}

/// Returns the ids of a value's chunk and content.
pub(super) async fn upload(server: &Server, value: &str) -> Option<(ContentId, ContentId)> {
    let chunk = server.call(AddChunk { body: Chunk(value.into()) }).await.ok()?.id;
    let body = ContentRequest { chunks: vec![chunk.clone()] };
    Some((chunk, server.call(AddContent { body }).await.unwrap().id))
}

async fn add_deployment(server: &Server, name: &str) {
    for version in [1, 2] {
        server.call(apply(name, compose(name, version))).await.unwrap();
    }
    let replica = format!("{name}-web-0");
    let steps = vec![fixtures::add_replica(name, "web", 0), fixtures::place(&replica, 1, "a", 2)];
    let id = format!("{replica}.g1").parse().unwrap();
    let running = InstanceReport {
        container_id: Some(replica),
        addresses: [("default".into(), format!("10.0.0.{}", name.len()))].into(),
        ..fixtures::instance_report(id, InstanceState::Running, WallMs(1))
    };
    let volume = VolumeReport {
        name: format!("jaco_{name}_old"),
        deployment: name.into(),
        key: "old".into(),
        driver: "local".into(),
        present: true,
    };
    let image = StoredImage {
        digest: format!("sha256:{name}:1"),
        local: false,
        references: [jaco_model::image::canonical_reference(&format!("{name}:1"))].into(),
        content: upload(server, name).await.unwrap().1,
        size: 1,
        arch: String::new(),
        pushed: false,
        stored_at: WallMs(1),
        deployment: None,
    };
    let data =
        VolumeReport { name: format!("jaco_{name}_data"), key: "data".into(), ..volume.clone() };
    let report =
        Command::Report { node: "a".into(), instances: vec![running], volumes: vec![volume, data] };
    for command in [fixtures::schedule(steps), report, ResourceChange::StoreImage(image).into()] {
        server.daemon.commit(command).unwrap();
    }
}

async fn add_run(server: &Server, name: &str) {
    // Both runs get the same number, so that their ids differ only in the deployment.
    server.daemon.change(|state| Arc::make_mut(state.cluster.as_mut().unwrap()).last_run = None);
    let (command, environment) = (vec![PRIVATE.to_owned()], labels());
    let body = RunRequest { command, environment, attach: true, ..runs::of("web") };
    let run = server.call(StartRun { name: name.into(), body }).await.unwrap().run;
    runs::place(server, &run);
    runs::report(server, &format!("{run}.g1"), InstanceState::Running, None);
}

async fn add_objects(server: &Server, name: &str, deployment: Option<&str>) {
    let query = || ObjectQuery { deployment: deployment.map(Into::into), force: false };
    let request = async |value| {
        let content = upload(server, value).await.unwrap().1;
        ObjectRequest { content, labels: labels(), no_roll: false, revoke: false }
    };
    let body = request(SECRET).await;
    server.call(CreateSecret { name: name.into(), query: query(), body }).await.unwrap();
    let body = request(PRIVATE).await;
    server.call(CreateConfig { name: name.into(), query: query(), body }).await.unwrap();
}

fn labels() -> BTreeMap<String, String> {
    [("a".to_owned(), PRIVATE.to_owned())].into()
}

async fn add_blocked_follow(server: &Server, name: &str) {
    server.call(AddFollow { name: name.into(), body: follows::request() }).await.unwrap();
    server.call(ResumeFollow { name: name.into() }).await.unwrap();
    let state = server.daemon.state();
    let basis = state.follow_basis(&name.into(), state.cluster_time()).unwrap();
    let refusal = Consent::ask_about_data("the commit", &["a rename".to_owned()]);
    let finding = FollowFinding::of_error(&refusal, Some("result".to_owned()));
    let news = FollowNews::Checked { commit: "0123456789".to_owned(), finding };
    let report = Box::new(FollowReport { deployment: name.into(), basis, news });
    server.daemon.commit(Command::ReportFollow { report }).unwrap();
}
