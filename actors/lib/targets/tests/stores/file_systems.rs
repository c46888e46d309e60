//! A directory, and what it shares with SFTP: leftovers, and disks that are full or read-only.

use crate::contract::{self, listed, reason};
use jaco_lab::{SftpDisk, SftpServer};
use jaco_targets::{Directory, Store};
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub(crate) fn open(path: &Path) -> Arc<dyn Store> {
    Directory::open(path).unwrap().into_store()
}

/// Opens the server's directory in both ways.
async fn both(server: &SftpServer) -> [Arc<dyn Store>; 2] {
    [crate::sftp::open(server).await, open(&server.served_directory().unwrap())]
}

#[tokio::test]
async fn a_directory_keeps_the_contract() {
    let root = tempfile::tempdir().unwrap();
    contract::check(open(root.path()), 20).await;
    assert_eq!(fs::metadata(root.path().join("shop/db@1/a")).unwrap().len(), 2_500_001);
    assert_eq!(reason(Directory::open(&root.path().join("absent"))), "target_missing missing");
}

#[tokio::test]
async fn no_link_is_followed_out_of_a_directory() {
    let [root, outside] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let store = open(root.path());
    let other = outside.path().join("file");
    fs::write(&other, "outside").unwrap();
    symlink(&outside, root.path().join("directory")).unwrap();
    symlink(&other, root.path().join("file")).unwrap();
    assert_eq!(listed(&*store, "").await, [""; 0]);
    for fault in [
        store.read("file").await.err(),
        store.read("directory/file").await.err(),
        store.write("directory/file", "new".into()).await.err(),
        store.list("directory").await.err(),
        store.remove("directory/file").await.err(),
    ] {
        assert!(fault.unwrap().message.contains("link"));
    }
    store.write_verified("file", "new".into()).await.unwrap();
    assert_eq!(fs::read_to_string(other).unwrap(), "outside");
}

#[tokio::test]
async fn leftovers_are_not_listed_and_a_writer_removes_the_old_ones() {
    let server = SftpServer::start(Ipv4Addr::LOCALHOST).unwrap();
    let partial = server.directory().join(".jaco-partial");
    crate::sftp::open(&server).await.write("file", "a".into()).await.unwrap();
    for store in both(&server).await {
        let [old, _] = ["old", "new"].map(|name| File::create(partial.join(name)).unwrap());
        let now = old.metadata().unwrap().modified().unwrap();
        old.set_modified(now - Duration::from_hours(25)).unwrap();
        let left = || ["old", "new"].map(|name| partial.join(name).is_file());
        assert_eq!(listed(&*store, "").await, ["file: 1"]);
        assert_eq!(left(), [true, true]);
        store.write("file", "b".into()).await.unwrap();
        assert_eq!(left(), [false, true]);
    }
}

#[tokio::test]
async fn a_full_or_read_only_disk_is_named_and_keeps_its_files() {
    let mut server = SftpServer::start(Ipv4Addr::LOCALHOST).unwrap();
    crate::sftp::open(&server).await.write("file", "kept".into()).await.unwrap();
    server.restart(SftpDisk::Full).unwrap();
    for store in both(&server).await {
        assert_eq!(reason(store.write("file", vec![1; 200_000].into()).await), "no_space full");
        assert_eq!(listed(&*store, "").await, ["file: 4"]);
        // The failed file has given its room back.
        store.write("small", vec![1; 40_000].into()).await.unwrap();
        store.remove("small").await.unwrap();
    }
    server.restart(SftpDisk::ReadOnly).unwrap();
    for store in both(&server).await {
        assert_eq!(reason(store.write("file", "new".into()).await), "target_unavailable read_only");
        assert_eq!(reason(store.remove("file").await), "target_unavailable read_only");
        assert_eq!(store.read("file").await.unwrap().unwrap(), "kept");
    }
}
