//! `git http-backend` with TLS and a password.

use crate::sample::{self, assert_fails, assert_serves, over_http};
use jaco_git::{Remote, check_branch};
use jaco_lab::{GitBehaviour, GitRepository, GitServer};
use std::fs;
use std::net::Ipv4Addr;

/// Returns a server with the sample in `main`, and its first commit in `large`.
pub(crate) fn serve_sample(name: &str) -> (GitServer, GitRepository) {
    let server = GitServer::start(Ipv4Addr::LOCALHOST).unwrap();
    let repository = server.create(name).unwrap();
    sample::fill(&repository);
    repository.git(&["push", "origin", "main", "HEAD~:refs/heads/large"]).unwrap();
    (server, repository)
}

fn logged_in(server: &GitServer, url: &str) -> Remote {
    over_http(url, Some(GitServer::PASSWORD), &server.certificate())
}

#[tokio::test]
async fn the_checkout_equals_gits_in_both_protocols_and_after_a_force_push() {
    let (server, repository) = serve_sample("my shop");
    let remote = logged_in(&server, &server.https_url("my shop"));
    let old = repository.git(&["rev-parse", "HEAD~"]).unwrap();
    let pulls = (0..3000).map(|number| format!("{old} refs/pull/{number}/head\n"));
    let refs =
        format!("{old} refs/heads/main-2\n{old} refs/tags/main\n{}", String::from_iter(pulls));
    fs::write(server.bare("my shop").join("packed-refs"), refs).unwrap();
    for behaviour in [GitBehaviour::Sound, GitBehaviour::Protocol0] {
        repository.write("compose.yaml", format!("{behaviour:?}")).unwrap();
        repository.git(&["add", "compose.yaml"]).unwrap();
        repository.git(&["commit", "--amend", "--no-edit"]).unwrap();
        repository.push().unwrap();
        server.behave(behaviour).unwrap();
        assert_serves(&remote, &repository).await;
    }
    assert_eq!(server.listings().unwrap(), 2, "only the first two calls are in protocol 2");
    assert_eq!(server.fetches().unwrap(), 2, "a poll fetches nothing");
    assert_serves(&logged_in(&server, &server.http_url("my shop")), &repository).await;
}

#[tokio::test]
async fn a_bad_day_fails_only_its_own_fetch() {
    let (server, repository) = serve_sample("shop");
    let remote = logged_in(&server, &server.https_url("shop"));
    for (behaviour, branch, reason, text) in [
        (GitBehaviour::Away, "main", "away", "503"),
        (GitBehaviour::RefusingLogin, "main", "login", "refuses the login"),
        (GitBehaviour::LoginPage, "main", "protocol", "sends a page"),
        (GitBehaviour::CutPack, "main", "away", "the connection ended"),
        (GitBehaviour::StalledPack, "main", "away", "not answered for 30s"),
        (GitBehaviour::Protocol0, "large", "limit_exceeded", "1 MiB to fetch"),
        (GitBehaviour::Sound, "large", "limit_exceeded", "1 MiB to fetch"),
        (GitBehaviour::Sound, "mai", "branch", "no branch mai"),
    ] {
        server.behave(behaviour).unwrap();
        assert_fails(&remote, branch, reason, text).await;
    }
    assert_serves(&remote, &repository).await;
}

#[tokio::test]
async fn a_wrong_setup_is_refused_with_its_cause() {
    let server = GitServer::start(Ipv4Addr::LOCALHOST).unwrap();
    let repository = server.create("empty").unwrap();
    let sha256 = server.bare("sha256").display().to_string();
    repository.git(&["init", "--object-format=sha256", &sha256]).unwrap();
    let author = ["-C", &sha256, "-c", "user.name=Ann", "-c", "user.email=ann@example.com"];
    repository.git(&[&author[..], &["commit", "--allow-empty", "--message=A"]].concat()).unwrap();
    for behaviour in [GitBehaviour::Protocol0, GitBehaviour::Sound] {
        server.behave(behaviour).unwrap();
        for (name, reason, text) in [
            ("empty", "branch", "no branch main"),
            ("typo", "repository", "404"),
            ("sha256", "unsupported", "SHA-256"),
        ] {
            assert_fails(&logged_in(&server, &server.https_url(name)), "main", reason, text).await;
        }
    }
    let url = server.https_url("empty").replace("//", "//hush@");
    assert_fails(&over_http(&url, None, &server.certificate()), "main", "login", "demands").await;
    let other = GitServer::start(Ipv4Addr::LOCALHOST).unwrap();
    assert_fails(&logged_in(&other, &url), "main", "certificate", "UnknownIssuer").await;
    drop(server);
    assert_fails(&logged_in(&other, &url), "main", "away", "Connection refused").await;
}

#[tokio::test]
async fn a_redirect_is_followed_only_on_the_same_server_and_never_out_of_tls() {
    let (server, repository) = serve_sample("shop");
    let moved = logged_in(&server, &server.https_url("moved"));
    server.behave(GitBehaviour::Moved(server.https_url("shop"))).unwrap();
    assert_serves(&moved, &repository).await;
    assert_serves(&logged_in(&server, &server.http_url("moved")), &repository).await;
    for (target, requests, text) in [
        (server.http_url("shop"), 1, "has no TLS"),
        (server.https_url("shop").replace("127.0.0.1", "localhost"), 1, "another host"),
        ("/moved.git".to_owned(), 6, "more than 5 times"),
    ] {
        server.behave(GitBehaviour::Moved(target)).unwrap();
        let before = server.polls().unwrap();
        assert_fails(&moved, "main", "redirect", text).await;
        assert_eq!(server.polls().unwrap() - before, requests);
    }
}

#[test]
fn the_names_of_branches_are_those_that_git_allows() {
    let directory = tempfile::tempdir().unwrap();
    let repository = GitRepository::init(directory.path()).unwrap();
    let names =
        "main|release/1.2|ä#+@|a./b||HEAD|-a|a.|a/|/a|a/.b|a.lock/b|a..b|a@{b|a b|a\nb|a*|a:b";
    for name in names.split('|') {
        let by_git = repository.git(&["check-ref-format", "--branch", name]);
        assert_eq!(check_branch(name).is_ok(), by_git.is_ok(), "{name:?}");
    }
}
