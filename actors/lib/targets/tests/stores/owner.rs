//! The owner of a target, and its password.

use crate::contract::reason;
use crate::file_systems::open;
use jaco_model::ErrorCode::{TargetMissing, TargetNotOwned, WrongPassword};
use jaco_model::spec::SecretText;
use jaco_targets::{Owner, below, check_owner, claim, guard_removals};

#[tokio::test]
async fn another_cluster_or_epoch_needs_the_password_and_reads_until_it_takes_over() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path());
    let password = SecretText::new("the right one");
    let [first, restored, drill, other] =
        [("a", 1, 0), ("a", 2, u64::MAX), ("a", 2, 7), ("b", 1, 0)]
            .map(|(cluster, epoch, lineage)| Owner { cluster: cluster.into(), epoch, lineage });
    let add = async |us, password, is_new, take_over| {
        claim(&*store, us, password, is_new, take_over).await.map_err(|fault| fault.code)
    };
    let check = async |writer| check_owner(&*store, writer).await.map_err(|fault| fault.code);

    assert_eq!(add(&first, &password, false, true).await, Err(TargetMissing));
    assert_eq!(add(&first, &password, true, false).await, Ok(true));
    let wrong = SecretText::new("another");
    assert_eq!(add(&first, &wrong, true, false).await, Err(WrongPassword));
    assert_eq!(add(&other, &wrong, false, true).await, Err(WrongPassword));
    assert_eq!(add(&restored, &password, false, false).await, Ok(false));
    for (writer, expected) in [
        (None, Ok(())),
        (Some(&first), Ok(())),
        (Some(&restored), Err(TargetNotOwned)),
        (Some(&other), Err(TargetNotOwned)),
    ] {
        assert_eq!(check(writer).await, expected);
    }

    assert_eq!(add(&restored, &password, false, true).await, Ok(true));
    assert_eq!(check(Some(&first)).await, Err(TargetNotOwned));
    assert_eq!(check(Some(&drill)).await, Err(TargetNotOwned));
    assert_eq!(check(Some(&restored)).await, Ok(()));

    let file = root.path().join("jaco-owner.json");
    assert!(!std::fs::read_to_string(&file).unwrap().contains(password.reveal()));
    std::fs::write(&file, "{").unwrap();
    let damaged = claim(&*store, &other, &wrong, true, false).await;
    assert_eq!(reason(damaged), "target_unavailable damaged");
}

#[tokio::test]
async fn an_open_store_removes_nothing_after_a_take_over() {
    let root = tempfile::tempdir().unwrap();
    let store = open(root.path());
    let password = SecretText::new("the right one");
    let [former, next] =
        ["a", "b"].map(|cluster| Owner { cluster: cluster.into(), epoch: 1, lineage: 0 });
    assert!(claim(&*store, &former, &password, true, false).await.unwrap());
    let repository = below(guard_removals(store.clone(), former), "shop/db");
    for name in ["first", "second"] {
        repository.write(name, "backup".into()).await.unwrap();
    }
    repository.remove("first").await.unwrap();

    assert!(claim(&*store, &next, &password, false, true).await.unwrap());
    assert_eq!(repository.remove("second").await.unwrap_err().code, TargetNotOwned);
    assert!(repository.read("first").await.unwrap().is_none());
    assert!(repository.read("second").await.unwrap().is_some());
}
