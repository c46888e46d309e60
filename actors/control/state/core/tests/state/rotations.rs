//! The rotation of a secret outlasts every rollback but its own.

use crate::feature_level::raise_level;
use crate::fixture::{self, Harness};
use crate::resources::{key, with_one_of_each};
use jaco_model::command::{Command, ResourceChange};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::{ErrorCode, Fault, level};

/// Runs steps that are separated by commas on `shop`, whose first revision has the image `first` and
/// the secret `old`. Returns the image and the secret of its current revision.
fn after(feature_level: u32, steps: &str) -> String {
    let mut harness = with_one_of_each();
    raise_level(&mut harness, feature_level);
    let web = current(&harness).services["web"].clone();
    for step in steps.split(", ") {
        let command = command(&harness, &web, step);
        harness.run(command).expect("the step is accepted");
    }
    let now = &current(&harness).services["web"].container;
    let image = if now.image == web.container.image { "first" } else { &now.image };
    format!("{image} {}", now.files[0].content)
}

fn current(harness: &Harness) -> &DeploymentSpec {
    &harness.state.current(&"shop".into()).expect("it was applied").spec
}

fn command(harness: &Harness, web: &ServiceSpec, step: &str) -> Command {
    let (verb, argument) = step.split_once(' ').unwrap_or((step, ""));
    let failure = Fault::new(ErrorCode::Unhealthy, "its healthcheck fails");
    match verb {
        "rollback" => fixture::rollback(argument.parse().ok(), None),
        "fail_to" => fixture::rollback(argument.parse().ok(), Some(failure)),
        "rotate" | "store" => {
            let content = argument.into();
            let roll = verb == "rotate";
            let change =
                ResourceChange::RotateObject { key: key(None), content, roll, revoke: false };
            Command::ChangeResource { change }
        }
        _ => {
            let mut web = web.clone();
            argument.clone_into(&mut web.container.image);
            let newest = &harness.state.object(&key(None)).expect("it was created").content;
            web.container.files[0].content = newest.clone();
            if verb == "apply_without_secret" {
                web.container.files.clear();
            }
            fixture::apply_command("shop", vec![web, fixture::service("db", 1)])
        }
    }
}

#[test]
fn a_rollback_of_other_changes_keeps_the_new_value() {
    for (steps, wanted) in [
        ("rotate new, apply b, rollback 1", "first new"),
        ("apply b, rotate new, rollback 1", "first new"),
        ("apply b, rotate new, fail_to 1", "first new"),
        ("store new, apply b, rollback", "first new"),
        ("store new, apply b, fail_to 1", "first new"),
        ("apply_without_secret b, rotate new, rollback", "first new"),
        ("rotate new, apply b, rollback 1, rollback 1", "first new"),
        ("rotate new, rollback, apply b, apply c, rollback 3", "first new"),
        // The revision before the rotation would change nothing, so it is passed over.
        ("apply b, rotate new, apply c, fail_to 3, rollback", "first new"),
    ] {
        assert_eq!(after(level::NEWEST, steps), wanted, "{steps}");
    }
}

#[test]
fn the_rollback_of_the_rotation_itself_brings_the_old_value_back() {
    for (steps, wanted) in [
        ("rotate new, fail_to 1", "first old"),
        ("apply b, rotate new, rollback", "b old"),
        ("rotate new, rotate newest, rollback", "first new"),
        // The apply tries the value again that has failed before.
        ("rotate new, fail_to 1, apply b, fail_to 3", "first old"),
        ("rotate new, rollback, rollback", "first new"),
    ] {
        assert_eq!(after(level::NEWEST, steps), wanted, "{steps}");
    }
}

#[test]
fn the_log_of_an_earlier_level_replays_as_it_was_written() {
    assert_eq!(after(level::STRICT_ROLLBACKS - 1, "rotate new, apply b, rollback 1"), "first old");
}
