//! Tests of Swarm's templates, from the manifest to the paths that a node mounts.

use crate::support::{compile_text, on_first, two_nodes};
use jaco_manifest::{ClusterContext, Outcome};
use jaco_model::entity::Slot;
use jaco_model::template::Task;

fn compile(service: &str, volume: &str, cluster: ClusterContext<'_>) -> Outcome {
    let compose = format!(
        "name: shop\nservices:\n  db:\n    image: x\n    deploy: {{labels: {{a.b: blue}}}}\n    \
         {service}\nvolumes:\n  v: {{{volume}}}\n"
    );
    compile_text(&compose, cluster)
}

/// The texts that the second replica gets on node `a`.
fn expanded(service: &str, volume: &str) -> String {
    let nodes = two_nodes();
    let outcome = compile(service, volume, on_first(&nodes));
    let Some(spec) = outcome.spec else { return format!("{:?}", outcome.problems.errors) };
    let (service, slot) = (spec.services.values().next().expect("a service"), &Slot::Index(1));
    let task =
        Task { deployment: &spec.name, service, slot, node: Some(&nodes[0]), instance: None };
    let mut container = task.with_mounts().into_owned();
    let paths = container.mounts.iter_mut().flat_map(|mount| mount.paths_mut());
    let mut texts: Vec<String> = paths.map(|path| path.clone()).collect();
    texts.extend(container.files.iter().map(|file| file.target.clone()));
    texts.extend(
        container.hostname.iter().chain(container.environment.values()).map(|text| task.text(text)),
    );
    for volume in service.mounted_volumes().map(|key| task.volume(&spec.volumes[key])) {
        texts.push(volume.name_for(slot));
        texts.extend(volume.driver_opts.values().chain(volume.labels.values()).cloned());
    }
    texts.join(" ")
}

#[test]
fn templates_are_expanded_wherever_swarm_expands_them() {
    let stack = r#"'{{index .Service.Labels "com.docker.stack.namespace"}}-{{ .Task.Slot }}'"#;
    let options = format!(
        "name: {stack}, driver_opts: {{type: nfs, device: ':/{{{{.Task.Slot}}}}'}}, \
         labels: {{l: '{{{{.Service.Name}}}}'}}"
    );
    for (service, volume, expected) in [
        ("volumes: ['/srv/{{.Task.Slot}}:/d/{{ .Node.Hostname }}']", "", "/srv/2 /d/a"),
        (r#"volumes: ['/srv/{{index .Service.Labels "a.b"}}:/d']"#, "", "/srv/blue /d"),
        (
            "volumes: ['./{{.Service.Name}}/{{- .Task.Slot}}:/d:ro']",
            "",
            "/project/app/shop_db/2 /d",
        ),
        ("volumes: ['./users.txt:/{{.Task.Slot}}']", "", "/2"),
        ("volumes: ['v:/d']", &options, "/d shop-2 :/2 nfs shop_db"),
        (
            "volumes: [{type: volume, source: v, target: /d, volume: {labels: {l: '{{.Task.Slot}}'}}}]",
            "",
            "/d jaco_shop_v 2",
        ),
        ("hostname: 'db- {{- .Task.Slot}}'", "", "db-2"),
        (
            r#"environment: {A: '{{index .Service.Labels "a.b"}}', B: '{{.Name}}'}"#,
            "",
            "blue {{.Name}}",
        ),
    ] {
        assert_eq!(expanded(service, volume), expected);
    }
}

#[test]
fn other_templates_are_rejected_with_their_line() {
    let nodes = two_nodes();
    for (service, volume, line, expected) in [
        ("volumes: ['/srv/{{.Task.Slut}}:/d']", "", 6, "unknown value"),
        (r#"volumes: ['/srv/d:/{{printf "%02s" .Task.Slot}}']"#, "", 6, "not supported"),
        ("volumes: ['/srv/{{.Service.Labels.none}}:/d']", "", 6, "no label none"),
        (r#"environment: {A: '{{if eq .Task.Slot "1"}}a{{end}}'}"#, "", 6, "the template in A"),
        ("hostname: '{{.Task.Slot | print}}'", "", 6, "not supported"),
        ("volumes: ['v:/d']", "labels: {l: '{{.Nope}}'}", 8, "unknown value"),
        ("volumes: ['v:/d']", "driver_opts: {device: ':/{{.Task.Slot}}'}", 8, "name needs"),
        ("volumes: ['v:/d']", "name: '{{.Task.ID}}'", 8, "must be stable"),
    ] {
        let problems = compile(service, volume, on_first(&nodes)).problems;
        let error = &problems.errors[0];
        assert!(error.message.contains(expected) && error.at.line == line, "{service}: {error:?}");
    }
}

#[test]
fn a_deployed_literal_path_stays_until_a_rebind() {
    let (nodes, service) = (two_nodes(), "volumes: ['/srv/{{.Task.Slot}}:/d']");
    let new = compile(service, "", on_first(&nodes)).spec.unwrap();
    let mut old = new.clone();
    old.services.values_mut().for_each(|service| service.container.expands_mounts = false);
    let outcome = compile(service, "", ClusterContext { current: Some(&old), ..on_first(&nodes) });
    assert!(outcome.problems.warnings[0].message.contains("stays literal"));
    assert_eq!(outcome.spec.as_ref(), Some(&old));
    let rebound = ClusterContext { current: Some(&old), rebinds: true, ..on_first(&nodes) };
    assert_eq!(compile(service, "", rebound).spec, Some(new));
}
