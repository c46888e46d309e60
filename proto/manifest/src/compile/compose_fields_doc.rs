//! Generates `docs/reference/compose-fields.md` from the schemas and checks that it is up to date.
//!
//! The page has a row only for a field with a remark. A golden file lists every field, with the
//! forms that `testdata/compose` compares with docker compose.

use super::decode::schema::{Key, Treatment};
use super::deploy::service_keys;
use super::interface_test;
use crate::node::{FileId, Node};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/compose-fields.md");
const FIELDS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/manual/compose-fields.txt");

const INTRODUCTION: &str = "\
# Compose fields

This page says what JACO does with the fields of a compose file, and `jaco validate -v` prints the same
for your own files. To bring a whole project to JACO, follow [Coming from Compose](../guide/from-compose.md).

| treatment | meaning |
|---|---|
| honoured | JACO supports the field. |
| resolved | The `jaco` command handles it on your machine, before it sends the files to the cluster. |
| no effect | It does not apply to JACO, and is accepted without a message. |
| ignored | It is accepted with a warning that says why it is not used. |
| privileged | JACO supports it, but it makes the service [privileged](manifests.md#privileged-services). |
| refused | It is an error. The note says what to use instead. |

A few values [have another result](manifests.md#differences-from-docker-compose-and-swarm) than with Compose.

## Tokens without the privileged right

A token needs [the privileged right](access.md#the-privileged-right) for every field or value that the
tables below call privileged. Without that right, it can also use the following fields only in part:

| field | what such a token may use |
|---|---|
| `annotations`, `cpu_rt_period`, `cpu_rt_runtime`, `group_add`, `runtime` | nothing |
| `gpus`, `deploy.resources.reservations.devices` | GPUs, without `options` |
| `logging` | the drivers `json-file`, `local`, `none`, `journald` and `syslog`, without an address |
| `storage_opt` | `size` |
| a host path in `volumes` | `/etc/localtime`, `/etc/timezone`, `/usr/share/zoneinfo` and `/etc/ssl/certs` with `:ro`; [kept and freed directories](access.md#directories-of-the-host), without shared propagation |
| `driver` and `driver_opts` of a volume, also of an existing one with that name | `local`, without options or as a tmpfs |
";

const SERVICE_PREFIX: &str = "services.*.";

/// Fields that JACO accepts and docker compose 2.40 rejects.
const UNKNOWN_TO_COMPOSE: [&str; 3] =
    ["secrets.*.content", "services.*.build.no_cache_filter", "services.*.name"];

#[test]
fn every_accepted_field_is_compared_with_docker_compose() {
    let cases = cases();
    let accepted = fields().into_iter().filter(|(_, key)| key.treatment != Treatment::Refused);
    let missing: Vec<_> =
        accepted.map(|(path, _)| path).filter(|path| forms(&cases, path).is_empty()).collect();
    assert_eq!(missing, UNKNOWN_TO_COMPOSE, "fields without a case in testdata/compose");
}

#[test]
fn the_manual_lists_every_field() {
    jaco_fixtures::golden::check(PAGE, &page());
}

#[test]
fn fields_keep_their_treatment_and_their_compared_forms() {
    let cases = cases();
    let mut table = String::new();
    for (path, key) in fields() {
        line(&mut table, &[&path, &forms(&cases, &path), key.treatment.as_str()]);
    }
    jaco_fixtures::golden::check(FIELDS, &table);
}

fn page() -> String {
    let mut page = INTRODUCTION.to_owned();
    let (of_services, top_level): (Vec<_>, Vec<_>) =
        fields().into_iter().partition(|(path, _)| path.starts_with(SERVICE_PREFIX));
    page.push_str(&section("Top level", &top_level));
    page.push_str(&section("Services", &of_services));
    page.push_str(
        "\n## Legacy fields\n\nJACO refuses these old fields with `legacy_compose_field`.\n",
    );
    page.push_str("\n| field | replacement |\n|---|---|\n");
    for key in service_keys::SERVICE.keys.iter().filter(|key| key.legacy) {
        line(&mut page, &[&format!("`{}`", key.name), &format!("`{}`", key.note)]);
    }
    page
}

/// Names the outermost fields that simply work, and gives a row to each field with a remark.
fn section(title: &str, fields: &[(String, &Key)]) -> String {
    let mut honoured = Vec::new();
    let mut table = "| field | treatment | note |\n|---|---|---|\n".to_owned();
    for (path, key) in fields {
        let name = format!("`{}`", path.trim_start_matches(SERVICE_PREFIX));
        if key.treatment != Treatment::Honoured || !key.note.is_empty() {
            line(&mut table, &[&name, key.treatment.as_str(), note(key)]);
        } else if !name.contains('.') {
            honoured.push(name);
        }
    }
    let lines: Vec<String> = honoured.chunks(8).map(|names| names.join(", ")).collect();
    let honoured = lines.join(",\n");
    format!(
        "\n## {title}\n\nThese fields are honoured:\n{honoured}.\n\n\
         The table has the other fields. A key inside an honoured field is honoured too, \
         unless it has a row.\n\n{table}"
    )
}

/// Returns all compose keys by path, except legacy keys and `x-jaco`.
fn fields() -> BTreeMap<String, &'static Key> {
    let maps = interface_test::maps().into_iter().filter(|(file, ..)| *file == "compose.yaml");
    let keys = maps.flat_map(|(_, path, schema)| {
        schema.keys.iter().map(move |key| (super::decode::context::join(&path, key.name), key))
    });
    keys.filter(|(path, key)| !key.legacy && !path.contains("x-jaco")).collect()
}

/// The compose files of all cases.
fn cases() -> Vec<Node> {
    let mut documents = Vec::new();
    for entry in
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/compose")).unwrap()
    {
        let text = std::fs::read_to_string(entry.unwrap().path()).unwrap();
        for file in text.split("=== ").filter(|file| file.starts_with("compose")) {
            let (_, body) = file.split_once('\n').unwrap();
            documents.push(crate::yaml::parse(body.as_bytes(), FileId(0)).unwrap().root);
        }
    }
    documents
}

/// Lists the forms (text, map, list of …) that the value at `path` takes in `documents`.
fn forms(documents: &[Node], path: &str) -> String {
    let mut nodes: Vec<&Node> = documents.iter().collect();
    for part in path.replace("[]", ".[]").split('.') {
        let above = nodes.into_iter();
        nodes = match part {
            "*" => above.flat_map(Node::entries).map(|entry| &entry.value).collect(),
            "[]" => above.flat_map(Node::items).collect(),
            key => above.filter_map(|node| node.get(key)).collect(),
        };
    }
    let kind = |node: &Node| node.kind().trim_start_matches("a ");
    let mut forms = BTreeSet::new();
    for node in nodes {
        forms.extend(node.items().iter().map(|item| format!("list of {}s", kind(item))));
        forms.extend(matches!(kind(node), "map" | "text").then(|| kind(node).to_owned()));
    }
    Vec::from_iter(forms).join(", ")
}

/// Returns the key's note, which defaults to "always" for gated fields.
fn note(key: &Key) -> &'static str {
    match key.treatment {
        Treatment::Gated if key.note.is_empty() => "always",
        _ => key.note,
    }
}

fn line(page: &mut String, cells: &[&str]) {
    writeln!(page, "| {} |", cells.join(" | ")).unwrap();
}
