//! Holds and the output of commands against a real engine. The test answers for the core.

use crate::harness::{Harness, IMAGE, probe_plan, texts};
use futures_util::future::join_all;
use jaco_fixtures as fixtures;
use jaco_kit::Clock;
use jaco_model::entity::Instance;
use jaco_model::spec::{Mount, MountKind};
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::process::ProcessSpec;
use jaco_runtime::{DriverHandle, Hold, HoldKind, Watchdog};
use jaco_runtime_core::{Effect, HoldNotice, HoldRequest, Input, PlannedMount};
use jaco_state::State;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const LONG: Duration = Duration::from_mins(1);
const PAUSES: u64 = 20;
const PARALLEL_COMMANDS: usize = 4;

fn instance() -> Instance {
    let steps =
        vec![fixtures::add_replica("shop", "web", 0), fixtures::place("shop-web-0", 1, "n1", 1)];
    let commands = [
        fixtures::init("c1", fixtures::node("n1", "alpha", 1), None),
        fixtures::apply(fixtures::deployment("shop", &[fixtures::service("web", &[])])),
        fixtures::schedule(steps),
    ];
    let mut state = State::default();
    for (index, command) in (1u64..).zip(commands) {
        let envelope = fixtures::envelope(index.into(), fixtures::START, "system", command);
        jaco_state::apply(&mut state, index, &envelope).result.unwrap();
    }
    Instance::clone(state.instances.values().next().unwrap())
}

async fn hold(harness: &mut Harness, id: &str, limit: Duration) -> Result<Hold, Fault> {
    let driver = harness.driver.clone();
    let sources = texts(&["data"]);
    let core = async {
        let reserved = harness.wait("reservation", |input| match input {
            Input::Hold { hold, request: HoldRequest::Reserve { .. } } => Some(*hold),
            _ => None,
        });
        let notice = HoldNotice::Reserved(texts(&[id]));
        driver.run(Effect::NotifyHolder { hold: reserved.await, notice });
    };
    tokio::join!(driver.hold(&[], &sources, HoldKind::Pause, limit), core).0
}

