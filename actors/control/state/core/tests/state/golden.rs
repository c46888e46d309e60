//! Golden tests. Each block in `testdata/*.txt` has commands, `----`, and the expected results and
//! events. `UPDATE_GOLDEN=1` rewrites the output.

use crate::fixture::Harness;
use crate::script::{Line, command, dependency, named, pairs};
use jaco_fixtures::golden;
use jaco_model::command::Reply;
use jaco_model::event::Event;
use jaco_model::{DeploymentName, Fault, Revision};
use jaco_state::State;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

#[test]
fn scripts_give_the_expected_output() {
    golden::check_scripts("testdata", |script| play(&mut Harness::default(), script));
}

pub(crate) fn scripts() -> Vec<PathBuf> {
    golden::scripts(testdata())
}

pub(crate) fn testdata() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata")
}

/// Runs a script and returns it with the actual output.
pub(crate) fn play(harness: &mut Harness, script: &str) -> String {
    golden::play(script, |lines| lines.iter().map(|line| run(harness, &Line::new(line))).collect())
}

fn run(harness: &mut Harness, line: &Line<'_>) -> String {
    match line.word(0) {
        "state" => summary(&harness.state),
        "members" => crate::cluster::members::summary(&harness.state),
        "certificates" => crate::traffic::acme::summary(&harness.state),
        "entry" => crate::traffic::entry::run(harness, line),
        "voters" => {
            let raft_ids: Vec<u64> =
                line.word(1).split(',').map(|id| id.parse().expect("a number")).collect();
            let index = harness.state.applied_index + 1;
            let events = jaco_state::apply_members(&mut harness.state, index, &raft_ids);
            events.iter().map(format_event).collect()
        }
        "audit" => harness.state.audit().fold(String::new(), |text, event| {
            let payload = pairs(&event.payload);
            format!("{text}{} {} {}{payload}\n", event.raft_index, event.identity, event.kind)
        }),
        "wait" => {
            let seconds: u64 = line.word(1).parse().expect("seconds");
            harness.clock += seconds * 1_000;
            String::new()
        }
        "level" => {
            crate::feature_level::raise_level(harness, line.word(1).parse().expect("a level"));
            String::new()
        }
        "at" => {
            // The next command adds a second.
            harness.clock = (line.word(1).parse::<u64>().expect("seconds") - 1) * 1_000;
            String::new()
        }
        "runs" => crate::runs::summary(&harness.state),
        "status" => status(&harness.state, line.word(1)),
        "converged" => {
            let revision = Revision(line.word(2).parse().expect("a number"));
            let name = DeploymentName::from(line.word(1));
            format!("{}\n", jaco_reports::is_converged(&harness.state, &name, revision))
        }
        "depends" => {
            let mut wanted = dependency(line.word(2), named(line.word(3)));
            wanted.required = line.option("required") != Some("false");
            let name = DeploymentName::from(line.word(1));
            match jaco_state::dependency_met(&harness.state, &name, &wanted) {
                Ok(()) => "met\n".to_owned(),
                Err(fault) => format_error(&fault),
            }
        }
        _ => {
            let command = command(harness, line);
            let applied = match line.option("id") {
                Some(id) => {
                    harness.apply_with_id(1_000 + id.parse::<u64>().expect("a number"), command)
                }
                None => harness.apply(command),
            };
            let mut text = match &applied.result {
                Ok(Reply::Done) => String::new(),
                Ok(reply) => format!("{}\n", serde_json::to_string(reply).expect("plain data")),
                Err(fault) => format_error(fault),
            };
            applied.events.iter().for_each(|event| text.push_str(&format_event(event)));
            if text.is_empty() { "nothing\n".to_owned() } else { text }
        }
    }
}

fn format_error(fault: &Fault) -> String {
    format!("refused: {fault}{}\n", pairs(&fault.details))
}

