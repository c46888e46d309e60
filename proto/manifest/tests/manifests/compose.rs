//! Projects of `testdata/compose` mean the same before and after `docker compose config` has resolved them.

use crate::support::{Case, PROJECT, compile_loaded, describe};
use jaco_lab::Program;
use jaco_manifest::{LoadOptions, MemFiles, load};
use std::fs;
use std::path::Path;

/// The caller's environment.
const SHELL: [(&str, &str); 2] = [("FROM_SHELL", "shell"), ("BOTH", "shell")];

#[test]
fn projects_resolve_as_with_docker_compose() {
    let cases = Case::all("compose");
    assert!(!cases.is_empty());
    let mut differences = Vec::new();
    for case in &cases {
        let names = case.documents.iter().map(|(name, _)| name.as_str());
        let merged: Vec<&str> = names.filter(|name| name.starts_with("compose")).collect();
        let mut resolved = MemFiles::default();
        resolved.add_directory(PROJECT);
        resolved.add(Path::new(PROJECT).join("compose.yaml"), &*compose_config(case, &merged));
        let (ours, theirs) =
            (services(&case.files(), &merged, &[]), services(&resolved, &[], &["*"]));
        let lines = ours.lines().zip(theirs.lines()).filter(|(ours, theirs)| ours != theirs);
        differences.extend(
            lines.take(5).map(|(ours, theirs)| format!("{}: {ours}, not {theirs}", case.name())),
        );
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

fn compose_config(case: &Case, merged: &[&str]) -> Vec<u8> {
    let root = tempfile::tempdir().unwrap();
    let project = root.path().join("app");
    for (name, text) in &case.documents {
        let path = project.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let mut command = Program::compose().unwrap().command();
    command.current_dir(project).env_clear().envs(SHELL);
    let output =
        command.args(merged.iter().flat_map(|name| ["-f", name])).arg("config").output().unwrap();
    assert!(
        output.status.success(),
        "{}: {}",
        case.name(),
        String::from_utf8_lossy(&output.stderr)
    );
    output.stdout
}

/// The compiled services as lines of JSON.
fn services(files: &MemFiles, merged: &[&str], profiles: &[&str]) -> String {
    let options = LoadOptions {
        path: PROJECT.into(),
        current_dir: PROJECT.into(),
        compose: merged.iter().map(Into::into).collect(),
        profiles: profiles.iter().map(ToString::to_string).collect(),
        process_env: SHELL.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
        ..LoadOptions::default()
    };
    let loaded =
        load(&options, files).unwrap_or_else(|problems| panic!("{}", describe(&problems, &[])));
    let outcome = compile_loaded(&loaded, files);
    let spec = outcome.spec.unwrap_or_else(|| panic!("{}", describe(&outcome.problems, &[])));
    serde_json::to_string_pretty(&spec.services).unwrap()
}
