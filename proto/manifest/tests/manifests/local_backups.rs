//! `backup: false`, which turns off the local backups and changes nothing else.

use crate::support::compile_text;
use jaco_manifest::{ClusterContext, Outcome};
use jaco_model::spec::DeploymentSpec;

/// Compiles `db` and `web`, with this content of `x-jaco` at the top level and in `db`.
fn compile(of_project: &str, of_db: &str) -> Outcome {
    let db = format!("db: {{image: x, volumes: ['data:/data'], x-jaco: {{{of_db}}}}}");
    let compose = format!(
        "name: shop\nservices: {{{db}, web: {{image: y}}}}\nvolumes: {{data: {{}}}}\n\
         x-jaco: {{{of_project}}}"
    );
    compile_text(&compose, ClusterContext::default())
}

fn spec(of_project: &str, of_db: &str) -> DeploymentSpec {
    let Outcome { spec, problems, .. } = compile(of_project, of_db);
    assert_eq!((problems.errors, problems.warnings), (vec![], vec![]));
    spec.unwrap()
}

#[test]
fn it_names_the_service_or_all_and_changes_nothing_else() {
    let mut expected = spec("", "");
    expected.without_local_backup.insert("db".into());
    assert_eq!(spec("", "backup: false"), expected);
    expected.without_local_backup.insert("web".into());
    assert_eq!(spec("backup: false", ""), expected);
}

#[test]
fn the_backups_to_a_target_go_on() {
    assert!(spec("backup: false", "backup: {to: offsite}").services["db"].backup.is_some());

    let Outcome { spec, problems, .. } = compile("backup: {to: offsite}", "backup: false");
    assert_eq!((problems.errors.len(), problems.warnings.len()), (0, 1));
    assert!(spec.unwrap().project_data.unwrap().separate.is_empty());
}

#[test]
fn true_is_refused_because_it_names_no_target() {
    assert_eq!(compile("", "backup: true").problems.errors.len(), 1);
    assert_eq!(compile("backup: true", "").problems.errors.len(), 1);
}
