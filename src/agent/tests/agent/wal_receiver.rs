//! The WAL receiver against a real PostgreSQL.

mod trial;

use crate::refresh::postgres::command;
use jaco_model::entity::Volatility;
use jaco_postgres::files::RUN_FLAG;
use jaco_wal::protocol::position_text;
use jaco_wal::sync_setting::{self, STANDBY_NAMES};
use jaco_wire::agent::{WalReceiverNews, WalReceiverObstacle, WalReceiverOrder, WalReceiverTask};
use std::assert_matches;
use std::fs;
use std::process::Command;
use trial::{Trial, WAITING, succeeds, until};

const AUTO_FILE: &str = "postgresql.auto.conf";
const NAMES: &str = "SHOW synchronous_standby_names";
const SLOTS: &str = "SELECT count(*) FROM pg_replication_slots";
const RELOAD: &str = "SELECT pg_reload_conf()";

/// Writes a few segments, and lets the server reuse those that no slot keeps.
fn recycle_wal(trial: &Trial) {
    trial.server.sql(&["SELECT pg_switch_wal()", "CHECKPOINT"].repeat(3));
}

#[test]
fn a_commit_returns_only_once_it_is_confirmed() {
    let trial = Trial::start("synchronous_commit=remote_apply");
    let wal_receiver = trial.wal_receiver();
    let stream = wal_receiver.stream(None);
    let proved = wal_receiver.prove();
    let client = trial.waiting_commit();
    stream.wal_until(wal_receiver.check().written).unwrap();
    stream.send(WalReceiverOrder::Confirm(proved));
    trial.until_prints("SELECT max(flush_lsn) FROM pg_stat_replication", &position_text(proved));
    assert_eq!(trial.server.sql(&[WAITING]), "1");
    trial.until_prints(
        "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'jaco_sql'",
        "0",
    );
    assert_eq!(trial.server.sql(&["SELECT count(*) FROM pg_largeobject_metadata"]), "0");

    // An LSN beyond the WAL releases no later commit.
    stream.send(WalReceiverOrder::Confirm(u64::MAX));
    succeeds(client);
    let client = trial.waiting_commit();

    drop((stream, wal_receiver));
    let successor = trial.wal_receiver();
    let check = successor.check();
    assert!(check.has_setting);
    let stream = successor.stream(Some(proved));
    stream.wal_until(check.written).unwrap();
    assert_eq!(trial.server.sql(&[WAITING]), "1");
    stream.send(WalReceiverOrder::Confirm(check.written));
    succeeds(client);
}

#[test]
fn a_busy_checkpointer_delays_the_proof_but_no_release() {
    let trial = Trial::start("");
    let wal_receiver = trial.wal_receiver();
    let _stream = wal_receiver.stream(None);
    let checkpointer = trial.suspend_checkpointer();
    let proof = wal_receiver.order(WalReceiverOrder::Prove(wal_receiver.check().run));
    trial.until_prints(NAMES, STANDBY_NAMES);
    succeeds(trial.commit());
    let unprotected = wal_receiver.check().written;
    drop(checkpointer);
    assert_matches!(proof.next(), Ok(WalReceiverNews::Proved(position)) if position >= unprotected);

    let client = trial.waiting_commit();
    let checkpointer = trial.suspend_checkpointer();
    let release = wal_receiver.order(WalReceiverOrder::Release);
    succeeds(client);
    // A session that was idle at the last reload reads the file with its next statement.
    fs::read(trial.task().setting_file.unwrap()).unwrap();
    for _ in 0..3 {
        succeeds(trial.commit());
    }
    drop(checkpointer);
    assert_eq!(release.next(), Ok(WalReceiverNews::Released));
    trial.until_prints(NAMES, "");
    succeeds(trial.commit());
}

#[test]
fn a_release_overtakes_a_proof() {
    let trial = Trial::start("");
    let wal_receiver = trial.wal_receiver();
    let checkpointer = trial.suspend_checkpointer();
    let proof = wal_receiver.order(WalReceiverOrder::Prove(wal_receiver.check().run));
    trial.until_prints(NAMES, STANDBY_NAMES);
    let release = wal_receiver.order(WalReceiverOrder::Release);
    assert!(proof.next().is_err());
    drop(checkpointer);
    assert_eq!(release.next(), Ok(WalReceiverNews::Released));
    succeeds(trial.commit());
}

