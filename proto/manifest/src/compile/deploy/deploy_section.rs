//! Decodes `deploy` and `restart` of a service.

use super::constraints;
use crate::Reason;
use crate::compile::access::devices;
use crate::compile::decode::context::{Context, Fields, Item, Spanned};
use crate::compile::decode::schema::{Schema, compose, honoured, no_effect};
use jaco_model::Millis;
use jaco_model::spec::{
    Constraint, DeviceRequest, FailureAction, Preference, RestartCondition, RestartPolicy,
    UpdateOrder,
};
use std::collections::BTreeMap;

const DEPLOY: Schema = compose(&[
    no_effect("endpoint_mode"),
    honoured("labels"),
    honoured("mode"),
    honoured("placement"),
    honoured("replicas"),
    honoured("resources"),
    honoured("restart_policy"),
    honoured("rollback_config"),
    honoured("update_config"),
]);
const PLACEMENT: Schema =
    compose(&[honoured("constraints"), honoured("max_replicas_per_node"), honoured("preferences")]);
const RESOURCES: Schema = compose(&[honoured("limits"), honoured("reservations")]);
const LIMITS: Schema = compose(&[honoured("cpus"), honoured("memory"), honoured("pids")]);
const RESERVATIONS: Schema = compose(&[
    honoured("cpus"),
    honoured("devices"),
    honoured("generic_resources"),
    honoured("memory"),
]);
const GENERIC: Schema = compose(&[honoured("discrete_resource_spec")]);
const DISCRETE: Schema = compose(&[honoured("kind"), honoured("value")]);
const UPDATE: Schema = compose(&[
    honoured("delay"),
    honoured("failure_action"),
    honoured("max_failure_ratio"),
    honoured("monitor"),
    honoured("order"),
    honoured("parallelism"),
]);
const RESTART: Schema = compose(&[
    honoured("condition"),
    honoured("delay"),
    honoured("max_attempts"),
    honoured("window"),
]);
/// Swarm's values, plus the values of `restart`, which docker compose also accepts here.
const CONDITIONS: [(&str, RestartCondition); 6] = [
    ("any", RestartCondition::Any),
    ("on-failure", RestartCondition::OnFailure),
    ("none", RestartCondition::None),
    ("always", RestartCondition::Any),
    ("unless-stopped", RestartCondition::Any),
    ("no", RestartCondition::None),
];

/// The value of `deploy.mode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    #[default]
    Replicated,
    Global,
    ReplicatedJob,
    GlobalJob,
}

/// Everything under `deploy`, before defaults.
#[derive(Debug, Default)]
pub(crate) struct Deploy {
    pub(crate) mode: Option<Spanned<Mode>>,
    pub(crate) replicas: Option<Spanned<u32>>,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) constraints: Vec<Constraint>,
    pub(crate) preferences: Vec<Preference>,
    pub(crate) max_per_node: Option<u32>,
    pub(crate) limits: Limits,
    pub(crate) update: Policy,
    pub(crate) rollback: Policy,
    pub(crate) restart: Option<RestartPolicy>,
}

/// `deploy.resources`.
#[derive(Debug, Default)]
pub(crate) struct Limits {
    pub(crate) nano_cpus: Option<i64>,
    pub(crate) memory: Option<i64>,
    pub(crate) pids: Option<i64>,
    pub(crate) reserved_cpu_milli: u64,
    pub(crate) reserved_memory: Option<u64>,
    pub(crate) reserved_generic: BTreeMap<String, u64>,
    pub(crate) device_requests: Vec<DeviceRequest>,
}

/// `update_config` or `rollback_config`, before defaults.
#[derive(Debug, Default)]
pub(crate) struct Policy {
    pub(crate) parallelism: Option<u32>,
    pub(crate) delay: Option<Millis>,
    pub(crate) order: Option<Spanned<UpdateOrder>>,
    pub(crate) monitor: Option<Millis>,
    pub(crate) failure_action: Option<FailureAction>,
    pub(crate) max_failure_ppm: Option<u32>,
}

