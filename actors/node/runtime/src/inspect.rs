//! Converts the output of `docker inspect` into [`ContainerFacts`].

use crate::error::last_512;
use bollard::models::{
    ContainerConfig, ContainerInspectResponse, ContainerState, ContainerStateStatusEnum,
    EndpointSettings, Health as EngineHealth, HealthStatusEnum, MountPoint,
};
use jaco_model::entity::WritableMount;
use jaco_model::spec::{Probe, ProbeCheck};
use jaco_model::{Generation, InstanceId, Millis, ReplicaId, WallMs};
use jaco_runtime_core::{ContainerFacts, Health, Label};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// The engine's default for the `retries` of a healthcheck.
const DEFAULT_RETRIES: u32 = 3;
/// The default for `start_interval` of engines that know it.
const DEFAULT_START_INTERVAL: Millis = Millis::secs(5);

pub(crate) fn container_facts(response: ContainerInspectResponse) -> ContainerFacts {
    let slow_healthcheck = response.config.as_ref().and_then(slow_healthcheck);
    let healthcheck_limit =
        response.config.as_ref().and_then(healthcheck_limit).unwrap_or_default();
    let retries = response.config.as_ref().and_then(healthcheck_retries);
    let labels = response.config.and_then(|config| config.labels).unwrap_or_default();
    let state = response.state.unwrap_or_default();
    let started_at_ms = state.started_at.as_deref().and_then(parse_rfc3339_ms);
    let running = state.running.unwrap_or_default();
    let (health, health_output, failing_streak) = health_facts(state.health.as_ref(), retries);
    let networks =
        response.network_settings.and_then(|settings| settings.networks).unwrap_or_default();
    let networks: BTreeMap<String, EndpointSettings> = networks.into_iter().collect();
    let fixed = |(name, endpoint): (&String, &EndpointSettings)| {
        let address = endpoint.ipam_config.as_ref()?.ipv4_address.clone()?;
        Some((name.clone(), address))
    };
    let fixed_addresses = networks.iter().filter_map(fixed).collect();
    let addresses: BTreeMap<String, String> = networks
        .into_iter()
        .filter_map(|(name, endpoint)| Some((name, endpoint.ip_address?)))
        .filter(|(_, address)| !address.is_empty())
        .collect();
    let mounts = response.mounts.unwrap_or_default();
    ContainerFacts {
        id: response.id.unwrap_or_default(),
        instance: instance(&labels),
        has_anonymous_volumes: labels.contains_key(Label::AnonymousVolumes.key()),
        volumes: Arc::new(mounts.iter().filter_map(|mount| mount.name.clone()).collect()),
        mounts: Arc::new(writable_mounts(mounts)),
        slow_healthcheck,
        healthcheck_limit,
        spec_hash: labels.get(Label::SpecHash.key()).cloned().unwrap_or_default(),
        running,
        paused: state.paused.unwrap_or_default(),
        never_started: is_never_started(&state),
        exit_code: if !running && started_at_ms.is_some() { state.exit_code } else { None },
        oom_killed: state.oom_killed.unwrap_or_default(),
        health,
        health_output: health_output.into(),
        failing_streak,
        started_at_ms,
        finished_at_ms: state.finished_at.as_deref().and_then(parse_rfc3339_ms),
        addresses,
        fixed_addresses,
    }
}

/// The engine lists mounts in a new order each time, which must not count as a change.
fn writable_mounts(mounts: Vec<MountPoint>) -> Vec<WritableMount> {
    let mut writable = Vec::new();
    for mount in mounts.into_iter().filter(|mount| mount.rw == Some(true)) {
        let source = match mount.typ.as_deref() {
            Some("volume") => mount.name,
            Some("bind") => mount.source,
            _ => None,
        };
        if let Some((target, source)) = mount.destination.zip(source) {
            writable.push(WritableMount { target, source });
        }
    }
    writable.sort_by(|one, other| one.target.cmp(&other.target));
    writable
}

fn is_never_started(state: &ContainerState) -> bool {
    let started = state.started_at.as_deref().and_then(parse_rfc3339_ms).is_some();
    state.status == Some(ContainerStateStatusEnum::CREATED) && !started
}