#[test]
fn commits_are_released_without_a_login_and_without_a_wal_receiver() {
    let trial = Trial::start("");
    let wal_receiver = trial.wal_receiver();
    wal_receiver.prove();
    let client = trial.waiting_commit();
    trial
        .wal_receiver_with(WalReceiverTask { user: "stranger".to_owned(), ..trial.task() })
        .release();
    succeeds(client);

    wal_receiver.prove();
    let client = trial.waiting_commit();
    trial.server.sql(&["ALTER SYSTEM SET work_mem = '5MB'"]);
    release_by_script(trial.task());
    succeeds(client);
    trial.until_prints("SHOW work_mem", "5MB");
}

#[test]
fn the_script_releases_a_server_that_has_lost_its_settings_file() {
    let trial = Trial::start("");
    let wal_receiver = trial.wal_receiver();
    wal_receiver.prove();
    let client = trial.waiting_commit();
    fs::remove_file(format!("/proc/{}/cwd/postgresql.auto.conf", trial.task().pid)).unwrap();
    release_by_script(trial.task());
    succeeds(client);
}

fn release_by_script(task: WalReceiverTask) {
    let script = include_str!("../../../../actors/node/volumes/src/wal_receiver/release.sh");
    let arguments =
        [task.pid.to_string(), task.setting_file.expect("a file"), sync_setting::line()];
    succeeds(
        Command::new("sh").args(["-c", script, "sh"]).args(arguments).spawn().expect("a shell"),
    );
}

#[test]
fn commits_are_released_after_a_cleaner_has_removed_the_file() {
    let trial = Trial::start("");
    let wal_receiver = trial.wal_receiver();
    wal_receiver.prove();
    let client = trial.waiting_commit();
    fs::remove_file(trial.task().setting_file.unwrap()).unwrap();
    wal_receiver.release();
    succeeds(client);

    wal_receiver.prove();
    let client = trial.waiting_commit();
    fs::remove_file(trial.task().setting_file.unwrap()).unwrap();
    trial.wal_receiver_with(WalReceiverTask { may_commits_wait: true, ..trial.task() }).release();
    succeeds(client);
}

/// A replica with `ipc: none` has no `/dev/shm`.
#[test]
fn a_file_that_cannot_be_created_fails_the_proof_but_no_release() {
    let trial = Trial::start("");
    let file = trial.server.data.join("absent/jaco-sync-1.conf");
    let task = WalReceiverTask { setting_file: Some(file.display().to_string()), ..trial.task() };
    let wal_receiver = trial.wal_receiver_with(task.clone());
    assert!(wal_receiver.order(WalReceiverOrder::Prove(wal_receiver.check().run)).next().is_err());
    wal_receiver.release();
    release_by_script(task);
}

#[test]
fn the_setting_stays_out_of_the_data() {
    let trial = Trial::start("");
    let original = trial.read(AUTO_FILE);
    let wal_receiver = trial.wal_receiver();
    wal_receiver.check();
    let watched = trial.read(AUTO_FILE);
    wal_receiver.prove();
    wal_receiver.release();
    assert_eq!(trial.read(AUTO_FILE), watched);
    assert_eq!(
        wal_receiver.order(WalReceiverOrder::RemoveLine).next(),
        Ok(WalReceiverNews::LineRemoved)
    );
    assert_eq!(trial.read(AUTO_FILE), original);

    wal_receiver.prove();
    let _checks = wal_receiver.order(WalReceiverOrder::Watch);
    trial.server.sql(&["ALTER SYSTEM SET work_mem = '5MB'"]);
    until("the copy to go", || !trial.read(AUTO_FILE).contains(STANDBY_NAMES));
    trial.server.sql(&[RELOAD]);
    trial.until_prints("SHOW work_mem", "5MB");
    assert!(wal_receiver.check().has_setting);

    // Without a reload the server still has the setting.
    trial.server.sql(&["ALTER SYSTEM RESET ALL"]);
    assert!(!wal_receiver.check().has_setting);
    let client = trial.waiting_commit();
    wal_receiver.release();
    succeeds(client);
}

