//! The forms, defaults and refusals of `follow_image`.

use crate::support::compile_text;
use jaco_manifest::{ClusterContext, Outcome};
use jaco_model::ErrorCode;
use jaco_model::spec::{FollowImage, ServiceSpec};

fn compile(services: &str) -> Outcome {
    let compose = format!("name: shop\nvolumes: {{data: {{}}}}\nservices: {{{services}}}");
    compile_text(&compose, ClusterContext::default())
}

fn following(name: &str, keys: &str, value: &str) -> String {
    format!("{name}: {{{keys}, x-jaco: {{follow_image: {value}}}}}")
}

fn service(name: &str, image: &str, value: &str) -> ServiceSpec {
    let outcome = compile(&following(name, &format!("image: '{image}'"), value));
    assert_eq!(outcome.problems.errors, [], "{value}");
    outcome.spec.unwrap().services[name].clone()
}

fn setting(value: &str) -> FollowImage {
    service("web", "app", value).follow_image.unwrap()
}

fn assert_refused(services: &str, expected: &str) {
    let errors = compile(services).problems.errors;
    assert_eq!(errors.len(), 1, "{services}: {errors:?}");
    assert_eq!(errors[0].code, ErrorCode::ValidationFailed, "{errors:?}");
    assert!(errors[0].path.contains("follow_image"), "{errors:?}");
    assert!(errors[0].message.contains(expected), "{errors:?}");
}

#[test]
fn every_form_reaches_the_spec_and_changes_nothing_else() {
    assert_eq!(setting("true"), setting("{notify: false}"));
    assert_eq!(setting("notify"), FollowImage { notify: true, ..setting("true") });
    assert_eq!(
        setting("{schedule: '0 4 * * 0', timezone: Asia/Tokyo, notify: true}"),
        FollowImage { schedule: "0 4 * * 0".into(), timezone: "Asia/Tokyo".into(), notify: true }
    );
    let without = ServiceSpec { follow_image: None, ..service("web", "app", "true") };
    assert_eq!(without, service("web", "app", "false"));
}

#[test]
fn all_users_of_a_reference_get_the_same_time_of_the_night() {
    let nightly = setting("true");
    let fields = Vec::from_iter(nightly.schedule.split(' '));
    assert!(matches!(fields[..], [_, "2" | "3" | "4", "*", "*", "*"]), "{fields:?}");
    let other = service("worker", "docker.io/library/app:latest", "true");
    assert_eq!(other.follow_image, Some(nightly));
}

#[test]
fn a_bad_value_and_an_image_without_a_tag_are_refused() {
    let pinned = format!("image: 'app:1@sha256:{}'", "ab".repeat(32));
    for (keys, value, expected) in [
        ("image: app", "daily", "notify"),
        ("image: app", "{schedule: often}", "five fields"),
        ("image: app", "{timezone: Berlin}", "did you mean Europe/Berlin"),
        (pinned.as_str(), "true", "has a digest"),
        ("build: .", "true", "is built"),
        ("image: app, pull_policy: never", "notify", "is never pulled"),
    ] {
        assert_refused(&following("web", keys, value), expected);
    }
}

#[test]
fn the_other_services_with_the_reference_must_fit() {
    let web = following("web", "image: app", "true");
    for value in ["notify", "false", "{schedule: '@hourly'}"] {
        let worker = following("worker", "image: 'app:latest'", value);
        assert_refused(&format!("{web}, {worker}"), "worker has the same image as web");
    }
    assert_refused(&format!("{web}, job: {{image: app, build: .}}"), "the image of job is built");
    let alike = format!("{web}, {}", following("worker", "image: app", "true"));
    assert_eq!(compile(&alike).problems.errors, []);
}

#[test]
fn updates_of_latest_on_data_get_a_warning() {
    for (keys, value, is_warned) in [
        ("image: postgres, volumes: ['data:/data']", "true", true),
        ("image: postgres, volumes: ['data:/data']", "notify", false),
        ("image: 'postgres:17', volumes: ['data:/data']", "true", false),
        ("image: postgres", "true", false),
    ] {
        let warnings = compile(&following("db", keys, value)).problems.warnings;
        let has_warning = warnings.iter().any(|warning| warning.message.contains("major version"));
        assert_eq!(has_warning, is_warned, "{keys}, {value}");
    }
}
