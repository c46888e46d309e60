//! Tokens: their validity when a command is applied, revocation, and the bound on their records.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::fixture::{self, START};
use jaco_model::access::{Rights, TokenScope};
use jaco_model::command::{Command, Envelope, NewToken, Reply};
use jaco_model::entity::Token;
use jaco_model::{ErrorCode, Fault, Millis, WallMs, level};
use jaco_state::State;

const DAY: u64 = 86_400_000;

/// A cluster whose commands are applied `at` milliseconds after its start.
struct Cluster {
    state: State,
    at: u64,
}

impl Cluster {
    fn new() -> Cluster {
        let mut cluster = Cluster { state: State::default(), at: 0 };
        let mut node = fixture::node("n1", "alpha");
        node.facts.version = level::first_version(level::NEWEST);
        cluster.run("local", jaco_fixtures::init("c1", node, None)).unwrap();
        cluster.run("local", Command::raise_level(level::NEWEST)).unwrap();
        cluster
    }

    fn run(&mut self, caller: &str, command: Command) -> Result<Reply, Fault> {
        let index = self.state.applied_index + 1;
        let token = (caller != "local").then(|| Token::id_of(&hash(caller)));
        let envelope = fixture::envelope(index, self.at, command);
        let envelope = Envelope { identity: caller.into(), token, ..envelope };
        jaco_state::apply(&mut self.state, index, &envelope).result
    }

    fn refusal(&mut self, caller: &str, command: Command) -> ErrorCode {
        self.run(caller, command).unwrap_err().code
    }

    fn token(&self, name: &str) -> &Token {
        &self.state.tokens[&Token::id_of(&hash(name))]
    }
}

fn hash(name: &str) -> String {
    blake3::hash(name.as_bytes()).to_string()
}

fn admin(name: &str) -> NewToken {
    let rights = Rights { scopes: [TokenScope::Admin].into(), privileged: false };
    NewToken { name: name.into(), secret_hash: hash(name), rights, ttl: None }
}

fn issue(token: NewToken) -> Command {
    Command::IssueToken(Box::new(token))
}

fn revoke(name: &str, issued: bool) -> Command {
    Command::RevokeToken { name: name.into(), issued }
}

#[test]
fn a_command_needs_a_token_that_is_live_in_cluster_time() {
    let mut c = Cluster::new();
    c.run("local", issue(NewToken { ttl: Some(Millis(1_000)), ..admin("brief") })).unwrap();
    c.run("local", issue(admin("gone"))).unwrap();
    c.run("local", revoke("gone", false)).unwrap();
    assert_eq!(c.refusal("gone", issue(admin("a"))), ErrorCode::TokenRevoked);
    assert_eq!(c.refusal("nobody", issue(admin("a"))), ErrorCode::TokenInvalid);
    c.at = 999;
    c.run("brief", issue(admin("b"))).unwrap();
    for at in [1_000, 0] {
        c.at = at;
        assert_eq!(c.refusal("brief", issue(admin("a"))), ErrorCode::TokenExpired);
    }
    assert_eq!(c.state.tokens.len(), 3);
    assert_eq!(c.state.audit().next_back().unwrap().identity.as_str(), "brief");
    assert_eq!(State::from_sections(&c.state.to_sections()).unwrap().hash(), c.state.hash());
}

#[test]
fn only_admins_issue_tokens() {
    let mut c = Cluster::new();
    for (name, scope) in [("a", "read"), ("b", "deploy:shop"), ("c", "deploy")] {
        let rights = Rights { scopes: [scope.parse().unwrap()].into(), privileged: true };
        c.run("local", issue(NewToken { rights: rights.clone(), ..admin(name) })).unwrap();
        assert_eq!(c.refusal(name, issue(NewToken { rights, ..admin("x") })), ErrorCode::Forbidden);
        c.run(name, revoke(name, false)).unwrap();
    }
}

#[test]
fn a_name_is_valid_and_unique_among_live_tokens() {
    let mut c = Cluster::new();
    for name in ["", "local", "System", "anonymous", "a b", "a/b", "ü", &"x".repeat(65)] {
        assert_eq!(c.refusal("local", issue(admin(name))), ErrorCode::ValidationFailed, "{name}");
    }
    let again = || issue(NewToken { secret_hash: hash("other"), ..admin("ci") });
    c.run("local", issue(admin("ci"))).unwrap();
    assert_eq!(c.refusal("local", again()), ErrorCode::AlreadyExists);
    c.run("local", revoke("ci", false)).unwrap();
    c.run("local", again()).unwrap();
    assert_eq!(c.refusal("ci", Command::RecordTokenUse), ErrorCode::TokenRevoked);
    c.run("local", revoke("ci", false)).unwrap();
    assert!(c.token("other").revoked_at.is_some());
}

#[test]
fn the_last_admin_token_is_revoked_only_locally() {
    let mut c = Cluster::new();
    c.run("local", issue(admin("a"))).unwrap();
    c.run("a", issue(admin("b"))).unwrap();
    assert_eq!(c.refusal("b", revoke("a", true)), ErrorCode::Forbidden);
    c.run("b", revoke("a", false)).unwrap();
    assert_eq!(c.refusal("b", revoke("b", false)), ErrorCode::Forbidden);
    c.run("local", revoke("b", false)).unwrap();
}

#[test]
fn issued_tokens_are_found_after_their_issuer_is_forgotten() {
    let mut c = Cluster::new();
    for (issuer, name) in [("local", "root"), ("root", "middle"), ("middle", "leaf")] {
        c.run(issuer, issue(admin(name))).unwrap();
    }
    let join = Command::IssueJoinToken { secret_hash: hash("j"), expires_at: WallMs(START + DAY) };
    c.run("middle", join).unwrap();
    c.run("local", revoke("middle", false)).unwrap();
    for number in 1..=300 {
        c.at = number;
        c.run("local", issue(admin(&number.to_string()))).unwrap();
        c.run("local", revoke(&number.to_string(), false)).unwrap();
    }
    assert_eq!(c.state.tokens.len(), 202);
    assert_eq!(c.refusal("middle", Command::RecordTokenUse), ErrorCode::TokenInvalid);

    let found = Reply::TokenRevoked { tokens: vec!["leaf".into()], join_tokens: 1 };
    assert_eq!(c.run("local", revoke("root", false)).unwrap(), found);
    c.run("leaf", Command::RecordTokenUse).unwrap();
    assert_eq!(c.run("local", revoke("root", true)).unwrap(), found);
    assert_eq!(c.refusal("leaf", Command::RecordTokenUse), ErrorCode::TokenRevoked);
    assert!(c.state.join_tokens.is_empty());
}

#[test]
fn a_use_is_recorded_once_a_day() {
    let mut c = Cluster::new();
    c.run("local", issue(admin("a"))).unwrap();
    for (at, recorded) in [(1, 1), (2, 1), (DAY + 1, DAY + 1)] {
        c.at = at;
        c.run("a", Command::RecordTokenUse).unwrap();
        assert_eq!(c.token("a").last_used_at, Some(WallMs(START + recorded)));
    }
}
