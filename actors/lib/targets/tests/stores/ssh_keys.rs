//! The keys of users and servers in each type and form, against Debian's sshd.

use crate::contract::reason;
use crate::sftp::{key, log_in};
use jaco_lab::{SftpDisk, SftpServer};
use jaco_model::spec::SecretText;
use jaco_targets::Login;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};

fn keygen(arguments: &str, file: &Path) -> String {
    let mut command = Command::new("ssh-keygen");
    let output =
        command.args(["-N", ""]).args(arguments.split(' ')).arg("-f").arg(file).output().unwrap();
    assert!(output.status.success(), "{arguments}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Returns the file of a new private key, beside which is the public one.
fn new_key(directory: &Path, options: &str) -> PathBuf {
    let file = directory.join(options.replace(' ', ""));
    keygen(options, &file);
    file
}

/// Returns the public key without its comment.
fn public_key(file: &Path) -> String {
    let line = fs::read_to_string(file.with_extension("pub")).unwrap();
    Vec::from_iter(line.split(' ').take(2)).join(" ")
}

fn authorize(server: &SftpServer, file: &Path) {
    fs::write(server.identity().with_extension("pub"), public_key(file)).unwrap();
}

#[tokio::test]
async fn a_key_logs_in_whatever_its_type_form_and_white_space() {
    let server = SftpServer::start(Ipv4Addr::LOCALHOST).unwrap();
    let directory = tempfile::tempdir().unwrap();
    for options in [
        "-t ed25519",
        "-t rsa",
        "-t rsa -b 2048 -m PEM",
        "-t rsa -b 2048 -m PKCS8",
        "-t ecdsa",
        "-t ecdsa -b 521",
        "-t ecdsa -b 384 -m PEM",
        "-t ecdsa -m PKCS8",
    ] {
        let file = new_key(directory.path(), options);
        authorize(&server, &file);
        let pasted = fs::read_to_string(file).unwrap().replace('\n', " \r\n  ");
        let login = Login::SshKey(SecretText::new(format!("\u{feff}{pasted}")));
        let outcome = log_in(&server.url(), &login, None).await;
        assert!(outcome.is_ok(), "{options}: {outcome:?}");
    }
}

#[tokio::test]
async fn a_key_that_cannot_serve_is_refused_with_its_cause() {
    let directory = tempfile::tempdir().unwrap();
    let new = |options| new_key(directory.path(), options);
    let plain = new("-t ecdsa");
    let text = |text: &str| Login::SshKey(SecretText::new(text));
    for (login, expected) in [
        (key(&new("-t ed25519 -a 1 -N passphrase")), "no passphrase"),
        (key(&new("-t ecdsa -m PEM -N passphrase")), "no passphrase"),
        (key(&new("-t ecdsa -m PKCS8 -N passphrase")), "no passphrase"),
        (key(&plain.with_extension("pub")), "is a public key"),
        (text(&keygen("-e -m RFC4716", &plain)), "is a public key"),
        (text(&keygen("-e -m PKCS8", &plain)), "is a public key"),
        (text(&fs::read_to_string(&plain).unwrap()[..200]), "is damaged"),
        (text("PuTTY-User-Key-File-3: ssh-rsa\nEncryption: none\n"), "PuTTY"),
    ] {
        // The key is read before any connection.
        let refusal = reason(log_in("sftp://me@127.0.0.1/", &login, None).await);
        assert!(refusal.contains(expected), "{expected}: {refusal}");
    }
}

#[tokio::test]
async fn any_of_a_servers_keys_can_be_pinned_also_by_its_fingerprint() {
    let mut server = SftpServer::start(Ipv4Addr::LOCALHOST).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let files =
        ["-t ed25519", "-t ecdsa", "-t rsa -b 2048"].map(|kind| new_key(directory.path(), kind));
    server.configure(&files, "").unwrap();
    server.restart(SftpDisk::Sound).unwrap();
    let url = server.url();
    let login = key(&server.identity());
    for file in &files {
        for given in [public_key(file), keygen("-l", file)] {
            assert_eq!(log_in(&url, &login, Some(&given)).await.unwrap(), public_key(file));
        }
    }
    let scanned =
        String::from_iter(files.iter().rev().map(|file| format!("nas {}\n", public_key(file))));
    for given in [None, Some(&*scanned)] {
        assert_eq!(log_in(&url, &login, given).await.unwrap(), public_key(&files[0]));
    }
    let other = new_key(directory.path(), "-t ecdsa -b 256");
    for given in [public_key(&other), keygen("-l", &other)] {
        assert_eq!(reason(log_in(&url, &login, Some(&given)).await), "target_unavailable host_key");
    }
}

/// Passes one connection after the other to `server`, but drops the second.
async fn relay_all_but_second(listener: &TcpListener, server: &str) -> std::io::Result<()> {
    let mut connections = 0;
    loop {
        let (mut client, _) = listener.accept().await?;
        connections += 1;
        if connections != 2 {
            let mut upstream = TcpStream::connect(server).await?;
            drop(copy_bidirectional(&mut client, &mut upstream).await);
        }
    }
}

#[tokio::test]
async fn a_connection_that_drops_between_two_types_of_key_is_no_wrong_key() {
    let mut server = SftpServer::start(Ipv4Addr::LOCALHOST).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let files = ["-t ed25519", "-t ecdsa"].map(|kind| new_key(directory.path(), kind));
    server.configure(&files, "").unwrap();
    server.restart(SftpDisk::Sound).unwrap();
    let url = server.url();
    let address = url.split(['@', '/']).nth(3).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let relayed_url = url.replace(address, &listener.local_addr().unwrap().to_string());
    let login = key(&server.identity());
    let fingerprint = keygen("-l", &files[1]);
    let shown = tokio::select! {
        ended = relay_all_but_second(&listener, address) => panic!("{ended:?}"),
        shown = log_in(&relayed_url, &login, Some(&fingerprint)) => shown,
    };
    assert_eq!(shown.unwrap(), public_key(&files[1]));
}

#[tokio::test]
async fn rsa_signs_with_either_hash_of_sha2_and_never_with_sha1() {
    let mut server = SftpServer::start(Ipv4Addr::LOCALHOST).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let files = [new_key(directory.path(), "-t rsa -b 2048")];
    authorize(&server, &files[0]);
    for (of_server, of_user, refusal) in [
        ("rsa-sha2-256", "rsa-sha2-256", None),
        ("rsa-sha2-512", "rsa-sha2-512", None),
        ("ssh-rsa", "rsa-sha2-512", Some("target_unavailable failed")),
        ("rsa-sha2-512", "ssh-rsa", Some("target_unavailable login")),
    ] {
        let options =
            format!("HostKeyAlgorithms {of_server}\nPubkeyAcceptedAlgorithms {of_user}\n");
        server.configure(&files, &options).unwrap();
        server.restart(SftpDisk::Sound).unwrap();
        let outcome = log_in(&server.url(), &key(&files[0]), None).await;
        assert_eq!(outcome.is_err().then(|| reason(outcome)).as_deref(), refusal, "{options}");
    }
}
