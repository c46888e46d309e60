//! Adding a follow, and the checks of its commits through the real socket of an agent.

mod approvals;
mod directories;

use crate::serve_follow_agent;
use crate::testing::TestDaemon;
use crate::tests::Server;
use jaco_endpoints::follow_agent::{Ending, Finish, GetTask};
use jaco_endpoints::reply::Whole;
use jaco_endpoints::view::*;
use jaco_endpoints::{
    AddChunk, AddContent, AddFollow, Apply, Chunk, Endpoint, GetHistory, ListFollows, PauseFollow,
    PlanFollow, ResumeFollow, Rollback,
};
use jaco_model::command::{Command, FollowCheck, FollowFinding, FollowNews, FollowReport};
use jaco_model::entity::{FollowProject, Rollout};
use jaco_model::spec::SecretText;
use jaco_model::{ContentId, ErrorCode, Fault, Revision, WallMs};
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

const V1: &str = "image: 'app:1', volumes: ['data:/data']";
const V2: &str = "image: 'app:2', volumes: ['data:/data']";

pub(crate) fn request() -> FollowRequest {
    let secret = SecretText::new("hush");
    FollowRequest {
        url: "https://hush@git.example.com/stacks.git".into(),
        branch: "main".into(),
        login: GitLogin::Password { user: "ci".into(), password: secret.clone() },
        values: FollowValues { env: [("A".into(), secret.clone())].into(), age_key: Some(secret) },
        every_seconds: 60,
        ..FollowRequest::default()
    }
}

fn add(body: FollowRequest) -> AddFollow {
    AddFollow { name: "shop".into(), body }
}

/// Builds an apply of `shop` from the keys of its service `web`.
fn apply(web: &str) -> Apply {
    let compose = format!("{{volumes: {{data: {{}}, other: {{}}}}, services: {{web: {{{web}}}}}}}");
    let documents = DocumentsRequest { name: "shop".into(), compose, ..Default::default() };
    Apply { body: ApplyRequest { documents, ..Default::default() } }
}

/// Returns a cluster in which `shop` runs [`V1`] and has a new follow.
async fn added(request: FollowRequest) -> Server {
    let server = Server::of(TestDaemon::member_of(&["a"]));
    server.call(apply(V1)).await.unwrap();
    server.call(add(request)).await.unwrap();
    server
}

async fn following(request: FollowRequest) -> Server {
    let server = added(request).await;
    assert_eq!(push(&server, apply(V1)).await.state, FollowState::Current);
    server
}

/// The client's end of an agent's socket.
struct Agent(PathBuf);

impl Agent {
    async fn call<E: Endpoint<Reply: Whole>>(
        &self,
        call: E,
    ) -> Result<<E::Reply as Whole>::Value, Fault> {
        let request = call.encode();
        let head = format!(
            "{} {} HTTP/1.1\r\nHost: jaco\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
            request.route.method.as_str(),
            request.uri(),
            request.body.len()
        );
        let mut stream = UnixStream::connect(&self.0).await.unwrap();
        stream.write_all(&[head.as_bytes(), &request.body].concat()).await.unwrap();
        let mut response = String::new();
        // The server may stop before it has answered `Finish`.
        let _ = stream.read_to_string(&mut response).await;
        let (head, body) = response
            .split_once("\r\n\r\n")
            .ok_or_else(|| Fault::new(ErrorCode::Unreachable, "no response"))?;
        if !head.starts_with("HTTP/1.1 2") {
            return Err(serde_json::from_str::<ErrorBody>(body).unwrap().error);
        }
        Ok(E::Reply::decode(body.as_bytes()).unwrap())
    }
}

/// Runs `work` as the agent of a check, and records its finding as the core would.
async fn check(
    server: &Server,
    work: impl AsyncFnOnce(&Agent) -> Option<Fault>,
) -> Option<FollowFinding> {
    let state = server.daemon.state();
    let basis = state.follow_basis(&"shop".into(), state.cluster_time()).unwrap();
    let check = FollowCheck { follow: state.follows["shop"].clone(), basis, commit: "c1".into() };
    let directory = tempfile::tempdir().unwrap();
    let agent = Agent(directory.path().join("socket"));
    let listener = UnixListener::bind(&agent.0).unwrap();
    let worked = async {
        let error = work(&agent).await;
        let _ = agent.call(Finish { body: Ending { error } }).await;
    };
    let (finding, ()) =
        tokio::join!(serve_follow_agent(server.api.unfiltered(), listener, check), worked);
    let finding = finding.unwrap()?;
    let news = FollowNews::Checked { commit: "c1".into(), finding: finding.clone() };
    let report = Box::new(FollowReport { deployment: "shop".into(), basis, news });
    server.daemon.commit(Command::ReportFollow { report }).unwrap();
    Some(finding)
}

/// Checks a commit with these files, and returns the follow afterwards.
async fn push(server: &Server, files: Apply) -> FollowView {
    check(server, async |agent| agent.call(files).await.err()).await;
    let state = server.daemon.state();
    state.follow_views(&"shop".into(), state.cluster_time()).remove(0)
}

