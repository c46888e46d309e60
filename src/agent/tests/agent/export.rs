//! Exports, as GNU tar reads them, and lists.

use crate::daemon::{TestDaemon, repository};
use crate::trees::{
    SPARSE_BYTES, back_up, backup_task, create_varied, describe, id_of, noise, run,
};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wire::agent::{Answer, BackUpTask, Outcome, Request, Source, Task};
use std::fs;
use std::process::Command;

fn export(daemon: &TestDaemon, backup: &str, is_dump: bool) -> Result<Vec<u8>, Fault> {
    let task = Task::Export { repository: repository(true), backup: backup.to_owned(), is_dump };
    let mut output = Vec::new();
    daemon.run_with(task, |request, payload| {
        if matches!(request, Request::Output) {
            output.extend_from_slice(payload);
        }
        None
    })?;
    Ok(output)
}

#[test]
fn tar_extracts_every_kind_of_file_with_its_metadata() {
    let daemon = TestDaemon::new();
    create_varied(&daemon.path("data")).unwrap();
    let backup = back_up(&daemon, &["data"]);
    let tar = export(&daemon, &backup, false).unwrap();
    assert!((tar.len() as u64) < SPARSE_BYTES, "{}", tar.len());
    fs::write(daemon.path("tar"), tar).unwrap();
    let options = "--extract --file=tar --xattrs --xattrs-include=* --warning=no-timestamp";
    run(Command::new("tar").args(options.split(' ')).current_dir(daemon.path("")));
    let extracted = describe(&daemon.path("volumes/data")).unwrap();
    assert_eq!(extracted, describe(&daemon.path("data")).unwrap());
    assert_eq!(export(&daemon, &backup, true).unwrap_err().code, ErrorCode::NotFound);
}

#[test]
fn a_dump_is_exported_as_it_was_printed() {
    let daemon = TestDaemon::new();
    let dump = [noise(1, 700_000), vec![0; 1_500_000], noise(2, 10)].concat();
    let mut task = backup_task(&daemon, &[]);
    task.contents.dump = Some("all.sql".to_owned());
    let mut unread = dump.clone();
    let print = |request: &Request, _: &[u8]| match request {
        Request::Read(Source::Dump) => Some(Ok((Answer::Done, std::mem::take(&mut unread)))),
        _ => None,
    };
    let backup = id_of(daemon.run_with(Task::BackUp(task), print));
    assert!(export(&daemon, &backup, true).unwrap() == dump);
}

#[test]
fn backups_are_listed_oldest_first() {
    let daemon = TestDaemon::new();
    let list = |must_exist| match daemon.run(Task::List(repository(must_exist)))? {
        Outcome::Listed(catalog) => {
            Ok(Vec::from_iter(catalog.backups.into_iter().map(|backup| backup.id)))
        }
        other => Err(Fault::new(ErrorCode::Internal, format!("{other:?}"))),
    };
    assert_eq!(list(false), Ok(Vec::new()));
    assert_eq!(list(true).unwrap_err().code, ErrorCode::TargetMissing);

    fs::create_dir(daemon.path("data")).unwrap();
    let ids = [1, 2, 3, 4].map(|day: u64| {
        let task = BackUpTask { now: WallMs(day * 86_400_000), ..backup_task(&daemon, &["data"]) };
        id_of(daemon.run(Task::BackUp(task)))
    });
    assert_eq!(list(true).unwrap(), ids);
}
