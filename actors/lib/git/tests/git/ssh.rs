//! OpenSSH with `git-shell`.

use crate::http::serve_sample;
use crate::sample::{assert_fails, assert_serves, over_ssh};
use jaco_git::Remote;
use jaco_kit::task;
use jaco_lab::{GitSshServer, until};
use jaco_model::ErrorCode;
use jaco_model::spec::SecretText;
use jaco_model::view::GitLogin;
use std::net::Ipv4Addr;
use std::time::Duration;

/// Needs every kind of quoting.
const NAME: &str = "Ann's $shop!";

#[tokio::test]
async fn the_checkout_equals_gits_in_both_protocols_and_each_command_ends() {
    let (server, repository) = serve_sample(NAME);
    for version in [2, 0] {
        let sshd = GitSshServer::start(Ipv4Addr::LOCALHOST, version == 2).unwrap();
        let remote = over_ssh(&sshd.url(&server.bare(NAME)), &sshd.identity(), None);
        assert_fails(&remote, "large", "limit_exceeded", "1 MiB to fetch").await;
        let head = assert_serves(&remote, &repository).await;
        assert_eq!(head.host_key, Some(sshd.host_key().unwrap()));

        let all_ended = move || Ok(Some(sshd.ended_commands()).filter(|ended| ended.len() == 3));
        let wait = || until("the commands to end", Duration::from_secs(60), all_ended);
        let ended = task::blocking(wait).await.unwrap();
        let clean = ended.iter().filter(|line| **line == format!("version={version} exit=0"));
        assert_eq!(clean.count(), 2, "only the large fetch is broken off: {ended:?}");
    }
}

#[tokio::test]
async fn a_server_with_only_rsa_and_the_group_exchange_is_reached() {
    let (server, repository) = serve_sample("shop");
    let mut sshd = GitSshServer::start(Ipv4Addr::LOCALHOST, false).unwrap();
    sshd.restart_without_curves().unwrap();
    let remote = over_ssh(&sshd.url(&server.bare("shop")), &sshd.identity(), None);
    let head = assert_serves(&remote, &repository).await;
    assert_eq!(head.host_key, Some(sshd.host_key().unwrap()));
}

#[tokio::test]
async fn a_wrong_setup_is_refused_with_its_cause() {
    let (server, _) = serve_sample("shop");
    let mut sshd = GitSshServer::start(Ipv4Addr::LOCALHOST, true).unwrap();
    let other = GitSshServer::start(Ipv4Addr::LOCALHOST, true).unwrap();
    let url = sshd.url(&server.bare("shop"));
    let sound = over_ssh(&url, &sshd.identity(), Some(&sshd.host_key().unwrap()));
    assert_fails(&sound, "master", "branch", "no branch master").await;
    let other_pin = over_ssh(&url, &sshd.identity(), Some(&other.host_key().unwrap()));
    assert_fails(&other_pin, "main", "host_key", "not the pinned").await;
    assert_fails(&over_ssh(&url, &other.identity(), None), "main", "login", "the key").await;
    let typo = over_ssh(&sshd.url(&server.bare("typo")), &sshd.identity(), None);
    assert_fails(&typo, "main", "repository", "does not appear to be a git repository").await;
    sshd.stop().unwrap();
    assert_fails(&sound, "main", "away", "Connection refused").await;
}

#[test]
fn the_login_must_fit_the_url() {
    let key = GitLogin::SshKey(SecretText::new("no key"));
    for (url, login, host_key, code) in [
        ("git@git.example:shop", &GitLogin::None, None, ErrorCode::Usage),
        ("git@git.example:shop", &key, None, ErrorCode::ValidationFailed),
        ("https://git.example/shop", &key, None, ErrorCode::Usage),
        ("https://git.example/shop", &GitLogin::None, Some("SHA256:a"), ErrorCode::Usage),
    ] {
        assert_eq!(Remote::new(&url.parse().unwrap(), login, host_key).unwrap_err().code, code);
    }
}
