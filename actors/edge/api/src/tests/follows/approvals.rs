//! The approval of a blocked commit, and the backups before a commit with a new image.

use super::{Server, V1, V2, apply, check, following, push, request, revision};
use jaco_endpoints::follow_agent::{ReportRisks, RouteRisks};
use jaco_endpoints::view::{ApproveRequest, FollowState, ProjectFiles};
use jaco_endpoints::{Apply, ApproveFollow, ResumeFollow};
use jaco_fixtures::data;
use jaco_model::command::{
    Command, DataChange, DataReport, FollowFinding, ResourceChange, VolumeReport,
};
use jaco_model::data::ImageLayout;
use jaco_model::entity::{Credential, CredentialKey, DataChoice, Refusal};
use jaco_model::{ErrorCode, Fault, WallMs};
use std::sync::Arc;

const ON_OTHER: &str = "image: 'app:1', volumes: ['other:/data']";

fn approve(id: &str) -> ApproveFollow {
    ApproveFollow { name: "shop".into(), body: ApproveRequest { id: id.into(), choice: None } }
}

/// Checks a commit that must be blocked, and returns the reason.
async fn blocked(server: &Server, web: &str) -> Fault {
    let view = push(server, apply(web)).await;
    assert!(view.state == FollowState::Blocked && view.stuck, "{view:?}");
    view.reason.unwrap()
}

#[actix_web::test]
async fn an_approval_applies_its_commit_and_starts_no_stopped_service() {
    let server = following(request()).await;
    assert_eq!(server.refusal(approve("c1")).await, ErrorCode::RevisionConflict);
    server.daemon.commit(Command::Stop { deployment: "shop".into(), services: [].into() }).unwrap();
    blocked(&server, ON_OTHER).await;
    server.call(ResumeFollow { name: "shop".into() }).await.unwrap();
    blocked(&server, ON_OTHER).await;
    for id in ["", "c", "c0"] {
        assert_eq!(server.refusal(approve(id)).await, ErrorCode::NotFound);
    }

    assert!(server.call(approve("c1")).await.unwrap()[0].pending);
    assert_eq!(push(&server, apply(ON_OTHER)).await.revision, Some(2));
    assert!(server.daemon.state().is_stopped(&"shop".into(), &"web".into()));
}

#[actix_web::test]
async fn the_advised_command_takes_no_newer_image_of_an_unchanged_tag() {
    let server = following(request()).await;
    let images = || server.daemon.state().current(&"shop".into()).unwrap().images.clone();
    server.daemon.change(|state| {
        let key = state.revisions.keys().next().unwrap().clone();
        let record = Arc::make_mut(state.revisions.get_mut(&key).unwrap());
        record.images.values_mut().for_each(|pin| pin.digest = "sha256:earlier".to_owned());
    });
    let web = format!("{V1}, ports: ['8080:80']");
    let reason = blocked(&server, &web).await;
    assert!(reason.details["next"].ends_with("jaco follow approve shop c1"), "{reason:?}");
    server.call(approve("c1")).await.unwrap();
    assert_eq!(push(&server, apply(&web)).await.revision, Some(2));
    assert_eq!(images()["web"].digest, "sha256:earlier");
}

#[actix_web::test]
async fn a_commit_that_keeps_the_mounts_but_ends_the_backups_is_blocked() {
    let server = following(request()).await;
    let with_backup = format!("{V1}, x-jaco: {{backup: {{to: offsite}}}}");
    server.daemon.commit(data::change(DataChange::StoreTarget(data::target("offsite")))).unwrap();
    server.call(apply(&with_backup)).await.unwrap();
    push(&server, apply(&with_backup)).await;
    assert!(blocked(&server, V1).await.message.contains("ends the backups"));
    assert_eq!(revision(&server), 2);
}

#[actix_web::test]
async fn an_approval_does_not_pass_to_a_commit_that_has_come_meanwhile() {
    let server = following(request()).await;
    blocked(&server, ON_OTHER).await;
    server.call(approve("c1")).await.unwrap();
    blocked(&server, "image: 'app:1'").await;
    assert_eq!(revision(&server), 1);
}

