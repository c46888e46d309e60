//! Tests of the precedence of flags, variables and contexts.

use super::*;

/// Contexts whose tokens are 64 times one digit. `prod` is the current one.
fn contexts() -> Result<Contexts, Fault> {
    let context = |name: &str, servers: &str, digit: &str| Context {
        name: name.to_owned(),
        servers: servers.split(',').map(str::to_owned).collect(),
        token: Some(SecretText::new(digit.repeat(64))),
        ..Context::default()
    };
    let contexts = vec![context("prod", "p1,p2", "1"), context("test", "t", "2")];
    Ok(Contexts { current: Some("prod".to_owned()), contexts })
}

/// Parses `JACO_NAME=value`, `--flag=value` and the command's words. `#3` stands for a token.
fn access(line: &str) -> Access {
    let line = line.replace("#3", &"3".repeat(64)).replace("#4", &"4".repeat(64));
    let pairs = || line.split(' ').filter_map(|word| word.split_once('='));
    let variable =
        |name: &str| pairs().find(|(key, _)| *key == name).map(|(_, text)| text.to_owned());
    let mut access = Access::from_variables(variable);
    pairs().for_each(|(flag, value)| _ = access.flags.set(flag, value));
    let words: Vec<&str> = line.split(' ').filter(|word| !word.contains('=')).collect();
    access.command = Command(words.join(" "));
    access
}

/// Returns the servers and the token's digit, or the error code.
fn chosen(line: &str, load: fn() -> Result<Contexts, Fault>) -> String {
    match access(line).target(load) {
        Ok(Target { servers, token, .. }) => {
            let token = token.map(|token| format!("#{:.1}", token.reveal()));
            servers.iter().map(Server::to_string).chain(token).collect::<Vec<_>>().join(" ")
        }
        Err(fault) => fault.code.to_string(),
    }
}

#[test]
fn any_flag_beats_any_variable_which_beats_the_current_context() {
    for (line, wanted) in [
        ("ps", "p1:7000 p2:7000 #1"),
        ("JACO_SOCKET=/v ps", "/v"),
        ("JACO_SOCKET=/v JACO_CONTEXT=test ps", "t:7000 #2"),
        ("JACO_CONTEXT=test JACO_SERVER=v ps", "v:7000"),
        ("JACO_SERVER=v --socket=/f ps", "/f"),
        ("JACO_SERVER=v --socket=/f --context=test ps", "t:7000 #2"),
        ("--context=prod --server=p1,ssh://f ps", "p1:7000 ssh://f"),
        ("--context=default ps", DEFAULT_SOCKET),
        ("--context=prdo ps", "not_found"),
        ("--server= ps", "usage"),
        ("JACO_TOKEN=#3\n ps", "p1:7000 p2:7000 #3"),
        ("JACO_TOKEN=#3 --token=#4 ps", "p1:7000 p2:7000 #4"),
        ("--token=#4 --token-file=/nonexistent ps", "not_found"),
        ("JACO_TOKEN=#3 --server=ssh://f ps", "ssh://f"),
        ("JACO_TOKEN=damaged --socket=/f ps", "/f"),
        ("--token=#4 --socket=/f ps", "usage"),
        ("--token=#4 --server=ssh://f ps", "usage"),
        ("JACO_SERVER=v JACO_CONTEXT=test JACO_TOKEN=#3 uninstall", DEFAULT_SOCKET),
        ("JACO_SERVER=v JACO_SOCKET=/v node join", "/v"),
    ] {
        assert_eq!(chosen(line, contexts), wanted, "{line}");
    }
}

#[test]
fn a_broken_file_affects_only_the_commands_that_need_it() {
    let broken = || Err(Fault::new(ErrorCode::ParseFailed, "broken"));
    assert_eq!(chosen("ps", broken), "parse_failed");
    for line in ["--socket=/f ps", "JACO_SOCKET=/v ps", "JACO_SERVER=v ps", "up"] {
        assert_ne!(chosen(line, broken), "parse_failed", "{line}");
    }
}

