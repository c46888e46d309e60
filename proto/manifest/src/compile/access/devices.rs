//! Decodes host device mappings and device requests such as GPUs.

use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item};
use crate::compile::decode::schema::{Schema, compose, honoured};
use crate::compile::decode::units::split_device;
use jaco_model::spec::{DeviceMapping, DeviceRequest, Resources};

const DEVICE: Schema = compose(&[honoured("permissions"), honoured("source"), honoured("target")]);
const REQUEST: Schema = compose(&[
    honoured("capabilities"),
    honoured("count"),
    honoured("device_ids"),
    honoured("driver"),
    honoured("options"),
]);

/// Adds `devices` and `gpus` of a service.
pub(crate) fn decode(cx: &mut Context, fields: &Fields<'_>, resources: &mut Resources) {
    if let Some(item) = fields.get("devices") {
        for device in item.non_empty_items(cx) {
            decode_device(cx, &device, resources);
        }
    }
    if let Some(item) = fields.get("gpus") {
        resources.device_requests.extend(gpus(cx, &item));
    }
}

fn decode_device(cx: &mut Context, item: &Item<'_>, resources: &mut Resources) {
    if !item.is_map() {
        let Some(text) = item.non_blank(cx) else { return };
        // A Container Device Interface (CDI) name, such as `nvidia.com/gpu=all`.
        if !text.starts_with('/') && text.contains('=') {
            return resources.device_requests.push(DeviceRequest {
                driver: Some("cdi".to_owned()),
                device_ids: vec![text],
                ..DeviceRequest::default()
            });
        }
        return resources.devices.extend(decode_short(cx, item, &text));
    }
    let fields = item.map(cx, &DEVICE);
    let Some(source) = fields.require(cx, "source").and_then(|item| item.non_blank(cx)) else {
        return;
    };
    let target = fields.non_blank(cx, "target").unwrap_or_else(|| source.clone());
    let permissions = fields.non_blank(cx, "permissions").unwrap_or_else(|| "rwm".to_owned());
    resources.devices.extend(mapping(cx, item, source, target, permissions));
}

/// `/dev/host[:/dev/container][:rwm]`.
fn decode_short(cx: &mut Context, item: &Item<'_>, text: &str) -> Option<DeviceMapping> {
    if text.starts_with(':') {
        cx.warn(&item.location, "ignored: the host device path is empty");
        return None;
    }
    let [source, target, permissions] = split_device(text).unwrap_or_default();
    mapping(cx, item, source.to_owned(), target.to_owned(), permissions.to_owned())
}

fn mapping(
    cx: &mut Context,
    item: &Item<'_>,
    source: String,
    target: String,
    permissions: String,
) -> Option<DeviceMapping> {
    let paths = source.starts_with('/') && target.starts_with('/');
    let known = !permissions.is_empty() && permissions.chars().all(|c| "rwm".contains(c));
    if !paths || !known {
        let message = "expected /dev/host[:/dev/container][:rwm]";
        return cx.reject(&item.location, Reason::Format, message);
    }
    Some(DeviceMapping { source, target, permissions })
}

/// Decodes `gpus`: `all`, or a list of requests whose capability defaults to `gpu`.
fn gpus(cx: &mut Context, item: &Item<'_>) -> Vec<DeviceRequest> {
    if item.is_scalar() {
        let all = DeviceRequest {
            count: Some(-1),
            capabilities: vec!["gpu".to_owned()],
            ..DeviceRequest::default()
        };
        return item.choice(cx, &[("all", ())]).map(|()| all).into_iter().collect();
    }
    let mut requests: Vec<_> = item.list(cx).iter().map(|item| request(cx, item)).collect();
    for request in requests.iter_mut().filter(|request| request.capabilities.is_empty()) {
        request.capabilities.push("gpu".to_owned());
    }
    requests
}

/// Decodes one entry of `gpus` or `deploy.resources.reservations.devices`.
pub(crate) fn request(cx: &mut Context, item: &Item<'_>) -> DeviceRequest {
    let fields = item.map(cx, &REQUEST);
    let device_ids = fields.strings(cx, "device_ids");
    let count = fields.get("count").and_then(|item| count(cx, &item));
    if count.is_some() && !device_ids.is_empty() {
        cx.fail(&item.location, Reason::Conflict, "count and device_ids are mutually exclusive");
    }
    DeviceRequest {
        driver: fields.string_unless_empty(cx, "driver"),
        // Without a count or ids, all devices (-1) are requested.
        count: count.or(device_ids.is_empty().then_some(-1)),
        device_ids,
        capabilities: fields.strings(cx, "capabilities"),
        options: fields.pairs(cx, "options"),
    }
}

fn count(cx: &mut Context, item: &Item<'_>) -> Option<i64> {
    if matches!(item.text(cx)?, "all" | "-1") { Some(-1) } else { item.int(cx, 1..=1024) }
}
