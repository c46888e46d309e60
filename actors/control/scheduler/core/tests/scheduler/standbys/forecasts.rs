//! Tests of the forecast for a lost host against what the scheduler then does.

use super::{AUTO, Cluster, MANUAL, revision};
use crate::world::{World, shop, specs};
use jaco_model::WallMs;
use jaco_model::command::{Command, IncidentChange};
use jaco_model::entity::{IncidentCause, Promise};
use jaco_model::view::{Problem, ProblemKind};
use std::sync::Arc;

impl Cluster {
    pub(super) fn problem(&self, kind: ProblemKind) -> Option<Problem> {
        let state = Arc::new(self.world.state.clone());
        let problems = jaco_why::problems(&state, WallMs(self.world.clock().wall.0));
        problems.into_iter().find(|problem| problem.kind == kind)
    }

    /// Loses a host, opens its incident, and returns the forecast.
    pub(super) fn announce_loss(&mut self, host: &str) -> String {
        let since = WallMs(self.world.clock().wall.0);
        self.lose(host);
        let forecast = jaco_why::forecast(&self.world.state, host, since).unwrap();
        let problem = self.problem(ProblemKind::NodeLost).unwrap();
        let causes = vec![IncidentCause::Forecast(forecast.clone())];
        let changes = vec![IncidentChange::Open { problem, since, causes }];
        self.world.send(Command::ChangeIncidents { changes }).unwrap();
        forecast.text
    }

    pub(super) fn is_consequence(&self, kind: ProblemKind) -> bool {
        jaco_why::lost_host_behind(&self.world.state, &self.problem(kind).unwrap()).is_some()
    }
}

#[test]
fn a_takeover_needs_nothing_and_its_problems_belong_to_the_host() {
    let mut cluster = Cluster::protected(&format!("{AUTO}; web after=db:healthy; side joins=db"));
    let text = cluster.announce_loss("a");
    assert!(text.starts_with("Nothing is needed now. Expect shop back at "), "{text}");
    assert!(text.contains("about 2m10s after the loss. Keep the disk of a"), "{text}");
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
        let text = cluster.announce_loss("a");
        assert!(text.starts_with(start), "{text}");
        cluster.wait(600);
        assert_eq!(cluster.problem(ProblemKind::RecoveryLate), None);
    }
}

#[test]
fn a_forecast_is_corrected_as_soon_as_it_cannot_hold() {
    let mut cluster = Cluster::protected(AUTO);
    cluster.announce_loss("a");
    cluster.lose("b");
    let summary = cluster.problem(ProblemKind::RecoveryLate).unwrap().summary;
    assert!(summary.starts_with("To do: for shop, bring a back, or b with"), "{summary}");
}

#[test]
fn many_deployments_do_not_crowd_out_the_advice_to_keep_the_disk() {
    let mut cluster = Cluster::protected(AUTO);
    cluster.set_schedulable(false);
    for number in 0..6 {
        let mut spec = specs::deployment(&format!("the-site-of-customer-{number}"));
        specs::add(&mut spec, "db volume=data");
        cluster.world.apply(spec).unwrap();
    }
    cluster.world.converge();
    cluster.set_schedulable(true);
    let text = cluster.announce_loss("a");
    assert!(text.contains("more, which `jaco status` lists"), "{text}");
    assert!(text.contains("Keep the disk of a") && text.ends_with("be survived."), "{text}");
}

#[test]
fn a_lost_host_stands_only_for_the_protection_that_needs_it() {
    let problem = Problem {
        kind: ProblemKind::ProtectionLost,
        subject: "shop".into(),
        deployment: Some("shop".into()),
        summary: String::new(),
        hint: None,
        command: String::new(),
    };
    for (n_voters, lost, is_covered) in
        [(3, "c", true), (3, "e", false), (5, "a", true), (5, "b", true), (5, "c", false)]
    {
        let mut cluster = Cluster { world: World::new(5), spec: revision(AUTO) };
        for (index, host) in ["a", "b", "c", "d", "e"].into_iter().enumerate() {
            cluster.world.change_node(host, |node| {
                node.voter = index < n_voters;
                node.schedulable = host == "a";
            });
        }
        cluster.apply(AUTO);
        cluster.world.converge();
        cluster.set_schedulable(true);
        cluster.wait(60);
        cluster.announce_loss(lost);

        let since = WallMs(cluster.world.clock().wall.0);
        let promise = Some(Promise::Broken { since, summary: String::new(), hint: None });
        let changes = vec![IncidentChange::SetPromise { deployment: shop(), promise }];
        cluster.world.send(Command::ChangeIncidents { changes }).unwrap();
        let host = jaco_why::lost_host_behind(&cluster.world.state, &problem);
        assert_eq!(host.is_some(), is_covered, "{n_voters} voters without {lost}");
    }
}