#[actix_web::test]
async fn each_obstacle_needs_its_own_approval_by_one_who_has_the_right() {
    let server = following(request()).await;
    let web = format!("{ON_OTHER}, ports: ['8080:80'], privileged: true");
    for (scope, lacking) in
        [("deploy:shop", ErrorCode::Forbidden), ("deploy", ErrorCode::PrivilegedRequired)]
    {
        assert_eq!(blocked(&server, &web).await.code, lacking);
        assert_eq!(server.with_token(scope).refusal(approve("c1")).await, lacking);
        server.call(approve("c1")).await.unwrap();
    }
    assert_eq!(blocked(&server, &web).await.detail("confirm"), Some("change_data"));
    server.call(approve("c1")).await.unwrap();
    assert_eq!(push(&server, apply(&web)).await.revision, Some(2));
    blocked(&server, &web.replace("8080", "8081")).await;
}

/// Approves a commit until it is applied, and returns the messages that were shown.
async fn approve_all(server: &Server, web: &str) -> Vec<String> {
    let mut shown = Vec::new();
    while let Some(reason) = push(server, apply(web)).await.reason {
        assert_eq!((revision(server), reason.approvable_items()), (1, None), "{reason:?}");
        shown.push(reason.message);
        server.call(approve("c1")).await.unwrap();
    }
    assert_eq!(revision(server), 2);
    shown
}

#[actix_web::test]
async fn an_approval_covers_only_the_items_that_were_shown() {
    let server = following(request()).await;
    let shown = approve_all(&server, &format!("{V1}, ports: ['9000-9024:9000-9024']")).await;
    assert_eq!(shown.len(), 2, "{shown:?}");
    assert!(shown[0].ends_with("9019/tcp, and 5 more"), "{shown:?}");
    assert!(shown[1].contains(": published port 9020/tcp") && shown[1].ends_with("9024/tcp"));
}

#[actix_web::test]
async fn an_approved_port_does_not_admit_a_stored_credential() {
    let server = following(request()).await;
    let key = CredentialKey { deployment: None, registry: "r.test".to_owned() };
    let (username, content) = ("ann".to_owned(), "password".into());
    let credential = Credential { key, username, content, updated_at: WallMs(0) };
    server.daemon.commit(ResourceChange::StoreCredential(credential).into()).unwrap();
    let web = "image: 'r.test/private:1', volumes: ['data:/data'], ports: ['8080:80']";
    let shown = approve_all(&server, web).await;
    assert_eq!(shown.len(), 2, "{shown:?}");
    assert!(shown[1].ends_with(": stored credential for r.test/private"), "{shown:?}");
}

#[actix_web::test]
async fn each_route_of_a_list_that_is_cut_is_shown_before_it_is_published() {
    let server = following(request()).await;
    let risks = Vec::from_iter((0..9).map(|number| format!("{number}{}", "x".repeat(200))));
    let mut shown = String::new();
    for _ in 0..4 {
        let finding = check(&server, async |agent| {
            agent.call(ReportRisks { body: RouteRisks { risks: risks.clone() } }).await.unwrap();
            agent.call(apply(V2)).await.err()
        });
        if let Some(FollowFinding::Refused { refusal: Refusal::Blocked(reason), .. }) =
            finding.await
        {
            shown += &reason.message;
            server.call(approve("c1")).await.unwrap();
        }
    }
    assert!(risks.iter().all(|risk| shown.contains(risk)), "{shown}");
    assert_eq!(revision(&server), 2);
}

fn approve_with(choice: DataChoice) -> ApproveFollow {
    let body = ApproveRequest { id: "c1".into(), choice: Some(choice) };
    ApproveFollow { name: "shop".into(), body }
}

/// Returns a follow on a node where Compose has left the volume `left` of the project.
async fn beside_compose() -> Server {
    let server = following(request()).await;
    server
        .daemon
        .hosts
        .lock()
        .unwrap()
        .entry("a".into())
        .or_default()
        .volumes
        .insert("shop_left".into(), false);
    server
}

fn with_left_volume(mounts: &str) -> Apply {
    let mut files = apply(&format!("image: 'app:1', volumes: [{mounts}]"));
    let documents = &mut files.body.documents;
    documents.compose = documents.compose.replace("other", "left");
    documents.project = Some(ProjectFiles::default());
    files
}

