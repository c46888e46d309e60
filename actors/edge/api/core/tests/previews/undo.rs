//! Tests of the question and the refusals of a rollback of code and data.

use crate::world::{World, answer, shop};
use jaco_api_core::{Need, Options, Requester, Undecided, rollback};
use jaco_endpoints::view::RollbackRequest;
use jaco_fixtures::data::{backup, report};
use jaco_model::command::{Command, DataReport, Reply};
use jaco_model::data::ImageLayout;
use jaco_model::entity::RevisionRecord;
use jaco_model::local_backup::{LocalBackup, LocalRepository, RepositoryKey};
use jaco_model::new_code::DeployBackup;
use jaco_model::undo::UndoSource;
use jaco_model::{ErrorCode, Fault, Revision};
use std::sync::Arc;

fn services(version: u32) -> String {
    format!("db: {{image: 'store:1', volumes: ['data:/data']}}, web: {{image: 'web:{version}'}}")
}

/// Returns a cluster in which revision 2 has run after its backup.
fn deployed() -> World {
    deployed_after(&services(1), &services(2))
}

/// Like [`deployed`], with these services. The backup has the data of `db`.
fn deployed_after(first: &str, second: &str) -> World {
    let mut world = World::running(first);
    let apply = world.decide(&world.compile(second), Options::default()).command;
    let index = world.state.applied_index + 1;
    let time = world.facts().now;
    // `World::send` would skip the backup.
    let envelope =
        jaco_fixtures::envelope(index.into(), time.0, "local", Command::Apply(Box::new(apply)));
    jaco_state::apply(&mut world.state, index, &envelope).result.unwrap();

    let request = world.state.pending_code(&shop()).unwrap().request;
    let mut groups = world.state.groups_of(&shop()).into_iter();
    let group = groups.find(|group| group.key.service.as_str() == "db").unwrap();
    let node = group.node.unwrap();
    let backup = backup(time, group.parts.into_iter().map(|(part, _)| part).collect());
    let outcome = DeployBackup::Stored { id: backup.id.clone(), time, omissions: Vec::new() };
    let incarnation = world.state.incarnation_of(&shop()).unwrap();
    let repository = LocalRepository {
        key: RepositoryKey { deployment: shop(), incarnation, node: node.clone() },
        backups: vec![LocalBackup { backup, request: Some(request) }],
        size: 1_000,
        attempted_at: time,
        omissions: Vec::new(),
        is_erased: false,
    };
    world.send(report(&node, DataReport::LocalRepository(Box::new(repository)))).unwrap();
    let stored = DataReport::DeployBackup { deployment: shop(), request, outcome };
    world.send(report(&node, stored)).unwrap();
    world.settle();
    world
}

/// Fails with the first objection too. Each image is read as `image`.
fn decide(
    world: &World,
    request: &RollbackRequest,
    image: &Result<ImageLayout, Fault>,
) -> Result<Command, Fault> {
    let decision = decision(world, request, image)?;
    decision.objections.check().map(|()| Command::Rollback(decision.command))
}

fn decision(
    world: &World,
    request: &RollbackRequest,
    image: &Result<ImageLayout, Fault>,
) -> Result<rollback::Decision, Fault> {
    let mut facts = world.facts();
    loop {
        match rollback::decide(&Requester::local(), &shop(), request, &facts) {
            Ok(decision) => return Ok(decision),
            Err(Undecided::Refused(fault)) => return Err(fault),
            Err(Undecided::Needs(need)) => match *need {
                Need::Layouts(queries) => {
                    for query in queries {
                        facts.layouts.insert(query, image.clone());
                    }
                }
                other => answer(other, &mut facts),
            },
        }
    }
}

#[test]
fn the_answer_holds_only_for_the_data_of_its_question() {
    let mut world = deployed();
    let image = Ok(ImageLayout::default());
    let asked = RollbackRequest { restore_data: true, ..RollbackRequest::default() };
    let question = decide(&world, &asked, &image).unwrap_err();
    assert!(question.asks_to_accept_switch(), "{question}");
    assert!(question.message.contains("\n  volume data on "), "{question}");

    let answered = |choice: &str| RollbackRequest {
        accept_switch: true,
        data_choice: Some(choice.to_owned()),
        ..asked.clone()
    };
    let outdated = decide(&world, &answered("other"), &image).unwrap_err();
    assert_eq!(outdated.code, ErrorCode::RevisionConflict);
    let command = decide(&world, &answered(question.data_choice().unwrap()), &image).unwrap();
    world.send(command.clone()).unwrap();
    assert_eq!(decide(&world, &asked, &image), Ok(command), "a repetition asks nothing");
}