fn format_event(event: &Event) -> String {
    match event {
        Event::ClusterChanged => "  cluster\n".to_owned(),
        Event::NodeChanged(id) => format!("  node {id}\n"),
        Event::DeploymentChanged(name) => format!("  deployment {name}\n"),
        Event::InstanceChanged { id, from, to } => {
            let from = from.map_or("nothing", |state| state.as_str());
            format!("  instance {id} {from} -> {}\n", to.as_str())
        }
        Event::CertificateChanged { domain } => format!("  certificate {domain}\n"),
        Event::Audited(event) => format!("  audit {}\n", event.kind),
        Event::Dropped { fault } => format!("  dropped: {fault}\n"),
    }
}

fn status(state: &State, name: &str) -> String {
    let deployment = state.deployments.get(&DeploymentName::from(name)).expect("a deployment");
    let status = jaco_state::deployment_status(state, deployment);
    let counts = format!("{}/{}", status.running, status.wanted);
    let mut text = format!("{} {counts}{}\n", status.status.as_str(), pairs(&status.details));
    for service in status.services {
        let (running, wanted) = (service.running, service.wanted);
        let rest = format!("updated {} failed {}", service.updated, service.failed);
        writeln!(text, "  {} {running}/{wanted} {rest}", service.name)
            .expect("writing to a string cannot fail");
    }
    text
}

/// Formats the state with one line per entity.
fn summary(state: &State) -> String {
    let mut text = String::new();
    for deployment in state.deployments.values() {
        let scale: String = deployment
            .scale
            .iter()
            .map(|(service, scale)| format!(" {service}:{}->{}", scale.file, scale.replicas))
            .collect();
        let previous = deployment.previous.map_or("-".to_owned(), |number| number.to_string());
        let deleting = deployment.deleting.map_or("", |with_volumes| {
            if with_volumes { " deleting with volumes" } else { " deleting" }
        });
        let (name, revision) = (&deployment.name, deployment.revision);
        writeln!(text, "{name} r{revision} before {previous}{scale}{deleting}")
            .expect("writing to a string cannot fail");
    }
    for ((name, number), record) in &state.revisions {
        let (status, summary) = (record.status.as_str(), &record.summary);
        writeln!(text, "{name} r{number} {status}: {summary}")
            .expect("writing to a string cannot fail");
    }
    for replica in state.replicas.values() {
        let waiting = replica.waiting.as_ref().map_or(String::new(), |w| format!(" waits: {w}"));
        let (id, generation, nonce) = (&replica.id, replica.generation.0, replica.restart_nonce);
        let past = replica.past.len();
        writeln!(text, "{id} g{generation} restart {nonce} past {past}{waiting}")
            .expect("writing to a string cannot fail");
        for instance in state.instances_of(id) {
            let (id, state) = (&instance.id, instance.status.state.as_str());
            let desired = named_desired(instance.desired);
            let (node, revision) = (&instance.node, instance.revision);
            let nonce = (instance.restart_nonce, instance.in_place);
            writeln!(text, "  {id} {state} {desired} on {node} r{revision} {nonce:?}")
                .expect("writing to a string cannot fail");
        }
    }
    for ((deployment, service), rollout) in &state.rollouts {
        let (to, state) = (rollout.to, rollout.state.as_str());
        writeln!(text, "rollout {deployment}/{service} r{to} {state}")
            .expect("writing to a string cannot fail");
    }
    for volume in state.volumes.values() {
        let removing = if volume.removing { " removing" } else { "" };
        let (name, node, owner) = (&volume.name, &volume.node, &volume.deployment);
        writeln!(text, "volume {name} on {node} of {owner}{removing}")
            .expect("writing to a string cannot fail");
    }
    for ((deployment, service), next) in &state.counters {
        writeln!(text, "next {deployment}/{service} {}", next.value)
            .expect("writing to a string cannot fail");
    }
    for ((deployment, service), floor) in &state.floors {
        writeln!(text, "floor {deployment}/{service} g{}", floor.value.0)
            .expect("writing to a string cannot fail");
    }
    if text.is_empty() { "empty\n".to_owned() } else { text }
}

fn named_desired(desired: jaco_model::entity::Desired) -> &'static str {
    match desired {
        jaco_model::entity::Desired::Run => "run",
        jaco_model::entity::Desired::Stop => "stop",
    }
}
