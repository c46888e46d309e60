//! No backup and no restore has the setting with which PostgreSQL waits for its standby.

use super::{PAUSE, Site};
use crate::daemon::{PASSWORD, repository};
use jaco_lab::Program;
use jaco_model::spec::Capture;
use jaco_wire::agent::{BackUpTask, IdShifts, RestoreTask, RestoredPlace, Task};
use std::fs;

const FILE: &str = "postgresql.auto.conf";
const OF_SYNC: &str = "synchronous_standby_names = 'ANY 1 (jaco)'\nwork_mem = '1MB'\n";

#[test]
fn restic_finds_only_the_settings_of_the_user() {
    let site = Site::new();
    let own = "synchronous_standby_names = 'replica'\n";
    for capture in [PAUSE, Capture::Live] {
        site.write(FILE, OF_SYNC);
        site.write(format!("own/{FILE}"), own);
        let (backup, _) = site.run(BackUpTask { capture, ..site.task() }).unwrap();
        assert_eq!(site.restored(&backup, FILE).trim(), "work_mem = '1MB'");
        assert_eq!(site.restored(&backup, &format!("own/{FILE}")), own);
    }
}

#[test]
fn a_restore_takes_the_setting_out_of_a_snapshot_of_restic() {
    let site = Site::new();
    site.write(format!("volumes/data/{FILE}"), OF_SYNC);
    let own = site.back_up().id;
    let mut restic = Program::fetch("restic", "restic").unwrap().command();
    restic.env("RESTIC_PASSWORD", PASSWORD).env("RESTIC_REPOSITORY", site.daemon.repository());
    restic.current_dir(&site.data).args(["--no-cache", "backup", "volumes"]);
    assert!(restic.output().unwrap().status.success());
    let foreign = site.stored("snapshots").into_iter().find(|path| !path.ends_with(&own)).unwrap();

    let directory = site.daemon.path("new");
    let saved = site.place("data").part;
    let task = RestoreTask {
        repository: repository(true),
        backup: foreign.file_name().unwrap().to_string_lossy().into_owned(),
        marks: Vec::new(),
        places: vec![RestoredPlace { saved, directory: directory.clone(), pgdata: None }],
        id_shifts: IdShifts::default(),
        replay: None,
    };
    site.daemon.run(Task::Restore(task)).unwrap();
    assert_eq!(fs::read_to_string(directory.join(FILE)).unwrap().trim(), "work_mem = '1MB'");
}
