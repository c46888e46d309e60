//! Nodes, networks, secrets, configs and credentials.

use crate::testing::TestDaemon;
use crate::tests::Server;
use jaco_endpoints::view::{
    ContentRequest, JoinTokenRequest, LabelNodeRequest, Login, ObjectRequest,
};
use jaco_endpoints::*;
use jaco_model::entity::{ClusterNetwork, CredentialKey};
use jaco_model::spec::SecretText;
use jaco_model::{ContentId, ErrorCode};

fn single_node() -> Server {
    Server::of(TestDaemon::member_of(&["a"]))
}

pub(crate) async fn upload(server: &Server, value: &[u8]) -> ObjectRequest {
    let chunk = server.call(AddChunk { body: Chunk(value.to_vec()) }).await.unwrap();
    let body = ContentRequest { chunks: vec![chunk.id] };
    let content = server.call(AddContent { body }).await.unwrap().id;
    ObjectRequest { content, labels: Default::default(), no_roll: false, revoke: false }
}

#[actix_web::test]
async fn a_node_is_cordoned_labelled_and_drained() {
    let server = Server::with_shop().await;
    let name = || "b".to_owned();
    assert!(!server.call(CordonNode { name: name() }).await.unwrap().schedulable);
    assert!(server.call(UncordonNode { name: name() }).await.unwrap().schedulable);
    let body = LabelNodeRequest { set: [("zone".into(), "x".into())].into(), ..Default::default() };
    server.call(LabelNode { name: name(), body }).await.unwrap();
    let drained = server.call(DrainNode { name: name(), body: Default::default() }).await.unwrap();
    assert_eq!((drained.labels["zone"].as_str(), drained.conditions[0].as_str()), ("x", "drained"));
    assert_eq!(server.call(ListNodes {}).await.unwrap().nodes[1], drained);
    assert_eq!(server.refusal(CordonNode { name: "c".into() }).await, ErrorCode::NotFound);
}

#[actix_web::test]
async fn both_ports_of_a_member_are_checked() {
    let daemon = TestDaemon::member_of(&["a", "b"]);
    daemon.change(|state| {
        let id = jaco_model::NodeId::new("b");
        let mut node = jaco_model::entity::Node::clone(&state.nodes[&id]);
        (node.facts.api_address, node.facts.address) = ("open:7000".into(), "closed:7001".into());
        state.nodes.insert(id, node.into());
    });
    let server = Server::of(daemon);
    let checks = server.call(CheckPorts { name: "b".into() }).await.unwrap();
    let checks: Vec<_> =
        checks.iter().map(|check| (&*check.from, &*check.address, check.error.is_some())).collect();
    assert_eq!(checks, [("a", "open:7000", false), ("a", "closed:7001", true)]);
    assert_eq!(server.refusal(CheckPorts { name: "c".into() }).await, ErrorCode::NotFound);
}

#[actix_web::test]
async fn the_lifetime_of_a_join_token_is_limited() {
    for ttl_ms in [Some(0), Some(u64::MAX)] {
        let call = IssueJoinToken { body: JoinTokenRequest { ttl_ms } };
        assert_eq!(single_node().refusal(call).await, ErrorCode::ValidationFailed);
    }
}

#[actix_web::test]
async fn a_cluster_network_is_created_and_removed() {
    let server = single_node();
    let body = ClusterNetwork { name: "edge".into(), internal: true, labels: Default::default() };
    let created = server.call(CreateClusterNetwork { body }).await.unwrap();
    assert!(created.internal);
    assert_eq!(server.call(ListClusterNetworks {}).await.unwrap(), [created]);
    server.call(RemoveClusterNetwork { name: "edge".into() }).await.unwrap();
    assert_eq!(server.call(ListClusterNetworks {}).await.unwrap(), []);
}

#[actix_web::test]
async fn a_secret_and_a_config_of_one_name_stay_apart() {
    let server = single_node();
    let (name, query) = (|| "token".to_owned(), ObjectQuery::default);
    let value = || GetConfigValue { name: name(), query: query() };
    let body = upload(&server, b"secret").await;
    server.call(CreateSecret { name: name(), query: query(), body }).await.unwrap();
    assert_eq!(server.call(ListConfigs { query: query() }).await.unwrap(), []);
    assert!(server.call(value()).await.is_err());

    let body = upload(&server, b"one").await;
    server.call(CreateConfig { name: name(), query: query(), body }).await.unwrap();
    let body = upload(&server, b"\xfftwo").await;
    let rotated = server.call(RotateConfig { name: name(), query: query(), body }).await.unwrap();
    assert_eq!(server.call(value()).await.unwrap(), b"\xfftwo");
    let secret = server.call(GetSecret { name: name(), query: query() }).await.unwrap();
    assert_eq!((secret.version, rotated.version), (1, 2));

    let body = upload(&server, b"newer").await;
    server.call(RotateSecret { name: name(), query: query(), body }).await.unwrap();
    assert_eq!(server.call(GetConfig { name: name(), query: query() }).await.unwrap(), rotated);
    server.call(RemoveConfig { name: name(), query: query() }).await.unwrap();
    assert_eq!(server.call(ListSecrets { query: query() }).await.unwrap()[0].version, 2);
    server.call(RemoveSecret { name: name(), query: query() }).await.unwrap();
    assert!(server.daemon.state().objects.is_empty());
}

#[actix_web::test]
async fn an_id_that_names_no_upload_is_the_callers_error() {
    let server = single_node();
    let known = upload(&server, b"value").await;
    for id in ["", "../x", "é", &"0".repeat(64)].map(ContentId::new) {
        let body = ContentRequest { chunks: vec![id.clone()] };
        assert_eq!(server.refusal(AddContent { body }).await.http_status() / 100, 4, "{id}");
        let body = ObjectRequest { content: id.clone(), ..known.clone() };
        let create = CreateSecret { name: "token".into(), query: Default::default(), body };
        assert_eq!(server.refusal(create).await.http_status() / 100, 4, "{id}");
    }
}

#[actix_web::test]
async fn a_credential_is_checked_stored_and_removed() {
    let server = single_node();
    let login = |registry: &str, secret: &str| StoreCredential {
        query: LoginQuery { no_verify: true },
        body: Login {
            registry: registry.into(),
            username: "anna".into(),
            secret: SecretText::new(secret),
        },
    };
    for bad in [login("a b", "x"), login("ghcr.io", ""), login("ghcr.io", &"x".repeat(70_000))] {
        assert_eq!(server.refusal(bad).await, ErrorCode::ValidationFailed);
    }
    let stored = server.call(login("ghcr.io", "x")).await.unwrap();
    assert_eq!(server.call(ListCredentials {}).await.unwrap(), [stored]);
    let body = CredentialKey { registry: "ghcr.io".into(), deployment: None };
    server.call(RemoveCredential { body }).await.unwrap();
    assert_eq!(server.call(ListCredentials {}).await.unwrap(), []);
}
