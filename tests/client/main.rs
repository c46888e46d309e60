//! Tests of the client form, which `cargo xtask client` builds. The full form has none here.

#![cfg(not(all(feature = "host", target_os = "linux")))]

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

/// Stands in for `ssh` to a node. No release has its processor, so no client downloads anything.
const SSH: &str = r"#!/bin/sh
printf '%s\n' 'jaco-result ' system=Linux processor=riscv64 systemd=yes checksum=0
";

/// Runs the binary under `name` in `home`. Returns its exit code and all its output.
fn run(home: &Path, name: &str, args: &str) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_jaco"));
    command.arg0(name).args(args.split_whitespace()).current_dir(home).env_clear();
    command.env("HOME", home).env("PATH", home);
    let output = command.env("JACO_SOCKET", "jaco.sock").output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn host_verbs_say_that_they_need_linux() {
    let home = tempfile::tempdir().unwrap();
    for (name, args) in [
        ("jacod", ""),
        ("jaco", "install --no-start"),
        ("jaco", "uninstall --purge"),
        ("jaco", "up"),
        ("jaco", "daemon"),
        ("jaco", "cluster init"),
        ("jaco", "node check"),
        ("jaco", "node join"),
        ("jaco", "node rejoin"),
        ("jaco", "doctor --config"),
        ("jaco", "doctor"),
    ] {
        let (code, output) = run(home.path(), name, args);
        let says_so = output.contains("needs Linux") || output.contains("need Linux");
        assert!(code == Some(1) && says_so, "{name} {args}: {code:?} {output}");
    }
    assert_eq!(home.path().read_dir().unwrap().count(), 0);
}

#[test]
fn the_help_of_a_host_verb_says_that_it_needs_linux() {
    let home = tempfile::tempdir().unwrap();
    for args in ["install --no-start --help", "help node join"] {
        let (code, output) = run(home.path(), "jaco", args);
        assert_eq!(code, Some(0), "{output}");
        assert!(output.contains("needs Linux") && output.contains("Examples:"), "{output}");
    }
}

#[test]
fn an_upgrade_without_a_file_or_a_release_is_a_usage_error() {
    let home = tempfile::tempdir().unwrap();
    let ssh = home.path().join("ssh");
    std::fs::write(&ssh, SSH).unwrap();
    std::fs::set_permissions(&ssh, PermissionsExt::from_mode(0o755)).unwrap();
    let unsupported = (1, "has the processor riscv64");
    let has_release = option_env!("JACO_RELEASE_URL").is_some_and(|url| !url.is_empty());
    let without_flags = if has_release { unsupported } else { (2, "--file or --url") };
    for (args, (expected, text)) in [
        ("cluster upgrade --server ssh://node.test", without_flags),
        ("cluster upgrade --server ssh://node.test --release-url .", unsupported),
        ("cluster init ssh://node.test", unsupported),
    ] {
        let (code, output) = run(home.path(), "jaco", args);
        assert!(code == Some(expected) && output.contains(text), "{args}: {code:?} {output}");
    }
}

#[test]
fn a_manifest_is_validated() {
    let home = tempfile::tempdir().unwrap();
    let validate = |service: &str| {
        let manifest = format!("name: shop\nservices:\n  web: {service}\n");
        std::fs::write(home.path().join("compose.yaml"), manifest).unwrap();
        run(home.path(), "jaco", "validate")
    };
    let (code, output) = validate("{image: nginx}");
    assert_eq!(code, Some(0), "{output}");
    let (code, output) = validate("{image: nginx, prots: []}");
    assert!(code != Some(0) && output.contains("prots"), "{output}");
}

#[test]
fn the_api_is_called() {
    let home = tempfile::tempdir().unwrap();
    let listener = UnixListener::bind(home.path().join("jaco.sock")).unwrap();
    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        answer(&mut stream, &version_body(env!("CARGO_PKG_VERSION")));
        let head = answer(&mut stream, r#"{"level":6}"#);
        // Stay connected until the client has read the response.
        (head, stream)
    });
    let (code, output) = run(home.path(), "jaco", "cluster feature raise");
    assert_eq!((code, output.as_str()), (Some(0), "Feature level: 6\n"));
    assert!(server.join().unwrap().0[0].starts_with("POST /v1/cluster/"));
}

#[test]
fn a_daemon_before_the_last_release_only_shows_its_version() {
    for (args, expected, text) in
        [("cluster feature raise", 1, "runs v0.8.0"), ("version --full", 0, "server: v0.8.0")]
    {
        let home = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(home.path().join("jaco.sock")).unwrap();
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            answer(&mut stream, &version_body("v0.8.0"));
            std::io::read_to_string(stream).unwrap()
        });
        let (code, output) = run(home.path(), "jaco", args);
        assert!(code == Some(expected) && output.contains(text), "{args}: {code:?} {output}");
        assert_eq!(server.join().unwrap(), "", "{args} has sent another request");
    }
}

/// Responds to the next request with `body`, and returns the lines of the request's head.
fn answer(stream: &mut UnixStream, body: &str) -> Vec<String> {
    let lines = BufReader::new(&*stream).lines().map(Result::unwrap);
    let head = lines.take_while(|line| !line.is_empty()).collect();
    write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    head
}

fn version_body(version: &str) -> String {
    format!(r#"{{"version":"{version}","commit":"","built":""}}"#)
}
