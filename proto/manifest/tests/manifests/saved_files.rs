//! Each file of a project, in each form in which people save it.

use jaco_manifest::{
    Input, LoadOptions, MemFiles, compile, identify, load, parse_document, to_json,
};
use jaco_model::spec::SecretText;
use jaco_text::samples;
use serde_json::{Value, json};

const COMPOSE: &str = "\
include: [more.yaml]
services:
  web:
    extends: {file: base.yaml, service: base}
    env_file: web.env
    label_file: web.labels
";

const PROJECT: [(&str, &str); 8] = [
    ("compose.yaml", COMPOSE),
    ("compose.override.yaml", "services:\n  web:\n    user: rené\n"),
    ("base.yaml", "services:\n  base:\n    image: web:${TAG}\n"),
    ("more.yaml", "services:\n  db:\n    image: db\n"),
    ("jaco.yaml", "deployment: blog\ncompose: [compose.yaml, compose.override.yaml]\n"),
    (".env", "TAG=7\nUNUSED=1\n"),
    ("web.env", "CITY=Köln\nQUOTED=\"a b\"\n"),
    ("web.labels", "team=shop\ntier=front\n"),
];

fn project(name: &str, bytes: Vec<u8>) -> (LoadOptions, MemFiles) {
    let mut files = MemFiles::default();
    for (name, text) in PROJECT {
        files.add(format!("/shop/{name}"), text);
    }
    files.add(format!("/shop/{name}"), bytes);
    (LoadOptions { current_dir: "/shop".into(), path: ".".into(), ..Default::default() }, files)
}

fn loaded(name: &str, bytes: Vec<u8>) -> Result<(String, Value), String> {
    let (options, files) = project(name, bytes);
    let loaded = load(&options, &files).map_err(|problems| format!("{:?}", problems.errors))?;
    Ok((loaded.name.name.to_string(), to_json(&loaded.compose)))
}

#[test]
fn each_file_means_the_same_in_each_form() {
    let (deployment, compose) = loaded("compose.yaml", COMPOSE.into()).unwrap();
    assert_eq!(deployment, "blog");
    assert_eq!(compose["services"]["web"]["image"], json!("web:7"));
    assert_eq!(compose["services"]["web"]["environment"]["CITY"], json!("Köln"));
    let expected = Ok((deployment, compose));
    for (name, text) in PROJECT {
        for (form, bytes) in samples::commented(text) {
            assert_eq!(loaded(name, bytes), expected, "{name}: {form}");
        }
    }
}

#[test]
fn a_broken_file_has_its_name_in_each_encoding() {
    for (form, bytes) in samples::encodings("deployment: blog\nservices: [\n") {
        let (options, files) = project("jaco.yaml", bytes);
        assert_eq!(identify(&options, &files).unwrap().name.name.to_string(), "blog", "{form}");
    }
}

#[test]
fn a_byte_order_mark_is_no_part_of_the_first_user_of_a_route() {
    let text = "{name: shop, secrets: {users: {file: users}}, services: {web: {image: web, x-jaco: \
                {routes: [{domain: a.example, port: 80, basic_auth: {secret: users}}]}}}}";
    let compose = parse_document(text, "compose.yaml").unwrap();
    let users = "\u{feff}anna:{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M= \r\n";
    let secrets = [("users".to_owned(), SecretText::new(users))].into();
    let input = Input { secrets, ..Input::new(&compose, vec!["compose.yaml".to_owned()]) };
    let spec = compile(&input).spec.unwrap();
    let users = &spec.routes[0].options.basic_auth.as_ref().unwrap().users;
    assert_eq!(Vec::from_iter(users.keys()), ["anna"]);
}

#[test]
fn six_fields_of_a_schedule_get_a_notice_and_no_warning() {
    let notices = |keys: &str| {
        let text = format!("{{name: shop, services: {{web: {{image: web, x-jaco: {{{keys}}}}}}}}}");
        let compose = parse_document(&text, "compose.yaml").unwrap();
        let outcome = compile(&Input::new(&compose, vec!["compose.yaml".to_owned()]));
        assert!(outcome.spec.is_some() && outcome.problems.warnings.is_empty(), "{keys}");
        outcome.notices.concat()
    };
    assert_eq!(
        notices("schedule: '0 3 * * * *'"),
        "services.web.x-jaco.schedule: \"0 3 * * * *\" has six fields, which are read as second 0, \
         minute 3, hour *, day *, month *, weekday *, so it runs every hour; five begin with the \
         minute"
    );
    let entry = "cron: [{name: a, command: a, schedule: 'CRON_TZ=UTC 0 0 3 * * *'}]";
    assert!(notices(entry).contains("hour 3, day *, month *, weekday *; five"));
    assert_eq!(notices("schedule: 'CRON_TZ=UTC 0 3 * * *'"), "");
}
