//! The setting that makes commits wait never stays in the data, and overrides none of the user's.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::{Bank, Storage, copy_entries, first_volume};
use jaco_it::data::standbys;
use jaco_it::data::sync::{self, HOLDER, Loss, PRIMARY, THIRD, is_in_sync, with_three_nodes};
use jaco_it::{Cluster, jaco_binary, pause, with_disks};
use jaco_lab::ledger::{DATA, Database, Ledger};
use jaco_lab::until_true;
use serde_json::{Value, json};

use crate::{await_departure, commits_through, in_sync, query, survives};

const SETTING: &str = "synchronous_standby_names";

/// Fills the file system in which JACO keeps that setting.
const FILL_SHARED_MEMORY: &str = "import os; room = os.statvfs('/dev/shm'); \
    open('/dev/shm/ballast', 'wb').write(bytes(room.f_bavail * room.f_frsize))";
const NO_SPACE: &str = "No space left";

/// One check in each second spans several attempts to enter sync.
const REASON_CHECKS: usize = 30;

#[test]
fn the_data_takes_commits_wherever_it_is_started() -> Result<()> {
    in_sync("sync-data", |c, bank| {
        query(c, bank, "ALTER SYSTEM SET work_mem = '8MB'")?;
        await_settings_without(c, SETTING)?;
        a_copy_takes_commits(c, bank).context("`docker run`")?;

        commits_through(bank, "a reset of all settings", || {
            query(c, bank, "ALTER SYSTEM RESET ALL; SELECT pg_reload_conf()").map(drop)
        })?;
        until_true("the setting", standbys::TIMEOUT, || {
            Ok(query(c, bank, &format!("SHOW {SETTING}"))?.contains("jaco"))
        })?;

        let before = c.start_times(bank.name())?;
        bank.keep_standby(c, &json!("manual"))?;
        await_settings_without(c, "include")?;
        bank.is_whole_on(c, PRIMARY)?;
        sync::request(c, bank)?;
        sync::await_entry(c)?;
        ensure!(c.start_times(bank.name())? == before, "a container was restarted");

        commits_through(bank, "a move", || {
            let target = c.node(HOLDER).name();
            c.node(THIRD).ok(&["--yes", "move", &bank.group(), "--to", target]).map(drop)
        })?;
        sync::await_entry(c)?;
        bank.is_whole_on(c, HOLDER)
    })
}

fn a_copy_takes_commits(c: &Cluster, bank: &Bank) -> Result<()> {
    let host = c.node(PRIMARY).host();
    let server = c.node(PRIMARY).container(bank.name(), "db")?.id;
    let copy = host.data_dir().join("copy");
    host.run_docker(&["pause", &server])?;
    copy_entries(&volume(c), &copy)?;
    host.run_docker(&["unpause", &server])?;
    let mount = format!("--volume={}:{DATA}", copy.display());
    let image = Database::Postgres.image();
    host.run_docker(&["run", "--detach", "--network=none", "--name=copy", &mount, image])?;
    Ledger::in_container(host, "copy").write_to("127.0.0.1")?.await_more()?;
    host.engine().remove("copy")
}

#[test]
fn a_server_that_cannot_have_sync_gives_the_reason() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "sync-refused", |c| {
        let mut bank = Bank::open(c, Database::Postgres, Storage::Volume, 2)?;
        let logins = volume(c).join("db/pg_hba.conf");
        let usual_logins = fs::read_to_string(&logins)?;
        reload_with(c, &bank, &logins, "host all all all trust\n")?;
        sync::request(c, &mut bank)?;
        let standby = await_reason(c, &bank, "pg_hba.conf")?;
        ensure!(standby["sync"]["acts_as"] == "auto", "{standby:#}");
        // An image such as Bitnami's lacks both lines, and would undo an edit at its next start.
        for advice in ["local replication", "local all", "Bitnami"] {
            ensure!(standby["sync"].to_string().contains(advice), "{standby:#}");
        }
        standbys::await_view(c.node(THIRD), &bank, "the WAL", |view| view["follows_log"] == true)?;
        reload_with(c, &bank, &logins, &usual_logins)?;
        sync::await_entry(c)?;

        query(c, &bank, "ALTER SYSTEM SET synchronous_commit = local; SELECT pg_reload_conf()")?;
        ensure!(await_departure(c, &bank)?["sync"]["acts_as"] == "manual");
        await_reason(c, &bank, "synchronous_commit")?;
        query(c, &bank, &format!("ALTER SYSTEM SET {SETTING} = own"))?;
        query(c, &bank, "ALTER SYSTEM RESET synchronous_commit; SELECT pg_reload_conf()")?;
        await_reason(c, &bank, SETTING)?;
        ensure!(query(c, &bank, &format!("SHOW {SETTING}"))? == "own");
        query(c, &bank, "ALTER SYSTEM RESET ALL; SELECT pg_reload_conf()")?;
        sync::await_entry(c)?;
        bank.is_whole_on(c, PRIMARY)?;
        a_second_server_ends_sync(c, &bank)?;

        bank.compose["services"]["db"]["command"] = json!(["sleep", "infinity"]);
        bank.compose["services"]["db"]["stop_signal"] = json!("SIGKILL");
        bank.apply(c)?;
        await_reason(c, &bank, "use `standby: auto` for other data").map(drop)
    })
}

