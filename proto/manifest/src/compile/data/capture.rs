//! Decodes `capture` and `max_pause`, which say how a point of a data group is made.

use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item, Location, Spanned};
use crate::compile::decode::schema::{Schema, closed, honoured};
use jaco_model::Millis;
use jaco_model::spec::Capture;
use std::ops::RangeInclusive;

const TAR: Schema = closed(&[honoured("into"), honoured("tar")]);
const PAUSES: RangeInclusive<Millis> = Millis(1)..=Millis::secs(86_400);

/// The two keys from one source. `None` means not set.
#[derive(Clone, Debug, Default)]
pub(crate) struct CaptureKeys {
    method: Option<Spanned<Method>>,
    max_pause: Option<Spanned<Millis>>,
}

#[derive(Clone, Debug)]
enum Method {
    Pause,
    Stop,
    Live,
    Postgres,
    Tar(Tar),
}

/// The map form of `capture`.
#[derive(Clone, Debug)]
pub(crate) struct Tar {
    pub(crate) command: Spanned<Vec<String>>,
    pub(crate) into: Spanned<String>,
}

impl CaptureKeys {
    /// Fills each unset field from `lower`.
    pub(crate) fn or(self, lower: CaptureKeys) -> CaptureKeys {
        CaptureKeys {
            method: self.method.or(lower.method),
            max_pause: self.max_pause.or(lower.max_pause),
        }
    }

    /// Returns the place of `capture`, or else that of `max_pause`.
    pub(crate) fn location(&self) -> Option<&Location> {
        let method = self.method.as_ref().map(|method| &method.location);
        method.or(self.max_pause.as_ref().map(|limit| &limit.location))
    }

    /// Returns the place of a `capture` that a project's group cannot have.
    pub(crate) fn unfit_for_project(&self) -> Option<&Location> {
        let method = self.method.as_ref()?;
        if matches!(method.value, Method::Pause | Method::Postgres) {
            None
        } else {
            Some(&method.location)
        }
    }

    pub(crate) fn tar(&self) -> Option<&Tar> {
        let Method::Tar(tar) = &self.method.as_ref()?.value else { return None };
        Some(tar)
    }

    /// Combines the merged keys. Returns `None` if neither is set.
    pub(crate) fn resolve(&self, cx: &mut Context) -> Option<Capture> {
        self.location()?;
        let limit = |default| self.max_pause.as_ref().map_or(default, |limit| limit.value);
        let capture = match self.method.as_ref().map(|method| &method.value) {
            None | Some(Method::Pause) => Capture::Pause { max_pause: limit(Capture::MAX_PAUSE) },
            Some(Method::Stop) => Capture::Stop { max_pause: limit(Capture::MAX_STOP) },
            Some(Method::Live) => Capture::Live,
            Some(Method::Postgres) => Capture::Postgres,
            Some(Method::Tar(Tar { command, into })) => {
                Capture::Tar { command: command.value.clone(), into: into.value.clone() }
            }
        };
        if let (Capture::Live | Capture::Postgres | Capture::Tar { .. }, Some(limit)) =
            (&capture, &self.max_pause)
        {
            let method = capture.as_str();
            let message = format!("capture by {method} pauses nothing; remove max_pause");
            cx.fail(&limit.location, Reason::Conflict, message);
        }
        Some(capture)
    }
}

pub(crate) fn decode(cx: &mut Context, service: &Fields<'_>) -> CaptureKeys {
    let capture = service.get("capture");
    let limit = service.get("max_pause");
    CaptureKeys {
        method: capture.and_then(|capture| Some(capture.spanned(method(cx, &capture)?))),
        max_pause: limit.and_then(|limit| Some(limit.spanned(limit.duration_in(cx, PAUSES)?))),
    }
}

fn method(cx: &mut Context, item: &Item<'_>) -> Option<Method> {
    if item.is_map() {
        return tar(cx, item).map(Method::Tar);
    }
    match item.text(cx)? {
        "pause" => Some(Method::Pause),
        "stop" => Some(Method::Stop),
        "live" => Some(Method::Live),
        "postgres" => Some(Method::Postgres),
        "tar" => {
            let message = "tar needs a command and a mount: {tar: [COMMAND, …], into: PATH}";
            cx.reject(&item.location, Reason::Required, message)
        }
        word => {
            cx.unknown_value(
                &item.location,
                word,
                &["pause", "stop", "live", "postgres", "{tar, into}"],
            );
            None
        }
    }
}

fn tar(cx: &mut Context, item: &Item<'_>) -> Option<Tar> {
    let fields = item.map(cx, &TAR);
    let command = fields.require(cx, "tar").and_then(|command| command.non_empty_command(cx));
    let into = fields.require(cx, "into")?;
    // The targets of mounts have no slash at their end either.
    let into = into.spanned(into.non_blank(cx)?.trim_end_matches('/').to_owned());
    Some(Tar { command: command?, into })
}
