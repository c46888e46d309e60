//! Names the service and the file that keep a standby old, with the remedy.

use jaco_model::entity::GroupKey;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::BusyFile;
use std::path::Path;

/// `standby.exclude` is never advised, because a busy file is often the journal of a database.
const SEPARATE: &str = "`x-jaco: {data: separate}` takes that service out of the project's standby";

/// `subpath` is the directory of the part that its service mounts.
pub(super) fn by_file(group: &GroupKey, file: &BusyFile, subpath: &Path) -> String {
    let BusyFile { part, path } = file;
    let service = &part.service;
    // The service chooses the name, which may have control characters.
    let cause = match Path::new(path).strip_prefix(subpath) {
        Ok(inner) => {
            format!("{:?} of {service} keeps changing", Path::new(&part.target).join(inner))
        }
        Err(_) => format!("{path:?} in a volume of {service} keeps changing"),
    };
    if group.is_project() { format!("{cause}; {SEPARATE}") } else { cause }
}

/// Returns the remedy for a fault that names the service whose data is beyond a limit.
pub(super) fn by_limit(group: &GroupKey, fault: &Fault) -> Option<String> {
    let is_limit = group.is_project() && fault.code == ErrorCode::LimitExceeded;
    is_limit.then(|| SEPARATE.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::group;
    use jaco_model::entity::{Part, PartKind};

    #[test]
    fn a_file_has_its_path_in_the_container_and_only_a_project_gets_advice() {
        let kind = PartKind::Volume("data".to_owned());
        let part = Part { kind, service: "web".into(), target: "/srv".to_owned(), replica: 0 };
        let file = BusyFile { part, path: "site/a\n.log".to_owned() };
        let cause = r#""/srv/a\n.log" of web keeps changing"#;
        assert_eq!(by_file(&group("web"), &file, Path::new("site")), cause);
        let project = GroupKey::of_project("shop".into());
        assert_eq!(by_file(&project, &file, Path::new("site")), format!("{cause}; {SEPARATE}"));
        assert!(by_file(&project, &file, Path::new("other")).starts_with("\"site/a"));
    }
}
