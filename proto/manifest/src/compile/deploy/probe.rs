//! Decodes `probe` of jaco.yaml and `x-jaco`: health checks that the node runs itself.

use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item};
use crate::compile::decode::schema::{Key, Schema, closed, honoured};
use jaco_model::Millis;
use jaco_model::spec::{HttpProbe, Probe, ProbeCheck, ProbeSpec};

const COMMON: [Key; 10] = [
    honoured("exec"),
    honoured("failure_threshold"),
    honoured("grpc"),
    honoured("http"),
    honoured("interval"),
    honoured("start_interval"),
    honoured("start_period"),
    honoured("success_threshold"),
    honoured("tcp"),
    honoured("timeout"),
];
/// `COMMON`, plus `readiness` and `liveness`.
const PROBE_KEYS: [Key; 12] = {
    let mut keys = [honoured("liveness"); 12];
    let mut index = 0;
    while index < COMMON.len() {
        keys[index] = COMMON[index];
        index += 1;
    }
    keys[10] = honoured("readiness");
    keys
};
const PROBE: Schema = closed(&PROBE_KEYS);
const SUB_PROBE: Schema = closed(&COMMON);
const HTTP: Schema = closed(&[
    honoured("headers"),
    honoured("host"),
    honoured("path"),
    honoured("port"),
    honoured("scheme"),
    honoured("status"),
]);
const TCP: Schema = closed(&[honoured("port")]);
const GRPC: Schema = closed(&[honoured("port"), honoured("service")]);
const EXEC: Schema = closed(&[honoured("command")]);

/// Decodes a probe. `readiness` and `liveness` inherit unset keys from the enclosing map.
pub(crate) fn decode(cx: &mut Context, item: &Item<'_>) -> Option<ProbeSpec> {
    let fields = item.map(cx, &PROBE);
    let blocks = ["readiness", "liveness"].map(|key| fields.get(key));
    let split = blocks.iter().any(Option::is_some);
    let outer = Draft::read(cx, &fields);
    if !split {
        let probe = outer.finish(cx, &fields)?;
        return Some(ProbeSpec { readiness: Some(probe.clone()), liveness: Some(probe) });
    }
    let [readiness, liveness] = blocks.map(|block| {
        let block = block.map(|item| item.map(cx, &SUB_PROBE));
        let fields = block.as_ref().unwrap_or(&fields);
        let draft = match &block {
            Some(inner) => Draft::read(cx, inner).or(outer.clone()),
            None if outer.check.is_some() => outer.clone(),
            None => return None,
        };
        draft.finish(cx, fields)
    });
    Some(ProbeSpec { readiness, liveness })
}

#[derive(Clone, Default)]
struct Draft {
    check: Option<ProbeCheck>,
    /// True if a check was specified, even an invalid one.
    specified: bool,
    interval: Option<Millis>,
    start_interval: Option<Millis>,
    timeout: Option<Millis>,
    failure_threshold: Option<u32>,
    success_threshold: Option<u32>,
    start_period: Option<Millis>,
}

impl Draft {
    fn read(cx: &mut Context, fields: &Fields<'_>) -> Draft {
        let step = Millis(100)..=Millis::secs(3_600);
        let mut duration =
            |key| fields.get(key).and_then(|item| item.duration_in(cx, step.clone()));
        let [interval, start_interval, timeout] =
            ["interval", "start_interval", "timeout"].map(&mut duration);
        let (check, specified) = check(cx, fields);
        Draft {
            check,
            specified,
            interval,
            start_interval,
            timeout,
            failure_threshold: fields.count(cx, "failure_threshold", 1),
            success_threshold: fields.count(cx, "success_threshold", 1),
            start_period: fields.duration(cx, "start_period"),
        }
    }

    fn or(self, outer: Draft) -> Draft {
        Draft {
            specified: self.specified || outer.specified,
            check: if self.specified { self.check } else { outer.check },
            interval: self.interval.or(outer.interval),
            start_interval: self.start_interval.or(outer.start_interval),
            timeout: self.timeout.or(outer.timeout),
            failure_threshold: self.failure_threshold.or(outer.failure_threshold),
            success_threshold: self.success_threshold.or(outer.success_threshold),
            start_period: self.start_period.or(outer.start_period),
        }
    }

