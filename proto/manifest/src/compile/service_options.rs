//! Decodes the JACO-specific options of a service, from jaco.yaml or `x-jaco`.

use super::context::{Context, Fields, Item, Spanned};
use super::schema::{Schema, closed, honoured, refused};
use super::{constraints, probe, schedule};
use crate::Reason;
use jaco_model::spec::{
    Constraint, NodeLossAction, NodeLossPolicy, PlacementPolicy, Preference, ProbeSpec,
};
use jaco_model::{Millis, NodeName};
use std::collections::BTreeSet;

macro_rules! service_keys {
    ($($own:expr),+) => {
        closed(&[
            $($own,)+
            refused("compose_service", "this key does not exist; set name to the compose service"),
            honoured("concurrency"),
            honoured("constraints"),
            honoured("drain_timeout"),
            honoured("hosts"),
            honoured("job"),
            honoured("max_per_node"),
            honoured("networks"),
            honoured("on_node_loss"),
            honoured("partition"),
            honoured("placement"),
            honoured("preferences"),
            honoured("probe"),
            honoured("rebalance"),
            honoured("replicas"),
            honoured("schedule"),
            honoured("schedule_timezone"),
            honoured("singleton"),
            honoured("start_limit"),
            honoured("starting_deadline"),
            honoured("update"),
        ])
    };
}

/// `services[*]` of jaco.yaml.
pub(super) const OVERLAY: Schema = service_keys!(honoured("name"));
/// `services.<name>.x-jaco` of a compose file.
pub(super) const EXTENSION: Schema = service_keys!(honoured("routes"));

const UPDATE: Schema = closed(&[honoured("max_unavailable")]);
const NODE_LOSS: Schema = closed(&[honoured("action"), honoured("grace")]);
const PARTITION: Schema = closed(&[honoured("action"), honoured("grace")]);

/// The options from one source. `None` means not set.
#[derive(Clone, Debug, Default)]
pub(super) struct Options {
    pub(super) replicas: Option<Spanned<u32>>,
    pub(super) placement: Option<Spanned<PlacementPolicy>>,
    pub(super) hosts: Option<Spanned<Vec<NodeName>>>,
    pub(super) networks: Option<Spanned<Vec<Spanned<String>>>>,
    pub(super) constraints: Option<Spanned<Vec<Constraint>>>,
    pub(super) preferences: Option<Spanned<Vec<Preference>>>,
    pub(super) max_per_node: Option<Spanned<u32>>,
    pub(super) probe: Option<Spanned<ProbeSpec>>,
    pub(super) start_limit: Option<Spanned<Millis>>,
    pub(super) max_unavailable: Option<Spanned<u32>>,
    pub(super) drain_timeout: Option<Spanned<Millis>>,
    pub(super) on_node_loss: Option<Spanned<NodeLossPolicy>>,
    pub(super) singleton: Option<Spanned<bool>>,
    pub(super) partition_grace: Option<Spanned<Option<Millis>>>,
    pub(super) rebalance: Option<Spanned<bool>>,
    pub(super) schedule: Option<Spanned<()>>,
    pub(super) job: Option<Spanned<()>>,
}

impl Options {
    /// Fills each unset field from `lower`.
    pub(super) fn or(self, lower: Options) -> Options {
        Options {
            replicas: self.replicas.or(lower.replicas),
            placement: self.placement.or(lower.placement),
            hosts: self.hosts.or(lower.hosts),
            networks: self.networks.or(lower.networks),
            constraints: self.constraints.or(lower.constraints),
            preferences: self.preferences.or(lower.preferences),
            max_per_node: self.max_per_node.or(lower.max_per_node),
            probe: self.probe.or(lower.probe),
            start_limit: self.start_limit.or(lower.start_limit),
            max_unavailable: self.max_unavailable.or(lower.max_unavailable),
            drain_timeout: self.drain_timeout.or(lower.drain_timeout),
            on_node_loss: self.on_node_loss.or(lower.on_node_loss),
            singleton: self.singleton.or(lower.singleton),
            partition_grace: self.partition_grace.or(lower.partition_grace),
            rebalance: self.rebalance.or(lower.rebalance),
            schedule: self.schedule.or(lower.schedule),
            job: self.job.or(lower.job),
        }
    }

    pub(super) fn is_job(&self) -> bool {
        self.schedule.is_some() || self.job.is_some()
    }
}

