//! The ways from one deployment to another. Each is open to the socket, and closed to a token for
//! that deployment. Those that need an engine or a registry are in `tests/it/tests/access/reach.rs`.

use crate::testing::TestDaemon;
use crate::tests::Server;
use crate::tests::deploy::resources::upload;
use jaco_endpoints::view::{
    ApplyRequest, ContentRequest, DocumentsRequest, ObjectRequest, PathKind, PlanRequest,
    ProjectFiles, VolumeChoice,
};
use jaco_endpoints::*;
use jaco_inspect::Inventory;
use jaco_model::entity::{ClusterNetwork, Volume};
use jaco_model::{ContentId, ErrorCode, Fault, NodeId, WallMs};

const PLAIN: &str = "services: {web: {image: web}}";

/// Returns the socket and the token of a cluster with the deployment `shop`.
async fn callers() -> (Server, Server) {
    let socket = Server::of(TestDaemon::member_of(&["a"]));
    apply(&socket, &documents("shop", PLAIN)).await.unwrap();
    let token = socket.with_token("deploy:shop");
    (socket, token)
}

fn documents(name: &str, compose: &str) -> DocumentsRequest {
    let (name, compose, project) = (name.into(), compose.into(), Some(ProjectFiles::default()));
    DocumentsRequest { name, compose, project, ..DocumentsRequest::default() }
}

async fn apply(server: &Server, documents: &DocumentsRequest) -> Result<(), Fault> {
    let body = ApplyRequest { documents: documents.clone(), ..ApplyRequest::default() };
    server.call(Apply { body }).await.map(drop)
}

/// Shows that the token can neither plan nor apply `wanted`, that it keeps, drops and regains it
/// once the socket has applied it, and that it regains nothing that the socket has taken away.
async fn needs_one_apply(
    (socket, token): &(Server, Server),
    wanted: DocumentsRequest,
    added: &str,
) {
    let plan = Plan { body: PlanRequest { documents: wanted.clone(), ..PlanRequest::default() } };
    for fault in [token.call(plan).await.unwrap_err(), apply(token, &wanted).await.unwrap_err()] {
        assert_eq!(
            (fault.code, fault.detail("additions")),
            (ErrorCode::Forbidden, Some(added)),
            "{fault}"
        );
        assert!(fault.detail("hint").unwrap().contains("`deploy` or `admin`"));
    }
    apply(socket, &wanted).await.unwrap();
    let compose = wanted.compose.replace("image: web", "image: 'web:2'");
    apply(token, &DocumentsRequest { compose, ..wanted }).await.unwrap();
    apply(token, &documents("shop", PLAIN)).await.unwrap();
    let rollback = || Rollback { name: "shop".into(), body: Default::default() };
    token.call(rollback()).await.unwrap();
    apply(socket, &documents("shop", PLAIN)).await.unwrap();
    assert_eq!(token.call(rollback()).await.unwrap_err().detail("reason"), Some("reach"));
    socket.call(rollback()).await.unwrap();
}

fn with_volume(volume: &str) -> DocumentsRequest {
    let service = "services: {web: {image: web, volumes: ['data:/data']}}";
    documents("shop", &format!("{service}\nvolumes: {{data: {volume}}}"))
}

fn add_volume(server: &Server, name: &str) {
    let volumes = [(name.to_owned(), false)].into();
    server
        .daemon
        .hosts
        .lock()
        .unwrap()
        .insert("a".into(), Inventory { volumes, ..Default::default() });
}

#[actix_web::test]
async fn another_deployments_volume() {
    for volume in ["{external: true, name: jaco_blog_data}", "{name: jaco_blog_data}"] {
        needs_one_apply(&callers().await, with_volume(volume), "volume jaco_blog_data").await;
    }
}

#[actix_web::test]
async fn a_volume_that_an_engine_has_under_the_default_name() {
    let callers = callers().await;
    add_volume(&callers.0, "jaco_shop_data");
    needs_one_apply(&callers, with_volume("{}"), "volume jaco_shop_data").await;
}

#[actix_web::test]
async fn adopt_volumes() {
    let (callers, mut wanted) = (callers().await, with_volume("{}"));
    add_volume(&callers.0, "blog_data");
    let project = wanted.project.as_mut().unwrap();
    (project.compose_name, project.volumes) = ("blog".to_owned(), Some(VolumeChoice::Adopt));
    needs_one_apply(&callers, wanted, "volumes taken by --adopt-volumes").await;
}

#[actix_web::test]
async fn giving_up_the_data_of_a_removed_node_is_refused_before_the_revision() {
    let ((socket, token), mut wanted) = (callers().await, with_volume("{}"));
    let (name, node) = ("jaco_shop_data".to_owned(), NodeId::new("removed"));
    let lost = Volume {
        name: name.clone(),
        node: node.clone(),
        deployment: "shop".into(),
        key: "data".to_owned(),
        driver: "local".to_owned(),
        created_at: WallMs(1),
        removing: false,
        slot: None,
        adopted: false,
    };
    socket.daemon.change(|state| _ = state.volumes.insert((name, node), lost.into()));
    wanted.project.as_mut().unwrap().volumes = Some(VolumeChoice::New);
    assert_eq!(apply(&token, &wanted).await.unwrap_err().code, ErrorCode::Forbidden);
    assert_eq!(socket.daemon.state().revisions.len(), 1);
}

