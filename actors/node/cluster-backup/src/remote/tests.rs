//! Uploads, retention and downloads, on a directory and with parts of a few bytes.

use super::*;
use futures_util::{StreamExt, stream};
use jaco_model::ErrorCode;
use jaco_targets::{Directory, Login};
use std::fs;
use std::io::Read;

const DAY: u64 = 86_400_000;

struct Target {
    directory: tempfile::TempDir,
    destination: Destination,
    runtime: tokio::runtime::Runtime,
}

impl Target {
    fn new() -> Target {
        let directory = tempfile::tempdir().unwrap();
        let store = Directory::open(directory.path()).unwrap().into_store();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        Target { directory, destination: Destination { store, may_delete: true }, runtime }
    }

    /// Uploads at `time`, and applies a retention of two. A `!` in `text` fails the stream.
    fn upload(&self, time: u64, label: &Label, text: &str) -> Result<String, Fault> {
        let piece = |byte| match byte {
            b'!' => Err(Fault::new(ErrorCode::StorageFailed, "cut")),
            _ => Ok(vec![byte]),
        };
        let file = stream::iter(text.to_owned().into_bytes()).map(piece).boxed();
        self.runtime.block_on(async {
            let (name, bytes) = self.destination.upload(file, label, WallMs(time)).await?;
            assert_eq!(bytes, text.len() as u64);
            if label.due.is_some() {
                self.destination.forget((&name, label), 2, WallMs(time)).await?;
            }
            Ok(name)
        })
    }

    fn download(&self, name: Option<&str>) -> Result<String, Fault> {
        let url = format!("dir://gone{}", self.directory.path().display());
        let mut download = Download::open(&url, &Login::None, None, name)?;
        let mut text = String::new();
        download.read_to_string(&mut text).map_err(|_| download.failure().unwrap().clone())?;
        Ok(text)
    }

    /// Returns the text of each name in order, or `half` if it is no backup.
    fn contents(&self) -> Vec<String> {
        let names = self.runtime.block_on(list(&*self.destination.store)).unwrap().into_keys();
        names.map(|name| self.download(Some(&name)).unwrap_or("half".into())).collect()
    }
}

fn label(due_day: Option<u64>) -> Label {
    let cluster_id = "c".into();
    let host = "a".into();
    let due = due_day.map(|day| WallMs(day * DAY));
    Label {
        cluster_id,
        epoch: 1,
        lineage: None,
        snapshot_index: 5,
        host,
        due,
        is_cluster_wide: false,
        is_complete: true,
    }
}

#[test]
fn a_file_returns_from_its_parts_unless_one_has_changed() {
    let target = Target::new();
    let text = "three parts of a backup";
    assert_eq!(target.download(None).unwrap_err().code, ErrorCode::NotFound);
    let even = target.upload(DAY, &label(None), &text[..2 * upload::PART_BYTES]).unwrap();
    let name = target.upload(2 * DAY, &label(None), text).unwrap();
    assert_eq!(target.download(None).unwrap(), text);
    assert!(target.download(Some("other")).unwrap_err().details["backups"].contains(&name));
    for file in [&part_name(2), MANIFEST] {
        fs::write(target.directory.path().join(path(&name, file)), "changed").unwrap();
        let fault = target.download(None).unwrap_err();
        assert!(fault.code == ErrorCode::BackupInvalid && fault.message.contains(file), "{fault}");
    }
    assert_eq!(target.download(Some(&even)).unwrap(), "three parts of a");
}

#[test]
fn half_an_upload_is_no_backup_and_is_removed_when_it_is_old() {
    let mut target = Target::new();
    target.upload(DAY, &label(Some(1)), "first").unwrap();
    target.upload(2 * DAY, &label(Some(2)), "cut in the second part!").unwrap_err();
    assert_eq!(target.contents(), ["first"]);
    target.destination.may_delete = false;
    target.upload(3 * DAY, &label(Some(3)), "cut in the second part!").unwrap_err();
    assert_eq!(target.download(None).unwrap(), "first");
    target.destination.may_delete = true;
    target.upload(4 * DAY, &label(Some(4)), "4").unwrap();
    assert_eq!(target.contents(), ["first", "half", "4"]);
    target.upload(6 * DAY, &label(Some(6)), "6").unwrap();
    assert_eq!(target.contents(), ["4", "6"]);
}