/// Decodes the keys that jaco.yaml and `x-jaco` have in common.
pub(super) fn decode(cx: &mut Context, fields: &Fields<'_>) -> Options {
    let placements = [
        ("spread", PlacementPolicy::Spread),
        ("pack", PlacementPolicy::Pack),
        ("hosts", PlacementPolicy::Hosts),
        ("global", PlacementPolicy::Global),
    ];
    let limit = Millis::secs(1)..=Millis::secs(3_600);
    let drain = Millis(0)..=Millis::secs(3_600);
    Options {
        partition_grace: read(cx, fields, "partition", |cx, item| Some(partition_grace(cx, item))),
        replicas: read(cx, fields, "replicas", |cx, item| item.count(cx, 0)),
        placement: read(cx, fields, "placement", |cx, item| item.choice(cx, &placements)),
        hosts: read(cx, fields, "hosts", hosts),
        networks: read(cx, fields, "networks", networks),
        constraints: read(cx, fields, "constraints", |cx, _| Some(constraints::decode(cx, fields))),
        preferences: read(cx, fields, "preferences", |cx, _| {
            Some(constraints::decode_preferences(cx, fields))
        }),
        max_per_node: read(cx, fields, "max_per_node", |cx, item| item.count(cx, 0)),
        probe: read(cx, fields, "probe", probe::decode),
        start_limit: read(cx, fields, "start_limit", |cx, item| {
            item.duration_in(cx, limit.clone())
        }),
        max_unavailable: read(cx, fields, "update", |cx, item| {
            item.map(cx, &UPDATE).count(cx, "max_unavailable", 0)
        }),
        drain_timeout: read(cx, fields, "drain_timeout", |cx, item| {
            item.duration_in(cx, drain.clone())
        }),
        on_node_loss: read(cx, fields, "on_node_loss", node_loss),
        singleton: read(cx, fields, "singleton", |cx, item| item.boolean(cx)),
        rebalance: read(cx, fields, "rebalance", |cx, item| item.boolean(cx)),
        schedule: schedule::decode(cx, fields),
        job: read(cx, fields, "job", schedule::decode_job),
    }
}

fn read<'n, T>(
    cx: &mut Context,
    fields: &Fields<'n>,
    key: &str,
    decode: impl FnOnce(&mut Context, &Item<'n>) -> Option<T>,
) -> Option<Spanned<T>> {
    let item = fields.get(key)?;
    let value = decode(cx, &item)?;
    Some(item.spanned(value))
}

fn hosts(cx: &mut Context, item: &Item<'_>) -> Option<Vec<NodeName>> {
    let mut hosts: Vec<NodeName> = Vec::new();
    let mut seen = BTreeSet::new();
    for entry in item.list(cx) {
        let Some(name) = entry.non_blank(cx) else { continue };
        if !seen.insert(name.clone()) {
            cx.fail(&entry.location, Reason::Conflict, format!("{name} is listed twice"));
        } else {
            hosts.push(NodeName::new(name));
        }
    }
    Some(hosts)
}

fn networks(cx: &mut Context, item: &Item<'_>) -> Option<Vec<Spanned<String>>> {
    let list = item.list(cx);
    Some(list.iter().filter_map(|entry| Some(entry.spanned(entry.non_blank(cx)?))).collect())
}

fn node_loss(cx: &mut Context, item: &Item<'_>) -> Option<NodeLossPolicy> {
    let fields = item.map(cx, &NODE_LOSS);
    let actions = [("reschedule", NodeLossAction::Reschedule), ("wait", NodeLossAction::Wait)];
    let grace = fields.duration(cx, "grace");
    Some(NodeLossPolicy { action: fields.require(cx, "action")?.choice(cx, &actions)?, grace })
}

/// Returns the grace period of `partition: {action: stop}`, or `None` for `run`.
fn partition_grace(cx: &mut Context, item: &Item<'_>) -> Option<Millis> {
    let fields = item.map(cx, &PARTITION);
    if fields.choice(cx, "action", &[("run", false), ("stop", true)]) != Some(true) {
        // The value is unused, but still validated.
        fields.duration(cx, "grace");
        return None;
    }
    // With less than 5 s, every leader election would stop the replicas.
    let range = Millis::secs(5)..=Millis::secs(86_400);
    let written = fields.get("grace").and_then(|grace| grace.duration_in(cx, range));
    written.or(Some(Millis::secs(30)))
}
