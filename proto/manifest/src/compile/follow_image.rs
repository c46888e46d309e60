//! Decodes `follow_image`, resolves its defaults, and checks that the image has a tag to follow.
//!
//! An image that was built or pushed apart from the files is refused once it is pinned.

use super::data::backup::nightly;
use super::decode::context::{Context, Fields, Item, Location, Spanned};
use super::decode::schema::{Schema, closed, honoured};
use super::deploy::service::Draft;
use super::deploy::service_index::Services;
use super::jobs::schedule::{self, UTC};
use crate::Reason;
use jaco_model::image::{canonical_reference, familiar};
use jaco_model::spec::{DeploymentSpec, FollowImage, PullPolicy, ServiceSpec};
use jaco_model::timetable::Timetable;

const FOLLOW_IMAGE: Schema = Schema {
    synonyms: &[
        ("cron", "schedule"),
        ("every", "schedule"),
        ("interval", "schedule"),
        ("monitor_only", "notify"),
        ("schedule_timezone", "timezone"),
    ],
    ..closed(&[honoured("notify"), honoured("schedule"), honoured("timezone")])
};

/// The short forms, each with its value of `notify` if it follows the image.
const WORDS: [(&str, Option<bool>); 3] =
    [("true", Some(false)), ("notify", Some(true)), ("false", None)];

/// The content of `follow_image`. `None` means not set.
#[derive(Clone, Debug, Default)]
pub(crate) struct Keys {
    schedule: Option<String>,
    timezone: Option<String>,
    notify: bool,
}

/// Decodes a short form or the map. The inner value is `None` for `false`.
pub(crate) fn decode(cx: &mut Context, service: &Fields<'_>) -> Option<Spanned<Option<Keys>>> {
    let item = service.get("follow_image")?;
    if item.is_map() {
        return Some(item.spanned(Some(long_form(cx, &item))));
    }
    let notify = item.choice(cx, &WORDS)?;
    Some(item.spanned(notify.map(|notify| Keys { notify, ..Keys::default() })))
}

fn long_form(cx: &mut Context, item: &Item<'_>) -> Keys {
    let fields = item.map(cx, &FOLLOW_IMAGE);
    Keys {
        schedule: fields.get("schedule").map(|times| schedule::expression(cx, &times)),
        timezone: fields
            .get("timezone")
            .and_then(|zone| Some(schedule::timezone(cx, &zone)?.value)),
        notify: fields.boolean(cx, "notify").unwrap_or(false),
    }
}

/// The default time depends only on the reference, so that all its users share one look-up.
pub(crate) fn resolve(draft: &Draft) -> Option<FollowImage> {
    let keys = draft.options.follow_image.as_ref()?.value.as_ref()?;
    let reference = canonical_reference(&draft.container.image);
    let schedule = keys.schedule.clone().unwrap_or_else(|| nightly(&reference));
    let (prefix, _) = Timetable::split_zone(&schedule);
    let timezone = prefix.or(keys.timezone.as_deref()).unwrap_or(UTC).to_owned();
    Some(FollowImage { schedule, timezone, notify: keys.notify })
}

/// Checks each followed reference against all services that have it.
pub(crate) fn check(cx: &mut Context, spec: &DeploymentSpec, services: &Services<'_>) {
    for (reference, setting) in spec.followed_images() {
        let users = spec.services_with_image(&reference);
        let drafts = Vec::from_iter(users.iter().filter_map(|user| services.enabled(&user.name)));
        let mut with_key =
            drafts.iter().filter_map(|draft| Some((*draft, draft.options.follow_image.as_ref()?)));
        let Some((first, key)) = with_key.next() else { continue };
        for (other, other_key) in with_key {
            check_same_setting(cx, first, other, &other_key.location);
        }
        if let Some(message) = drafts.iter().copied().find_map(reason_without_tag) {
            cx.fail(&key.location, Reason::Conflict, message);
        } else if !setting.notify && reference.ends_with(":latest") {
            warn_of_data(cx, &reference, &users, &key.location);
        }
    }
}

fn check_same_setting(cx: &mut Context, first: &Draft, other: &Draft, location: &Location) {
    if resolve(first) != resolve(other) {
        let message = format!(
            "{} has the same image as {}, and both are updated together; set follow_image on only \
             one of them, or give them different tags",
            other.name, first.name
        );
        cx.fail(location, Reason::Conflict, message);
    }
}

/// Says why no registry has a tag that decides the image of a service.
fn reason_without_tag(draft: &Draft) -> Option<String> {
    let image = &draft.container.image;
    let (reason, removed) = if draft.build.is_some() {
        ("is built from the project", "build")
    } else if image.contains('@') || image.starts_with("sha256:") {
        ("has a digest, which never changes", "the digest")
    } else if draft.container.pull_policy == PullPolicy::Never {
        ("is never pulled", "pull_policy: never")
    } else {
        return None;
    };
    Some(format!(
        "only a tag in a registry can be followed, but the image of {} {reason}; remove \
         follow_image or {removed}",
        draft.name
    ))
}

fn warn_of_data(cx: &mut Context, reference: &str, users: &[&ServiceSpec], location: &Location) {
    let Some(writer) = users.iter().find(|user| user.writes_data()) else { return };
    let message = format!(
        "{} will move to the next major version, which may not read the data of {} or may convert \
         it for good; follow the tag of one version, or set follow_image: notify",
        familiar(reference),
        writer.name
    );
    cx.warn(location, message);
}
