//! Tests of the forecast for a lost host against what the scheduler then does.

use super::{AUTO, Cluster, MANUAL};
use jaco_model::WallMs;
use jaco_model::command::{Command, IncidentChange};
use jaco_model::entity::IncidentCause;
use jaco_model::view::{Problem, ProblemKind};
use std::sync::Arc;

impl Cluster {
    fn problem(&self, kind: ProblemKind) -> Option<Problem> {
        let state = Arc::new(self.world.state.clone());
        let problems = jaco_why::problems(&state, WallMs(self.world.clock().wall.0));
        problems.into_iter().find(|problem| problem.kind == kind)
    }

    /// Loses `a`, opens its incident, and returns the forecast.
    fn announce_loss(&mut self) -> String {
        let since = WallMs(self.world.clock().wall.0);
        self.lose("a");
        let room = jaco_scheduler::promotion_rejection;
        let forecast = jaco_why::forecast(&self.world.state, "a", since, room).unwrap();
        let problem = self.problem(ProblemKind::NodeLost).unwrap();
        let causes = vec![IncidentCause::Forecast(forecast.clone())];
        let changes = vec![IncidentChange::Open { problem, since, causes }];
        self.world.send(Command::ChangeIncidents { changes }).unwrap();
        forecast.text
    }

    fn is_consequence(&self, kind: ProblemKind) -> bool {
        jaco_why::lost_host_behind(&self.world.state, &self.problem(kind).unwrap()).is_some()
    }
}

#[test]
fn a_takeover_needs_nothing_and_its_problems_belong_to_the_host() {
    let mut cluster = Cluster::protected(&format!("{AUTO}; web after=db:healthy; side joins=db"));
    let text = cluster.announce_loss();
    assert!(text.starts_with("Nothing is needed now. Expect shop back at "), "{text}");
    assert!(text.contains("about 2m15s after the loss. Keep the disk of a"), "{text}");
    assert!(cluster.is_consequence(ProblemKind::ServiceDown));
    for _ in 0..10 {
        cluster.wait(30);
        assert_eq!(cluster.problem(ProblemKind::RecoveryLate), None);
    }
    assert!(cluster.is_consequence(ProblemKind::DataDiverged));
    cluster.world.set_alive("a", true);
    assert!(!cluster.is_consequence(ProblemKind::DataDiverged));
}

#[test]
fn a_needed_command_comes_first_and_is_not_repeated() {
    for (services, start) in [
        (MANUAL, "To do: for shop, run `jaco promote shop/db` or bring a back"),
        ("db volume=data", "To do: for shop, bring a back (db waits: its data is on a"),
    ] {
        let mut cluster = Cluster::protected(services);
        let text = cluster.announce_loss();
        assert!(text.starts_with(start), "{text}");
        cluster.wait(600);
        assert_eq!(cluster.problem(ProblemKind::RecoveryLate), None);
    }
}

#[test]
fn a_forecast_is_corrected_as_soon_as_it_cannot_hold() {
    let mut cluster = Cluster::protected(AUTO);
    cluster.announce_loss();
    cluster.lose("b");
    let summary = cluster.problem(ProblemKind::RecoveryLate).unwrap().summary;
    assert!(summary.starts_with("To do: for shop, bring a back, or b with"), "{summary}");
}
