//! Tests of the renewal that follows a new cluster CA.

use crate::at;
use jaco_fixtures as fixtures;
use jaco_kit_core::Core;
use jaco_membership_core::{Certificate, Effect, Input, MembershipCore, View};
use jaco_model::command::Command;
use jaco_model::{WallMs, level};
use jaco_state::State;
use std::sync::Arc;

/// The only node of a cluster.
struct Member {
    core: MembershipCore,
    state: State,
    now: u64,
}

impl Member {
    fn new() -> Member {
        let mut member = Member { core: MembershipCore::new(1), state: State::default(), now: 0 };
        let mut node = fixtures::node("a", "a", 1);
        node.facts.version = level::first_version(level::NEWEST);
        node.facts.address = "a:1".to_owned();
        node.key = Some("key".to_owned());
        member.apply(fixtures::init("c1", node, None));
        member.apply(Command::raise_level(level::NEWEST));
        member.step(Input::PortsOpened(Vec::new()));
        member.use_certificate(Some("old"));
        member
    }

    fn apply(&mut self, command: Command) -> String {
        let index = self.state.applied_index + 1;
        let envelope = fixtures::envelope(index.into(), 1, "local", command);
        jaco_state::apply(&mut self.state, index, &envelope).result.expect("a valid command");
        let state = Arc::new(self.state.clone());
        self.step(Input::Observed(View {
            me: "a".into(),
            state,
            has_caught_up: true,
            leader: Some("a".into()),
        }))
    }

    fn use_certificate(&mut self, issuer: Option<&str>) -> String {
        let lasting = Certificate::unnamed(WallMs(0)..=WallMs(u64::MAX));
        self.step(Input::CertificateChanged(Certificate {
            issuer: issuer.map(str::to_owned),
            ..lasting
        }))
    }

    fn step(&mut self, input: Input) -> String {
        describe(self.core.step(at(self.now), input))
    }

    /// Returns the first step within five seconds.
    fn wait(&mut self) -> String {
        let end = self.now + 5_000;
        while let Some(deadline) = self.core.deadline().filter(|deadline| deadline.0 <= end) {
            self.now = deadline.0;
            let step = describe(self.core.wake(at(self.now)));
            if !step.is_empty() {
                return step;
            }
        }
        String::new()
    }
}

fn describe(effects: Vec<Effect>) -> String {
    let describe = |effect| match effect {
        Effect::Renew { new_ca, .. } => Some(format!("renew at {}", new_ca.unwrap_or_default())),
        Effect::ConfirmRekey(rekey) => Some(format!("confirm {rekey}")),
        _ => None,
    };
    effects.into_iter().filter_map(describe).collect()
}

#[test]
fn after_a_rekey_each_step_comes_at_once_and_is_repeated_until_it_has_worked() {
    let mut member = Member::new();
    assert_eq!(member.apply(fixtures::rekey("new", &["a"])), "renew at new");
    assert_eq!(member.step(Input::RenewalFailed), "");
    assert_eq!(member.wait(), "renew at new");
    assert_eq!(member.use_certificate(Some("new")), "confirm 3");
    assert_eq!(member.wait(), "confirm 3");
    member.apply(Command::ConfirmRekey { node: "a".into(), rekey: 3 });
    assert_eq!(member.wait(), "");
}

#[test]
fn a_second_rekey_during_the_renewal_is_not_confirmed_with_the_first_certificate() {
    let mut member = Member::new();
    member.apply(fixtures::rekey("first", &["a"]));
    assert_eq!(member.apply(fixtures::rekey("second", &["a"])), "");
    assert_eq!(member.use_certificate(Some("first")), "renew at second");
    assert_eq!(member.use_certificate(Some("second")), "confirm 4");
}