#[test]
fn the_schedule_of_the_cluster_counts_across_nodes_and_apart_from_theirs() {
    let target = Target::new();
    let of_leader =
        |host: &str, day| Label { host: host.into(), is_cluster_wide: true, ..label(Some(day)) };
    target.upload(1_000, &label(Some(0)), "own 0").unwrap();
    for (day, host) in [(1, "a"), (2, "b"), (3, "a")] {
        target.upload(day * DAY + 5_000, &of_leader(host, day), &format!("{host} {day}")).unwrap();
    }
    assert_eq!(target.contents(), ["own 0", "b 2", "a 3"]);
    // A deposed leader finishes after its successor.
    target.upload(3 * DAY, &of_leader("b", 3), "b 3").unwrap();
    assert_eq!(target.contents(), ["own 0", "b 2", "b 3", "a 3"]);
    target.upload(4 * DAY, &of_leader("c", 4), "c 4").unwrap();
    target.upload(5 * DAY, &label(Some(5)), "own 5").unwrap();
    target.upload(6 * DAY, &label(Some(6)), "own 6").unwrap();
    assert_eq!(target.contents(), ["a 3", "c 4", "own 5", "own 6"]);
}

#[test]
fn only_a_complete_backup_displaces_the_complete_ones_of_its_node() {
    let mut target = Target::new();
    let others = ["requested", "other node", "other cluster"];
    target.upload(1_000, &label(None), others[0]).unwrap();
    target.upload(2_000, &Label { host: "b".into(), ..label(Some(0)) }, others[1]).unwrap();
    target.upload(3_000, &Label { cluster_id: "d".into(), ..label(Some(0)) }, others[2]).unwrap();
    for (time, is_complete, text, expected) in [
        (DAY, true, "1", &["1"][..]),
        (2 * DAY, true, "2", &["1", "2"]),
        (2 * DAY + 1_000, true, "2 again", &["1", "2 again"]),
        (3 * DAY, false, "3", &["1", "2 again", "3"]),
        (4 * DAY, false, "4", &["1", "2 again", "4"]),
        (5 * DAY, true, "5", &["2 again", "5"]),
        // The clock was set back.
        (DAY, true, "1", &["1", "5"]),
    ] {
        target.upload(time, &Label { is_complete, ..label(Some(time / DAY)) }, text).unwrap();
        assert_eq!(target.contents(), [&others[..], expected].concat(), "{text}");
    }
    target.destination.may_delete = false;
    target.upload(6 * DAY, &label(Some(6)), "6").unwrap();
    assert_eq!(target.contents()[3..], ["1", "5", "6"]);
}

#[test]
fn the_newest_backup_has_the_latest_state_of_the_last_cluster() {
    let target = Target::new();
    for (day, cluster, epoch, snapshot_index, expected) in
        [(1, "c", 1, 9, "1"), (2, "c", 1, 8, "1"), (3, "c", 2, 4, "3"), (4, "d", 1, 1, "4")]
    {
        let label = Label { cluster_id: cluster.into(), epoch, snapshot_index, ..label(None) };
        target.upload(day * DAY, &label, &day.to_string()).unwrap();
        assert_eq!(target.download(None).unwrap(), expected);
    }
}

#[test]
fn a_cluster_that_has_started_over_has_the_newest_backup() {
    for has_lineages in [true, false] {
        let target = Target::new();
        for (day, text, epoch, lineage, snapshot_index) in
            [(1, "A", 1, 0, 10), (2, "B", 2, 7, 50), (3, "rescued", 3, 8, 60), (4, "C", 2, 9, 20)]
        {
            let lineage = has_lineages.then_some(lineage);
            let label = Label { epoch, lineage, snapshot_index, ..label(None) };
            target.upload(day * DAY, &label, text).unwrap();
            assert_eq!(target.download(None).unwrap(), text);
        }
    }
}

#[test]
fn the_lineage_of_the_owner_is_the_last_whatever_the_clocks_say() {
    let target = Target::new();
    for (day, text, lineage, snapshot_index) in
        [(90, "ahead", 7, 50), (3, "C", 9, 20), (4, "cut off", 9, 15)]
    {
        let label = Label { epoch: 2, lineage: Some(lineage), snapshot_index, ..label(None) };
        target.upload(day * DAY, &label, text).unwrap();
    }
    let owner = jaco_targets::Owner { cluster: "c".to_owned(), epoch: 2, lineage: 9 };
    let password = jaco_model::spec::SecretText::new("sesame");
    let claim = jaco_targets::claim(&*target.destination.store, &owner, &password, true, false);
    target.runtime.block_on(claim).unwrap();
    assert_eq!(target.download(None).unwrap(), "C");
}
