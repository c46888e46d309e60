//! Checks the request for a one-off run. No error repeats a command or a value.

use crate::server::response::invalid_field;
use jaco_endpoints::view::RunRequest;
use jaco_model::spec::RunOptions;
use jaco_model::{ErrorCode, Fault, Millis};

/// The most bytes of arguments and variables, which every node stores while the run lasts.
const OPTIONS_MAX: usize = 256 * 1024;
/// The longest reference that an engine accepts: a name, a tag and a SHA-512 digest.
const REFERENCE_MAX: usize = 520;
const TIMEOUT_SECONDS_MAX: u64 = 365 * 24 * 3_600;

/// Returns the options and the deadline of a valid request.
pub(super) fn parse(wanted: &RunRequest) -> Result<(RunOptions, Option<Millis>), Fault> {
    check_texts(wanted)?;
    let is_reference = |image: &String| {
        (1..=REFERENCE_MAX).contains(&image.len())
            && image.bytes().all(|byte| byte.is_ascii_graphic())
    };
    for (field, is_valid, rule) in [
        ("service", !wanted.service.is_empty(), "must name the service to run"),
        ("image", wanted.image.iter().all(is_reference), "must be a reference such as app:1.2"),
        ("user", wanted.user.iter().all(|user| !user.is_empty()), "must be a name or a number"),
        (
            "working_dir",
            wanted.working_dir.iter().all(|directory| directory.starts_with('/')),
            "must be an absolute path",
        ),
        (
            "environment",
            wanted.environment.keys().all(|name| !name.is_empty() && !name.contains('=')),
            "must have names that are not empty and have no `=`",
        ),
        (
            "timeout_seconds",
            wanted
                .timeout_seconds
                .is_none_or(|seconds| (1..=TIMEOUT_SECONDS_MAX).contains(&seconds)),
            "must be between one second and one year",
        ),
    ] {
        if !is_valid {
            return Err(invalid_field(field, "invalid", format!("{field} {rule}")));
        }
    }
    let options = RunOptions {
        command: Some(wanted.command.clone()).filter(|command| !command.is_empty()),
        entrypoint: wanted.entrypoint.clone(),
        user: wanted.user.clone(),
        working_dir: wanted.working_dir.clone(),
        environment: wanted.environment.clone(),
        tty: wanted.tty,
        attached: wanted.attach,
    };
    Ok((options, wanted.timeout_seconds.map(|seconds| Millis(seconds * 1_000))))
}

/// Rejects what the kernel cannot pass to a process, and what is too large to replicate.
fn check_texts(wanted: &RunRequest) -> Result<(), Fault> {
    let variables = wanted.environment.iter().flat_map(|(name, value)| [name, value]);
    let mut size = 0;
    for (field, texts) in [
        ("command", Vec::from_iter(&wanted.command)),
        ("entrypoint", wanted.entrypoint.iter().flatten().collect()),
        ("user", wanted.user.iter().collect()),
        ("working_dir", wanted.working_dir.iter().collect()),
        ("environment", variables.collect()),
    ] {
        if texts.iter().any(|text| text.contains('\0')) {
            return Err(invalid_field(field, "invalid", format!("{field} must have no NUL byte")));
        }
        size += texts.iter().map(|text| text.len() + 1).sum::<usize>();
    }
    if size <= OPTIONS_MAX {
        return Ok(());
    }
    let message = "the command and the variables of a run are larger than 256 KiB";
    let fault = Fault::new(ErrorCode::LimitExceeded, message).with("limit", OPTIONS_MAX);
    Err(fault.with("size", size).with("hint", "send large input on stdin"))
}

/// Returns the request without what may be secret. Its digest would confirm a guess.
pub(super) fn without_secrets(wanted: &RunRequest) -> RunRequest {
    let mut public = RunRequest { project: None, ..wanted.clone() };
    let arguments = public.command.iter_mut().chain(public.entrypoint.iter_mut().flatten());
    arguments.chain(public.environment.values_mut()).for_each(String::clear);
    public
}
