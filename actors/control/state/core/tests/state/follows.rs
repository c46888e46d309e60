//! The rights of a follow, and its apply beside other commands. The scripts of the follow core have
//! the transitions between its states.

use crate::fixture::{self, Harness};
use jaco_fixtures::follow;
use jaco_model::access::Rights;
use jaco_model::command::{
    ApplyDeployment, Command, Envelope, FollowChange, FollowedCommit, NewToken, Reply,
};
use jaco_model::entity::{FollowSettings, Token};
use jaco_model::spec::ServiceSpec;
use jaco_model::view::{FollowState, FollowView};
use jaco_model::{ErrorCode, Fault, Millis, level};
use jaco_queries::live_content;
use jaco_state::State;
use std::sync::Arc;

fn web(image: &str) -> ServiceSpec {
    let mut web = fixture::service("web", 1);
    image.clone_into(&mut web.container.image);
    web
}

fn accept(harness: &mut Harness, command: Command) {
    harness.run(command).expect("the command is accepted");
}

/// Returns a cluster in which `shop` is about to apply its head.
fn following(settings: FollowSettings) -> Harness {
    let mut harness = Harness::default();
    let mut node = fixture::node("n1", "alpha");
    env!("CARGO_PKG_VERSION").clone_into(&mut node.facts.version);
    accept(&mut harness, jaco_fixtures::init("c", node, None));
    accept(&mut harness, Command::raise_level(level::NEWEST));
    accept(&mut harness, fixture::apply_command("shop", vec![web("app:1")]));
    accept(&mut harness, follow::add("shop", settings));
    accept(&mut harness, follow::change("shop", FollowChange::Resume));
    harness
}

/// Builds the apply of a check that begins in `state`.
fn commit(state: &State, id: &str, service: ServiceSpec) -> Command {
    let basis = state.follow_basis(&"shop".into(), state.cluster_time()).expect("it may act");
    let followed = Some(FollowedCommit {
        basis,
        commit: id.to_owned(),
        result: id.to_owned(),
        unfollowed: Vec::new(),
    });
    Command::Apply(Box::new(ApplyDeployment {
        followed,
        ..fixture::apply_request("shop", vec![service])
    }))
}

fn view(state: &State) -> FollowView {
    state.follow_views(&"shop".into(), state.cluster_time()).remove(0)
}

/// Runs a command with a new admin token `ops`, which is not privileged and lasts for a minute.
fn run_with_token(harness: &mut Harness, command: Command) -> Result<Reply, Fault> {
    let secret_hash = "a".repeat(64);
    let token = Some(Token::id_of(&secret_hash));
    let rights = Rights { privileged: false, ..Rights::local() };
    let new = NewToken { name: "ops".into(), secret_hash, rights, ttl: Some(Millis::secs(60)) };
    accept(harness, Command::IssueToken(Box::new(new)));
    let envelope = Envelope { token, ..jaco_fixtures::envelope(999, 0, "ops", command) };
    let index = harness.state.applied_index + 1;
    jaco_state::apply(&mut harness.state, index, &envelope).result
}

#[test]
fn a_commit_is_recorded_with_its_revision_and_applies_once() {
    let mut harness = following(follow::settings("shop"));
    let apply = commit(&harness.state, "0123456789", web("app:2"));
    accept(&mut harness, apply.clone());
    let state = &harness.state;
    assert_eq!(view(state).running.as_deref(), Some("0123456789"));
    assert_eq!(state.audit.values().next_back().unwrap().event.payload["commit"], "0123456789");
    assert!(state.events.values().any(|event| event.message.contains("from commit 0123456:")));
    assert_eq!(harness.run(apply).unwrap_err().code, ErrorCode::RevisionConflict);
}

#[test]
fn a_commit_leaves_a_stop_and_a_scale() {
    let mut harness = following(follow::settings("shop"));
    let apply = commit(&harness.state, "c2", web("app:2"));
    accept(
        &mut harness,
        Command::Scale { deployment: "shop".into(), services: [("web".into(), 3)].into() },
    );
    accept(&mut harness, Command::Stop { deployment: "shop".into(), services: [].into() });
    accept(&mut harness, apply);
    let shop = &harness.state.deployments["shop"];
    assert_eq!((shop.revision.0, shop.stopped.len(), shop.scale["web"].replicas), (2, 1, 3));
}

#[test]
fn a_held_follow_cannot_apply() {
    let mut harness = following(follow::settings("shop"));
    accept(&mut harness, fixture::apply_command("shop", vec![web("fix")]));
    let apply = commit(&harness.state, "c2", web("app:2"));
    assert_eq!(harness.run(apply).unwrap_err().code, ErrorCode::RevisionConflict);
}

#[test]
fn a_commit_has_only_the_rights_of_its_follow() {
    let mut published = web("app:1");
    published.ports.push(jaco_fixtures::port(80, Some(8080)));
    let mut privileged = web("app:1");
    privileged.container.security.privileged = true;
    for (service, code) in
        [(published, ErrorCode::Forbidden), (privileged, ErrorCode::PrivilegedRequired)]
    {
        let mut confined = following(follow::settings("shop"));
        let apply = commit(&confined.state, "c2", service.clone());
        assert_eq!(confined.run(apply).unwrap_err().code, code);

        let mut trusted =
            following(FollowSettings { rights: Rights::local(), ..follow::settings("shop") });
        let apply = commit(&trusted.state, "c2", service);
        accept(&mut trusted, apply);
    }
}

#[test]
fn a_follow_gets_no_right_that_its_admin_lacks() {
    let mut settings = follow::settings("shop");
    let mut harness = following(settings.clone());
    settings.rights.privileged = true;
    let fault = run_with_token(&mut harness, follow::add("shop", settings)).unwrap_err();
    assert_eq!(fault.code, ErrorCode::PrivilegedRequired);
}

#[test]
fn a_follow_is_blocked_once_its_token_has_ended() {
    for end in [ErrorCode::TokenRevoked, ErrorCode::TokenExpired] {
        let settings = follow::settings("shop");
        let mut harness = following(settings.clone());
        run_with_token(&mut harness, follow::add("shop", settings.clone())).unwrap();
        accept(&mut harness, follow::change("shop", FollowChange::Resume));
        let of_pipeline = Arc::new(harness.state.clone()).visible_to(&settings.rights);
        assert_eq!(view(&of_pipeline).state, FollowState::Applying);

        let apply = commit(&harness.state, "c2", web("app:2"));
        if end == ErrorCode::TokenRevoked {
            accept(&mut harness, Command::RevokeToken { name: "ops".into(), issued: false });
        } else {
            harness.clock += 60_000;
        }
        harness.run(apply).unwrap_err();
        let view = view(&harness.state);
        assert_eq!((view.state, view.reason.unwrap().code), (FollowState::Blocked, end));
        assert!(view.stuck && !view.pending);
    }
}

#[test]
fn a_restore_pauses_the_follow() {
    let mut harness = following(follow::settings("shop"));
    accept(&mut harness, crate::traffic::entry::restore());
    accept(&mut harness, Command::Resume);
    assert_eq!(view(&harness.state).state, FollowState::Paused);
}

#[test]
fn the_secrets_of_a_follow_are_kept_until_it_is_removed() {
    let delete = Command::Delete { deployment: "shop".into(), volumes: false, purge: false };
    for removal in [follow::change("shop", FollowChange::Remove), delete] {
        let mut harness = following(follow::settings("shop"));
        assert_eq!(live_content(&harness.state).len(), 2);
        accept(&mut harness, removal);
        assert!(live_content(&harness.state).is_empty());
    }
}
