//! Exports, as GNU tar reads them, and lists.

use crate::daemon::{TestDaemon, repository};
use crate::trees::{
    SPARSE_BYTES, back_up, backup_task, create_varied, describe, id_of, noise, run,
};
use jaco_model::catalog::{ExportForm, Member, Selection};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wire::agent::{Answer, BackUpTask, Outcome, Request, Source, Task};
use std::fs;
use std::process::Command;

pub(crate) fn export(
    daemon: &TestDaemon,
    backup: &str,
    form: ExportForm,
) -> Result<Vec<u8>, Fault> {
    let task = Task::Export { repository: repository(true), backup: backup.to_owned(), form };
    let mut output = Vec::new();
    daemon.run_with(task, |request, payload| {
        if matches!(request, Request::Output) {
            output.extend_from_slice(payload);
        }
        None
    })?;
    Ok(output)
}

fn dump_named(name: &str) -> ExportForm {
    ExportForm::Dump(name.to_owned())
}

#[test]
fn tar_extracts_every_kind_of_file_with_its_metadata() {
    let daemon = TestDaemon::new();
    create_varied(&daemon.path("data")).unwrap();
    let backup = back_up(&daemon, &["data"]);
    let tar = export(&daemon, &backup, ExportForm::Tar).unwrap();
    assert!((tar.len() as u64) < SPARSE_BYTES, "{}", tar.len());
    fs::write(daemon.path("tar"), tar).unwrap();
    let options = "--extract --file=tar --xattrs --xattrs-include=* --warning=no-timestamp";
    run(Command::new("tar").args(options.split(' ')).current_dir(daemon.path("")));
    let extracted = describe(&daemon.path("volumes/data")).unwrap();
    assert_eq!(extracted, describe(&daemon.path("data")).unwrap());
    assert_eq!(
        export(&daemon, &backup, dump_named("all.sql")).unwrap_err().code,
        ErrorCode::NotFound
    );
}

#[test]
fn a_dump_is_exported_as_it_was_printed() {
    let daemon = TestDaemon::new();
    let dump = [noise(1, 700_000), vec![0; 1_500_000], noise(2, 10)].concat();
    let mut task = backup_task(&daemon, &[]);
    task.contents.dump = Some("all.sql".to_owned());
    let mut unread = dump.clone();
    let print = |request: &Request, _: &[u8]| match request {
        Request::Read(Source::Dump(0)) => Some(Ok((Answer::Done, std::mem::take(&mut unread)))),
        _ => None,
    };
    let backup = id_of(daemon.run_with(Task::BackUp(task), print));
    assert!(export(&daemon, &backup, dump_named("all.sql")).unwrap() == dump);
}

/// Returns a backup of `db` and `web`, whose files and dumps have the same names.
fn project_task(daemon: &TestDaemon) -> BackUpTask {
    let mut task = backup_task(daemon, &["db", "web"]);
    for (place, service) in task.places.iter_mut().zip(["db", "web"]) {
        place.part.service = service.into();
        fs::create_dir_all(&place.directory).expect("the directory is writable");
        for name in ["a.log", "b.tmp", "c"] {
            fs::write(place.directory.join(name), service).expect("the directory is writable");
        }
        let member = Member { dump: Some("dump".to_owned()), ..Member::default() };
        task.contents.members.insert(service.into(), member);
    }
    task.contents.parts = task.places.iter().map(|place| place.part.clone()).collect();
    task.exclude = vec!["*.tmp".to_owned()];
    task.member_excludes.insert("web".into(), vec!["*.log".to_owned()]);
    task
}

fn back_up_project(daemon: &TestDaemon, mut dumps: [Vec<u8>; 2]) -> String {
    let print = |request: &Request, _: &[u8]| {
        let Request::Read(Source::Dump(position)) = request else { return None };
        Some(Ok((Answer::Done, std::mem::take(&mut dumps[*position]))))
    };
    id_of(daemon.run_with(Task::BackUp(project_task(daemon)), print))
}

#[test]
fn each_member_has_its_own_dump_in_each_backup() {
    let daemon = TestDaemon::new();
    for seed in [1, 3] {
        let dumps = [noise(seed, 5_000), noise(seed + 1, 5_000)];
        let backup = back_up_project(&daemon, dumps.clone());
        let exported = |name| export(&daemon, &backup, dump_named(name)).unwrap();
        assert!(["db/dump", "web/dump"].map(exported) == dumps);
    }
}

#[test]
fn the_tar_of_a_member_has_only_its_files_and_heeds_only_its_patterns() {
    let daemon = TestDaemon::new();
    let backup = back_up_project(&daemon, [vec![1], vec![2]]);
    for (service, files) in [
        ("db", "dumps/db/dump volumes/db/a.log volumes/db/c"),
        ("web", "dumps/web/dump volumes/web/c"),
    ] {
        let mut contents = project_task(&daemon).contents;
        contents.narrow(&Selection { services: vec![service.into()], ..Selection::default() });
        let tar = export(&daemon, &backup, ExportForm::TarOf(contents.directories())).unwrap();
        fs::write(daemon.path("tar"), tar).unwrap();
        let listed = Command::new("tar").arg("-tvf").arg(daemon.path("tar")).output().unwrap();
        let listed = String::from_utf8(listed.stdout).unwrap();
        let regular = listed.lines().filter(|line| line.starts_with('-'));
        let names = regular.filter_map(|line| line.rsplit(' ').next());
        assert_eq!(Vec::from_iter(names).join(" "), files);
    }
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
