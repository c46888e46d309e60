//! Plants a value in each field of a service, and looks for it in each kind of failure.

use super::PrivateValues;
use jaco_fixtures::{data, deployment, service};
use jaco_model::spec::{
    Healthcheck, HealthcheckTest, Hook, HttpProbe, ObjectKind, Probe, ProbeCheck, ProbeSpec,
    ServiceSpec,
};
use jaco_model::{ErrorCode, Fault, Millis};
use std::collections::BTreeMap;

type Plant = fn(&mut ServiceSpec, &str);

const FIELDS: &[(&str, Plant)] = &[
    ("argument", |web, value| web.container.command = Some(command(value))),
    ("line", |web, value| web.container.command = Some(vec![format!("serve {value}")])),
    ("entrypoint", |web, value| web.container.entrypoint = Some(command(value))),
    ("environment", |web, value| web.container.environment = map(value)),
    ("labels", |web, value| web.container.labels = map(value)),
    ("annotations", |web, value| web.container.annotations = map(value)),
    ("logging", |web, value| web.container.logging.options = map(value)),
    ("storage_opt", |web, value| web.container.storage_opt = map(value)),
    ("sysctls", |web, value| web.container.security.sysctls = map(value)),
    ("user", |web, value| web.container.user = Some(value.to_owned())),
    ("group_add", |web, value| web.container.group_add = vec![value.to_owned()]),
    ("working_dir", |web, value| web.container.working_dir = Some(value.to_owned())),
    ("hostname", |web, value| web.container.hostname = Some(value.to_owned())),
    ("domainname", |web, value| web.container.domainname = Some(value.to_owned())),
    ("group", |web, value| web.container.user = Some(format!("0:{value}"))),
    ("extra_hosts", |web, value| web.container.extra_hosts = vec![format!("db:{value}")]),
    ("dns", |web, value| web.container.dns = vec![value.to_owned()]),
    ("dns_opt", |web, value| web.container.dns_opt = vec![format!("ndots:{value}")]),
    ("dns_search", |web, value| web.container.dns_search = vec![value.to_owned()]),
    ("mac_address", |web, value| web.container.mac_address = Some(value.to_owned())),
    ("security_opt", |web, value| {
        web.container.security.security_opt = vec![format!("label=type:{value}")]
    }),
    ("cgroup_parent", |web, value| web.container.security.cgroup_parent = Some(value.to_owned())),
    ("device rule", |web, value| {
        web.container.resources.device_cgroup_rules = vec![value.to_owned()]
    }),
    ("deploy.labels", |web, value| web.labels = map(value)),
    ("grpc", |web, value| set_probe(web, ProbeCheck::Grpc { port: 80, service: value.to_owned() })),
    ("post_start", |web, value| web.container.post_start = vec![hook(value, "")]),
    ("pre_stop", |web, value| web.container.pre_stop = vec![hook(value, "")]),
    ("variable of a hook", |web, value| web.container.post_start = vec![hook("", value)]),
    ("CMD", |web, value| set_check(web, HealthcheckTest::Command(command(value)))),
    ("CMD-SHELL", |web, value| set_check(web, HealthcheckTest::Shell(format!("ping {value}")))),
    ("exec probe", |web, value| set_probe(web, ProbeCheck::Exec { command: command(value) })),
    ("query", |web, value| set_probe(web, http(value, ""))),
    ("header", |web, value| set_probe(web, http("", value))),
];