/// Patroni's issues 3034 and 3093.
#[test]
fn the_users_settings_are_named_and_stay() {
    let trial = Trial::start("");
    let wal_receiver = trial.wal_receiver();
    for (name, value) in [("synchronous_commit", "local"), ("synchronous_standby_names", "*")] {
        trial.server.sql(&[&format!("ALTER SYSTEM SET {name} = '{value}'"), RELOAD]);
        let own =
            WalReceiverObstacle::OwnSetting { name: name.to_owned(), value: value.to_owned() };
        until(name, || wal_receiver.check().conflict.as_ref() == Some(&own));
        assert_eq!(
            wal_receiver.order(WalReceiverOrder::Prove(wal_receiver.check().run)).next(),
            Err(own)
        );
        wal_receiver.release();
        assert!(trial.read(AUTO_FILE).contains(&format!("{name} = '{value}'")));
    }
}

#[test]
fn the_setting_of_a_database_or_its_owner_rules_out_sync_but_not_that_of_another_role() {
    let trial = Trial::start("");
    trial.server.sql(&["CREATE USER app", "CREATE DATABASE shop OWNER app", "CREATE USER batch"]);
    trial.server.sql(&["ALTER ROLE batch SET synchronous_commit = off"]);
    let wal_receiver = trial.wal_receiver();
    let run = wal_receiver.check().run;
    for (subject, value) in [
        ("DATABASE shop", "off"),
        ("ROLE ALL", "local"),
        ("ROLE app", "False"),
        ("ROLE app IN DATABASE shop", "0"),
    ] {
        let name = format!("ALTER {subject} SET synchronous_commit");
        let own = WalReceiverObstacle::OwnSetting { name: name.clone(), value: value.to_owned() };
        trial.server.sql(&[&format!("{name} = '{value}'")]);
        assert_eq!(wal_receiver.order(WalReceiverOrder::Prove(run)).next(), Err(own.clone()));
        assert_eq!(wal_receiver.check().conflict, Some(own));
        trial.server.sql(&[&format!("{name} = on")]);
        until(subject, || wal_receiver.check().conflict.is_none());
        trial.until_prints("SELECT count(*) FROM pg_stat_replication", "0");
    }
}

#[test]
fn a_refusal_has_the_servers_message_and_a_remedy() {
    let trial = Trial::start("max_replication_slots=0\nmax_wal_senders=2");
    let refuses = |user: &str, order, words: [&str; 2]| {
        let wal_receiver =
            trial.wal_receiver_with(WalReceiverTask { user: user.to_owned(), ..trial.task() });
        until(words[0], || {
            let refusal = wal_receiver.order(order).next().map_err(|obstacle| obstacle.to_string());
            refusal.is_err_and(|text| words.iter().all(|word| text.contains(word)))
        });
    };
    let wal_receiver = trial.wal_receiver();
    let stream = WalReceiverOrder::Stream { run: wal_receiver.check().run, from: None };
    refuses("test", stream, ["replication slots", "raise `max_replication_slots`"]);
    refuses(
        "o'neil",
        WalReceiverOrder::Watch,
        ["role \"o'neil\" does not exist", "`standby.user`"],
    );
    trial.server.sql(&["CREATE USER plain REPLICATION"]);
    refuses("plain", WalReceiverOrder::Watch, ["permission denied", "name a superuser"]);

    trial.until_prints("SELECT count(*) FROM pg_stat_replication", "0");
    let senders = [WalReceiverOrder::Watch; 2].map(|order| wal_receiver.order(order));
    assert!(senders.iter().all(|checks| checks.next().is_ok()));
    refuses("test", WalReceiverOrder::Watch, ["exceeds", "raise `max_wal_senders`"]);
    drop(senders);

    let lines = r#"`local replication "test" trust` and `local all "test" trust`"#;
    for (line, message) in [("", "no pg_hba.conf entry"), ("local replication all md5", "password")]
    {
        fs::write(trial.server.data.join("pg_hba.conf"), format!("local all all trust\n{line}\n"))
            .unwrap();
        trial.server.sql(&[RELOAD]);
        refuses("test", WalReceiverOrder::Watch, [message, lines]);
    }
}

