//! Decodes resource limits and reservations. `deploy.resources` overrides the service-level fields.

use super::deploy_section::{Deploy, memory_limit};
use crate::Reason;
use crate::compile::access::devices;
use crate::compile::decode::context::{Context, Fields, Item};
use crate::compile::decode::schema::{Schema, compose, honoured};
use crate::compile::decode::units;
use jaco_model::spec::{BlkioDevice, BlkioLimits, Resources, Ulimit};

const BLKIO: Schema = compose(&[
    honoured("device_read_bps"),
    honoured("device_read_iops"),
    honoured("device_write_bps"),
    honoured("device_write_iops"),
    honoured("weight"),
    honoured("weight_device"),
]);
const BLKIO_RATE: Schema = compose(&[honoured("path"), honoured("rate")]);
const BLKIO_WEIGHT: Schema = compose(&[honoured("path"), honoured("weight")]);
const ULIMIT: Schema = compose(&[honoured("hard"), honoured("soft")]);

/// Decodes all limits of a service.
pub(crate) fn decode(cx: &mut Context, fields: &Fields<'_>, deploy: &Deploy) -> Resources {
    let limits = &deploy.limits;
    let nano_cpus = fields.get("cpus").and_then(|item| item.nano_cpus(cx));
    let memory = fields.get("mem_limit").and_then(|item| memory_limit(cx, &item));
    let reserved = fields.size(cx, "mem_reservation");
    let pids = fields.int(cx, "pids_limit", -1..=i64::MAX);
    let older_reserved = reserved.and_then(|bytes| u64::try_from(bytes).ok());
    let mut resources = Resources {
        nano_cpus: prefer(cx, fields, "cpus", limits.nano_cpus, nano_cpus),
        memory: prefer(cx, fields, "mem_limit", limits.memory, memory),
        pids: prefer(cx, fields, "pids_limit", limits.pids, pids),
        reserved_memory: prefer(
            cx,
            fields,
            "mem_reservation",
            limits.reserved_memory,
            older_reserved,
        )
        .unwrap_or_default(),
        reserved_cpu_milli: limits.reserved_cpu_milli,
        reserved_generic: limits.reserved_generic.clone(),
        device_requests: limits.device_requests.clone(),
        memory_swap: memory_swap(cx, fields),
        cpu_period: microseconds(cx, fields, "cpu_period"),
        cpu_quota: microseconds(cx, fields, "cpu_quota"),
        cpu_rt_period: microseconds(cx, fields, "cpu_rt_period"),
        cpu_rt_runtime: microseconds(cx, fields, "cpu_rt_runtime"),
        cpu_shares: fields.int(cx, "cpu_shares", 0..=262_144),
        cpuset: fields.unless_empty(cx, "cpuset").and_then(|item| cpuset(cx, &item)),
        shm_size: fields.size(cx, "shm_size"),
        ulimits: ulimits(cx, fields),
        oom_score_adj: fields.int(cx, "oom_score_adj", -1000..=1000),
        oom_kill_disable: fields.boolean(cx, "oom_kill_disable"),
        blkio: fields.get("blkio_config").map(|item| blkio(cx, &item)),
        devices: Vec::new(),
        device_cgroup_rules: fields.strings(cx, "device_cgroup_rules"),
    };
    devices::decode(cx, fields, &mut resources);
    check(cx, fields, &resources);
    resources
}

/// Prefers the value from `deploy.resources`, and warns if the service-level field differs.
fn prefer<T: PartialEq>(
    cx: &mut Context,
    fields: &Fields<'_>,
    key: &str,
    deploy: Option<T>,
    older: Option<T>,
) -> Option<T> {
    if let (Some(a), Some(b), Some(item)) = (&deploy, &older, fields.get(key))
        && a != b
    {
        cx.warn(&item.location, "differs from deploy.resources, which takes precedence");
    }
    deploy.or(older)
}

fn check(cx: &mut Context, fields: &Fields<'_>, resources: &Resources) {
    let Some(memory) = resources.memory else { return };
    if u64::try_from(memory).is_ok_and(|limit| resources.reserved_memory > limit) {
        let written = fields.get("mem_reservation").or_else(|| fields.get("deploy"));
        let location = written.map_or_else(|| fields.location.clone(), |item| item.location);
        cx.fail(&location, Reason::Conflict, "reserves more memory than the limit allows");
    }
}

fn memory_swap(cx: &mut Context, fields: &Fields<'_>) -> Option<i64> {
    let item = fields.get("memswap_limit")?;
    if item.text(cx)? == "-1" { Some(-1) } else { item.size(cx) }
}