#[test]
fn a_damaged_or_misplaced_token_is_refused_and_not_shown() {
    for line in [
        "JACO_TOKEN=hunter2",
        "JACO_TOKEN=JACOT-hunter2-#3",
        "JACO_TOKEN=#3\r\nhunter2:",
        "JACO_SERVER=JACOT-hunter2",
        "--context=JACOT-hunter2",
        "--token-file=JACOT-hunter2",
        "JACO_CA_CERT=JACOT-hunter2",
    ] {
        let fault = access(line).target(contexts).unwrap_err();
        assert!(!format!("{fault:?}").contains("hunter2"), "{fault:?}");
    }
}

#[test]
fn the_ca_of_the_token_beats_that_of_the_context_which_beats_the_file() {
    let pinned = || {
        let mut all = contexts()?;
        all.contexts[0].ca_digest = Some(CaDigest([0x11; 32]).to_string());
        Ok(all)
    };
    let ca = |line| access(line).target(pinned).map(|target| target.ca).map_err(|fault| fault.code);
    assert_eq!(ca("JACO_TOKEN=JACOT-#4-#3 ps"), Ok(Some(CaDigest([0x44; 32]))));
    assert_eq!(ca("--ca-cert=/dev/null ps"), Ok(Some(CaDigest([0x11; 32]))));
    assert_eq!(ca("--ca-cert=/dev/null --server=p1 ps"), Err(ErrorCode::CertInvalid));
}

#[test]
fn another_command_gets_the_flag_that_selects_the_same_cluster() {
    for (flag, value, variable, context, expected) in [
        ("--token", "hush", "", None, ""),
        ("--token", "hush", "", Some("current"), "--context current"),
        ("--token", "hush", "JACO_SERVER", None, "--server a.example.com"),
        ("--context", "prod", "JACO_SERVER", Some("prod"), "--context prod"),
        ("--socket", "/run/a b", "JACO_SERVER", None, "--socket '/run/a b'"),
    ] {
        let mut access =
            Access::from_variables(|name| (name == variable).then(|| "a.example.com".to_owned()));
        access.flags.set(flag, value);
        let target = Target { context: context.map(str::to_owned), ..Target::default() };
        assert_eq!(access.flags_for(&target), expected);
    }
}

#[test]
fn the_files_of_the_token_and_the_ca_are_the_same_in_each_saved_form() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    for (form, bytes) in jaco_text::samples::commented(&format!("{}\n", "5".repeat(64))) {
        std::fs::write(path, bytes).unwrap();
        let line = format!("--token-file={path} status");
        assert!(chosen(&line, contexts).ends_with(" #5"), "{form}");
    }
    let pem = include_str!("../../../../tests/releases/c8c58d2f/node-1/node/ca.crt");
    for (form, bytes) in jaco_text::samples::commented(pem) {
        std::fs::write(path, bytes).unwrap();
        assert_eq!(CaDigest::of_file(path), CaDigest::of_pem(pem, ""), "{form}");
    }
}

#[test]
fn a_command_for_this_host_names_the_selection_that_it_ignores() {
    let ignored = |command: &str, variable: &str, value: &str| {
        let access = Access::from_variables(|name| (name == variable).then(|| value.to_owned()));
        Access { command: Command(command.to_owned()), ..access }.ignored_selection(contexts)
    };
    let wanted = "`jaco up` acts on this machine, not on the context prod.";
    assert_eq!(ignored("up", "", "").as_deref(), Some(wanted));
    assert!(ignored("uninstall", "JACO_CONTEXT", "test").unwrap().ends_with("the context test."));
    assert!(ignored("up", "JACO_SERVER", "a").unwrap().ends_with("in JACO_SERVER."));
    assert_eq!(ignored("up", "JACO_CONTEXT", "default"), None);
    assert_eq!(ignored("up", "JACO_SOCKET", "/run/jaco.sock"), None);
    assert_eq!(ignored("apply", "", ""), None);
}
