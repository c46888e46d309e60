//! The driver against a real engine: container lifecycle, outages and logs.

use crate::harness::{CLUSTER, Harness, IMAGE, plan, probe_plan, texts};
use futures_util::StreamExt as _;
use jaco_model::Millis;
use jaco_model::spec::{
    ContainerSpec, Healthcheck, HealthcheckTest, Hook, Logging, Mount, MountKind, NetworkMode,
    ProbeCheck,
};
use jaco_runtime::{LogError, LogQuery, LogSource};
use jaco_runtime_core::{
    ContainerPlan, Effect, Endpoint, EngineEvent, EngineFault, ExecOutcome, Health, Input,
    NetworkPlan, Observation, PlannedMount, Recipients, VolumePlan,
};
use rustix::process::{Pid, Signal, kill_process};
use std::assert_matches;
use std::collections::BTreeMap;

fn labels() -> BTreeMap<String, String> {
    [("jaco.cluster_id".to_owned(), CLUSTER.to_owned())].into()
}

fn network(name: &str) -> NetworkPlan {
    NetworkPlan { name: name.to_owned(), labels: labels(), internal: false, bridge: None }
}

fn volume(driver_opts: &[(&str, &str)]) -> VolumePlan {
    let opts = driver_opts.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
    VolumePlan {
        name: "jaco_shop_data".to_owned(),
        external: false,
        holds_data: false,
        driver: "local".to_owned(),
        driver_opts: opts.collect(),
        labels: labels(),
    }
}

/// Two networks, a volume, a fixed MAC address and a healthcheck.
fn web() -> ContainerPlan {
    let command = texts(&["/probe", "check", "http://127.0.0.1:8080/health"]);
    let mut plan = plan(
        "shop-web-0.g1",
        ContainerSpec {
            mac_address: Some("02:42:0a:00:00:07".to_owned()),
            healthcheck: Some(Healthcheck {
                test: HealthcheckTest::Command(command),
                interval: Some(Millis(500)),
                timeout: Some(Millis::secs(10)),
                retries: Some(3),
                start_period: None,
                start_interval: None,
            }),
            ..ContainerSpec::default()
        },
    );
    let kind = MountKind::Volume { volume: "data".to_owned(), no_copy: false, subpath: None };
    plan.mounts = vec![PlannedMount {
        mount: Mount { kind, target: "/data".to_owned(), read_only: false },
        volume: Some("jaco_shop_data".to_owned()),
    }];
    plan.endpoints = ["jaco_shop_front", "jaco_shop_back"]
        .map(|network| Endpoint {
            network: network.to_owned(),
            address: None,
            aliases: texts(&["web"]),
            mac_address: None,
            gw_priority: 0,
            interface_name: None,
        })
        .into();
    plan
}

async fn observe(harness: &mut Harness) -> Observation {
    match harness.run(|op| Effect::Observe { op }).await {
        Input::Observed { result, .. } => result.unwrap(),
        other => panic!("{other:?}"),
    }
}