fn revision(server: &Server) -> u64 {
    server.daemon.state().deployments["shop"].revision.0
}

#[actix_web::test]
async fn a_bad_request_changes_nothing() {
    let server = added(request()).await;
    let admin = server.with_token("admin");
    let before = server.daemon.state();
    let outside = FollowProject { env_files: vec!["../x".into()], ..FollowProject::default() };
    for (body, code) in [
        (FollowRequest { url: "git://example.com/a".into(), ..request() }, ErrorCode::Usage),
        (
            FollowRequest { url: "https://a:hush@example.com/a".into(), ..request() },
            ErrorCode::Usage,
        ),
        (FollowRequest { branch: "a b".into(), ..request() }, ErrorCode::Usage),
        (FollowRequest { every_seconds: 9, ..request() }, ErrorCode::Usage),
        (FollowRequest { every_seconds: u64::MAX, ..request() }, ErrorCode::Usage),
        (FollowRequest { project: outside, ..request() }, ErrorCode::ValidationFailed),
        (FollowRequest { allows_privileged: true, ..request() }, ErrorCode::PrivilegedRequired),
        (FollowRequest { branch: "gone".into(), ..request() }, ErrorCode::RepositoryUnavailable),
    ] {
        assert_eq!(
            admin.refusal(PlanFollow { name: "new".into(), body: body.clone() }).await,
            code
        );
        let fault = admin.call(add(body)).await.unwrap_err();
        assert!(fault.code == code && !format!("{fault:?}").contains("hush"), "{fault:?}");
    }
    assert!(server.daemon.state() == before);
}

#[actix_web::test]
async fn the_keys_are_outside_the_state_and_go_to_no_other_repository() {
    let server = added(request()).await;
    assert!(!format!("{:?}", server.daemon.state()).contains("hush"));
    let keys_after = async |url: String| {
        let body = FollowRequest {
            url,
            login: GitLogin::None,
            values: FollowValues::default(),
            ..request()
        };
        server.call(add(body)).await.unwrap();
        let settings = server.daemon.state().follows["shop"].settings.clone();
        let login: GitLogin = server.api.read_follow_secret(&settings.source.login).await.unwrap();
        let values: FollowValues = server.api.read_follow_secret(&settings.values).await.unwrap();
        (login, values.age_key)
    };
    assert_eq!(keys_after(request().url).await, (request().login, request().values.age_key));
    assert_eq!(keys_after("https://example.org/a".into()).await, (GitLogin::None, None));
}

#[actix_web::test]
async fn a_repeated_add_goes_on_without_a_key_only_if_it_is_lost() {
    let server = added(request()).await;
    let login = || server.daemon.state().follows["shop"].settings.source.login.clone();
    let without_login = || add(FollowRequest { login: GitLogin::None, ..request() });
    let stored = login();
    let index = server.daemon.directory.path().join("content/indexes").join(stored.as_str());
    std::fs::remove_file(&index).unwrap();
    std::fs::create_dir(&index).unwrap();
    server.call(without_login()).await.unwrap_err();
    assert_eq!(login(), stored);

    std::fs::remove_dir(&index).unwrap();
    server.call(without_login()).await.unwrap();
    assert_ne!(login(), stored);
}

#[actix_web::test]
async fn a_head_that_differs_is_held_until_a_resume() {
    let server = added(request()).await;
    let view = push(&server, apply(V2)).await;
    assert_eq!((view.state, view.pending, revision(&server)), (FollowState::Held, false, 1));
    assert!(view.reason.unwrap().message.ends_with("the head would change web (image)"));

    assert!(server.call(ResumeFollow { name: "shop".into() }).await.unwrap()[0].pending);
    assert_eq!(push(&server, apply(V2)).await.revision, Some(2));
    let newest = server.call(GetHistory { name: "shop".into() }).await.unwrap().remove(0);
    assert_eq!((newest.identity.as_str(), newest.commit.as_deref()), ("follow:shop", Some("c1")));

    let again = check(&server, async |agent| agent.call(apply(V2)).await.err()).await;
    assert_eq!(again, Some(FollowFinding::Tried));
}

#[actix_web::test]
async fn a_commit_that_needs_a_person_is_blocked_until_one_applies_it() {
    for (web, code) in [
        (format!("{V1}, ports: ['8080:80']"), ErrorCode::Forbidden),
        (format!("{V1}, privileged: true"), ErrorCode::PrivilegedRequired),
        (V1.replace("/data", "/srv"), ErrorCode::InUse),
        ("image: 'app:1'".to_owned(), ErrorCode::InUse),
        ("image: 'app:1', volumes: ['other:/data']".to_owned(), ErrorCode::InUse),
    ] {
        let server = following(request()).await;
        let view = push(&server, apply(&web)).await;
        let reason = view.reason.unwrap();
        assert_eq!((view.state, reason.code, revision(&server)), (FollowState::Blocked, code, 1));
        assert!(!reason.message.contains("token"), "{reason}");
        assert!(reason.details["next"].ends_with("jaco follow approve shop c1"));

        let applied = server.call(apply(&web)).await.unwrap();
        assert!(applied.warnings.iter().any(|warning| warning.message.contains("is now held")));
        assert_eq!(push(&server, apply(&web)).await.state, FollowState::Current, "{web}");
    }
}

