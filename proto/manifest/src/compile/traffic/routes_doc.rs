//! Checks `docs/reference/routes.md` against the route schemas and compiles its examples.
//!
//! The page is hand-written except for its tables, each of which follows an HTML comment that lists
//! its keys. `UPDATE_GOLDEN=1` rewrites the tables and the compiled examples.

use super::route_keys::ROUTE;
use crate::compile::decode::schema::{Key, Schema, Treatment};
use crate::compile::{Input, Outcome, compile};
use crate::{LoadOptions, MemFiles, load};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/routes.md");
const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata/manual/routes.txt");

/// The compose file that the examples refer to. The secret files do not have to exist.
const COMPOSE: &str = "
services: {web: {image: web}, api: {image: api}}
secrets: {staff: {file: ./staff}, shop-cert: {file: ./cert}, key: {file: ./key}}
configs: {sorry: {content: <h1>Sorry</h1>}}
x-jaco:
  acme_dns: {zone: {type: rfc2136, server: ns1.example.com, key_name: jaco, key_secret: key}}
";

#[test]
fn the_manual_lists_every_key_of_a_route() {
    let mut listed = Vec::new();
    let found = std::fs::read_to_string(PAGE).unwrap();
    let page = with_tables(&found, &mut listed);
    write_or_compare(PAGE, &page);
    listed.sort();
    let all: Vec<String> = paths(&ROUTE, "").into_keys().collect();
    assert_eq!(listed, all, "each key is in exactly one table");
}

/// Returns the page with regenerated tables, and appends the paths of their keys to `listed`.
fn with_tables(page: &str, listed: &mut Vec<String>) -> String {
    let mut out = String::new();
    let mut lines = page.lines().peekable();
    while let Some(line) = lines.next() {
        writeln!(out, "{line}").unwrap();
        let Some(wanted) = line.strip_prefix("<!-- keys").and_then(|l| l.strip_suffix(" -->"))
        else {
            continue;
        };
        while lines.next_if(|line| line.starts_with('|')).is_some() {}
        let mut rows: Vec<&Key> = Vec::new();
        if let Some(names) = wanted.strip_prefix(": ") {
            rows.extend(names.split(' ').map(|name| ROUTE.find(name).unwrap()));
            listed.extend(names.split(' ').map(str::to_owned));
        } else {
            for path in wanted.strip_prefix(" of ").unwrap().split(' ') {
                let keys = inner(path).keys.iter();
                rows = keys.filter(|key| key.treatment == Treatment::Honoured).collect();
                listed.extend(rows.iter().map(|key| format!("{path}.{}", key.name)));
            }
        }
        out.push_str("| key | type | default | effect |\n|---|---|---|---|\n");
        for Key { name, kind, default, note, .. } in rows {
            writeln!(out, "| `{name}` | {kind} | {default} | {note} |").unwrap();
        }
    }
    out
}

fn inner(path: &str) -> &'static Schema {
    let key = |schema: &Schema, name| schema.find(name).and_then(|key| key.inner);
    let mut names = path.split('.');
    let first = key(&ROUTE, names.next().unwrap()).unwrap();
    names.fold(first, |schema, name| key(schema, name).unwrap())
}

/// Returns all accepted keys by path.
fn paths(schema: &Schema, above: &str) -> BTreeMap<String, &'static Key> {
    let mut found = BTreeMap::new();
    for key in schema.keys.iter().filter(|key| key.treatment == Treatment::Honoured) {
        let path = format!("{above}{}", key.name);
        if let Some(inner) = key.inner {
            found.extend(paths(inner, &format!("{path}.")));
        }
        found.insert(path, key);
    }
    found
}

#[test]
fn examples_of_the_manual_do_what_they_show() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (mut shown, mut used) = (String::new(), BTreeSet::new());
    let bare = options(&compiled("routes: [{domain: shop.example.com, service: web, port: 80}]"));
    for block in page.split("```yaml\n").skip(1) {
        let example = block.split("```").next().unwrap();
        let outcome = compiled(&overlay(example));
        let problems = outcome.problems.errors.iter().chain(&outcome.problems.warnings);
        let problems: Vec<_> = problems.chain(&outcome.unimplemented).map(|p| p.text("")).collect();
        assert!(problems.is_empty(), "{example}{problems:#?}");
        used.extend(outcome.fields.iter().map(|field| without_indices(&field.path)));
        writeln!(shown, "{example}---").unwrap();
        for (path, value) in options(&outcome) {
            let default = bare.get(&path.replace(|c: char| c.is_ascii_digit(), "0"));
            if default != Some(&value) {
                writeln!(shown, "{path}: {value}").unwrap();
            }
        }
        shown.push_str("===\n");
    }
    write_or_compare(EXAMPLES, &shown);
    let missing: Vec<String> = paths(&ROUTE, "")
        .into_keys()
        .filter(|path| !used.contains(&format!("routes.{path}")))
        .collect();
    assert!(missing.is_empty(), "no example has {missing:?}");
}

