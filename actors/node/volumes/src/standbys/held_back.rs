//! Names the service and the file that keep a standby old, with the remedy.

use jaco_model::entity::GroupKey;
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;
use jaco_wire::agent::BusyFile;
use std::path::Path;

/// `standby.exclude` is never advised, because a busy file is often the journal of a database.
const SEPARATE: &str = "`x-jaco: {data: separate}` takes that service out of the project's standby";

/// `subpath` is the directory of the part that its service mounts. Only a group that
/// `is_divisible` has other data, whose standby the remedy would help.
pub(super) fn by_file(file: &BusyFile, subpath: &Path, is_divisible: bool) -> String {
    let BusyFile { part, path } = file;
    let service = &part.service;
    // The service chooses the name, which may have control characters.
    let cause = match Path::new(path).strip_prefix(subpath) {
        Ok(inner) => {
            format!("{:?} of {service} keeps changing", Path::new(&part.target).join(inner))
        }
        Err(_) => format!("{path:?} in a volume of {service} keeps changing"),
    };
    if is_divisible { format!("{cause}; {SEPARATE}") } else { cause }
}

/// Returns the remedy for a fault that names the service whose data is beyond a limit.
pub(super) fn by_limit(state: &State, key: &GroupKey, fault: &Fault) -> Option<String> {
    if fault.code != ErrorCode::LimitExceeded {
        return None;
    }
    state.is_divisible(&state.group(key)?).then(|| SEPARATE.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::entity::{Part, PartKind};

    #[test]
    fn a_file_has_its_path_in_the_container_and_only_a_divisible_group_gets_advice() {
        let kind = PartKind::Volume("data".to_owned());
        let part = Part { kind, service: "web".into(), target: "/srv".to_owned(), replica: 0 };
        let file = BusyFile { part, path: "site/a\n.log".to_owned() };
        let cause = r#""/srv/a\n.log" of web keeps changing"#;
        assert_eq!(by_file(&file, Path::new("site"), false), cause);
        assert_eq!(by_file(&file, Path::new("site"), true), format!("{cause}; {SEPARATE}"));
        assert!(by_file(&file, Path::new("other"), true).starts_with("\"site/a"));
    }
}