#[test]
fn a_stream_has_the_bytes_of_the_wal_and_keeps_them_until_it_ends() {
    let trial = Trial::start("");
    let wal_receiver = trial.wal_receiver();
    let check = wal_receiver.check();
    let stream = wal_receiver.stream(None);
    let wal = stream.wal_until(check.written).unwrap();
    let name = format!("SELECT pg_walfile_name('{}')", position_text(check.written));
    let segment = trial.server.data.join("pg_wal").join(trial.server.sql(&[&name]));
    recycle_wal(&trial);
    assert!(fs::read(segment).unwrap().starts_with(&wal));

    drop(stream);
    trial.until_prints(SLOTS, "0");
    recycle_wal(&trial);
    for lacking in [check.written, u64::MAX] {
        let order = WalReceiverOrder::Stream { run: check.run, from: Some(lacking) };
        assert_eq!(wal_receiver.order(order).next(), Err(WalReceiverObstacle::Gap));
    }
}

#[test]
fn a_tablespace_or_a_restart_begins_another_run() {
    let trial = Trial::start("allow_in_place_tablespaces=on");
    let wal_receiver = trial.wal_receiver();
    let first = wal_receiver.check().run;
    assert_eq!(trial.wal_receiver().check().run, first);
    let stream = wal_receiver.stream(None);
    trial.server.sql(&["CREATE TABLESPACE other LOCATION ''"]);
    let second = wal_receiver.check();
    assert_eq!(stream.wal_until(second.written), Err(WalReceiverObstacle::NewRun));
    for order in [
        WalReceiverOrder::Stream { run: first, from: None },
        WalReceiverOrder::Prove(first),
        WalReceiverOrder::BeginBackup(first),
    ] {
        assert_eq!(wal_receiver.order(order).next(), Err(WalReceiverObstacle::NewRun));
    }
    trial.server.restart();
    assert_ne!(trial.wal_receiver().check().run, second.run);
}

/// Issue 34 of `pg_hardstorage`, and 819 of Moonlink.
#[test]
fn a_stream_that_stands_still_does_not_keep_the_server_from_stopping() {
    let trial = Trial::start("");
    let wal_receiver = trial.wal_receiver();
    let _orders = [wal_receiver.order(WalReceiverOrder::Watch), wal_receiver.stream(None)];
    recycle_wal(&trial);
    let mut stop = command("pg_ctl");
    succeeds(
        stop.args(["stop", "-s", "-m", "fast", "-D"]).arg(&trial.server.data).spawn().unwrap(),
    );
}

/// Barman's issues 751 and 915, and pgBackRest's 433.
#[test]
fn a_backup_outlasts_the_users_timeouts_and_needs_no_archive() {
    let trial = Trial::start("archive_mode=on\narchive_command=false");
    let user_file = trial.server.data.join("user");
    fs::write(&user_file, "hasty\n").unwrap();
    let user_file = Some(user_file.display().to_string());
    trial
        .server
        .sql(&["CREATE USER hasty SUPERUSER", "ALTER USER hasty SET statement_timeout = 1"]);
    let settings = trial.read(AUTO_FILE);
    let wal_receiver =
        trial.wal_receiver_with(WalReceiverTask { user_file, setting_file: None, ..trial.task() });
    let run = wal_receiver.check().run;
    if run.version >= 14 {
        trial.server.sql(&["ALTER USER hasty SET idle_session_timeout = 1"]);
    }
    let backup = wal_receiver.order(WalReceiverOrder::BeginBackup(run));
    let WalReceiverNews::BackupBegun(start) = backup.next().unwrap() else { panic!("no start") };
    trial.until_prints(
        "SELECT usename FROM pg_stat_activity WHERE application_name = 'jaco_sql'",
        "hasty",
    );
    backup.send(WalReceiverOrder::EndBackup);
    let WalReceiverNews::BackupEnded(ended) = backup.next().unwrap() else { panic!("no end") };
    assert!(ended.label.starts_with(&format!("START WAL LOCATION: {} ", position_text(start))));
    assert!(ended.end > start);
    assert_eq!(trial.server.sql(&[SLOTS]), "1");
    drop(backup);
    trial.until_prints(SLOTS, "0");
    assert_eq!(trial.read(AUTO_FILE), settings);
}