    fn finish(self, cx: &mut Context, fields: &Fields<'_>) -> Option<Probe> {
        if !self.specified {
            let message = "needs exactly one of http, tcp, grpc, exec";
            cx.fail(&fields.location, Reason::Required, message);
        }
        Some(Probe {
            check: self.check?,
            interval: self.interval.unwrap_or(Millis::secs(5)),
            start_interval: self.start_interval.unwrap_or(Millis::secs(1)),
            timeout: self.timeout.unwrap_or(Millis::secs(2)),
            failure_threshold: self.failure_threshold.unwrap_or(3),
            success_threshold: self.success_threshold.unwrap_or(1),
            start_period: self.start_period.unwrap_or_default(),
        })
    }
}

/// Returns the check, and a flag that is true if one was specified.
fn check(cx: &mut Context, fields: &Fields<'_>) -> (Option<ProbeCheck>, bool) {
    let specified: Vec<_> = ["http", "tcp", "grpc", "exec"]
        .into_iter()
        .filter_map(|key| fields.get(key).map(|item| (key, item)))
        .collect();
    if let [(first, _), (second, item), ..] = specified.as_slice() {
        let message = format!("{first} and {second} are mutually exclusive");
        cx.fail(&item.location, Reason::Conflict, message);
    }
    let check = match specified.first() {
        None => None,
        Some(("http", item)) => http(cx, item),
        Some(("tcp", item)) => {
            let fields = item.map(cx, &TCP);
            port(cx, &fields).map(|port| ProbeCheck::Tcp { port })
        }
        Some(("grpc", item)) => {
            let fields = item.map(cx, &GRPC);
            let service = fields.string(cx, "service").unwrap_or_default();
            port(cx, &fields).map(|port| ProbeCheck::Grpc { port, service })
        }
        Some((_, item)) => exec(cx, item),
    };
    (check, !specified.is_empty())
}

fn port(cx: &mut Context, fields: &Fields<'_>) -> Option<u16> {
    fields.require(cx, "port")?.port(cx)
}

fn exec(cx: &mut Context, item: &Item<'_>) -> Option<ProbeCheck> {
    let command = item.map(cx, &EXEC).require(cx, "command")?;
    let words = command.command(cx)?;
    if words.is_empty() {
        return cx.reject(&command.location, Reason::Required, "the command is empty");
    }
    Some(ProbeCheck::Exec { command: words })
}

fn http(cx: &mut Context, item: &Item<'_>) -> Option<ProbeCheck> {
    let fields = item.map(cx, &HTTP);
    let path = fields.get("path").and_then(|item| {
        let path = item.non_blank(cx)?;
        if !path.starts_with('/') {
            let message = format!("a path must start with /, got \"{path}\"");
            cx.fail(&item.location, Reason::Format, message);
        }
        Some(path)
    });
    let status = fields.get("status").and_then(|item| status(cx, &item));
    let (status_min, status_max) = status.unwrap_or((200, 399));
    let https = fields.choice(cx, "scheme", &[("http", false), ("https", true)]);
    Some(ProbeCheck::Http(HttpProbe {
        path: path.unwrap_or_else(|| "/".to_owned()),
        https: https.unwrap_or_default(),
        host: fields.non_blank(cx, "host").unwrap_or_default(),
        headers: fields.pairs(cx, "headers"),
        status_min,
        status_max,
        port: port(cx, &fields)?,
    }))
}

/// Decodes a status range such as `200-399`, or a single status.
fn status(cx: &mut Context, item: &Item<'_>) -> Option<(u16, u16)> {
    let text = item.text(cx)?;
    let (from, to) = text.split_once('-').unwrap_or((text, text));
    let number = |text: &str| text.trim().parse::<u16>().ok().filter(|n| (100..=599).contains(n));
    let range = number(from).zip(number(to)).filter(|(from, to)| from <= to);
    item.parsed(cx, text, range, "a status or a range such as 200-399")
}