#[actix_web::test]
async fn an_approval_carries_a_flag_that_the_follow_has_offered() {
    for (choice, volume) in
        [(DataChoice::AdoptVolumes, "shop_left"), (DataChoice::NewVolumes, "jaco_shop_left")]
    {
        let server = beside_compose().await;
        let files = || with_left_volume("'data:/data', 'left:/left'");
        let reason = push(&server, files()).await.reason.unwrap();
        let command = format!("`jaco follow approve shop c1 {choice}`");
        assert!(reason.details["next"].contains(&command), "{reason:?}");
        for unasked in [approve("c1"), approve_with(DataChoice::DiscardWrites)] {
            assert_eq!(server.refusal(unasked).await, ErrorCode::Usage);
        }
        let adoption = approve_with(DataChoice::AdoptVolumes);
        assert_eq!(server.with_token("deploy:shop").refusal(adoption).await, ErrorCode::Forbidden);

        server.call(approve_with(choice)).await.unwrap();
        let view = push(&server, files()).await;
        assert_eq!(view.revision, Some(2), "{view:?}");
        let state = server.daemon.state();
        assert_eq!(state.current(&"shop".into()).unwrap().spec.volumes["left"].name, volume);
    }
}

#[actix_web::test]
async fn a_flag_approves_no_change_to_other_data() {
    let server = beside_compose().await;
    push(&server, with_left_volume("'left:/data'")).await;
    server.call(approve_with(DataChoice::NewVolumes)).await.unwrap();
    let reason = push(&server, with_left_volume("'left:/data'")).await.reason.unwrap();
    assert_eq!(reason.detail("confirm"), Some("change_data"));
}

#[actix_web::test]
async fn a_route_from_labels_waits_for_an_approval() {
    let server = following(request()).await;
    let push_with_risk = async || {
        check(&server, async |agent| {
            let risks = vec!["a.test becomes public".to_owned()];
            agent.call(ReportRisks { body: RouteRisks { risks } }).await.unwrap();
            agent.call(apply(V2)).await.err()
        })
        .await
    };
    push_with_risk().await;
    assert_eq!(revision(&server), 1);
    server.call(approve("c1")).await.unwrap();
    push_with_risk().await;
    assert_eq!(revision(&server), 2);
}

#[actix_web::test]
async fn a_new_image_is_awaited_and_then_judged_by_its_volumes() {
    let server = following(request()).await;
    let set_layout = |layout| server.daemon.layouts.lock().unwrap().insert("app:2".into(), layout);
    set_layout(Err(Fault::new(ErrorCode::Internal, "away")));
    assert_eq!(push(&server, apply(V2)).await.state, FollowState::Retrying);
    set_layout(Ok(ImageLayout { volumes: ["/data/db".into()].into(), ..ImageLayout::default() }));
    assert!(blocked(&server, V2).await.message.contains("without the data of /data/db"));
}

#[actix_web::test]
async fn a_new_image_waits_for_a_backup_that_succeeds() {
    let server = following(request()).await;
    let with_backup = |web: &str| apply(&format!("{web}, x-jaco: {{backup: {{to: offsite}}}}"));
    server.daemon.commit(data::change(DataChange::StoreTarget(data::target("offsite")))).unwrap();
    server.call(with_backup(V1)).await.unwrap();
    push(&server, with_backup(V1)).await;
    report_volume(&server);
    let open_backup = || server.daemon.state().open_operations().next().unwrap().id;
    let report = |report| server.daemon.commit(data::report(&"a".into(), report)).unwrap();

    assert!(push(&server, with_backup(V2)).await.pending);
    let fault = Fault::new(ErrorCode::BackupFailed, "the target is full");
    report(DataReport::Failed { operation: open_backup(), fault });
    assert_eq!(push(&server, with_backup(V2)).await.state, FollowState::Retrying);

    push(&server, with_backup(V2)).await;
    assert_eq!(revision(&server), 2);
    let backup = data::backup(server.daemon.state().cluster_time(), Vec::new());
    report(DataReport::BackedUp {
        operation: open_backup(),
        backup,
        maintenance: Default::default(),
    });
    assert_eq!(push(&server, with_backup(V2)).await.revision, Some(3));
}

fn report_volume(server: &Server) {
    let volumes = vec![VolumeReport {
        name: "jaco_shop_data".into(),
        deployment: "shop".into(),
        key: "data".into(),
        driver: "local".into(),
        present: true,
    }];
    server
        .daemon
        .commit(Command::Report { node: "a".into(), instances: Vec::new(), volumes })
        .unwrap();
}

#[actix_web::test]
async fn an_approved_privilege_does_not_admit_one_that_was_not_shown() {
    let server = following(request()).await;
    let mounts = Vec::from_iter((10..35).map(|number| format!("'/srv/{number}:/{number}:ro'")));
    let web = format!("image: 'nginx:1', volumes: ['data:/data', {}]", mounts.join(", "));
    let shown = approve_all(&server, &web).await.join("\n");
    for number in 10..35 {
        assert!(shown.contains(&format!("/srv/{number}")), "{number}: {shown}");
    }
}