/// Each value as it is, after Go's `%q`, and after a second `%q`.
const VALUES: [[&str; 3]; 4] = [
    ["marlin"; 3],
    ["hunter2-marker"; 3],
    [r#"a"b\c'größe"#, r#"a\"b\\c'größe"#, r#"a\\\"b\\\\c'größe"#],
    ["top\nmark\x1b\u{a0}1", r"top\nmark\x1b\u00a01", r"top\\nmark\\x1b\\u00a01"],
];

/// `<0>` stands for the value, and `<1>` and `<2>` for its escaped spellings.
const FAILURES: &[&str] = &[
    r#"unable to start container process: exec: "<1>": executable file not found in $PATH"#,
    r#"exec: "serve <1>": stat serve <0>: no such file or directory: unknown"#,
    r#"unable to start container process: exec: "<1>": permission denied: unknown"#,
    r#"starting container process caused "exec: \"<2>\": executable file not found in $PATH""#,
    r#"chdir to cwd ("<1>") set in config.json failed: not a directory"#,
    "executable file `<0>` not found in $PATH: No such file or directory",
    "unable to find user <0>: no matching entries in passwd file",
    "invalid environment variable: =<0>",
    r#"failed to initialize logging driver: parse "<1>": invalid URI for request"#,
    "failed to mount local volume: mount //nas/a:/b, data: <0>: permission denied",
    "its healthcheck fails: /bin/sh: <0>: not found",
    "timed out after 30s <0>",
];

fn command(value: &str) -> Vec<String> {
    vec!["serve".to_owned(), value.to_owned()]
}

fn map(value: &str) -> BTreeMap<String, String> {
    BTreeMap::from([("A".to_owned(), value.to_owned())])
}

fn hook(argument: &str, variable: &str) -> Hook {
    Hook {
        command: command(argument),
        user: None,
        privileged: false,
        working_dir: None,
        environment: map(variable),
    }
}

fn http(query: &str, header: &str) -> ProbeCheck {
    ProbeCheck::Http(HttpProbe {
        port: 80,
        path: format!("/ready?{query}"),
        https: false,
        host: String::new(),
        headers: map(header),
        status_min: 200,
        status_max: 399,
    })
}

fn set_check(web: &mut ServiceSpec, test: HealthcheckTest) {
    web.container.healthcheck = Some(Healthcheck {
        test,
        interval: None,
        timeout: None,
        retries: None,
        start_period: None,
        start_interval: None,
    });
}

fn set_probe(web: &mut ServiceSpec, check: ProbeCheck) {
    let second = Millis::secs(1);
    let probe = Probe {
        check,
        interval: second,
        start_interval: second,
        timeout: second,
        failure_threshold: 1,
        success_threshold: 1,
        start_period: second,
    };
    web.probe = Some(ProbeSpec { readiness: Some(probe), liveness: None });
}

fn fault(failure: &str, [plain, once, twice]: [&str; 3]) -> Fault {
    let text = failure.replace("<0>", plain).replace("<1>", once).replace("<2>", twice);
    let one_line = text.replace(char::is_control, " ");
    Fault::new(ErrorCode::DockerError, one_line).with("reason", &text).with("output", &text)
}

fn assert_hidden(field: &str, values: &PrivateValues, spellings: [&str; 3]) {
    for failure in FAILURES {
        let shown = values.hide_in_fault(fault(failure, spellings));
        assert_eq!(shown, fault(failure, ["***"; 3]), "{field}");
        // A restarted daemon goes on from the reported fault.
        assert_eq!(values.hide_in_fault(shown.clone()), shown, "{field}");
    }
}

#[test]
fn no_failure_quotes_the_value_of_any_field() {
    for spellings in VALUES {
        let mut shop = deployment("shop", &[]);
        for (field, plant) in FIELDS {
            let mut web = service("web", &[]);
            plant(&mut web, spellings[0]);
            assert_hidden(field, &PrivateValues::of_service(&web, &shop), spellings);
        }
        let mut volume = data::volume("shop", "data");
        volume.driver_opts = map(spellings[0]);
        shop.volumes.insert("data".to_owned(), volume);
        assert_hidden("volume", &PrivateValues::of_service(&service("web", &[]), &shop), spellings);
        assert_hidden(
            "backup",
            &PrivateValues::of_command(&command(spellings[0]), None),
            spellings,
        );
        assert_hidden("its user", &PrivateValues::of_command(&[], Some(spellings[0])), spellings);
    }
}

#[test]
fn a_short_password_is_hidden_in_its_line_and_alone() {
    for (line, shown) in [
        ("redis-server --requirepass pw42", "redis-server ***"),
        ("mysql -ppw42", "mysql ***"),
        ("psql postgres://ann:pw42@db/shop", "psql ***"),
        ("mount password=pw42,vers=3", "mount ***"),
        ("PGPASSWORD=pw42 psql", "***"),
        ("--password=pw42", "***"),
    ] {
        let values = PrivateValues::of_command(&[line.to_owned()], None);
        assert_eq!(values.hide_in_text(line), shown);
        assert_eq!(values.hide_in_text("`pw42` is wrong"), "`***` is wrong", "{line}");
    }
}

#[test]
fn a_cut_value_is_hidden() {
    let values = PrivateValues::of_command(&command("hunter2-marker"), None);
    let filler = "x".repeat(500);
    for (text, shown) in [
        ("r2-marker _", "*** _"),
        ("timed out after 30s r2-marker _", "timed out after 30s *** _"),
        ("_ hunter2-m", "_ ***"),
        ("_ hunter2-m...", "_ ***..."),
    ] {
        assert_eq!(values.hide_in_text(&text.replace('_', &filler)), shown.replace('_', &filler));
    }
}

#[test]
fn programs_and_ordinary_words_stay() {
    let mut web = service("web", &[]);
    web.container.command = Some(vec!["/app/serve".to_owned(), "healthcheck".to_owned()]);
    for (name, value) in
        [("A", "1"), ("B", "file"), ("C", "/app/serve"), ("D", "a directory"), ("PASSWORD", "root")]
    {
        web.container.environment.insert(name.to_owned(), value.to_owned());
    }
    let values = PrivateValues::of_service(&web, &deployment("shop", &[]));
    for text in [
        r#"exec: "/app/serve": stat /app/serve: no such file or directory"#,
        "exit code 1",
        "error mounting to rootfs",
    ] {
        assert_eq!(values.hide_in_text(text), text);
    }
    for (output, shown) in [("", ""), ("no healthcheck", "no ***")] {
        let message = |output: &str| format!("its healthcheck fails: {output}");
        let fault = Fault::new(ErrorCode::Unhealthy, message(output)).with("output", output);
        assert_eq!(values.hide_in_fault(fault).message, message(shown));
    }
}

#[test]
fn a_part_of_an_argument_is_hidden_alone() {
    for (argument, text, shown) in [
        ("--colour=marlin", "marlin is no colour", "*** is no colour"),
        ("https://example.com/hooks/T0-marker", "no hook T0-marker", "no hook ***"),
        ("http://127.0.0.1:80/", "127.0.0.1 refuses", "127.0.0.1 refuses"),
    ] {
        assert_eq!(PrivateValues::of_command(&command(argument), None).hide_in_text(text), shown);
    }
}

#[test]
fn the_contents_of_secrets_and_configs_are_hidden() {
    for (kind, content, text, shown) in [
        (ObjectKind::Secret, "pw42\r\n", "pw42 is wrong", "*** is wrong"),
        (ObjectKind::Secret, "first\nsecond\n", "got first second", "got *** ***"),
        (ObjectKind::Secret, "db:5432:*:ann:marlin", "marlin is wrong", "*** is wrong"),
        (ObjectKind::Secret, r#"{"pin": "marlin"}"#, "the pin marlin", "the pin ***"),
        (ObjectKind::Config, "upstream T0-marker;", "T0-marker: no upstream", "***: no upstream"),
    ] {
        let contents = [(kind, content.as_bytes().to_vec())];
        let values =
            PrivateValues::with_contents(&service("web", &[]), &deployment("shop", &[]), &contents);
        assert_eq!(values.hide_in_text(text), shown);
    }
}
