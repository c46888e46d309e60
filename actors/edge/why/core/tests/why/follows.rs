//! Golden-file commands for a follow of `shop`.

use crate::world::World;
use jaco_model::command::{Command, FollowChange, FollowFinding, FollowNews, FollowReport};
use jaco_model::entity::{FollowSettings, FollowSource};
use jaco_model::view::ProblemKind;
use jaco_model::{ContentId, DeploymentName, ErrorCode, Fault, Millis};
use std::sync::Arc;
use std::time::Duration;

impl World {
    pub(crate) fn run_follow_command(&mut self, words: &[&str]) {
        match *words {
            ["add"] => self.change_follow(FollowChange::Add(Box::new(settings()))),
            ["pause"] => self.change_follow(FollowChange::Pause),
            ["resume"] => self.change_follow(FollowChange::Resume),
            ["rm"] => self.change_follow(FollowChange::Remove),
            [commit, "matches"] => {
                self.report_check(
                    commit,
                    FollowFinding::Matches { result: commit.to_owned(), unfollowed: Vec::new() },
                );
            }
            [commit, code] => {
                let code = ErrorCode::ALL.iter().find(|known| known.as_str() == code).unwrap();
                let fault = Fault::new(*code, "as its check says");
                self.report_check(commit, FollowFinding::of_error(&fault, None));
            }
            _ => panic!("unknown command: follow {words:?}"),
        }
    }

    fn change_follow(&mut self, change: FollowChange) {
        self.send(Command::ChangeFollow { deployment: "shop".into(), change });
    }

    fn report_check(&mut self, commit: &str, finding: FollowFinding) {
        let deployment = DeploymentName::from("shop");
        let basis = self.state.follow_basis(&deployment, self.state.cluster_time()).unwrap();
        let news = FollowNews::Checked { commit: commit.to_owned(), finding };
        self.send(Command::ReportFollow {
            report: Box::new(FollowReport { deployment, basis, news }),
        });
    }
}

fn settings() -> FollowSettings {
    FollowSettings {
        source: FollowSource {
            url: "https://example.com/shop".to_owned(),
            branch: "main".to_owned(),
            login: ContentId::new("login"),
            host_key: None,
        },
        project: Default::default(),
        values: ContentId::new("values"),
        every: Millis::secs(60),
        rights: Default::default(),
    }
}

#[test]
fn only_another_reason_for_a_refusal_needs_another_alert() {
    let mut world = World::new();
    world.run("follow add");
    world.run("follow a matches");
    let mut announced = None;
    for (commit, code, reason, is_news) in [
        ("b", ErrorCode::ParseFailed, "a typo", false),
        ("c", ErrorCode::ParseFailed, "a typo", false),
        ("d", ErrorCode::RepositoryUnavailable, "an outage", false),
        ("e", ErrorCode::InUse, "a renamed volume", true),
    ] {
        world.report_check(commit, FollowFinding::of_error(&Fault::new(code, reason), None));
        let state = Arc::new(world.state.clone());
        let problems = jaco_why::problems(&state, state.cluster_time());
        let present =
            problems.iter().find(|problem| problem.kind == ProblemKind::FollowStuck).unwrap();
        let present = jaco_why::incident_causes(&state, present, state.cluster_time());
        let announced = announced.get_or_insert_with(|| present.clone());
        assert_eq!(
            jaco_why::superseding(announced, &present, Duration::MAX).is_some(),
            is_news,
            "{commit}"
        );
    }
}
