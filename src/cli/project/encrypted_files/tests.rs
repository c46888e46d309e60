//! Tests of whole projects with files from SOPS and age. Each longer secret has the word `marker`.

use crate::project::age_keys::AgeKeys;
use crate::project::input_flags::InputFlags;
use crate::project::manifest::{Checked, OsFiles, Rules, check, load_options, read_object};
use jaco_manifest::{ObjectSource, emit, identify, parse_document, redact_deployed};
use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault};
use std::fs;
use tempfile::TempDir;

const SETTING: &str = "x-jaco: {decrypt: true}\n";
const WITH_VARIABLE: &str = "services: {web: {image: a, environment: {A: '${PLAIN}'}}}";
const WITH_ENV_FILE: &str = "services: {web: {image: a, env_file: file}}";
const WITH_SECRET: &str = "services: {web: {image: a, secrets: [s]}}\nsecrets: {s: {file: file}}";
const WITH_CONFIG: &str = "services: {web: {image: a, configs: [c]}}\nconfigs: {c: {file: file}}";
const WITH_ROUTE: &str = "secrets: {s: {file: file}}\nservices: {web: {image: a, x-jaco: {routes: \
                          [{domain: a.example.com, port: 80, basic_auth: {secret: s}}]}}}";

pub(crate) fn fixture(name: &str) -> String {
    format!("{}/../../actors/lib/decrypt/testdata/{name}", env!("CARGO_MANIFEST_DIR"))
}

pub(crate) fn fixture_text(name: &str) -> String {
    fs::read_to_string(fixture(name)).unwrap()
}

struct Project {
    directory: TempDir,
    flags: InputFlags,
}

impl Project {
    fn without_setting(compose: &str) -> Project {
        let directory = tempfile::tempdir().unwrap();
        let path = Some(directory.path().display().to_string());
        let project = Project { directory, flags: InputFlags { path, ..InputFlags::default() } };
        project.key("key.txt").write("compose.yaml", &format!("name: shop\n{compose}"))
    }

    fn new(compose: &str) -> Project {
        Project::without_setting(&format!("{SETTING}{compose}"))
    }

    fn key(mut self, name: &str) -> Project {
        self.flags.age_keys = AgeKeys::File(fixture(name));
        self
    }

    fn write(self, name: &str, text: &str) -> Project {
        fs::write(self.directory.path().join(name), text).unwrap();
        self
    }

    fn copy(self, from: &str, to: &str) -> Project {
        fs::copy(fixture(from), self.directory.path().join(to)).unwrap();
        self
    }

    fn checked(&self) -> Checked {
        let checked = check(&self.flags, &Rules::default()).unwrap();
        assert_eq!(checked.outcome.problems.errors, []);
        checked
    }

    /// Returns the first error, and checks that none has a secret.
    fn error(&self) -> Fault {
        let problems = match check(&self.flags, &Rules::default()) {
            Ok(checked) => checked.outcome.problems,
            Err(problems) => problems,
        };
        assert!(!format!("{problems:?}").to_lowercase().contains("marker"), "{problems:?}");
        problems.faults().remove(0)
    }

    fn name(&self) -> Option<String> {
        let identity = identify(&load_options(&self.flags), &OsFiles).ok()?;
        Some(identity.name.name.to_string())
    }
}

fn content(checked: &Checked) -> Vec<u8> {
    read_object(&checked.loaded, &ObjectSource::File("file".into())).unwrap()
}

fn hidden(checked: &Checked) -> String {
    let mut document = checked.loaded.compose.clone();
    checked.loaded.decryption.values.hide_in_document(&mut document);
    emit(&document)
}

#[test]
fn the_daemon_gets_the_same_document_as_from_files_that_were_decrypted_before() {
    for name in ["app.sops.env", "app.env.production", "app.env.age", "rare.sops.env"] {
        for (compose, file) in [
            (WITH_VARIABLE, ".env"),
            (WITH_ENV_FILE, "file"),
            ("services: {web: {image: a, env_file: [{path: file, format: raw}]}}", "file"),
            ("include: [{path: part.yaml, env_file: file}]", "file"),
        ] {
            let sent = |project: Project| project.write("part.yaml", WITH_VARIABLE).checked();
            let plain = sent(Project::without_setting(compose).copy(&format!("{name}.out"), file));
            let encrypted = sent(Project::new(compose).copy(name, file));
            assert_eq!(encrypted.documents.compose, plain.documents.compose, "{name}: {compose}");
        }
    }
}