#[test]
fn a_backup_does_not_hold_up_a_smart_shutdown() {
    let trial = Trial::start("");
    let wal_receiver = trial.wal_receiver();
    let backup = wal_receiver.order(WalReceiverOrder::BeginBackup(wal_receiver.check().run));
    backup.next().unwrap();
    let mut stop = command("pg_ctl");
    stop.args(["stop", "-s", "-m", "smart", "-D"]).arg(&trial.server.data);
    succeeds(stop.spawn().unwrap());
    backup.send(WalReceiverOrder::EndBackup);
    assert_eq!(backup.next(), Err(WalReceiverObstacle::NotReady));
}

#[test]
fn a_backup_does_not_keep_its_database_from_being_dropped() {
    let trial = Trial::start("");
    let wal_receiver = trial.wal_receiver();
    let backup = wal_receiver.order(WalReceiverOrder::BeginBackup(wal_receiver.check().run));
    backup.next().unwrap();
    let mut dropdb = command("dropdb");
    dropdb.args(["-U", "test", "postgres", "-h"]).arg(&trial.server.data);
    succeeds(dropdb.spawn().unwrap());
    backup.send(WalReceiverOrder::EndBackup);
    assert_matches!(backup.next(), Err(WalReceiverObstacle::Failed(_)));
}

#[test]
fn the_checks_name_what_a_promotion_would_lose() {
    let trial = Trial::start("");
    trial.server.sql(&[
        "CREATE UNLOGGED TABLE drafts (name text)",
        "SELECT pg_create_physical_replication_slot('reader')",
        "ALTER SYSTEM SET fsync = off",
        RELOAD,
    ]);
    trial.until_prints("SHOW fsync", "off");
    let expected = [Volatility::UnloggedTables, Volatility::ReplicationSlot, Volatility::FsyncOff];
    assert_eq!(trial.wal_receiver().check().volatility, expected);

    trial.server.sql(&[
        "ALTER TABLE drafts SET LOGGED",
        "SELECT pg_drop_replication_slot('reader')",
        "ALTER SYSTEM SET fsync = on",
        RELOAD,
    ]);
    trial.until_prints("SHOW fsync", "on");
    let wal_receiver = trial.wal_receiver();
    let _stream = wal_receiver.stream(None);
    assert_eq!(wal_receiver.check().volatility, []);
}

#[test]
fn the_flag_of_a_run_outlasts_its_end_but_no_session_of_a_single_user() {
    for mode in ["fast", "immediate"] {
        let trial = Trial::start("");
        let data = &trial.server.data;
        trial.wal_receiver().check();
        succeeds(
            command("pg_ctl").args(["stop", "-s", "-m", mode, "-D"]).arg(data).spawn().unwrap(),
        );
        assert!(data.join(RUN_FLAG).try_exists().unwrap(), "{mode}");
        let single =
            command("postgres").args(["--single", "-D"]).arg(data).arg("postgres").output();
        assert!(!data.join(RUN_FLAG).try_exists().unwrap(), "{mode}: {single:?}");
    }
}

#[test]
fn another_version_is_an_obstacle() {
    let trial = Trial::start("");
    for version in ["12\n", "99\n"] {
        fs::write(trial.server.data.join("PG_VERSION"), version).unwrap();
        assert_eq!(
            trial.wal_receiver().order(WalReceiverOrder::Watch).next(),
            Err(WalReceiverObstacle::UnknownVersion)
        );
    }
}