#[actix_web::test]
async fn a_cluster_secret() {
    let callers = callers().await;
    let body = upload(&callers.0, b"hunter2").await;
    let create = CreateSecret { name: "db".into(), query: ObjectQuery::default(), body };
    callers.0.call(create).await.unwrap();
    let compose = "{services: {web: {image: web, secrets: [db]}}, secrets: {db: {external: true}}}";
    needs_one_apply(&callers, documents("shop", compose), "secret db").await;
}

#[actix_web::test]
async fn a_shared_network() {
    for (name, added) in [("blog/back", "network blog/back"), ("edge", "network jaco/edge")] {
        let callers = callers().await;
        let body = ClusterNetwork { name: "edge".into(), internal: false, labels: [].into() };
        callers.0.call(CreateClusterNetwork { body }).await.unwrap();
        let blog = "{services: {db: {image: db, networks: [back]}}, \
                    networks: {back: {x-jaco: {shared: true}}}}";
        apply(&callers.0, &documents("blog", blog)).await.unwrap();
        let compose = format!(
            "services: {{web: {{image: web, networks: [n]}}}}\n\
             networks: {{n: {{external: true, name: {name}}}}}"
        );
        needs_one_apply(&callers, documents("shop", &compose), added).await;
    }
}

#[actix_web::test]
async fn an_exact_domain_under_anothers_wildcard() {
    let routed = |name, route: &str| {
        let route = format!("{{{route}, port: 80, tls: off}}");
        documents(
            name,
            &format!("services: {{web: {{image: web, x-jaco: {{routes: [{route}]}}}}}}"),
        )
    };
    let callers = callers().await;
    apply(&callers.0, &routed("blog", "domain: '*.example.com', shared_with: [shop]"))
        .await
        .unwrap();
    let wanted = routed("shop", "domain: login.example.com");
    needs_one_apply(&callers, wanted, "domain login.example.com").await;
}

#[actix_web::test]
async fn a_webhook_of_its_own() {
    let jaco = "acme_dns: {hook: {type: webhook, url: 'https://example.com/hook'}}".to_owned();
    let wanted = DocumentsRequest { jaco, ..documents("shop", PLAIN) };
    needs_one_apply(&callers().await, wanted, "DNS provider hook").await;
}

fn with_file(content: &ContentId) -> DocumentsRequest {
    let mut wanted = documents("shop", "services: {web: {image: web, volumes: ['./f:/f:ro']}}");
    let project = wanted.project.as_mut().unwrap();
    project.paths.insert("f".to_owned(), PathKind::File(1));
    project.content.insert("./f".to_owned(), content.clone());
    wanted
}

fn own_config(name: &str, body: &ObjectRequest) -> CreateConfig {
    let query = ObjectQuery { deployment: Some("shop".into()), ..ObjectQuery::default() };
    CreateConfig { name: name.into(), query, body: body.clone() }
}

#[actix_web::test]
async fn a_content_id_from_elsewhere() {
    let (socket, token) = callers().await;
    let theirs = upload(&socket, b"hunter2").await;
    let absent = ObjectRequest { content: "0".repeat(64).as_str().into(), ..theirs.clone() };
    let mut errors = Vec::new();
    for body in [&theirs, &absent] {
        let CreateConfig { name, query, .. } = own_config("stolen", body);
        let faults = [
            apply(&token, &with_file(&body.content)).await.unwrap_err(),
            token.call(own_config("stolen", body)).await.unwrap_err(),
            token.call(RotateSecret { name, query, body: body.clone() }).await.unwrap_err(),
        ];
        assert!(faults.iter().all(|fault| fault.code == ErrorCode::NotFound), "{faults:?}");
        errors.push(format!("{faults:?}").replace(body.content.as_str(), "ID"));
    }
    assert_eq!(errors[0], errors[1], "the error tells whether the content exists");
    socket.call(own_config("granted", &theirs)).await.unwrap();
    apply(&token, &with_file(&theirs.content)).await.unwrap();
}

#[actix_web::test]
async fn a_chunk_of_another_caller() {
    let (socket, token) = callers().await;
    let chunk = socket.call(AddChunk { body: Chunk(b"hunter2".to_vec()) }).await.unwrap().id;
    let join = || AddContent { body: ContentRequest { chunks: vec![chunk.clone()] } };
    socket.call(join()).await.unwrap();
    let find = || FindMissingChunks { body: join().body };
    assert_eq!(socket.call(find()).await.unwrap(), []);
    assert_eq!(token.call(find()).await.unwrap(), join().body.chunks);
    assert_eq!(token.refusal(join()).await, ErrorCode::NotFound);
}

#[actix_web::test]
async fn an_upload_counts_for_its_token_and_node_until_the_deployment_has_it() {
    let (socket, token) = callers().await;
    let (sent, other) = (upload(&token, b"mine").await, socket.with_token("deploy:shop"));
    let wanted = with_file(&sent.content);
    assert_eq!(apply(&other, &wanted).await.unwrap_err().code, ErrorCode::NotFound);
    apply(&token, &wanted).await.unwrap();
    other.call(own_config("copy", &sent)).await.unwrap();
}

#[actix_web::test]
async fn one_chunk_is_not_repeated_to_any_size() {
    let (_, token) = callers().await;
    let chunk = token.call(AddChunk { body: Chunk(vec![1]) }).await.unwrap().id;
    let body = ContentRequest { chunks: vec![chunk; 16_385] };
    assert_eq!(token.refusal(AddContent { body }).await, ErrorCode::LimitExceeded);
}