async fn until_state(harness: &Harness, id: &str, wanted: &str) {
    let poll = async {
        while harness.engine().container_state(id).await.unwrap().as_deref() != Some(wanted) {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(LONG, poll).await.unwrap_or_else(|_| panic!("the container is not {wanted}"));
}

async fn output(driver: &DriverHandle, of: &Instance, command: &[&str]) -> Result<String, Fault> {
    let mut output = driver.run_for_output(of, &texts(command), None).await?;
    let mut all = Vec::new();
    while let Some(bytes) = output.next().await? {
        all.extend(bytes);
    }
    Ok(String::from_utf8(all).unwrap())
}

/// The probe answers SIGTERM with exit code 0. Two commands have run before.
async fn a_command_without_a_reader_gets_sigterm(harness: &Harness, instance: &Instance) {
    let command = texts(&["/probe", "worker"]);
    let mut output = harness.driver.run_for_output(instance, &command, None).await.unwrap();
    output.next().await.unwrap();
    drop(output);
    let format = "--format={{.Actor.Attributes.exitCode}}";
    let ended_commands = ["events", "--since=10m", "--until=0s", "--filter=event=exec_die", format];
    let exit_code = async {
        loop {
            sleep(Duration::from_millis(100)).await;
            let events = harness.host().docker(ended_commands).output().unwrap();
            let codes = String::from_utf8(events.stdout).unwrap();
            if let Some(code) = codes.lines().nth(2) {
                return code.to_owned();
            }
        }
    };
    assert_eq!(timeout(LONG, exit_code).await.unwrap(), "0");
}

#[tokio::test]
async fn a_hold_always_ends_and_tells_whether_it_was_broken() {
    let mut harness = Harness::up("rthold").await;
    let mut plan = probe_plan("shop-web-0.g1", &["worker"]);
    let kind = MountKind::Volume { volume: "data".to_owned(), no_copy: false, subpath: None };
    let mount = Mount { kind, target: "/data".to_owned(), read_only: false };
    plan.mounts = vec![PlannedMount { mount, volume: Some("data".to_owned()) }];
    let instance = instance();
    let id = harness.start(plan).await;
    let docker = |harness: &Harness, args: &[&str]| harness.host().run_docker(args).unwrap();

    let usage = output(&harness.driver, &instance, &["/probe", "--help"]).await.unwrap();
    assert!(usage.contains("worker"), "{usage}");
    let fault = output(&harness.driver, &instance, &["/probe", "nonsense"]).await.unwrap_err();
    assert_eq!(fault.message, "`/probe` in shop-web-0 ended with code 2");
    assert!(fault.detail("output").is_some(), "{fault:?}");
    a_command_without_a_reader_gets_sigterm(&harness, &instance).await;

    let held = hold(&mut harness, &id, LONG).await.unwrap();
    assert!(harness.inspect(&id).await.unwrap().paused);
    held.release().await.unwrap();
    assert!(!harness.inspect(&id).await.unwrap().paused);

    drop(hold(&mut harness, &id, LONG).await.unwrap());
    until_state(&harness, &id, "running").await;

    // These calls block the runtime, so the hold learns of them only at its release.
    let held = hold(&mut harness, &id, LONG).await.unwrap();
    docker(&harness, &["unpause", &id]);
    docker(&harness, &["pause", &id]);
    assert!(held.release().await.unwrap_err().message.ends_with("was unpaused"));
    until_state(&harness, &id, "running").await;

    let held = hold(&mut harness, &id, LONG).await.unwrap();
    docker(&harness, &["run", "--rm", "--network=none", "-v", "data:/d", IMAGE, "job", "1", "0"]);
    assert_eq!(held.release().await.unwrap_err().code, ErrorCode::ForeignWriter);

    let held = hold(&mut harness, &id, Duration::from_secs(2)).await.unwrap();
    until_state(&harness, &id, "running").await;
    assert_eq!(held.release().await.unwrap_err().code, ErrorCode::PauseTooLong);

    // The notes of a dead daemon, as a watchdog of a later release must still read them.
    let notes = harness.host().run_dir().join("holds");
    let watchdog = Watchdog::new(harness.host().run_dir(), &harness.host().docker_host());
    for (verb, is_stop) in [("pause", false), ("kill", true)] {
        let runs = serde_json::json!({&id: harness.inspect(&id).await.unwrap().started_at_ms});
        let note = serde_json::json!({"id": 1, "is_stop": is_stop, "deadline": Clock::since_boot(), "runs": runs});
        std::fs::write(notes.join("1.json"), note.to_string()).unwrap();
        docker(&harness, &[verb, &id]);
        timeout(LONG, watchdog.run()).await.unwrap();
        until_state(&harness, &id, "running").await;
    }

    docker(
        &harness,
        &["run", "-d", "--name=other", "--network=none", "-v", "data:/d", IMAGE, "worker"],
    );
    let fault = hold(&mut harness, &id, LONG).await.unwrap_err();
    assert_eq!((fault.code, fault.detail("by")), (ErrorCode::ForeignWriter, Some("other")));
    assert!(!harness.inspect(&id).await.unwrap().paused);
}

/// The commands are like healthchecks, which know nothing of holds.
#[tokio::test]
async fn a_pause_that_meets_the_start_of_a_command_ends() {
    let mut harness = Harness::up("rtexec").await;
    let id = harness.start(probe_plan("shop-web-0.g1", &["worker"])).await;
    let engine = harness.engine();
    let commands = join_all((0..PARALLEL_COMMANDS).map(async |_| {
        loop {
            let spec = ProcessSpec { command: texts(&["/probe", "--help"]), ..Default::default() };
            if let Ok(process) = engine.start_process(&id, spec).await {
                process.discard_output().await;
            }
        }
    }));
    let pauses = async {
        for round in 0..PAUSES {
            // Each pause meets the starts in another step.
            sleep(Duration::from_millis(round * 3)).await;
            // An engine that is this busy handles its own events late, and may then be wrong about
            // what is paused. That voids a hold, which must end all the same.
            if let Ok(held) = hold(&mut harness, &id, LONG).await {
                let _void = timeout(LONG, held.release()).await.expect("the end of the pause");
            }
            until_state(&harness, &id, "running").await;
        }
    };
    tokio::select! {
        () = pauses => {}
        _ = commands => {}
    }
}
