//! Decodes a service's Docker `healthcheck`.

use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item};
use crate::compile::decode::schema::{Schema, compose, honoured, honoured_with};
use jaco_model::spec::{Healthcheck, HealthcheckTest};

const HEALTHCHECK: Schema = compose(&[
    honoured("disable"),
    honoured("interval"),
    honoured("retries"),
    honoured_with("start_interval", "needs Docker API 1.44"),
    honoured("start_period"),
    honoured("test"),
    honoured("timeout"),
]);

/// Decodes `healthcheck`.
pub(crate) fn decode(cx: &mut Context, service: &Fields<'_>) -> Option<Healthcheck> {
    let fields = service.section(cx, "healthcheck", &HEALTHCHECK);
    if fields.is_empty() {
        return None;
    }
    let test = fields.unless_empty(cx, "test").and_then(|item| test(cx, &item));
    let disabled = fields.boolean(cx, "disable").unwrap_or_default();
    let test = if disabled { Some(HealthcheckTest::Disabled) } else { test };
    Some(Healthcheck {
        test: test.unwrap_or(HealthcheckTest::Inherit),
        interval: fields.duration(cx, "interval"),
        timeout: fields.duration(cx, "timeout"),
        retries: fields.count(cx, "retries", 0).filter(|retries| *retries > 0),
        start_period: fields.duration(cx, "start_period"),
        start_interval: fields.duration(cx, "start_interval"),
    })
}

fn test(cx: &mut Context, item: &Item<'_>) -> Option<HealthcheckTest> {
    if item.is_scalar() {
        let line = item.non_blank(cx)?;
        return Some(if line == "NONE" {
            HealthcheckTest::Disabled
        } else {
            HealthcheckTest::Shell(line)
        });
    }
    let words = item.strings(cx);
    let (kind, rest) = words.split_first()?;
    match (kind.as_str(), rest) {
        ("NONE", _) => Some(HealthcheckTest::Disabled),
        ("CMD", [_, ..]) => Some(HealthcheckTest::Command(rest.to_vec())),
        ("CMD-SHELL", [line]) => Some(HealthcheckTest::Shell(line.clone())),
        ("CMD-SHELL", [_, _, ..]) => {
            let message =
                "the shell runs only the first word after CMD-SHELL; join them, or use CMD";
            cx.warn(&item.location, message);
            let shell = ["/bin/sh", "-c"].map(str::to_owned);
            Some(HealthcheckTest::Command([&shell, rest].concat()))
        }
        ("CMD" | "CMD-SHELL", []) => cx.reject(
            &item.location,
            Reason::Format,
            format!("{kind} must be followed by a command"),
        ),
        _ => {
            let message =
                format!("a test list must start with CMD, CMD-SHELL or NONE, got \"{kind}\"");
            cx.reject(&item.location, Reason::Format, message)
        }
    }
}