#[test]
fn the_overlay_may_have_the_setting_and_a_flag_may_name_a_file_elsewhere() {
    let mut project = Project::without_setting(WITH_VARIABLE).write("jaco.yaml", "decrypt: true");
    project.flags.env_file.push(fixture("app.sops.env"));
    let documents = project.checked().documents;
    assert!(documents.compose.contains("hunter2-marker") && !documents.jaco.contains("decrypt"));
    let error = project.write("jaco.yaml", "decrypt: ${ON:-true}").error();
    assert!(error.message.ends_with("without a variable"), "{error}");
}

#[test]
fn only_an_explicit_value_in_a_later_file_turns_the_setting_off() {
    for (later, is_enabled) in [("x-jaco: !reset {}", true), ("x-jaco: {decrypt: false}", false)] {
        let project = Project::new(WITH_VARIABLE).write("later.yaml", later);
        let checked = project.write("jaco.yaml", "compose: [compose.yaml, later.yaml]").checked();
        assert_eq!(checked.loaded.decryption.is_enabled, is_enabled);
        assert!(!checked.documents.compose.contains("decrypt"));
    }
}

#[test]
fn secrets_of_services_and_routes_are_decrypted() {
    for name in ["token.age", "bytes.sops", "app.sops.env"] {
        let project = Project::new(WITH_SECRET).copy(name, "file");
        assert_eq!(content(&project.checked()), fs::read(fixture(&format!("{name}.out"))).unwrap());
    }
    let checked = Project::new(WITH_ROUTE).copy("users.sops", "file").checked();
    assert!(checked.documents.secrets["s"].reveal().starts_with("ann:"));
}

#[test]
fn a_secret_of_a_build_is_decrypted_if_it_is_text() {
    let compose = "services: {web: {build: {dockerfile_inline: FROM a, secrets: [s]}}}\n\
                   secrets: {s: {file: file}}";
    let steps = |project: Project| crate::build::steps(&project.checked());
    let of_text = steps(Project::new(compose).copy("token.sops", "file")).unwrap();
    assert_eq!(of_text[0].secrets[0].1, ObjectSource::Content("token-marker\n".into()));
    let of_bytes = steps(Project::new(compose).copy("bytes.sops", "file"));
    assert!(of_bytes.unwrap_err().is(ErrorCode::Unsupported));
}

#[test]
fn without_the_setting_a_file_passes_with_a_notice() {
    for compose in [WITH_ENV_FILE, WITH_SECRET, WITH_CONFIG] {
        let project = Project::without_setting(compose).copy("app.sops.env", "file");
        let checked = project.checked();
        assert_eq!(checked.loaded.notices.concat().matches("file is encrypted").count(), 1);
        assert_eq!(checked.outcome.problems.warnings, []);
        assert_eq!(checked.documents.compose.contains("ENC["), compose == WITH_ENV_FILE);
        assert_eq!(content(&checked), fixture_text("app.sops.env").as_bytes());
    }
    for name in ["token.age", "app.env.age", "app.env.production"] {
        let error = Project::without_setting(WITH_VARIABLE).copy(name, ".env").error();
        assert!(error.message.contains("decrypt: true"), "{error}");
    }
}

#[test]
fn each_refusal_names_the_file() {
    let changed = fixture_text("app.sops.env") + "ADDED=1\n";
    for compose in [WITH_ENV_FILE, WITH_SECRET, WITH_CONFIG, WITH_ROUTE] {
        let no_key = Project::new(compose).copy("app.sops.env", "file").key("other-key.txt");
        for error in [no_key.error(), Project::new(compose).write("file", &changed).error()] {
            assert_eq!(error.code, ErrorCode::DecryptFailed, "{error}");
            assert!(error.detail("file").unwrap().ends_with("file"), "{error}");
            assert!(fixture_text("key.txt").contains(error.detail("recipients").unwrap()));
        }
        let error = Project::new(compose).copy("tree.sops.yaml", "file").error();
        assert_eq!(error.code, ErrorCode::Unsupported);
        assert!(error.detail("hint").unwrap().contains("--input-type binary"));
    }
}

#[test]
fn a_file_that_is_only_mounted_or_unused_needs_no_key() {
    let compose = "secrets: {s: {file: file}}\nservices:\n  \
                   web: {image: a, volumes: ['./file:/file:ro']}\n  \
                   tool: {image: a, profiles: [tools], env_file: file, secrets: [s]}";
    let checked = Project::new(compose).copy("app.sops.env", "file").key("absent").checked();
    assert!(!checked.documents.compose.contains("ENC["));
}

#[test]
fn the_files_and_the_name_may_come_from_encrypted_variables() {
    let project = Project::new(WITH_VARIABLE).write("more.yaml", "name: shop-${STAGE}");
    let project = project.copy("listing.sops.env", ".env");
    assert_eq!(project.checked().documents.name, "shop-test");
    assert_eq!(project.name().as_deref(), Some("shop-test"));

    let project = project.key("absent");
    assert_eq!(project.error().code, ErrorCode::DecryptFailed);
    assert_eq!(project.name(), None);
    assert_eq!(project.copy("app.sops.env", ".env").name().as_deref(), Some("shop"));
}