#[actix_web::test]
async fn a_wider_follow_may_publish_a_port() {
    let server = following(FollowRequest { deploys_all: true, ..request() }).await;
    let files = apply(&format!("{V1}, ports: ['8080:80']"));
    assert_eq!(push(&server, files).await.revision, Some(2));
}

#[actix_web::test]
async fn invalid_files_fail_with_the_words_of_the_agent() {
    let server = following(request()).await;
    check(&server, async |agent| {
        let refusal = agent.call(apply("image: 'app:1', restart: hush")).await.unwrap_err();
        Some(Fault::new(refusal.code, "hidden"))
    })
    .await;
    let view = server.call(ListFollows {}).await.unwrap().remove(0);
    assert_eq!((view.state, view.head.as_deref()), (FollowState::Failed, Some("c1")));
    assert_eq!(view.reason.unwrap().message, "hidden");
}

#[actix_web::test]
async fn the_socket_serves_only_an_apply_of_its_deployment() {
    let server = following(FollowRequest { deploys_all: true, ..request() }).await;
    check(&server, async |agent| {
        assert_eq!(agent.call(GetTask {}).await.unwrap().values, request().values);
        let mut other = apply(V2);
        other.body.documents.name = "blog".into();
        assert_eq!(agent.call(other).await.unwrap_err().code, ErrorCode::Forbidden);
        let fault = agent.call(PauseFollow { name: "shop".into() }).await.unwrap_err();
        assert_eq!(fault.detail("kind"), Some("call"));
        None
    })
    .await;
    assert_eq!(server.call(GetTask {}).await.unwrap_err().detail("kind"), Some("call"));
}

#[actix_web::test]
async fn a_commit_mounts_only_its_own_uploads_and_a_changed_one_is_a_new_result() {
    let server = following(request()).await;
    let with_file = |content: ContentId| {
        let mut files = apply(&format!("{V1}, secrets: [key]"));
        files.body.documents.compose.insert_str(1, "secrets: {key: {file: ./key}}, ");
        let content = [("secret key".to_owned(), content)].into();
        files.body.documents.project = Some(ProjectFiles { content, ..Default::default() });
        files
    };
    for (value, expected) in [("one", 2), ("one", 2), ("two", 3)] {
        let finding = check(&server, async |agent| {
            let chunks = vec![agent.call(AddChunk { body: Chunk(value.into()) }).await.unwrap().id];
            let upload = agent.call(AddContent { body: ContentRequest { chunks } }).await.unwrap();
            agent.call(with_file(upload.id)).await.err()
        })
        .await;
        assert_eq!(revision(&server), expected, "{finding:?}");
    }
    let login = server.daemon.state().follows["shop"].settings.source.login.clone();
    assert_eq!(push(&server, with_file(login)).await.reason.unwrap().code, ErrorCode::NotFound);
}

#[actix_web::test]
async fn the_list_has_the_head_that_only_the_leader_has_seen() {
    let server = following(request()).await;
    let view = server.call(ListFollows {}).await.unwrap().remove(0);
    assert_eq!((view.running.as_deref(), view.head.as_deref()), (Some("c1"), Some("c2")));
    assert!(view.state == FollowState::Applying && view.checked_at.is_some());
}

#[actix_web::test]
async fn an_apply_from_a_stale_checkout_names_the_commit_and_the_image_that_it_replaces() {
    let server = following(request()).await;
    push(&server, apply(V2)).await;
    let warnings = format!("{:?}", server.call(apply(V1)).await.unwrap().warnings);
    let expected = "replaces commit c1; change web (image); web goes from app:2 to app:1";
    assert!(warnings.contains(expected), "{warnings}");
}

#[actix_web::test]
async fn a_head_that_waits_for_a_rollout_says_so() {
    let server = following(request()).await;
    push(&server, apply(V2)).await;
    let rollout = Arc::new(Rollout {
        from: Some(Revision(1)),
        to: Revision(2),
        started_at: WallMs(0),
        ..jaco_fixtures::rollout()
    });
    server.daemon.change(|state| _ = state.rollouts.insert(("shop".into(), "web".into()), rollout));
    let reason = server.call(ListFollows {}).await.unwrap().remove(0).reason.unwrap();
    assert_eq!(reason.message, "the head waits for the rollout of revision 2");
    assert!(reason.details["next"].ends_with("jaco follow resume shop"));
}

#[actix_web::test]
async fn a_rollback_to_the_files_of_the_head_announces_no_hold() {
    let server = following(request()).await;
    server.call(apply(V2)).await.unwrap();
    let rollback = Rollback { name: "shop".into(), body: RollbackRequest::default() };
    let warnings = format!("{:?}", server.call(rollback).await.unwrap().warnings);
    assert!(!warnings.contains("held"), "{warnings}");
    assert_eq!(push(&server, apply(V1)).await.state, FollowState::Current);
}