/// No change of the state shows its start.
fn a_second_server_ends_sync(c: &Cluster, bank: &Bank) -> Result<()> {
    let replica = c.node(PRIMARY).container(bank.name(), "db")?.id;
    let script = format!("PORT=6543 exec /ledger serve {DATA}/second");
    c.node(PRIMARY).host().run_docker(&["exec", "--detach", &replica, "sh", "-c", &script])?;
    await_reason(c, bank, "`data: separate`")?;
    bank.writer().await_more().map(drop)
}

#[test]
fn the_reason_stays_while_the_setting_cannot_be_written() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "sync-no-room", |c| {
        let mut bank = Bank::open(c, Database::Postgres, Storage::Volume, 2)?;
        let server = c.node(PRIMARY).container(bank.name(), "db")?.id;
        let in_server = |script: &str| {
            c.node(PRIMARY).host().exec_between_pauses(&server, &["python3", "-c", script])
        };
        in_server(FILL_SHARED_MEMORY)?;
        sync::request(c, &mut bank)?;
        await_reason(c, &bank, NO_SPACE)?;
        for _ in 0..REASON_CHECKS {
            pause(Duration::from_secs(1));
            let status = c.node(HOLDER).ok(&["status"])?;
            let shown = &status["deployments"][0]["standbys"][0]["sync"];
            ensure!(shown.to_string().contains(NO_SPACE), "{shown:#}");
        }
        in_server("open('/dev/shm/ballast', 'w')")?;
        sync::await_entry(c).map(drop)
    })
}

#[test]
fn a_copy_of_the_data_directory_is_no_second_server() -> Result<()> {
    in_sync("sync-copied", |c, bank| {
        let server = c.node(PRIMARY).container(bank.name(), "db")?.id;
        let host = c.node(PRIMARY).host();
        host.run_docker(&["pause", &server])?;
        copy_entries(&volume(c).join("db"), &volume(c).join("old"))?;
        host.run_docker(&["unpause", &server])?;
        bank.compose["services"]["db"]["environment"]["REVISION"] = json!("2");
        bank.apply(c)?;
        survives(c, bank, Loss::PowerCut)
    })
}

#[test]
fn a_server_with_the_process_name_of_supabase_gets_into_sync() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "sync-wrapped", |c| {
        let mut bank = Bank::open(c, Database::Postgres, Storage::Volume, 2)?;
        let environment = &mut bank.compose["services"]["db"]["environment"];
        environment["SERVER_LINK"] = json!("/run/.postgres-wrapped");
        sync::request(c, &mut bank)?;
        survives(c, &bank, Loss::PowerCut)
    })
}

#[test]
fn two_servers_or_none_are_never_in_sync() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "sync-unfit", |c| {
        let node = c.node(PRIMARY);
        let database = Database::Postgres;
        database.import(c.lab())?;
        let mut idle = database.client(node.name());
        idle["deploy"] = json!({});
        idle["volumes"] = json!(["one:/one", "two:/two"]);
        let servers = json!({ "one": database.server("one"), "two": database.server("two") });
        for (name, services, remedy) in [
            ("twins", servers, "give each server `data: separate`"),
            ("files", json!({ "idle": idle }), "use `standby: auto` for other data"),
        ] {
            let compose = json!({
                "x-jaco": { "standby": "sync" },
                "services": services,
                "volumes": { "one": {}, "two": {} },
            });
            node.deploy(name, compose)?;
            let status = || node.jaco(&["status", name]);
            until_true(remedy, standbys::TIMEOUT, || {
                let shown = status()?.stdout;
                Ok(shown.contains(remedy) && shown.contains("acts as auto"))
            })
            .with_context(|| format!("{:#?}", status()))?;
        }
        Ok(())
    })
}

#[test]
fn two_nodes_stream_the_wal_and_no_commit_waits() -> Result<()> {
    with_disks("sync-pair", 2, 2, |c| {
        let mut bank = Bank::open(c, Database::Postgres, Storage::Volume, 2)?;
        bank.keep_standby(c, &json!("sync"))?;
        standbys::await_refresh(c.node(HOLDER), &bank)?;
        await_reason(c, &bank, "three voters")?;
        let streams = "SELECT DISTINCT application_name, sync_state FROM pg_stat_replication";
        let streams = query(c, &bank, streams)?;
        ensure!(streams.lines().any(|stream| stream == "jaco|async"), "{streams}");
        Ok(())
    })
}

fn reload_with(c: &Cluster, bank: &Bank, file: &Path, content: &str) -> Result<()> {
    fs::write(file, content)?;
    query(c, bank, "SELECT pg_reload_conf()").map(drop)
}

/// Waits until the group is out of sync, with this text in the reason or the remedy.
fn await_reason(c: &Cluster, bank: &Bank, text: &str) -> Result<Value> {
    standbys::await_view(c.node(HOLDER), bank, text, |standby| {
        !is_in_sync(standby) && standby["sync"].to_string().contains(text)
    })
}

fn await_settings_without(c: &Cluster, text: &str) -> Result<()> {
    let file = volume(c).join("db/postgresql.auto.conf");
    until_true(&format!("settings without {text}"), standbys::TIMEOUT, || {
        Ok(!fs::read_to_string(&file)?.contains(text))
    })
}

fn volume(c: &Cluster) -> PathBuf {
    first_volume(c.node(PRIMARY))
}