#[test]
fn defaults_of_the_manual_are_those_of_the_program() {
    let mut compared = 0;
    for (path, key) in paths(&ROUTE, "") {
        let literal = key.default.strip_prefix('`').and_then(|text| text.strip_suffix('`'));
        let Some(literal) = literal.filter(|text| !text.contains('`')) else { continue };
        let (map, name) = path.rsplit_once('.').unwrap_or(("", &path));
        let needed = match map {
            "basic_auth" => "secret: staff, ",
            "forward_auth" => "service: api, port: 9091, ",
            "rate_limit" => "requests: 5, ",
            "redirect" => "to: /there, ",
            _ => "",
        };
        let route = |own: &str| match map {
            "" => overlay(own),
            _ => overlay(&format!("{map}: {{{needed}{own}}}")),
        };
        let (written, left_out) =
            (compiled(&route(&format!("{name}: {literal}"))), compiled(&route("")));
        assert_eq!(options(&written), options(&left_out), "{path}: {literal}");
        compared += 1;
    }
    assert!(compared >= 20, "only {compared} defaults were compared");
}

/// Wraps an example, either a `routes` list or the options of one route, as a jaco.yaml.
fn overlay(example: &str) -> String {
    if example.starts_with("routes:") {
        return example.to_owned();
    }
    let mut route = String::new();
    for (key, value) in [("domain", "shop.example.com"), ("service", "web"), ("port", "80")] {
        if !example.lines().any(|line| line.starts_with(&format!("{key}:"))) {
            writeln!(route, "    {key}: {value}").unwrap();
        }
    }
    example.lines().for_each(|line| writeln!(route, "    {line}").unwrap());
    format!("routes:\n  -\n{route}")
}

fn compiled(overlay: &str) -> Outcome {
    let mut files = MemFiles::default();
    files.add_directory("/shop");
    files.add("/shop/compose.yaml", COMPOSE.as_bytes());
    files.add("/shop/jaco.yaml", overlay.as_bytes());
    let options =
        LoadOptions { path: "/shop".into(), current_dir: "/shop".into(), ..LoadOptions::default() };
    let loaded = load(&options, &files).unwrap_or_else(|problems| panic!("{overlay}{problems:?}"));
    let mut input = Input::new(&loaded.compose, loaded.problems.files.clone());
    input.overlay = loaded.overlay.as_ref();
    input.name = Some(loaded.name.name.as_str());
    compile(&input)
}

/// Flattens all routes into a map from path to value.
fn options(outcome: &Outcome) -> BTreeMap<String, String> {
    fn flatten(value: &Value, path: &str, out: &mut BTreeMap<String, String>) {
        match value {
            Value::Object(map) if !map.is_empty() => {
                map.iter().for_each(|(key, value)| flatten(value, &format!("{path}.{key}"), out));
            }
            _ => drop(out.insert(path.to_owned(), value.to_string())),
        }
    }
    let mut out = BTreeMap::new();
    let spec = outcome.spec.as_ref().unwrap_or_else(|| panic!("{:#?}", outcome.problems));
    for (index, route) in spec.routes.iter().enumerate() {
        flatten(&serde_json::to_value(route).unwrap(), &index.to_string(), &mut out);
    }
    out
}

/// Turns `routes[0].headers` into `routes.headers`.
fn without_indices(path: &str) -> String {
    let mut parts = path.split('[');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |out, part| out + part.split_once(']').map_or(part, |(_, rest)| rest))
}

fn write_or_compare(path: &str, text: &str) {
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(path, text).unwrap();
    }
    let found = std::fs::read_to_string(path).unwrap_or_default();
    assert!(found == text, "{path} is out of date; run this test with UPDATE_GOLDEN=1");
}