#[test]
fn an_image_that_is_gone_refuses_it_before_the_question() {
    let gone = Err(Fault::new(ErrorCode::ImagePullFailed, "manifest unknown"));
    let asked = RollbackRequest { restore_data: true, ..RollbackRequest::default() };
    let refusal = decide(&deployed(), &asked, &gone).unwrap_err();
    assert!(refusal.message.starts_with("the earlier image of"), "{refusal}");
}

#[test]
fn a_build_that_is_gone_refuses_a_preview_too_and_names_the_backup() {
    let mut world = deployed();
    let key = (shop(), Revision(1));
    let mut record = RevisionRecord::clone(world.state.revisions.get(&key).unwrap());
    record.images.get_mut("web").unwrap().local = true;
    world.state.revisions.insert(key, Arc::new(record));
    let gone = Err(Fault::new(ErrorCode::ImagePullFailed, "no node has that image yet"));
    let asked = RollbackRequest { restore_data: true, ..RollbackRequest::default() };
    let refusal = decision(&world, &asked, &gone).unwrap_err();
    assert!(refusal.message.contains("`docker image prune --all`"), "{refusal}");

    let sources = world.state.way_back(&shop(), None).unwrap().choice().sources;
    let [(_, UndoSource::Backup(id))] = sources.as_slice() else { panic!("{sources:?}") };
    for words in ["the source of revision 1,".to_owned(), format!("@local --at {id:.8}`")] {
        assert!(format!("{refusal:?}").contains(&words), "{refusal:?}");
    }
}

#[test]
fn a_plan_has_the_data_and_the_stopped_services_also_without_the_question() {
    let world = deployed();
    for accept_switch in [false, true] {
        let asked =
            RollbackRequest { restore_data: true, accept_switch, ..RollbackRequest::default() };
        let decision = decision(&world, &asked, &Ok(ImageLayout::default())).unwrap();
        let (_, preview) = rollback::plan(&Requester::local(), &decision, &world.facts()).unwrap();
        let undo = preview.undo.unwrap();
        assert_eq!(Vec::from_iter(undo.data.into_iter().map(|data| data.name)), ["volume data"]);
        assert_eq!(undo.stopped, ["db", "web"]);
        for service in &undo.stopped {
            let change = preview.plan.changes.iter().find(|own| own.service == *service).unwrap();
            assert_eq!(change.action.as_str(), "recreate", "{service}");
            assert_eq!(change.order.as_ref().unwrap().as_str(), "stop-first", "{service}");
            assert_eq!(change.expected_downtime_seconds, None, "{service}");
        }
        assert_eq!(preview.objections.len(), usize::from(!accept_switch));
    }
}

fn accepted() -> RollbackRequest {
    RollbackRequest { restore_data: true, accept_switch: true, ..RollbackRequest::default() }
}

fn warnings(world: &World) -> Vec<String> {
    let decision = decision(world, &accepted(), &Ok(ImageLayout::default())).unwrap();
    decision.warnings.into_iter().map(|warning| warning.message).collect()
}

#[test]
fn a_repetition_after_the_switch_does_not_reverse_the_undo() {
    let mut world = deployed();
    let image = Ok(ImageLayout::default());
    world.send(decide(&world, &accepted(), &image).unwrap()).unwrap();
    let open = world.state.open_operations().next().unwrap().clone();
    let filled = DataReport::Filled { operation: open.id, anonymous: Vec::new() };
    world.send(report(&open.node, filled)).unwrap();
    world.settle();
    assert!(world.state.current(&shop()).unwrap().is_undo());

    let reply = world.send(decide(&world, &accepted(), &image).unwrap()).unwrap();
    assert!(matches!(reply, Reply::Revised { changed: false, .. }), "{reply:?}");
}

#[test]
fn an_image_that_returns_with_its_data_gets_no_warning() {
    let mut world = deployed_after(&services(3), &services(2));
    let digest = world.state.revision(&shop(), Revision(1)).unwrap().images["web"].digest.clone();
    // The undo of an undo leaves this.
    Arc::make_mut(world.state.deployments.get_mut("shop").unwrap()).rolled_back_images.push(digest);
    assert_eq!(world.state.undone_digests(&shop()).len(), 1);
    let warnings = warnings(&world);
    assert!(!warnings.iter().any(|warning| warning.contains("rolled back")), "{warnings:?}");
}

#[test]
fn a_path_that_returns_to_an_earlier_mount_does_not_start_without_data() {
    let second = services(2).replace("'web:2'", "'web:2', volumes: ['other:/up']");
    let warnings = warnings(&deployed_after(&services(1), &second));
    let expected = "web returns to its earlier /up, and the later data of that path stays in the \
                    volume jaco_shop_other";
    assert!(warnings.iter().any(|warning| warning.starts_with(expected)), "{warnings:?}");
}
