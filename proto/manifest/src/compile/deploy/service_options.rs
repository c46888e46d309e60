//! Decodes the JACO-specific options of a service, from jaco.yaml or `x-jaco`.

use super::{constraints, probe};
use crate::Reason;
use crate::compile::data::{backup, capture, project_data, standby};
use crate::compile::decode::context::{Context, Fields, Item, Location, Spanned};
use crate::compile::decode::schema::{Schema, closed, honoured, refused};
use crate::compile::follow_image;
use crate::compile::jobs::{job, schedule};
use jaco_model::spec::{
    Constraint, NodeLossAction, NodeLossPolicy, PlacementPolicy, Preference, ProbeSpec, StandbySpec,
};
use jaco_model::{Millis, NodeName};
use std::collections::BTreeSet;

const SYNONYMS: &[(&str, &str)] = &[("timezone", "schedule_timezone"), ("tz", "schedule_timezone")];

macro_rules! service_keys {
    ($($own:expr),+) => {
        Schema { synonyms: SYNONYMS, ..closed(&[
            $($own,)+
            honoured("backup"),
            honoured("capture"),
            refused("compose_service", "this key does not exist; set name to the compose service"),
            honoured("concurrency"),
            honoured("constraints"),
            honoured("cron"),
            honoured("data"),
            honoured("drain_timeout"),
            honoured("follow_image"),
            honoured("hosts"),
            honoured("job"),
            honoured("max_pause"),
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
            honoured("standby"),
            honoured("start_limit"),
            honoured("starting_deadline"),
            honoured("update"),
        ]) }
    };
}

/// `services[*]` of jaco.yaml.
pub(crate) const OVERLAY: Schema = service_keys!(honoured("name"));
/// `services.<name>.x-jaco` of a compose file.
pub(crate) const EXTENSION: Schema = service_keys!(honoured("routes"));

const UPDATE: Schema = closed(&[honoured("max_unavailable")]);
const NODE_LOSS: Schema = closed(&[honoured("action"), honoured("grace")]);
const PARTITION: Schema = closed(&[honoured("action"), honoured("grace")]);

/// The options from one source. `None` means not set.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    pub(crate) replicas: Option<Spanned<u32>>,
    pub(crate) placement: Option<Spanned<PlacementPolicy>>,
    pub(crate) hosts: Option<Spanned<Vec<NodeName>>>,
    pub(crate) networks: Option<Vec<Spanned<String>>>,
    pub(crate) constraints: Option<Vec<Constraint>>,
    pub(crate) preferences: Option<Vec<Preference>>,
    pub(crate) max_per_node: Option<u32>,
    pub(crate) probe: Option<ProbeSpec>,
    pub(crate) start_limit: Option<Millis>,
    pub(crate) max_unavailable: Option<u32>,
    pub(crate) drain_timeout: Option<Millis>,
    pub(crate) on_node_loss: Option<NodeLossPolicy>,
    pub(crate) singleton: Option<bool>,
    pub(crate) partition_grace: Option<Option<Millis>>,
    pub(crate) rebalance: Option<bool>,
    pub(crate) schedules: schedule::Schedules,
    pub(crate) job: Option<Spanned<job::Job>>,
    pub(crate) capture: capture::CaptureKeys,
    pub(crate) backup: Option<Spanned<backup::Backup>>,
    /// The place of `backup: false`.
    pub(crate) backup_off: Option<Location>,
    pub(crate) standby: Option<Spanned<StandbySpec>>,
    /// The place of `data: separate`.
    pub(crate) separate: Option<Location>,
    pub(crate) follow_image: Option<Spanned<Option<follow_image::Keys>>>,
}

impl Options {
    /// Fills each unset field from `lower`.
    pub(crate) fn or(self, lower: Options) -> Options {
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
            schedules: self.schedules.or(lower.schedules),
            job: self.job.or(lower.job),
            capture: self.capture.or(lower.capture),
            backup: self.backup.or(lower.backup),
            backup_off: self.backup_off.or(lower.backup_off),
            standby: self.standby.or(lower.standby),
            separate: self.separate.or(lower.separate),
            follow_image: self.follow_image.or(lower.follow_image),
        }
    }
}

/// Decodes the keys that jaco.yaml and `x-jaco` have in common.
pub(crate) fn decode(cx: &mut Context, fields: &Fields<'_>) -> Options {
    let placements = [
        ("spread", PlacementPolicy::Spread),
        ("pack", PlacementPolicy::Pack),
        ("hosts", PlacementPolicy::Hosts),
        ("global", PlacementPolicy::Global),
    ];
    let placement = fields.get("placement");
    let limit = Millis::secs(1)..=Millis::secs(3_600);
    let drain = Millis(0)..=Millis::secs(3_600);
    Options {
        partition_grace: fields.get("partition").map(|item| partition_grace(cx, &item)),
        replicas: fields
            .get("replicas")
            .and_then(|replicas| Some(replicas.spanned(replicas.count(cx, 0)?))),
        placement: placement
            .and_then(|placement| Some(placement.spanned(placement.choice(cx, &placements)?))),
        hosts: fields.get("hosts").map(|item| item.spanned(hosts(cx, &item))),
        networks: fields.get("networks").map(|item| networks(cx, &item)),
        constraints: fields.has("constraints").then(|| constraints::decode(cx, fields)),
        preferences: fields.has("preferences").then(|| constraints::decode_preferences(cx, fields)),
        max_per_node: fields.count(cx, "max_per_node", 0),
        probe: fields.get("probe").and_then(|item| probe::decode(cx, &item)),
        start_limit: fields.get("start_limit").and_then(|item| item.duration_in(cx, limit)),
        max_unavailable: fields.section(cx, "update", &UPDATE).count(cx, "max_unavailable", 0),
        drain_timeout: fields.get("drain_timeout").and_then(|item| item.duration_in(cx, drain)),
        on_node_loss: fields.get("on_node_loss").and_then(|item| node_loss(cx, &item)),
        singleton: fields.boolean(cx, "singleton"),
        rebalance: fields.boolean(cx, "rebalance"),
        schedules: schedule::decode(cx, fields),
        job: job::decode(cx, fields),
        capture: capture::decode(cx, fields),
        backup: backup::decode(cx, fields),
        backup_off: backup::decode_off(fields),
        standby: standby::decode(cx, fields),
        separate: project_data::decode_separate(cx, fields),
        follow_image: follow_image::decode(cx, fields),
    }
}

fn hosts(cx: &mut Context, item: &Item<'_>) -> Vec<NodeName> {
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
    hosts
}

fn networks(cx: &mut Context, item: &Item<'_>) -> Vec<Spanned<String>> {
    item.list(cx).iter().filter_map(|entry| Some(entry.spanned(entry.non_blank(cx)?))).collect()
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
