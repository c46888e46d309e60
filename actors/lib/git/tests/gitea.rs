//! A real forge, over HTTPS and its own SSH server.

#![cfg(test)]

mod sample;

use jaco_lab::{GitServer, Gitea};
use sample::{assert_fails, assert_serves, over_http, over_ssh};
use serde_json::json;

#[tokio::test]
async fn gitea_serves_passwords_tokens_and_deploy_keys_also_after_a_rename() {
    let gitea = Gitea::start().unwrap();
    let repository = gitea.create("shop").unwrap();
    let url = gitea.https_url("shop");
    let token = gitea.token("reader", "read:repository").unwrap();
    let http = |url: &str, password: Option<&str>| over_http(url, password, &gitea.certificate());
    let ssh = |name: &str| over_ssh(&gitea.ssh_url(name), &gitea.identity(), None);
    assert_fails(&http(&url, Some(&token)), "main", "branch", "no branch main").await;

    sample::fill(&repository);
    repository.git(&["push", "origin", "main", "HEAD~:refs/heads/large"]).unwrap();
    assert_serves(&http(&url, Some(GitServer::PASSWORD)), &repository).await;
    assert_serves(&http(&url.replace(".git", "/"), Some(&token)), &repository).await;
    let host_key = assert_serves(&ssh("shop"), &repository).await.host_key.unwrap();
    let pinned = over_ssh(&gitea.ssh_url("shop"), &gitea.identity(), Some(&host_key));
    for remote in [pinned, http(&url, Some(&token))] {
        assert_fails(&remote, "large", "limit_exceeded", "1 MiB to fetch").await;
    }

    let other_scope = gitea.token("issues", "read:issue").unwrap();
    assert_fails(&http(&url, Some(&other_scope)), "main", "login", "refuses the login").await;
    assert_fails(&http(&url, None), "main", "login", "demands a login").await;
    assert_fails(&http(&gitea.https_url("typo"), Some(&token)), "main", "repository", "404").await;
    assert_fails(&ssh("typo"), "main", "repository", "reports: Cannot find repository").await;

    gitea.edit("shop", &json!({ "name": "store" })).unwrap();
    assert_serves(&http(&url, Some(&token)), &repository).await;
    gitea.edit("store", &json!({ "private": false })).unwrap();
    assert_serves(&http(&gitea.https_url("store"), None), &repository).await;
}
