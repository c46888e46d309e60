//! Compares the answers of two versions to each question about data, on seeded specs and histories.
//!
//! The first run records its answers in the temporary directory. Each later run lists the answers
//! that differ from those. Every run also counts the disagreements among its own answers.

#![expect(clippy::unwrap_used, reason = "helpers of a test")]

mod manifests;
mod world;

use jaco_fixtures::data as fixtures;
use jaco_model::command::{Command, DataChange, NewRestore};
use jaco_model::entity::{Desired, RestoreOptions};
use jaco_model::spec::{Capture, DeploymentSpec};
use jaco_model::{WallMs, level};
use jaco_state::ownership::DataUser;
use jaco_state::{Candidate, DataGroup, State};
use manifests::{Service, any_services, compile, compose};
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use std::collections::{BTreeMap, BTreeSet};
use world::{World, data, shop};

const N_CASES: usize = 1_500;
const HOSTS: [&str; 3] = ["a", "b", "c"];

/// The answers of one case, by question.
type Answers = BTreeMap<String, String>;

fn note(answers: &mut Answers, question: &str, answer: impl std::fmt::Debug) {
    *answers.entry(question.to_owned()).or_default() += &format!("{answer:?}\n");
}

/// Compiles the services without their keys and adds these to the spec, so that the state machine
/// also judges what `validate` refuses.
fn unchecked(services: &[Service]) -> Option<DeploymentSpec> {
    let mut plain = services.to_vec();
    for service in plain.iter_mut().filter(|service| !service.keys.starts_with("on_node_loss")) {
        service.keys = "";
    }
    let mut spec = compile(&compose(&plain)).spec?;
    for (service, Service { keys, .. }) in spec.services.values_mut().zip(services) {
        if keys.starts_with("backup") {
            service.backup = Some(fixtures::backup_spec("offsite"));
        } else if keys.contains("tar") {
            service.capture = Some(Capture::Tar { command: Vec::new(), into: "/mount0".into() });
        }
    }
    Some(spec)
}

fn cluster(level: u32) -> World {
    let mut world = World::at_level(HOSTS.len(), None, level);
    world.send(fixtures::change(DataChange::StoreTarget(fixtures::target("offsite")))).unwrap();
    world
}

fn validate(answers: &mut Answers, services: &[Service]) {
    let outcome = compile(&compose(services));
    let errors = Vec::from_iter(outcome.problems.errors.iter().map(|error| &error.message));
    let warnings = Vec::from_iter(outcome.problems.warnings.iter().map(|warning| &warning.message));
    let Some(spec) = unchecked(services) else { return };
    let is_applied = cluster(level::NEWEST).apply(spec).is_ok();
    let is_one_backup = errors.iter().all(|error| !error.contains("shares its data"));
    if is_one_backup != is_applied {
        note(answers, &format!("own: validate {is_one_backup}, state machine {is_applied}"), "");
    }
    note(answers, "validate: errors", &errors);
    if errors.is_empty() && is_applied {
        let services = outcome.spec.iter().flat_map(|spec| spec.services.values());
        let files = services.filter_map(|service| Some(service.backup.as_ref()?.files));
        note(answers, "validate: deploys", true);
        note(answers, "validate: files", Vec::from_iter(files));
        note(answers, "validate: warnings", warnings);
    }
}

fn restore(group: &DataGroup, world: &World, host: &str) -> Command {
    let parts = group.parts.iter().map(|(part, _)| part.clone()).collect();
    fixtures::change(DataChange::Restore(NewRestore {
        group: group.key.clone(),
        target: "offsite".to_owned(),
        from: group.key.clone(),
        backup: fixtures::backup(WallMs(0), parts),
        node: world.node_id(host),
        options: RestoreOptions::default(),
    }))
}

/// Notes the answers that follow from a state alone.
fn query(answers: &mut Answers, state: &State, next: &DeploymentSpec) {
    for group in state.groups_of(&shop()) {
        let parts = group.parts.iter().map(|(part, source)| (part, source.copy_name(part)));
        let parts = format!("{:?}", Vec::from_iter(parts)).replace("Folder", "Directory");
        note(answers, "groups", (&group.key, &group.services, parts));
        note(answers, "node of a group", &group.node);
        let users = state.group_instances(&group);
        note(answers, "users", Vec::from_iter(users.iter().map(|user| &user.id)));
        note(answers, "privilege", state.check_unprivileged_restore(&group));
    }
    for instance in state.instances.values() {
        note(answers, "written mounts", DataUser::of(state, instance).map(|user| user.mounts()));
    }
    let lost = state.lost_data().into_iter().map(|lost| (lost.name, lost.node));
    note(answers, "lost data", Vec::from_iter(lost));
    let candidate = Candidate { spec: next, images: None, privileged_volumes: &BTreeSet::new() };
    note(answers, "privilege", state.check_unprivileged(candidate));
}