pub(crate) fn instance(labels: &HashMap<String, String>) -> Option<InstanceId> {
    let generation = labels.get(Label::Generation.key())?.parse().ok()?;
    let replica = ReplicaId::new(labels.get(Label::ReplicaId.key())?.clone());
    Some(InstanceId { replica, generation: Generation(generation) })
}

/// Converts a duration in nanoseconds. The engine uses zero for "not set".
fn millis(ns: Option<i64>) -> Option<Millis> {
    ns.filter(|ns| *ns > 0).map(|ns| Millis(ns.unsigned_abs() / 1_000_000))
}

fn healthcheck_limit(config: &ContainerConfig) -> Option<Millis> {
    let check = config.healthcheck.as_ref()?;
    check.test.as_ref()?.first().filter(|kind| *kind != "NONE")?;
    let retries = healthcheck_retries(config);
    Some(jaco_model::spec::check_limit(millis(check.start_period), millis(check.interval), retries))
}

fn healthcheck_retries(config: &ContainerConfig) -> Option<u32> {
    u32::try_from(config.healthcheck.as_ref()?.retries?).ok().filter(|retries| *retries > 0)
}

/// The healthcheck, unless the engine runs it each second.
fn slow_healthcheck(config: &ContainerConfig) -> Option<Probe> {
    healthcheck(config).filter(|probe| probe.interval > Millis::secs(1))
}

/// The healthcheck of the manifest or the image.
pub(crate) fn healthcheck(config: &ContainerConfig) -> Option<Probe> {
    let check = config.healthcheck.as_ref()?;
    let or_default = |ns| millis(ns).unwrap_or(Millis::secs(30));
    let (kind, args) = check.test.as_ref()?.split_first()?;
    let mut command = match kind.as_str() {
        "CMD" => Vec::new(),
        "CMD-SHELL" => {
            config.shell.clone().unwrap_or_else(|| ["/bin/sh", "-c"].map(String::from).into())
        }
        _ => return None,
    };
    command.extend_from_slice(args);
    let interval = or_default(check.interval);
    let start_period = millis(check.start_period);
    let start_interval = match start_period {
        Some(_) => millis(check.start_interval).unwrap_or(DEFAULT_START_INTERVAL),
        None => interval,
    };
    Some(Probe {
        check: ProbeCheck::Exec { command },
        interval,
        start_interval,
        timeout: or_default(check.timeout),
        failure_threshold: 1,
        success_threshold: 1,
        start_period: start_period.unwrap_or_default(),
    })
}

fn health_facts(health: Option<&EngineHealth>, retries: Option<u32>) -> (Health, String, u32) {
    let Some(health) = health else { return (Health::None, String::new(), 0) };
    let streak = u32::try_from(health.failing_streak.unwrap_or_default()).unwrap_or_default();
    let status = match health.status {
        Some(HealthStatusEnum::UNHEALTHY) if streak < retries.unwrap_or(DEFAULT_RETRIES) => {
            Health::Suspended
        }
        Some(HealthStatusEnum::STARTING) => Health::Starting,
        Some(HealthStatusEnum::HEALTHY) => Health::Healthy,
        Some(HealthStatusEnum::UNHEALTHY) => Health::Unhealthy,
        Some(HealthStatusEnum::NONE | HealthStatusEnum::EMPTY) | None => Health::None,
    };
    if status == Health::Healthy && streak == 0 {
        // No error quotes a check that has passed, and hiding secrets in its output costs reads.
        return (status, String::new(), 0);
    }
    let last = health.log.as_ref().and_then(|log| log.last());
    let output = last.and_then(|check| check.output.as_deref()).map(last_512).unwrap_or_default();
    (status, output, streak)
}