impl Deploy {
    pub(crate) fn is_job(&self) -> bool {
        let mode = self.mode.as_ref().map(|mode| mode.value);
        matches!(mode, Some(Mode::ReplicatedJob | Mode::GlobalJob))
    }

    pub(crate) fn is_global(&self) -> bool {
        let mode = self.mode.as_ref().map(|mode| mode.value);
        matches!(mode, Some(Mode::Global | Mode::GlobalJob))
    }
}

/// Decodes `deploy`.
pub(crate) fn decode(cx: &mut Context, service: &Fields<'_>) -> Deploy {
    let fields = service.section(cx, "deploy", &DEPLOY);
    let placement = fields.section(cx, "placement", &PLACEMENT);
    check_endpoint_mode(cx, &fields);
    Deploy {
        mode: fields.unless_empty(cx, "mode").and_then(|item| mode(cx, &item)),
        replicas: fields.get("replicas").and_then(|item| Some(item.spanned(item.count(cx, 0)?))),
        labels: fields.pairs(cx, "labels"),
        limits: limits(cx, &fields),
        update: policy(cx, &fields, "update_config"),
        rollback: policy(cx, &fields, "rollback_config"),
        restart: fields.get("restart_policy").map(|item| restart_policy(cx, &item)),
        constraints: constraints::decode(cx, &placement),
        preferences: constraints::decode_preferences(cx, &placement),
        max_per_node: placement.count(cx, "max_replicas_per_node", 0).filter(|max| *max > 0),
    }
}

fn check_endpoint_mode(cx: &mut Context, fields: &Fields<'_>) {
    let Some(item) = fields.unless_empty(cx, "endpoint_mode") else { return };
    if item.choice(cx, &[("dnsrr", false), ("vip", true)]) == Some(true) {
        cx.warn(&item.location, "ignored: names resolve to the addresses of all ready replicas");
    }
}

fn mode(cx: &mut Context, item: &Item<'_>) -> Option<Spanned<Mode>> {
    let mode = item.choice(
        cx,
        &[
            ("replicated", Mode::Replicated),
            ("global", Mode::Global),
            ("replicated-job", Mode::ReplicatedJob),
            ("global-job", Mode::GlobalJob),
        ],
    )?;
    Some(item.spanned(mode))
}

fn limits(cx: &mut Context, deploy: &Fields<'_>) -> Limits {
    let resources = deploy.section(cx, "resources", &RESOURCES);
    let limits = resources.section(cx, "limits", &LIMITS);
    let reserved = resources.section(cx, "reservations", &RESERVATIONS);
    let nano = reserved.get("cpus").and_then(|item| item.nano_cpus(cx)).unwrap_or_default();
    let devices = reserved.list(cx, "devices");
    Limits {
        nano_cpus: limits.get("cpus").and_then(|item| item.nano_cpus(cx)),
        memory: limits.get("memory").and_then(|item| memory_limit(cx, &item)),
        pids: limits.int(cx, "pids", -1..=i64::MAX),
        reserved_cpu_milli: u64::try_from(nano / 1_000_000).unwrap_or_default(),
        reserved_memory: reserved.size(cx, "memory").and_then(|bytes| u64::try_from(bytes).ok()),
        reserved_generic: generic_resources(cx, &reserved),
        device_requests: devices.iter().map(|item| devices::request(cx, item)).collect(),
    }
}

/// Decodes a memory limit in bytes. 0 and -1 mean unlimited.
pub(crate) fn memory_limit(cx: &mut Context, item: &Item<'_>) -> Option<i64> {
    item.text(cx).filter(|text| *text != "-1")?;
    let bytes = item.size(cx).filter(|bytes| *bytes != 0)?;
    if bytes < 6 << 20 {
        cx.fail(&item.location, Reason::Range, "Docker needs a memory limit of at least 6m");
    }
    Some(bytes)
}

