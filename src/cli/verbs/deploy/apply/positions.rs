//! Places the daemon's errors in the user's files. The daemon has only the merged documents, which
//! it calls `compose.yaml` and `jaco.yaml`.

use crate::Failure;
use crate::project::manifest::Checked;
use jaco_manifest::node::{Node, Position};
use jaco_model::Fault;
use jaco_model::error::FilePosition;

/// Takes the daemon's answer to the documents of `checked`.
pub(crate) fn place_in_files(checked: &Checked, failure: Failure) -> Failure {
    let Failure::Fault(mut body) = failure else { return failure };
    for fault in std::iter::once(&mut body.error).chain(&mut body.errors) {
        if let Some(placed) = place(checked, fault) {
            *fault = placed;
        }
    }
    Failure::Fault(body)
}

fn place(checked: &Checked, fault: &Fault) -> Option<Fault> {
    let Checked { loaded, documents, .. } = checked;
    let FilePosition { file: document, line, column } = fault.position()?;
    let (text, written) = match document {
        "compose.yaml" => (&documents.compose, &loaded.compose),
        "jaco.yaml" => (&documents.jaco, loaded.overlay.as_ref()?),
        _ => return None,
    };
    let sent = jaco_manifest::parse_document(text, document).ok()?;
    let found = find(&sent, written, Position { line, column, ..sent.at });
    // A value that the loader has added is on no line.
    let at = found.filter(|at| at.line > 0).unwrap_or(written.at);
    let file = loaded.problems.file(at.file);
    fault.moved_to(FilePosition { file, line: at.line, column: at.column })
}

/// Returns the position in `written` of the innermost key or value that `sent` has at `wanted`.
fn find(sent: &Node, written: &Node, wanted: Position) -> Option<Position> {
    for entry in sent.entries() {
        let Some(original) = written.entry(&entry.key) else { continue };
        if entry.key_at == wanted {
            return Some(original.key_at);
        }
        if let Some(found) = find(&entry.value, &original.value, wanted) {
            return Some(found);
        }
    }
    for (item, original) in sent.items().iter().zip(written.items()) {
        if let Some(found) = find(item, original, wanted) {
            return Some(found);
        }
    }
    if sent.at == wanted { Some(written.at) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::project::input_flags::InputFlags;
    use crate::project::manifest::{Rules, check};
    use jaco_manifest::{Problem, Reason};

    #[test]
    fn an_error_of_the_daemon_gets_the_file_and_line_that_the_user_wrote() {
        let project = tempfile::tempdir().unwrap();
        let compose = "# The shop.\n\n\nname: shop\nservices:\n  web: {image: a}\n";
        std::fs::write(project.path().join("docker-compose.yml"), compose).unwrap();
        let path = Some(project.path().display().to_string());
        let checked =
            check(&InputFlags { path, ..InputFlags::default() }, &Rules::default()).unwrap();
        let sent = jaco_manifest::parse_document(&checked.documents.compose, "").unwrap();
        let image = sent.get("services").unwrap().get("web").unwrap().get("image").unwrap();
        let fault = Problem::invalid(image.at, "", Reason::Type, "bad").fault("compose.yaml");

        let placed = place(&checked, &fault).unwrap();
        assert!(placed.message.ends_with("docker-compose.yml:6:16: bad"), "{placed:?}");
        assert_eq!(placed.detail("line"), Some("6"));
    }
}