/// Parses an engine timestamp into milliseconds since the Unix epoch. Returns `None` for Go's zero
/// time (year 1) and for invalid text.
pub(crate) fn parse_rfc3339_ms(text: &str) -> Option<u64> {
    WallMs::parse_rfc3339(text).map(|moment| moment.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_milliseconds_since_the_epoch() {
        for (text, ms) in [
            ("1970-01-01T00:00:00Z", Some(0)),
            ("2000-02-29T00:00:00.5Z", Some(951_782_400_500)),
            ("2026-11-23T09:09:19.999123456Z", Some(1_795_424_959_999)),
            ("2026-11-23T11:39:19.999+02:30", Some(1_795_424_959_999)),
            ("1970-01-01T00:00:00-00:01", Some(60_000)),
            ("0001-01-01T00:00:00Z", None),
            ("2026-11-23T11:39:19", None),
            ("", None),
            ("yesterday", None),
        ] {
            assert_eq!(parse_rfc3339_ms(text), ms, "{text}");
        }
    }

    #[test]
    fn an_exited_container_has_its_code_and_instance() {
        let response: ContainerInspectResponse = serde_json::from_value(serde_json::json!({
            "Id": "abc",
            "State": {
                "Status": "exited", "Running": false, "OOMKilled": true, "ExitCode": 137,
                "StartedAt": "1970-01-01T00:00:01.25Z", "FinishedAt": "1970-01-01T00:00:02Z",
                "Health": {"Status": "unhealthy", "FailingStreak": 3,
                    "Log": [{"ExitCode": 1, "Output": "old"}, {"ExitCode": 1, "Output": "new\n"}]}
            },
            "Mounts": [{"Type": "volume", "Name": "db.c1"}, {"Type": "bind", "Source": "/srv"}],
            "Config": {"Labels": {
                "jaco.replica_id": "shop-web-0", "jaco.generation": "3", "jaco.spec_hash": "h"
            }},
            "NetworkSettings": {"Networks": {
                "jaco_shop__default": {
                    "IPAddress": "10.0.0.2", "IPAMConfig": {"IPv4Address": "10.0.0.2"}
                },
                "jaco_shop_back": {"IPAddress": "", "IPAMConfig": {"IPv4Address": "10.1.0.2"}}, "host": {"IPAddress": ""}
            }}
        }))
        .unwrap();
        let facts = container_facts(response);
        let expected = ContainerFacts {
            has_anonymous_volumes: false,
            mounts: Arc::default(),
            volumes: Arc::new(["db.c1".to_owned()].into()),
            id: "abc".to_owned(),
            instance: "shop-web-0.g3".parse().ok(),
            spec_hash: "h".to_owned(),
            running: false,
            paused: false,
            never_started: false,
            exit_code: Some(137),
            oom_killed: true,
            health: Health::Unhealthy,
            slow_healthcheck: None,
            healthcheck_limit: Millis(0),
            health_output: "new".into(),
            failing_streak: 3,
            started_at_ms: Some(1_250),
            finished_at_ms: Some(2_000),
            addresses: [("jaco_shop__default".to_owned(), "10.0.0.2".to_owned())].into(),
            fixed_addresses: [("jaco_shop__default", "10.0.0.2"), ("jaco_shop_back", "10.1.0.2")]
                .map(|(network, address)| (network.to_owned(), address.to_owned()))
                .into(),
        };
        assert_eq!(facts, expected);
    }

    #[test]
    fn unhealthy_needs_enough_failed_checks() {
        for (streak, retries, expected) in [
            (0, None, Health::Suspended),
            (2, None, Health::Suspended),
            (3, None, Health::Unhealthy),
            (1, Some(1), Health::Unhealthy),
        ] {
            let status = Some(HealthStatusEnum::UNHEALTHY);
            let health = EngineHealth { status, failing_streak: Some(streak), log: None };
            assert_eq!(health_facts(Some(&health), retries).0, expected, "{streak}");
        }
    }

    #[test]
    fn a_created_container_has_no_exit_code() {
        let response: ContainerInspectResponse = serde_json::from_value(serde_json::json!({
            "Id": "abc",
            "State": {"Status": "created", "ExitCode": 0, "StartedAt": "0001-01-01T00:00:00Z"}
        }))
        .unwrap();
        let facts = container_facts(response);
        assert!(facts.never_started);
        assert_eq!((facts.exit_code, facts.started_at_ms, facts.instance), (None, None, None));
    }
}