fn generic_resources(cx: &mut Context, fields: &Fields<'_>) -> BTreeMap<String, u64> {
    let mut resources = BTreeMap::new();
    for item in fields.list(cx, "generic_resources") {
        let Some(spec) = item.map(cx, &GENERIC).require(cx, "discrete_resource_spec") else {
            continue;
        };
        let fields = spec.map(cx, &DISCRETE);
        let kind = fields.require(cx, "kind").and_then(|item| item.non_blank(cx));
        let value = fields.require(cx, "value").and_then(|item| item.count(cx, 1));
        resources.extend(kind.zip(value.map(u64::from)));
    }
    resources
}

fn policy(cx: &mut Context, deploy: &Fields<'_>, key: &str) -> Policy {
    let fields = deploy.section(cx, key, &UPDATE);
    let orders = [("start-first", UpdateOrder::StartFirst), ("stop-first", UpdateOrder::StopFirst)];
    let actions = [
        ("rollback", FailureAction::Rollback),
        ("pause", FailureAction::Pause),
        ("continue", FailureAction::Continue),
    ];
    Policy {
        parallelism: fields.count(cx, "parallelism", 0),
        delay: fields.duration(cx, "delay"),
        order: fields
            .unless_empty(cx, "order")
            .and_then(|item| Some(item.spanned(item.choice(cx, &orders)?))),
        monitor: fields.duration(cx, "monitor"),
        failure_action: fields.choice_unless_empty(cx, "failure_action", &actions),
        max_failure_ppm: fields.get("max_failure_ratio").and_then(|item| item.ppm(cx)),
    }
}

/// Returns the default policy for `condition`: a delay of one second and unlimited attempts.
pub(crate) fn default_restart(condition: RestartCondition) -> RestartPolicy {
    RestartPolicy {
        condition,
        delay: Millis::secs(1),
        max_attempts: None,
        window: Millis::secs(30),
    }
}

fn restart_policy(cx: &mut Context, item: &Item<'_>) -> RestartPolicy {
    let fields = item.map(cx, &RESTART);
    let condition = fields.choice_unless_empty(cx, "condition", &CONDITIONS);
    let mut policy = default_restart(condition.unwrap_or(RestartCondition::Any));
    policy.delay = fields.duration(cx, "delay").unwrap_or(policy.delay);
    policy.max_attempts = fields.count(cx, "max_attempts", 0).filter(|attempts| *attempts > 0);
    policy.window = fields.duration(cx, "window").unwrap_or(policy.window);
    policy
}

/// Decodes the service-level `restart`.
pub(crate) fn decode_restart(cx: &mut Context, service: &Fields<'_>) -> Option<RestartPolicy> {
    let item = service.unless_empty(cx, "restart")?;
    let text = item.text(cx)?;
    let (word, attempts) = text.split_once(':').unzip();
    let word = word.unwrap_or(text);
    let condition = match word {
        "always" | "unless-stopped" | "any" => RestartCondition::Any,
        "on-failure" => RestartCondition::OnFailure,
        // YAML 1.1 tools read an unquoted `no` as a boolean and may write it back as `false`.
        "no" | "none" | "false" | "off" => RestartCondition::None,
        _ => {
            let words = ["no", "always", "on-failure", "unless-stopped"];
            cx.unknown_value(&item.location, word, &words);
            return None;
        }
    };
    let mut policy = default_restart(condition);
    if let Some(attempts) = attempts {
        let parsed = attempts.parse::<u32>().ok();
        if parsed.is_none() || condition != RestartCondition::OnFailure {
            let message = format!("expected on-failure:<attempts>, got \"{text}\"");
            cx.fail(&item.location, Reason::Format, message);
        }
        policy.max_attempts = parsed.filter(|attempts| *attempts > 0);
    }
    Some(policy)
}