#[test]
fn no_error_quotes_decrypted_text() {
    let error = Project::new(WITH_ENV_FILE).copy("malformed.env.age", "file").error();
    assert!(error.message.contains("line 2 of the decrypted text"), "{error}");
    for field in [
        "ports: ['$']",
        "ports:\n      - target: 80\n        published:\n          $",
        "mem_limit: $",
        "restart: $",
        "stop_grace_period: $",
        "volumes: ['$']",
        "networks: ['$']",
        "depends_on: ['$']",
        "secrets: ['$']",
        "env_file: $",
        "extends: $",
        "deploy: {replicas: '$'}",
        "deploy: {placement: {constraints: ['$']}}",
        "x-jaco: {routes: [{domain: '$ x', port: 80}]}",
    ] {
        for variable in ["${PLAIN}", "${ODD}", "${UNSET:?$ODD}"] {
            let field = field.replace('$', variable);
            let compose = format!("services:\n  web:\n    image: a\n    {field}\n");
            Project::new(&compose).copy("app.sops.env", ".env").error();
        }
    }
}

#[test]
fn a_shown_document_hides_each_use_of_a_decrypted_value_and_nothing_else() {
    let compose = "services:\n  \
        a: {image: 'a:42', command: 'run ${PLAIN} ${PIN}s', environment: [PIN, 'B=x${PLAIN}']}\n  \
        b: {extends: a, image: b, command: null, env_file: derived.env, environment: {ODD: null}}\n  \
        c: {image: c, env_file: .env}";
    let project = Project::new(compose).write("derived.env", "URL=db/${PIN}\nOPEN=yes");
    let project = project.copy("app.sops.env", ".env");
    let shown = hidden(&project.checked());
    assert!(!shown.contains("marker") && shown.matches("42").count() == 1, "{shown}");
    for kept in ["a:42", "run *** ***s", "B=x***", "db/***", "yes"] {
        assert!(shown.contains(kept), "{kept}: {shown}");
    }
    let shown = hidden(&project.copy("partly.sops.env", ".env").checked());
    assert!(shown.contains("db/42") && !shown.contains("hunter2"), "{shown}");
}

#[test]
fn a_comparison_shows_that_a_value_has_changed_but_not_the_old_one() {
    let compose = "services:\n  a: {image: 'a:1', env_file: .env}\n  \
                   b: {image: b, command: [run, '$PLAIN'], environment: [ODD, PIN]}";
    let before = Project::new(compose).copy("app.sops.env", ".env").checked();
    let deployed_beside = |local: &Checked| {
        let mut deployed = parse_document(&before.documents.compose, "").unwrap();
        let loaded = &local.loaded;
        redact_deployed(&mut deployed, Some(&loaded.compose), &loaded.decryption.values);
        emit(&deployed)
    };
    assert_eq!(deployed_beside(&before), hidden(&before));

    let after = Project::new(&compose.replace("a:1", "a:2")).copy("edited.sops.env", ".env");
    let shown = deployed_beside(&after.checked());
    assert!(!shown.contains("marker") && !shown.contains("42"), "{shown}");
    assert!(shown.contains("a:1") && shown.contains("ODD=*** (old)"), "{shown}");
    assert_eq!(shown.matches("(old)").count(), 4, "{shown}");
}

#[test]
fn a_follow_deploys_no_ciphertext_with_or_without_a_key() {
    for key in [String::new(), fixture_text("key.txt")] {
        for (compose, file) in [
            (WITH_VARIABLE, ".env"),
            (WITH_ENV_FILE, "file"),
            (WITH_SECRET, "file"),
            (WITH_CONFIG, "file"),
        ] {
            for name in ["app.sops.env", "app.env.production", "app.env.age", "token.age"] {
                let mut project = Project::without_setting(compose).copy(name, file);
                project.flags.age_keys = AgeKeys::Text(SecretText::new(key.clone()));
                let fault = project.error();
                assert_eq!(fault.code, ErrorCode::DecryptFailed, "{name}: {fault}");
                assert!(fault.message.contains("decrypt: true"), "{fault}");
            }
        }
    }
}

#[test]
fn a_follow_passes_ciphertext_on_if_the_project_says_so() {
    for (compose, name) in [(WITH_ENV_FILE, "app.sops.env"), (WITH_SECRET, "token.age")] {
        let mut project = Project::without_setting(compose).copy(name, "file");
        project.flags.age_keys = AgeKeys::Text(SecretText::new(""));
        let project = project.write("jaco.yaml", "decrypt: false");
        assert_eq!(content(&project.checked()), fs::read(fixture(name)).unwrap());
    }
}
