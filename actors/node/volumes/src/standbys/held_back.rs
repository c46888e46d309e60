//! Names the reason why a standby is old, with a remedy that leaves the data protected.

use jaco_model::entity::GroupKey;
use jaco_model::spec::{Capture, StandbySpec};
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_state::State;
use jaco_volumes_core::{Brake, Spacing};
use jaco_wire::agent::BusyFile;
use std::path::Path;
use std::time::Duration;

/// `subpath` is the directory of the part that its service mounts.
pub(super) fn by_file(file: &BusyFile, subpath: &Path) -> String {
    let BusyFile { part, path } = file;
    let service = &part.service;
    let shown = match Path::new(path).strip_prefix(subpath) {
        Ok(inner) => Path::new(&part.target).join(inner),
        Err(_) => path.into(),
    };
    // The name may have control characters, and another service that shares the volume may write it.
    format!("{shown:?} in a volume of {service} keeps changing")
}

/// `busy_file` is a result of [`by_file`]. Excluding that file is never advised, because it is often the
/// journal of a database.
pub(super) fn by_brake(brake: &Brake, capture: &Capture, busy_file: Option<String>) -> String {
    let noun = match capture {
        Capture::Pause { .. } | Capture::Postgres => "pause",
        Capture::Stop { .. } => "stop",
        Capture::Live | Capture::Tar { .. } => "copy",
    };
    let reason = match brake {
        Brake::Healthcheck(check) => check.reason_to_wait(),
        Brake::Backup => "the next stop waits for a backup".to_owned(),
        Brake::Captures { every, spacing, preparation } => {
            by_captures(noun, *every, *spacing, *preparation)
        }
        // The delay follows from the time that scans take. On a saturated node that is long even for a
        // few files, because an agent yields to the services.
        Brake::Scans(delay) => format!(
            "scans of its files are so slow that they run only every {}; put caches with many \
             files into `standby.exclude`, or lower the load on the service's node",
            whole_seconds(*delay)
        ),
    };
    match busy_file {
        Some(file) => format!("{file}, and {reason}"),
        None => reason,
    }
}

fn by_captures(noun: &str, every: Duration, spacing: Spacing, preparation: Duration) -> String {
    let period = whole_seconds(Millis::from(every + preparation));
    let interval = format!("it gets one {noun} about every {period}");
    let cause = match spacing {
        Spacing::Given => format!(
            ", because `standby.every` is {} and finding the changes takes {}",
            Millis::from(every),
            whole_seconds(preparation.into())
        ),
        Spacing::Least => String::new(),
        Spacing::LongCapture(length) => format!(", because one takes {}", Millis::from(length)),
        Spacing::LongPreparation => {
            format!(", because finding the changes takes {}", whole_seconds(preparation.into()))
        }
        Spacing::WastedCapture => ", because the last one has not reached the standby".to_owned(),
    };
    if every <= StandbySpec::MIN_EVERY.std() {
        return format!("{interval}{cause}");
    }
    format!("{interval}{cause}; a shorter `standby.every` keeps the standby younger")
}

fn whole_seconds(time: Millis) -> Millis {
    Millis::secs(time.0.div_ceil(1000))
}

/// Returns the remedy for a fault that names the service whose data is beyond a limit. Only a group that
/// has other data has one.
pub(super) fn by_limit(state: &State, key: &GroupKey, fault: &Fault) -> Option<String> {
    if fault.code != ErrorCode::LimitExceeded {
        return None;
    }
    let remedy = "`x-jaco: {data: separate}` takes that service out of the project's standby";
    state.is_divisible(&state.group(key)?).then(|| remedy.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::entity::{Part, PartKind};

    const PAUSE: Capture = Capture::Pause { max_pause: Capture::MAX_PAUSE };

    #[test]
    fn a_file_has_its_path_in_the_container() {
        let kind = PartKind::Volume("data".to_owned());
        let part = Part { kind, service: "web".into(), target: "/srv".to_owned(), replica: 0 };
        let file = BusyFile { part, path: "site/a\n.log".to_owned() };
        assert_eq!(
            by_file(&file, Path::new("site")),
            r#""/srv/a\n.log" in a volume of web keeps changing"#
        );
        assert!(by_file(&file, Path::new("other")).starts_with("\"site/a"));
    }

    #[test]
    fn slow_scans_are_not_blamed_on_the_files_alone() {
        assert_eq!(
            by_brake(&Brake::Scans(Millis(51_200)), &PAUSE, None),
            "scans of its files are so slow that they run only every 52s; put caches with many files \
             into `standby.exclude`, or lower the load on the service's node"
        );
    }

    #[test]
    fn only_an_interval_that_can_be_shorter_gets_advice() {
        let shown = |millis, spacing| {
            let every = Duration::from_millis(millis);
            let brake = Brake::Captures { every, spacing, preparation: Duration::from_secs(2) };
            by_brake(&brake, &PAUSE, Some("x keeps changing".to_owned()))
        };
        assert_eq!(
            shown(10_000, Spacing::Least),
            "x keeps changing, and it gets one pause about every 12s"
        );
        assert_eq!(
            shown(26_460, Spacing::LongCapture(Duration::from_millis(882))),
            "x keeps changing, and it gets one pause about every 29s, because one takes 882ms; a shorter \
             `standby.every` keeps the standby younger"
        );
    }
}
