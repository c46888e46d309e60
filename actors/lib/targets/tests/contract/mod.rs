//! The behaviour that every kind of store has.

use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_model::{ErrorCode, Fault};
use jaco_targets::{Store, below, check_owner, probe};
use jaco_wire::agent::{Answer, StoreRequest};
use std::assert_matches;
use std::sync::Arc;

/// Checks an empty store. `many` is a number of files that do not fit into one page of its lists.
pub(crate) async fn check(root: Arc<dyn Store>, many: usize) {
    assert_eq!(listed(&*root, "").await, [""; 0]);
    assert_eq!(check_owner(&*root, None).await.unwrap_err().code, ErrorCode::TargetMissing);
    probe(&*root, true).await.unwrap();
    let store = below(root.clone(), "shop/db@1");
    files_are_replaced_listed_and_removed(&*store).await;
    assert_eq!(listed(&*root, "").await, ["shop/db@1/data2/a b+ü%2F&?#: 0"]);
    ranges_are_exact(&*store).await;
    for store in [&root, &store] {
        no_path_leads_out(&**store).await;
    }
    let write = async |number| store.write(&format!("many/new/{number}"), Bytes::new()).await;
    stream::iter(0..many).map(write).buffer_unordered(8).try_collect::<()>().await.unwrap();
    assert_eq!(store.list("many").await.unwrap().len(), many);
}

async fn files_are_replaced_listed_and_removed(store: &dyn Store) {
    let odd = "data2/a b+ü%2F&?#";
    assert_eq!(store.read("config").await.unwrap(), None);
    for (path, text) in [("config", "old"), ("config", "newer"), ("data/0a/b", "b"), (odd, "")] {
        store.write(path, text.into()).await.unwrap();
        assert_eq!(store.read(path).await.unwrap().unwrap(), text);
    }
    assert_eq!(listed(store, "").await, ["config: 5", "data/0a/b: 1", &format!("{odd}: 0")]);
    assert_eq!(listed(store, "data").await, ["0a/b: 1"]);
    assert_eq!(listed(store, "absent/too").await, [""; 0]);
    for path in ["config", "config", "data/0a/b", "absent/too"] {
        store.remove(path).await.unwrap();
        assert_eq!(store.read(path).await.unwrap(), None);
    }
}

async fn ranges_are_exact(store: &dyn Store) {
    // More than SFTP has in flight, and no multiple of its chunks.
    let pack = Bytes::from_iter((0..2_500_001_u32).map(|index| (index % 251) as u8));
    try_join_all(["a", "b"].map(|name| store.write_verified(name, pack.clone()))).await.unwrap();
    let read = |path: &str, offset: usize, length: usize| {
        let range = Some((offset as u64, length as u64));
        store.call(StoreRequest::Read { path: path.into(), range }, Bytes::new())
    };
    for (offset, length) in [(0, 1), (1_000, 70_000), (pack.len() - 4, 4)] {
        assert!(read("a", offset, length).await.unwrap().1 == pack[offset..][..length]);
    }
    for offset in [pack.len() - 4, pack.len(), pack.len() + 9] {
        assert_eq!(reason(read("a", offset, 5).await), "target_unavailable damaged");
    }
    assert_matches!(read("absent", 0, 1).await.unwrap().0, Answer::Missing);
}

async fn no_path_leads_out(store: &dyn Store) {
    for path in ["..", "../x", "a/../../x", "/x", "a//b", "a/", "./a", "a\0", ".jaco-partial/x"] {
        let faults = [
            store.read(path).await.err(),
            store.write(path, Bytes::new()).await.err(),
            store.list(path).await.err(),
            store.remove(path).await.err(),
        ];
        assert_eq!(
            faults.map(|fault| fault.unwrap().code),
            [ErrorCode::ValidationFailed; 4],
            "{path}"
        );
    }
}

pub(crate) async fn listed(store: &dyn Store, directory: &str) -> Vec<String> {
    let entries = store.list(directory).await.unwrap().into_iter();
    let mut lines = Vec::from_iter(entries.map(|entry| format!("{}: {}", entry.path, entry.size)));
    lines.sort();
    lines
}

/// Returns the code and the reason of a failure, which must not show a signed URL.
pub(crate) fn reason<T>(outcome: Result<T, Fault>) -> String {
    let fault = outcome.err().expect("the call must fail");
    assert!(!format!("{fault:?}").contains("X-Amz"), "{fault:?}");
    println!("{fault:?}");
    format!("{} {}", fault.code, fault.detail("reason").unwrap_or(&fault.message))
}
