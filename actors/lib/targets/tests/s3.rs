//! The contract and the bad days of S3, against SeaweedFS.

#![cfg(test)]

mod contract;

use contract::reason;
use jaco_lab::S3Server;
use jaco_model::spec::SecretText;
use jaco_targets::{Login, Patience, Store, connect};
use std::net::Ipv4Addr;
use std::sync::Arc;

async fn open(url: &str, [(_, access_key), (_, secret)]: [(&str, &str); 2]) -> Arc<dyn Store> {
    let login = Login::S3 { access_key: access_key.into(), secret_key: SecretText::new(secret) };
    connect(&url.parse().unwrap(), &login, None, &Patience::brief()).await.unwrap().0
}

#[tokio::test]
async fn s3_keeps_the_contract_and_tells_its_failures_apart() {
    let mut server = S3Server::start(Ipv4Addr::LOCALHOST).unwrap();
    let url = server.url();
    let [name, secret] = S3Server::KEYS;
    let store = open(&url, S3Server::KEYS).await;
    contract::check(store.clone(), 1_001).await;
    store.write("kept", "kept".into()).await.unwrap();

    for keys in [[name, ("", "wrong")], [("", "nobody"), secret]] {
        assert_eq!(reason(open(&url, keys).await.read("kept").await), "target_unavailable login");
    }
    let reader = open(&url, S3Server::READER_KEYS).await;
    assert_eq!(reason(reader.write("kept", "new".into()).await), "target_unavailable read_only");
    assert_eq!(reason(reader.remove("kept").await), "target_unavailable read_only");
    assert_eq!(reader.read("kept").await.unwrap().unwrap(), "kept");
    let absent = open(&url.replace("s3://", "s3://no-"), S3Server::KEYS).await;
    assert_eq!(reason(absent.read("kept").await), "target_missing missing");

    server.stop();
    assert_eq!(reason(store.read("kept").await), "target_unavailable away");
    server.restart().unwrap();
    assert_eq!(store.read("kept").await.unwrap().unwrap(), "kept");
}
