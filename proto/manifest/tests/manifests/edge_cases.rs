//! Unusual values and files that must be neither dropped silently nor rejected needlessly.

use crate::support::{PROJECT, compile_loaded, load_project};
use jaco_manifest::MemFiles;
use jaco_model::ErrorCode;
use jaco_model::spec::ServiceSpec;

/// Returns a project whose only service has `fields`, with further files.
fn project(fields: &str, others: &[(&str, &str)]) -> MemFiles {
    let mut files = MemFiles::default();
    let compose = format!("services: {{web: {{image: nginx, {fields}}}}}");
    files.add(format!("{PROJECT}/compose.yaml"), compose);
    for (name, text) in others {
        files.add(format!("{PROJECT}/{name}"), *text);
    }
    files
}

fn service(fields: &str) -> ServiceSpec {
    let files = project(fields, &[]);
    let outcome = compile_loaded(&load_project(&files).unwrap(), &files);
    outcome.spec.unwrap().services.pop_first().unwrap().1
}

#[test]
fn extending_a_file_without_services_is_an_error() {
    for base in ["services: {}", "app: {image: nginx}"] {
        let files = project("extends: {file: base.yaml, service: app}", &[("base.yaml", base)]);
        assert_eq!(load_project(&files).unwrap_err().errors[0].code, ErrorCode::UnknownService);
    }
}

#[test]
fn a_single_profile_needs_no_list() {
    let compose = "x-jaco: {profiles: debug}\nservices: {web: {image: nginx, profiles: [debug]}}";
    for file in [("jaco.yaml", "deployment: app\nprofiles: debug"), ("compose.yaml", compose)] {
        let loaded = load_project(&project("profiles: [debug]", &[file])).unwrap();
        assert!(loaded.disabled_services.is_empty());
    }
}

#[test]
fn cpu_times_keep_their_microseconds() {
    let resources = service("cpu_rt_runtime: 400us, cpu_rt_period: 1.4ms").container.resources;
    assert_eq!((resources.cpu_rt_runtime, resources.cpu_rt_period), (Some(400), Some(1_400)));
}

#[test]
fn an_empty_mac_address_allows_several_replicas() {
    assert_eq!(service("mac_address: '', deploy: {replicas: 2}").container.mac_address, None);
}