async fn exec(
    harness: &mut Harness,
    id: &str,
    command: &[&str],
    timeout: Millis,
) -> Result<ExecOutcome, EngineFault> {
    let hook = Hook {
        command: texts(command),
        user: None,
        privileged: false,
        working_dir: None,
        environment: BTreeMap::new(),
    };
    let container = id.to_owned();
    let instance = "shop-web-0.g1".parse().unwrap();
    match harness.run(|op| Effect::Exec { op, instance, container, hook, timeout }).await {
        Input::Executed { result, .. } => result,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_container_lives_from_create_to_remove() {
    let mut harness = Harness::up("runtime-life").await;
    assert!(harness.facts.capacity.memory > 0 && harness.facts.capacity.cpu_milli >= 1_000);
    assert_eq!(harness.facts.platform.arch, "amd64");
    assert!(harness.facts.volume_drivers.contains(&"local".to_owned()));

    for name in ["jaco_shop_front", "jaco_shop_back", "jaco_shop_back"] {
        harness.finish(|op| Effect::EnsureNetwork { op, plan: network(name) }).await.unwrap();
    }
    for _ in 0..2 {
        harness.finish(|op| Effect::EnsureVolume { op, plan: volume(&[]) }).await.unwrap();
    }
    let changed = volume(&[("type", "tmpfs"), ("device", "tmpfs")]);
    let refused = harness.finish(|op| Effect::EnsureVolume { op, plan: changed }).await;
    assert!(!refused.unwrap_err().retry);

    let id = harness.create(web()).await.unwrap();
    let mut retry = web();
    retry.labels.extend([jaco_runtime_core::Label::RaftIndex.entry(99)]);
    assert_eq!(harness.create(retry).await.unwrap(), id, "a container never started is taken over");
    let facts = harness.inspect(&id).await.unwrap();
    assert!(facts.never_started && !facts.running && facts.exit_code.is_none());

    harness.start_existing(&id).await.unwrap();
    harness.start_existing(&id).await.unwrap();
    harness.event(&id, EngineEvent::Started).await;
    harness.event(&id, EngineEvent::Health(Health::Healthy)).await;
    let taken = harness.create(web()).await.unwrap_err();
    assert!(taken.retry && taken.reason.contains("already in use"), "{taken:?}");

    let seen = observe(&mut harness).await;
    let networks: Vec<&str> = seen.networks.iter().map(|seen| seen.name.as_str()).collect();
    assert_eq!(networks, ["jaco_shop_back", "jaco_shop_front"]);
    assert_eq!(seen.volumes.len(), 1);
    let [facts] = &seen.containers[..] else { panic!("{seen:?}") };
    assert_eq!(facts.instance, "shop-web-0.g1".parse().ok());
    assert_eq!((facts.spec_hash.as_str(), facts.health), ("hash", Health::Healthy));
    assert_eq!(facts.addresses.len(), 2, "{facts:?}");
    let raw = harness.host().engine().inspect(&id).unwrap();
    let mac = &raw["NetworkSettings"]["Networks"]["jaco_shop_front"]["MacAddress"];
    assert_eq!(mac, "02:42:0a:00:00:07");

    commands_run_in_it(&mut harness, &id).await;

    let container = id.clone();
    let grace = Millis(500);
    harness
        .finish(|op| Effect::Stop { op, container, grace, recipients: Recipients::FirstProcess })
        .await
        .unwrap();
    harness.event(&id, EngineEvent::Died { exit_code: 0 }).await;
    assert_eq!(harness.inspect(&id).await.unwrap().exit_code, Some(0));
    let lines: Vec<_> =
        harness.engine().logs("shop-web-0.g1", LogQuery::default()).await.unwrap().collect().await;
    assert!(!lines.is_empty(), "an ended container still has its log");

    for _ in 0..2 {
        let container = id.clone();
        harness
            .finish(|op| Effect::Stop {
                op,
                container,
                grace,
                recipients: Recipients::FirstProcess,
            })
            .await
            .unwrap();
        harness.finish(|op| Effect::Remove { op, container: id.clone() }).await.unwrap();
        let name = "jaco_shop_front".to_owned();
        harness.finish(|op| Effect::RemoveNetwork { op, name }).await.unwrap();
        let name = "jaco_shop_data".to_owned();
        harness.finish(|op| Effect::RemoveVolume { op, name }).await.unwrap();
    }
    harness.event(&id, EngineEvent::Destroyed).await;
    assert_eq!(harness.inspect(&id).await, None);
    harness.lab.down().unwrap();
}

async fn commands_run_in_it(harness: &mut Harness, id: &str) {
    let get = ["/probe", "client", "get", "http://127.0.0.1:8080/env?name=HOSTNAME"];
    let ran = exec(harness, id, &get, Millis::secs(30)).await.unwrap();
    assert_eq!((ran.exit_code, ran.output.as_str()), (0, "shop-web-0"));
    let ran = exec(harness, id, &["/probe", "job", "0", "7"], Millis::secs(30)).await.unwrap();
    assert_eq!(ran.exit_code, 7);
    let late = exec(harness, id, &["/probe", "job", "600000", "0"], Millis::secs(2)).await;
    assert!(late.unwrap_err().reason.starts_with("timed out after 2s"));
    let top = harness.host().engine().get(&format!("/containers/{id}/top")).unwrap().to_string();
    assert!(!top.contains("600000"), "the command outlives its time limit: {top}");

    let check = ProbeCheck::Exec { command: texts(&["/probe", "job", "0", "3"]) };
    let probe = |op| Effect::Probe {
        op,
        instance: "shop-web-0.g1".parse().unwrap(),
        address: String::new(),
        check,
        timeout: Millis::secs(30),
        container: id.to_owned(),
    };
    let Input::Probed { result, .. } = harness.run(probe).await else { panic!("no probe") };
    let error = result.unwrap_err();
    assert!(error.starts_with("exit code 3: "), "{error}");
}

#[tokio::test]
async fn exits_and_start_failures_are_distinguished() {
    let mut harness = Harness::up("runtime-exits").await;
    let id = harness.start(probe_plan("shop-job-0.g1", &["job", "0", "7"])).await;
    harness.event(&id, EngineEvent::Died { exit_code: 7 }).await;
    let facts = harness.inspect(&id).await.unwrap();
    assert_eq!((facts.exit_code, facts.running, facts.never_started), (Some(7), false, false));

    let entrypoint = Some(texts(&["/nothing-here"]));
    let spec = ContainerSpec { entrypoint, ..ContainerSpec::default() };
    let container = harness.create(plan("shop-bad-0.g1", spec)).await.unwrap();
    let fault = harness.start_existing(&container).await.unwrap_err();
    assert!(fault.reason.contains("no such file"), "{fault:?}");

    let mut absent = probe_plan("shop-absent-0.g1", &[]);
    absent.image = "jaco/absent:1".to_owned();
    let fault = harness.create(absent).await.unwrap_err();
    assert!(fault.retry && fault.reason.contains("No such image"), "{fault:?}");

    let emptied = ContainerSpec { command: Some(Vec::new()), ..ContainerSpec::default() };
    let id = harness.start(plan("shop-empty-0.g1", emptied)).await;
    let raw = harness.host().engine().inspect(&id).unwrap();
    assert_eq!(raw["Path"], "/probe", "the image's entrypoint stays");
    harness.lab.down().unwrap();
}

#[tokio::test]
async fn an_engine_that_dies_or_hangs_is_noticed() {
    let mut harness = Harness::up("runtime-outage").await;
    let pid = |harness: &Harness| Pid::from_raw(harness.host().engine_pid().unwrap()).unwrap();

    kill_process(pid(&harness), Signal::KILL).unwrap();
    let reason = harness.engine_down().await;
    assert!(!reason.is_empty());
    let late = harness.run(|op| Effect::Observe { op }).await;
    let Input::Observed { result: Err(fault), .. } = late else { panic!("{late:?}") };
    assert!(fault.retry);
    jaco_lab::until("dockerd to end", std::time::Duration::from_secs(10), || {
        Ok(if harness.host().engine_pid().is_err() { Some(()) } else { None })
    })
    .unwrap();
    // The killed dockerd stays a zombie of this process, so a new dockerd would consider the old
    // pid file valid.
    std::fs::remove_file(harness.host().run_dir().join("docker.pid")).unwrap();
    harness.host().start_engine().unwrap();
    harness.engine_up().await;

    let id = harness.start(probe_plan("shop-web-0.g1", &["worker"])).await;
    kill_process(pid(&harness), Signal::STOP).unwrap();
    let reason = harness.engine_down().await;
    kill_process(pid(&harness), Signal::CONT).unwrap();
    assert_eq!(reason, "Docker hangs: no answer for 10 s");
    harness.engine_up().await;
    let seen = observe(&mut harness).await;
    assert!(seen.containers.iter().any(|facts| facts.id == id && facts.running), "{seen:?}");
    harness.lab.down().unwrap();
}

async fn lines(harness: &Harness, name: &str, query: LogQuery) -> Vec<(LogSource, String)> {
    let stream = harness.engine().logs(name, query).await.unwrap();
    let lines = stream.map(|item| item.unwrap().into_line().unwrap());
    lines.map(|line| (line.stream, line.line)).collect().await
}

#[tokio::test]
async fn logs_are_whole_lines() {
    let mut harness = Harness::up("runtime-logs").await;
    let follow = LogQuery { follow: true, ..LogQuery::default() };
    let id = harness.start(probe_plan("shop-log-0.g1", &["log", "20", "20", "both"])).await;
    let followed = lines(&harness, "shop-log-0.g1", follow.clone()).await;
    harness.event(&id, EngineEvent::Died { exit_code: 0 }).await;
    let all = lines(&harness, "shop-log-0.g1", LogQuery::default()).await;
    let of = |source| all.iter().filter(|(found, _)| *found == source).count();
    assert!(of(LogSource::Stdout) > 0 && of(LogSource::Stderr) > 0, "{all:?}");
    // The engine may end a followed log before the very last lines of a container that ends.
    assert!(!followed.is_empty() && all.starts_with(&followed), "{followed:?}");
    let tail = LogQuery { tail: Some(3), ..LogQuery::default() };
    assert_eq!(lines(&harness, "shop-log-0.g1", tail).await, all[all.len() - 3..]);

    // One line of 40 KiB, which the engine cuts into three pieces, the first time within a character.
    let long = "0123456789abcdef".repeat(2560);
    let long = format!("{}€{}", &long[..(16 << 10) - 1], &long[16 << 10..]);
    let environment = [("PROBE_LONG".to_owned(), long.clone())].into();
    let server = ContainerSpec { environment, ..ContainerSpec::default() };
    let server = harness.start(plan("shop-srv-0.g1", server)).await;
    // A compressed log is read through the engine.
    for (tty, compress) in [(false, false), (true, false), (false, true), (true, true)] {
        let instance = &format!("shop-{tty}-{compress}-0.g1");
        let mut logging = Logging::default();
        logging.options.insert("compress".to_owned(), compress.to_string());
        let spec = ContainerSpec {
            logging,
            command: Some(texts(&["client", "get", "http://127.0.0.1:8080/env?name=PROBE_LONG"])),
            network_mode: NetworkMode::Service("srv".into()),
            tty,
            ..ContainerSpec::default()
        };
        let mut plan = plan(instance, spec);
        plan.network_of = Some(server.clone());
        let id = harness.start(plan).await;
        harness.event(&id, EngineEvent::Died { exit_code: 0 }).await;
        let found = lines(&harness, instance, LogQuery::default()).await;
        assert_eq!(found.len(), 1, "{instance}");
        let ascii = |text: &str| text.replace(|character: char| !character.is_ascii(), "");
        assert!(ascii(&found[0].1) == ascii(&long), "{instance}: {} bytes", found[0].1.len());
    }

    let logging = Logging { driver: "none".to_owned(), options: BTreeMap::new() };
    let spec = ContainerSpec { logging, ..ContainerSpec::default() };
    harness.start(plan("shop-mute-0.g1", spec)).await;
    let error = harness.engine().logs("shop-mute-0.g1", follow.clone()).await.err().unwrap();
    assert_matches!(error, LogError::Unreadable { ref driver, .. } if driver == "none");
    let error = harness.engine().logs("shop-gone-0.g1", follow).await.err().unwrap();
    assert_eq!(error, LogError::Missing("shop-gone-0.g1".to_owned()));
    assert!(harness.engine().local_image(IMAGE).await.unwrap().is_some());
    harness.lab.down().unwrap();
}
