//! Loads projects from a commit that has a file with a marker beside it.

use super::*;
use crate::project::manifest::{Checked, Rules, check};
use jaco_model::{ErrorCode, Fault};
use std::fs;
use std::os::unix::fs::symlink;

const MARKER: &str = "marker-of-the-host";

/// Loads the project `shop`, whose one service and top level have these further keys.
fn load(service: &str, top: &str) -> Result<Checked, Vec<Fault>> {
    let host = tempfile::tempdir().unwrap();
    let host = host.path().canonicalize().unwrap();
    let root = host.join("repository");
    let project = root.join("shop");
    let compose = format!("services:\n  web: {{image: acme/web, {service}}}\n{top}");
    fs::create_dir_all(project.join("site/theme")).unwrap();
    for (path, text) in [
        ("compose.yaml", compose.replace("HOST", host.to_str().unwrap())),
        ("../../marker", format!("A={MARKER}\n")),
        ("../shared.env", "A=shared\n".to_owned()),
        ("dollar.env", "A=pass$word\n".to_owned()),
        ("large.bin", "a pointer".to_owned()),
    ] {
        fs::write(project.join(path), text).unwrap();
    }
    for (link, target) in [
        ("absolute", host.join("marker")),
        ("relative", "../../marker".into()),
        ("dangling", "../../absent".into()),
        ("top", "..".into()),
        ("circle", "circle".into()),
        ("alias", "large.bin".into()),
    ] {
        symlink(target, project.join(link)).unwrap();
    }
    let commit = Commit {
        id: "c0ffee".to_owned(),
        root,
        submodules: vec!["shop/site/theme".into()],
        lfs_files: vec!["shop/large.bin".into()],
    };
    let project = FollowProject { path: "shop".to_owned(), ..FollowProject::default() };
    let env = [("GIVEN".to_owned(), SecretText::new("given"))].into();
    let flags = commit.into_flags(Some("shop"), &project, &FollowValues { env, age_key: None });
    let checked = check(&flags, &Rules::default()).map_err(|problems| problems.faults())?;
    assert_eq!(checked.outcome.problems.faults(), []);
    Ok(checked)
}

fn assert_refused(service: &str, top: &str, code: ErrorCode, words: &str) {
    let Err(faults) = load(service, top) else { panic!("accepted: {service} {top}") };
    let is_expected = faults[0].code == code && faults[0].message.contains(words);
    assert!(is_expected && !format!("{faults:?}").contains(MARKER), "{service} {top}: {faults:?}");
}

/// Checks each way in which a project can name a file.
fn assert_unreadable(path: &str, code: ErrorCode, words: &str) {
    let route = "x-jaco: {routes: [{domain: a.example.com, port: 80, basic_auth: {secret: a}}]}";
    for (service, top) in [
        ("env_file: FILE", ""),
        ("label_file: FILE", ""),
        ("security_opt: ['seccomp=FILE']", ""),
        ("extends: {file: FILE, service: a}", ""),
        ("", "include: [FILE]"),
        ("", "x-jaco: {environment: FILE}"),
        ("secrets: [a]", "secrets: {a: {file: FILE}}"),
        ("configs: [a]", "configs: {a: {file: FILE}}"),
        (route, "secrets: {a: {file: FILE}}"),
    ] {
        assert_refused(&service.replace("FILE", path), &top.replace("FILE", path), code, words);
    }
    // An absolute mount is a path of the nodes, which the follow's rights decide on.
    if path.starts_with('.') {
        assert_refused(&format!("volumes: ['{path}:/a:ro']"), "", code, words);
    }
}

#[test]
fn no_path_or_link_leads_out_of_the_repository() {
    let code = ErrorCode::ValidationFailed;
    let words = "leads out of the repository";
    for path in ["HOST/marker", "../../marker", "./absolute", "./relative", "./dangling"] {
        assert_unreadable(path, code, words);
    }
    assert_unreadable("./circle", code, "too many symbolic links");
    assert_refused("secrets: [a]", "secrets: {a: {file: top/../marker}}", code, words);
    assert_refused("volumes: ['${PWD}/relative:/a:ro']", "", code, words);
    assert_refused("volumes: ['../..:/a']", "", code, words);
    assert_refused("env_file: [{path: dangling, required: false}]", "", code, words);
}

#[test]
fn paths_and_links_inside_the_repository_are_read() {
    for path in ["../shared.env", "top/shared.env", "'${PWD}/top/shop/top/shared.env'"] {
        let checked = load(&format!("env_file: {path}"), "").unwrap();
        assert!(checked.documents.compose.contains("shared"), "{path}");
    }
}

#[test]
fn a_path_that_is_not_read_may_be_outside() {
    let of_the_nodes = load("volumes: ['HOST/marker:/a:ro']", "").unwrap();
    assert!(of_the_nodes.outcome.uploads.is_empty());
    load("volumes: ['../../data:/data']", "secrets: {unused: {file: HOST/marker}}").unwrap();
}

#[test]
fn submodules_and_lfs_files_are_refused_only_where_they_are_used() {
    let code = ErrorCode::Unsupported;
    assert_unreadable("./site/theme/a", code, "shop/site/theme is a submodule");
    assert_unreadable("./alias", code, "shop/large.bin is in Git LFS");
    assert_refused("volumes: ['./site:/a:ro']", "", code, "is a submodule");
    load("volumes: ['./site:/a:ro']", "x-jaco: {exclude: site/theme}").unwrap();
}

#[test]
fn the_variables_are_those_of_the_follow_and_must_be_set() {
    let service = "command: '${JACO_COMMIT} ${GIVEN} ${PATH:-none} ${PWD}.'";
    for top in ["", "x-jaco: {environment: ../shared.env}"] {
        let compose = load(service, top).unwrap().documents.compose;
        assert!(compose.contains("c0ffee given none /") && compose.contains("/shop."), "{compose}");
    }
    let code = ErrorCode::InterpolationFailed;
    assert_refused("command: '${PATH}'", "", code, "variable PATH is not set");
    assert_refused("env_file: dollar.env", "", code, "single quotes keep");
    let secrets = "secrets: {a: {environment: PATH}}";
    assert_refused("secrets: [a]", secrets, ErrorCode::ValidationFailed, "PATH is not set");
}

#[test]
fn a_build_needs_an_image_that_can_be_pulled() {
    load("build: .", "").unwrap();
    for keys in ["", "image: app", "image: acme/app, pull_policy: build"] {
        let second_service = format!("  app: {{build: ., {keys}}}");
        assert_refused("", &second_service, ErrorCode::Unsupported, "builds nothing");
    }
}
