//! Snapshots that restic has rewritten, and so left without their description.

use super::Site;
use crate::daemon::{PASSWORD, repository};
use jaco_model::catalog::ExportForm;
use jaco_model::entity::{Part, PartKind};
use jaco_model::spec::IdShift;
use jaco_model::{ErrorCode, WallMs};
use jaco_wire::agent::{BackUpTask, IdShifts, RestoreTask, RestoredPlace, Task};
use std::fs;
use std::os::unix::fs::MetadataExt;

#[test]
fn a_snapshot_is_restored_after_restic_has_tagged_or_copied_it() {
    let site = Site::with_file("rows");
    let mut mount = site.place("uploads");
    mount.part = Part {
        kind: PartKind::Anonymous,
        service: "web".into(),
        target: "/a/100%".into(),
        replica: 0,
    };
    fs::create_dir(&mount.directory).unwrap();
    site.run(BackUpTask { places: vec![site.place("data"), mount], ..site.task() }).unwrap();

    let copy = Site::new();
    let password = site.daemon.path("password").display().to_string();
    fs::write(&password, PASSWORD).unwrap();
    let source = site.daemon.repository().display().to_string();
    copy.restic(&["init"]);
    copy.restic(&["copy", "--from-repo", &source, "--from-password-file", &password]);
    site.restic(&["tag", "--set", "before-the-upgrade"]);
    site.restic(&["backup", &site.data.to_string_lossy()]);

    for site in [site, copy] {
        let catalog = site.catalog(Task::List);
        let backup = catalog.latest(WallMs(u64::MAX), |_| true).unwrap();
        let parts = &backup.contents.parts;
        let directories = Vec::from_iter(parts.iter().map(Part::directory));
        assert_eq!(directories, ["volumes/data", "mounts/web/a%2F100%25"]);
        assert_eq!((backup.size, &parts[1].kind), (4, &PartKind::Directory));
        let restored = site.daemon.path("new");
        let task = RestoreTask {
            repository: repository(true),
            backup: backup.id.clone(),
            marks: Vec::new(),
            places: vec![RestoredPlace {
                saved: parts[0].clone(),
                directory: restored.clone(),
                pgdata: None,
            }],
            id_shifts: IdShifts {
                from: IdShift::default(),
                to: IdShift { uid: 100_000, gid: 100_000 },
            },
            replay: None,
        };
        site.daemon.run(Task::Restore(task)).unwrap();
        assert_eq!(fs::read_to_string(restored.join("file")).unwrap(), "rows");
        let owner = |path: &std::path::Path| path.metadata().unwrap().uid();
        assert_eq!(owner(&restored.join("file")), owner(&site.data));
    }
}

#[test]
fn a_snapshot_whose_tree_cannot_be_read_is_not_taken_for_empty() {
    let site = Site::with_file("rows");
    site.back_up();
    site.restic(&["tag", "--set", "before-the-upgrade"]);
    let id = site.catalog(Task::List).backups[0].id.clone();
    let export_dump = || {
        let form = ExportForm::Dump("all.sql".to_owned());
        let task = Task::Export { repository: repository(true), backup: id.clone(), form };
        site.daemon.run(task).unwrap_err().code
    };
    assert_eq!(export_dump(), ErrorCode::NotFound);

    for file in [site.stored("index"), site.stored("data")].concat() {
        fs::remove_file(file).unwrap();
    }
    assert_eq!(export_dump(), ErrorCode::BackupInvalid);
    assert_eq!(site.catalog(Task::List).unreadable, [id]);
}