/// Notes the groups of single replicas that the scheduler has spread over several nodes.
fn note_split_groups(answers: &mut Answers, state: &State) {
    for group in state.groups_of(&shop()) {
        let mut nodes = BTreeSet::new();
        let mut is_single = true;
        for service in &group.services {
            let key = (shop(), service.clone());
            is_single &= state.replicas_of(&key).count() == 1;
            let running =
                state.instances_of_service(&key).filter(|all| all.desired == Desired::Run);
            nodes.extend(running.map(|instance| &instance.node));
        }
        if is_single && nodes.iter().any(|node| group.node.as_ref() != Some(node)) {
            note(answers, "own: the scheduler splits a group", &group.key);
        }
    }
}

fn write_files(world: &mut World) {
    let state = world.state.clone();
    for instance in state.instances.values().take(1) {
        let volumes = vec![jaco_fixtures::written_file(&shop(), &written_file())];
        let node = instance.node.clone();
        drop(world.send(Command::Report { node, instances: Vec::new(), volumes }));
    }
}

fn written_file() -> jaco_model::spec::FileMount {
    jaco_fixtures::project_file("notes.txt", "1")
}

fn history(answers: &mut Answers, revisions: [&[Service]; 2], steps: &[(u8, usize)], level: u32) {
    let [Some(mut first), Some(second)] = revisions.map(unchecked) else { return };
    if steps.iter().any(|(step, _)| *step == 4) {
        first.services.get_mut("app").unwrap().container.files.push(written_file());
    }
    let mut world = cluster(level);
    note(answers, "apply", world.apply(first.clone()).map(drop));
    world.converge();
    note(answers, "first placement", world.placed());
    note_split_groups(answers, &world.state);
    for &(step, position) in steps {
        let host = HOSTS[position];
        let is_member = world.state.nodes.values().any(|node| node.name.as_str() == host);
        match step {
            0 => note(answers, "apply", world.apply(second.clone()).map(drop)),
            1 if is_member && position > 0 => world.remove_node(host),
            2 | 3 if is_member => {
                for group in world.state.groups_of(&shop()) {
                    let command = restore(&group, &world, host);
                    note(answers, "restore", world.send(command).map(drop));
                }
            }
            4 => write_files(&mut world),
            5 => {
                drop(world.send(Command::Delete { deployment: shop(), volumes: false }));
                world.converge();
                note(answers, "apply", world.apply(first.clone()).map(drop));
            }
            _ => {}
        }
        query(answers, &world.state, &second);
        world.converge();
        while data::work(&mut world, false) {
            world.converge();
        }
        query(answers, &world.state, &second);
    }
    note(answers, "scheduler", world::describe(&world, &world.commands));
    note(answers, &format!("state hash at level {level}"), world.state.hash());
}

#[test]
fn both_versions_give_the_same_answers() {
    let steps = prop::collection::vec((0..6_u8, 0..HOSTS.len()), 1..5);
    let cases = (any_services(), any_services(), steps);
    let mut runner = TestRunner::deterministic();
    let mut all = Vec::new();
    for number in 0..N_CASES {
        let (first, second, steps) = cases.new_tree(&mut runner).unwrap().current();
        let mut answers = Answers::new();
        validate(&mut answers, &first);
        history(&mut answers, [&first, &second], &steps, [6, level::NEWEST][number % 2]);
        let services = compose(&first).split("volumes:\n").next().unwrap().to_owned();
        answers.insert("case".to_owned(), format!("{services}{steps:?}"));
        all.push(answers);
    }
    let path = std::env::temp_dir().join("jaco-data-answers.json");
    let recorded: Vec<Answers> = match std::fs::read(&path) {
        Ok(bytes) => serde_json::from_slice(&bytes).unwrap(),
        Err(_) => {
            std::fs::write(&path, serde_json::to_vec(&all).unwrap()).unwrap();
            all.clone()
        }
    };
    std::fs::write(path.with_extension("last"), serde_json::to_vec(&all).unwrap()).unwrap();
    let mut counts = BTreeMap::<&String, [usize; 3]>::new();
    for (old, new) in recorded.iter().zip(&all) {
        for question in BTreeSet::from_iter(old.keys().chain(new.keys())) {
            let [n_old, n_new, n_different] = counts.entry(question).or_default();
            *n_old += usize::from(old.contains_key(question));
            *n_new += usize::from(new.contains_key(question));
            *n_different += usize::from(old.get(question) != new.get(question));
        }
    }
    for (question, [n_old, n_new, n_different]) in counts {
        println!("{question}: {n_old} recorded, {n_new} answered, {n_different} differ");
    }
}
