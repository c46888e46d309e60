//! SFTP against Debian's sshd and AsyncSSH: the contract, logins, host keys and lost connections.

use crate::contract::{self, reason};
use jaco_lab::{Server, SftpDisk, SftpServer, python_with_asyncssh};
use jaco_model::Fault;
use jaco_model::spec::SecretText;
use jaco_targets::{Login, Patience, Store, connect};
use std::fs;
use std::io::{BufRead, BufReader};
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

pub(crate) async fn open(server: &SftpServer) -> Arc<dyn Store> {
    open_at(&server.url(), &key(&server.identity())).await
}

async fn open_at(url: &str, login: &Login) -> Arc<dyn Store> {
    connect(&url.parse().unwrap(), login, None, &Patience::brief()).await.unwrap().0
}

/// Returns the server's key.
pub(crate) async fn log_in(
    url: &str,
    login: &Login,
    host_key: Option<&str>,
) -> Result<String, Fault> {
    connect(&url.parse().unwrap(), login, host_key, &Patience::brief())
        .await
        .map(|(_, key)| key.unwrap())
}

pub(crate) fn key(file: &Path) -> Login {
    Login::SshKey(SecretText::new(fs::read_to_string(file).unwrap()))
}

fn new_key(kind: &str, passphrase: &str) -> Login {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("key");
    let mut command = Command::new("ssh-keygen");
    command.args(["-q", "-a", "1", "-t", kind, "-N", passphrase, "-f"]).arg(&file);
    assert!(command.status().unwrap().success());
    key(&file)
}

#[tokio::test]
async fn sftp_keeps_the_contract() {
    let server = SftpServer::start(Ipv4Addr::LOCALHOST).unwrap();
    contract::check(open(&server).await, 101).await;
    assert_eq!(fs::metadata(server.directory().join("shop/db@1/a")).unwrap().len(), 2_500_001);
}

#[tokio::test]
async fn asyncssh_keeps_the_contract() {
    let directory = tempfile::tempdir().unwrap();
    let mut python = python_with_asyncssh().unwrap();
    python.args(["-c", include_str!("asyncssh_server.py")]).arg(directory.path());
    let mut process = python.stdout(Stdio::piped()).spawn().unwrap();
    let output = BufReader::new(process.stdout.take().unwrap());
    let _server = Server::from(process);
    let port = output.lines().next().unwrap().unwrap();
    let login = Login::SshPassword(SecretText::new("sesame"));
    // Its handles count up, and are no UTF-8 from 128 on.
    contract::check(open_at(&format!("sftp://storage@127.0.0.1:{port}/"), &login).await, 130).await;
}

#[tokio::test]
async fn a_login_is_a_key_or_a_password() {
    let server = SftpServer::start(Ipv4Addr::LOCALHOST).unwrap();
    let url = server.url();
    let password = |text| Login::SshPassword(SecretText::new(text));
    for (login, expected) in [
        (password("wrong"), "target_unavailable login"),
        (new_key("ed25519", ""), "target_unavailable login"),
        (new_key("ed25519", "a passphrase"), "no passphrase"),
        (new_key("ecdsa", ""), "target_unavailable login"),
        (key(&server.identity().with_extension("pub")), "private key"),
        (Login::None, "--identity"),
    ] {
        assert!(reason(log_in(&url, &login, None).await).contains(expected), "{expected}");
    }
    let login = password(SftpServer::PASSWORD);
    let home = url.replace(server.directory().to_str().unwrap(), "/~");
    log_in(&format!("{home}/files"), &login, None).await.unwrap();
    assert_eq!(reason(log_in(&format!("{home}/no"), &login, None).await), "target_missing missing");
    let forbidden = open_at(&home, &login).await;
    assert_eq!(reason(forbidden.write("file", "".into()).await), "target_unavailable read_only");
}

#[tokio::test]
async fn a_store_connects_again_but_only_to_the_same_server() {
    let mut server = SftpServer::start(Ipv4Addr::LOCALHOST).unwrap();
    let url = server.url();
    let login = key(&server.identity());
    let pinned = server.host_key().unwrap();
    for given in [None, Some(&*pinned), Some(&format!("[nas]:22 {pinned} root@nas"))] {
        assert_eq!(log_in(&url, &login, given).await.unwrap(), pinned);
    }
    assert!(reason(log_in(&url, &login, Some("nas")).await).contains("host key must be"));

    let store = open(&server).await;
    server.restart(SftpDisk::Sound).unwrap();
    store.write_verified("file", "text".into()).await.unwrap();
    server.stop().unwrap();
    assert_eq!(reason(store.read("file").await), "target_unavailable away");

    server.replace_host_key().unwrap();
    assert_eq!(reason(store.read("file").await), "target_unavailable host_key");
    let refusal = log_in(&url, &login, Some(&pinned)).await.unwrap_err().message;
    let shown = refusal.split([' ', ',']).find(|word| word.starts_with("SHA256:"));
    assert!(shown.is_some(), "{refusal}");
    assert_eq!(log_in(&url, &login, shown).await.unwrap(), server.host_key().unwrap());
}
