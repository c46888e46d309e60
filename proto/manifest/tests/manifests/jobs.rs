//! The attempts of jobs, and the services of disabled profiles.

use crate::support::{PROJECT, compile_for, compile_text, load_project};
use jaco_manifest::{ClusterContext, MemFiles, Outcome};
use jaco_model::spec::RestartCondition::{None as Never, OnFailure};

#[test]
fn a_job_has_the_restarts_of_its_attempts() {
    let mode = "deploy: {mode: replicated-job}";
    let daily = "x-jaco: {schedule: '@daily'}";
    for (keys, expected) in [
        (mode, (OnFailure, Some(2))),
        (&format!("{mode}, restart: 'no'"), (Never, None)),
        (&format!("{mode}, restart: always"), (OnFailure, Some(2))),
        (&format!("{mode}, x-jaco: {{job: {{max_attempts: 1}}}}"), (Never, None)),
        ("deploy: {mode: global-job, restart_policy: {max_attempts: 5}}", (OnFailure, Some(5))),
        (daily, (Never, None)),
        (&format!("{daily}, restart: on-failure"), (Never, None)),
        (&format!("{daily}, restart: 'on-failure:4'"), (OnFailure, Some(4))),
        ("x-jaco: {job: {}}", (Never, None)),
        ("x-jaco: {job: {}}, restart: on-failure", (OnFailure, None)),
        ("x-jaco: {job: {max_attempts: 4}}, restart: 'no'", (OnFailure, Some(3))),
    ] {
        let compose = format!("services: {{a: {{image: x, {keys}}}}}");
        let spec = compile_text(&compose, ClusterContext::default()).spec.unwrap();
        let service = &spec.services["a"];
        assert_eq!((service.restart.condition, service.restart.max_attempts), expected, "{keys}");
        assert!(service.job.is_some(), "{keys}");
    }
}

/// Compiles an enabled service `web`, and the disabled services `other` and `tool` with `keys`.
fn with_disabled(keys: &str, keeps: bool) -> Outcome {
    let compose = format!(
        "services:
           web:
             image: x
             networks: [back]
             ports: ['8080:80']
             secrets: [used]
             volumes: ['./conf:/conf:ro', '/srv/web:/web:ro']
           other: {{profiles: [p], build: .}}
           tool: {{image: x, profiles: [p], {keys}}}\n\
         networks: {{back: {{}}}}\n\
         volumes: {{data: {{}}, theirs: {{external: true}}}}\n\
         secrets: {{used: {{file: conf}}, own: {{file: own}}}}"
    );
    let mut files = MemFiles::default();
    for (path, text) in [("compose.yaml", compose.as_str()), ("conf", "A=1"), ("own", "A=${B:?}")] {
        files.add(format!("{PROJECT}/{path}"), text);
    }
    let mut loaded = load_project(&files).expect("the document loads");
    if keeps {
        loaded.keep_disabled();
    }
    compile_for(&loaded, &files, ClusterContext::default())
}

#[test]
fn only_the_name_of_a_disabled_service_that_is_not_stored_is_sent() {
    let compose = "name: shop
services:
  web: {image: x}
  tool: {image: x, profiles: [p], environment: {A: shared}}
  root: {image: x, profiles: [p], environment: {A: private}, group_add: [docker]}";
    let mut files = MemFiles::default();
    files.add(format!("{PROJECT}/compose.yaml"), compose);
    let mut loaded = load_project(&files).expect("the document loads");
    loaded.keep_disabled();
    let spec = compile_for(&loaded, &files, ClusterContext::default()).spec.expect("it compiles");
    assert!(loaded.clear_unstored(&spec));
    let sent = jaco_manifest::emit(&loaded.compose);
    assert!(
        sent.contains("shared") && sent.contains("root") && !sent.contains("private"),
        "{sent}"
    );
    assert_eq!(compile_for(&loaded, &files, ClusterContext::default()).spec, Some(spec));
}

#[test]
fn a_disabled_service_is_stored_if_it_can_run_and_changes_nothing_else() {
    for (keys, is_stored) in [
        ("env_file: conf", true),
        ("volumes: ['data:/d', './conf:/c:ro', '/srv/web:/w:ro'], secrets: [used]", true),
        ("volumes: ['/etc/localtime:/etc/localtime:ro']", true),
        ("ports: ['8080:80'], links: ['web:alias'], networks: [back]", true),
        ("depends_on: {web: {condition: service_started}, other: {}}", true),
        ("x-jaco: {schedule: '@daily'}", true),
        ("build: .", true),
        ("imgae: x", false),
        ("env_file: missing", false),
        ("env_file: own", false),
        ("privileged: true, labels: {jaco.io/allow-privileged: 'true'}", false),
        ("group_add: [docker]", false),
        ("volumes: ['/srv/web:/w']", false),
        ("volumes: ['/srv/other:/w:ro']", false),
        ("volumes: ['./own:/o:ro']", false),
        ("volumes: ['./new:/n']", false),
        ("volumes: ['theirs:/t']", false),
        ("secrets: [own]", false),
    ] {
        let mut outcome = with_disabled(keys, true);
        let spec = outcome.spec.as_mut().unwrap();
        let tool = spec.disabled.get("tool");
        assert_eq!(tool.is_some(), is_stored, "{keys}");
        let networks = tool.iter().flat_map(|tool| &tool.container.networks);
        assert!(
            networks.into_iter().all(|attachment| spec.networks.contains_key(&attachment.network)),
            "{keys}"
        );
        assert!(
            tool.is_none_or(|tool| tool.schedules.is_empty() && tool.ports.is_empty()),
            "{keys}"
        );
        spec.remove_disabled("tool");
        let without = with_disabled(keys, false);
        assert_eq!(outcome, Outcome { fields: outcome.fields.clone(), ..without }, "{keys}");
    }
}

#[test]
fn a_disabled_service_with_the_build_of_an_enabled_one_gets_its_image() {
    let compose = "services:
      web: {build: ., image: app}
      same: {build: ., profiles: [p]}
      own: {build: ./own, profiles: [p]}";
    let mut files = MemFiles::default();
    files.add(format!("{PROJECT}/compose.yaml"), compose);
    let mut loaded = load_project(&files).expect("the document loads");
    loaded.keep_disabled();
    let spec = compile_for(&loaded, &files, ClusterContext::default()).spec.unwrap();
    let images = spec
        .disabled
        .values()
        .map(|service| (service.name.as_str(), service.container.image.as_str()));
    assert_eq!(Vec::from_iter(images), [("same", "app")]);
}