/// Decodes a number of microseconds, or a duration.
fn microseconds(cx: &mut Context, fields: &Fields<'_>, key: &str) -> Option<i64> {
    let item = fields.get(key)?;
    let text = item.text(cx)?;
    if text.parse::<i64>().is_ok() {
        return item.int(cx, -1..=i64::MAX);
    }
    let micros = units::duration_ns(text).and_then(|ns| i64::try_from(ns / 1_000).ok());
    item.parsed(cx, text, micros, "a duration such as 400us or 50ms")
}

/// Decodes a CPU list such as `0-2,4`.
fn cpuset(cx: &mut Context, item: &Item<'_>) -> Option<String> {
    let text = item.non_blank(cx)?;
    let number = |text: &str| text.parse::<u16>().ok();
    let range = |part: &str| match part.split_once('-') {
        Some((from, to)) => number(from).zip(number(to)).is_some_and(|(from, to)| from <= to),
        None => number(part).is_some(),
    };
    if !text.split(',').all(|part| range(part.trim())) {
        let message = format!("expected CPUs such as 0-2,4, got \"{text}\"");
        cx.fail(&item.location, Reason::Format, message);
    }
    Some(text)
}

fn ulimits(cx: &mut Context, fields: &Fields<'_>) -> Vec<Ulimit> {
    const NAMES: &[&str] = &[
        "as",
        "core",
        "cpu",
        "data",
        "fsize",
        "locks",
        "memlock",
        "msgqueue",
        "nice",
        "nofile",
        "nproc",
        "rss",
        "rtprio",
        "rttime",
        "sigpending",
        "stack",
    ];
    let mut ulimits = Vec::new();
    for (name, key, value) in fields.entries(cx, "ulimits") {
        if !NAMES.contains(&name) {
            cx.unknown_value(&key, name, NAMES);
        } else if let Some(limit) = ulimit(cx, name, &value) {
            ulimits.push(limit);
        }
    }
    ulimits.sort_by(|a, b| a.name.cmp(&b.name));
    ulimits
}

fn ulimit(cx: &mut Context, name: &str, item: &Item<'_>) -> Option<Ulimit> {
    let name = name.to_owned();
    if item.is_scalar() {
        let limit = item.int(cx, -1..=i64::MAX)?;
        return Some(Ulimit { name, soft: limit, hard: limit });
    }
    let fields = item.map(cx, &ULIMIT);
    let soft = fields.require(cx, "soft")?.int(cx, -1..=i64::MAX)?;
    let hard = fields.require(cx, "hard")?.int(cx, -1..=i64::MAX)?;
    // -1 means unlimited.
    if hard != -1 && (soft > hard || soft == -1) {
        cx.fail(
            &item.location,
            Reason::Conflict,
            format!("soft limit {soft} exceeds hard limit {hard}"),
        );
    }
    Some(Ulimit { name, soft, hard })
}

fn blkio(cx: &mut Context, item: &Item<'_>) -> BlkioLimits {
    let fields = item.map(cx, &BLKIO);
    let weight = fields.int(cx, "weight", 10..=1000).and_then(|weight| u16::try_from(weight).ok());
    BlkioLimits {
        weight,
        weight_device: blkio_devices(cx, &fields, "weight_device"),
        device_read_bps: blkio_devices(cx, &fields, "device_read_bps"),
        device_write_bps: blkio_devices(cx, &fields, "device_write_bps"),
        device_read_iops: blkio_devices(cx, &fields, "device_read_iops"),
        device_write_iops: blkio_devices(cx, &fields, "device_write_iops"),
    }
}

fn blkio_devices(cx: &mut Context, fields: &Fields<'_>, key: &str) -> Vec<BlkioDevice> {
    fields.list(cx, key).iter().filter_map(|item| blkio_device(cx, item, key)).collect()
}

fn blkio_device(cx: &mut Context, item: &Item<'_>, key: &str) -> Option<BlkioDevice> {
    let weighted = key == "weight_device";
    let fields = item.map(cx, if weighted { &BLKIO_WEIGHT } else { &BLKIO_RATE });
    let path = fields.require(cx, "path")?.non_blank(cx)?;
    let value = match (weighted, key.ends_with("bps")) {
        (true, _) => fields.require(cx, "weight")?.int(cx, 10..=1000)?,
        (false, true) => fields.require(cx, "rate")?.size(cx)?,
        (false, false) => fields.require(cx, "rate")?.int(cx, 0..=i64::MAX)?,
    };
    Some(BlkioDevice { path, value: u64::try_from(value).ok()? })
}
