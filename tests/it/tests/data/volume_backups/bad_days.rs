//! A service goes on, and its backups stay sound, while its target and its node have bad days.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Load, Node, Run, Stack, checked, unix_ms, with_cluster};
use jaco_lab::{until, until_true};
use serde_json::{Value, json};

use super::{TIMEOUT, backup_fails, backups, pauses, worst_day};

pub(crate) const GROUP: &str = "shop/web";

/// The service runs on the first node, and the target is a directory of the second.
pub(crate) struct Shop {
    pub(crate) stack: Stack,
    /// The files of the volume, as the test reaches them.
    pub(crate) data: PathBuf,
    /// The target's directory on its host.
    pub(crate) target: String,
}

#[test]
fn a_service_and_its_backups_survive_bad_days() -> Result<()> {
    with_cluster("bad-days", 2, 2, |c| {
        let shop = Shop::new(c)?;
        Load::until_served(c.node(1).host(), TIMEOUT)?;
        let load = Load::start(c.node(1).host())?;
        the_schedule_starts_one(c.node(0), &shop).context("the schedule")?;
        a_bad_target_fails_it(c, &shop).context("a bad target")?;
        a_smaller_one_stops_the_forgetting(c.node(0), &shop).context("a smaller backup")?;
        a_failed_hook_is_reported(c.node(0), &shop).context("a failed hook")?;
        pauses::a_killed_agent_ends_the_pause(c.node(0), &shop).context("a killed agent")?;
        load.finish()?;
        pauses::a_killed_daemon_ends_the_pause(c, &shop).context("a killed daemon")?;
        a_stop_starts_the_service_again(c.node(0), &shop).context("capture: stop")?;
        worst_day::run(c, &shop)
    })
}

/// Makes a target whose password begins with a byte order mark, and opens it with each file that
/// its user may have.
fn open_with_a_marked_password(node: &Node, store: &Node, file: &str) -> Result<()> {
    let directory = store.host().data_dir().join("marked");
    fs::create_dir(&directory)?;
    let url = format!("dir://{}{}", store.name(), directory.display());
    let request =
        json!({ "name": "marked", "url": url, "password": "\u{feff}sesame", "prune": true });
    node.api().post("/v1/backup-targets", &request)?;
    let add = |text: &str| {
        fs::write(file, text)?;
        node.ok(&["volume", "target", "add", "marked", &url, "--password-file", file])
    };
    let remove = || node.ok(&["volume", "target", "rm", "marked", "--yes"]);
    // An owner object that is written anew must have the password of the repositories.
    fs::remove_file(directory.join("jaco-owner.json"))?;
    add("\u{feff}sesame\r\n")?;
    remove()?;
    node.api().post("/v1/backup-targets", &request)?;
    remove()?;
    for text in ["\u{feff}sesame\r\n", "sesame\n"] {
        add(text)?;
        remove()?;
    }
    Ok(())
}

impl Shop {
    fn new(c: &Cluster) -> Result<Shop> {
        let (node, store) = (c.node(0), c.node(1));
        let target = store.host().data_dir().join("target").display().to_string();
        fs::create_dir(&target)?;
        let mut shop = Shop { stack: Stack::new("shop", json!({}))?, data: PathBuf::new(), target };
        shop.write(node, json!({}))?;
        let plan = node.ok(&["plan", &shop.stack.path()])?;
        ensure!(plan["without_backup"] == json!([["web"]]), "{plan:#}");
        node.apply(&shop.stack)?;
        shop.data = node.volume_directory("jaco_shop_data")?;
        fs::write(shop.data.join("orders"), vec![1; 100_000])?;

        let url = format!("dir://{}{}", store.name(), shop.target);
        node.ok(&["volume", "target", "add", "offsite", &url])?;
        let password = shop.stack.dir().join("password").display().to_string();
        fs::write(&password, "another password")?;
        let again = ["volume", "target", "add", "again", &url, "--password-file", &password];
        let error = node.fails(1, &again)?;
        ensure!(error["code"] == "wrong_password", "{error:#}");
        open_with_a_marked_password(node, store, &password)?;
        Ok(shop)
    }

    fn write(&self, node: &Node, mut options: Value) -> Result<()> {
        options["routes"] = json!([{ "domain": "shop.test", "port": 8080, "tls": "off" }]);
        // With one failure as the limit, a pause leaves the engine's `unhealthy` for 30 s.
        let web = checked(json!({
            "volumes": ["data:/data"],
            "healthcheck": { "interval": "30s", "retries": 1, "start_period": "1s" },
            "deploy": { "placement": node.placement() },
            "x-jaco": options,
        }));
        let mut compose = json!({ "services": { "web": web }, "volumes": { "data": {} } });
        // The agent and the pause of a local backup could pass for those of the target's.
        compose["x-jaco"] = json!({ "backup": false });
        self.stack.write(compose)
    }

    /// Applies the service with these keys in `x-jaco`.
    pub(crate) fn apply(&self, node: &Node, options: Value) -> Result<()> {
        self.write(node, options)?;
        node.apply(&self.stack).map(drop)
    }
}

pub(crate) fn has_problem(node: &Node, kind: &str) -> Result<bool> {
    Ok(node.problems(kind)?.iter().any(|problem| problem["subject"] == GROUP))
}

/// Returns a daily schedule whose first time is about to come.
fn soon() -> String {
    let time = unix_ms() / 1000 + 8;
    format!("{} {} {} * * *", time % 60, time / 60 % 60, time / 3600 % 24)
}

fn the_schedule_starts_one(node: &Node, shop: &Shop) -> Result<()> {
    shop.apply(node, json!({ "backup": { "to": "offsite", "schedule": soon() } }))?;
    until_true("the backup", TIMEOUT, || {
        Ok(node.api().get("/v1/volumes")?[0]["last_backup"].is_string())
    })?;
    let all = backups(node, GROUP)?;
    ensure!(all.len() == 1 && all[0]["size"] == 100_000 && all[0]["verified"] == true, "{all:#?}");
    Ok(())
}

fn a_bad_target_fails_it(c: &Cluster, shop: &Shop) -> Result<()> {
    let (node, target) = (c.node(0), &shop.target);
    let on_store = |script: &str| {
        Run::of(c.node(1).host().command("sh").args(["-ec", script, "sh", target]))?.exits(0)
    };
    shop.apply(node, json!({ "backup": { "to": "offsite", "keep": { "last": 1 } } }))?;
    let before = backups(node, GROUP)?;
    let full = r#"mount -t tmpfs tmpfs "$1"; cp -a "$1.files/." "$1"
                  mount -o remount,size=$(du -sk "$1" | cut -f1)k "$1""#;
    on_store(r#"cp -a "$1" "$1.files""#)?;
    for (code, mount) in [
        ("target_missing", r#"mount -t tmpfs tmpfs "$1""#),
        ("target_unavailable", r#"mount --bind -o ro "$1" "$1""#),
        ("no_space", full),
    ] {
        on_store(mount)?;
        backup_fails(node, GROUP, code)?;
        on_store(r#"umount --lazy "$1""#)?;
    }
    ensure!(has_problem(node, "backup_failed")? && backups(node, GROUP)? == before);
    node.ok(&["volume", "backup", GROUP])?;
    until_true("the end of the alert", TIMEOUT, || Ok(!has_problem(node, "backup_failed")?))
}

fn a_smaller_one_stops_the_forgetting(node: &Node, shop: &Shop) -> Result<()> {
    let sizes_after_a_backup = || {
        node.ok(&["volume", "backup", GROUP])?;
        anyhow::Ok(Value::from_iter(
            backups(node, GROUP)?.iter().map(|backup| backup["size"].clone()),
        ))
    };
    fs::write(shop.data.join("orders"), "few")?;
    sizes_after_a_backup()?;
    let sizes = sizes_after_a_backup()?;
    ensure!(sizes == json!([100_000, 100_000, 3, 3]), "{sizes}");
    ensure!(has_problem(node, "backup_shrank")?);
    let scheduled = backups(node, GROUP)?[0]["id"].as_str().context("no id")?[..8].to_owned();
    let accepted = node.ok(&["--yes", "volume", "backup", GROUP, "--acknowledge"])?;
    ensure!(accepted["warnings"].to_string().contains(&scheduled), "{accepted:#}");
    // Only a scheduled backup displaces another, and none displaces a requested one.
    ensure!(sizes_after_a_backup()? == json!([100_000, 100_000, 3, 3, 3]));
    until_true("the end of the alert", TIMEOUT, || Ok(!has_problem(node, "backup_shrank")?))?;
    let backup = json!({ "to": "offsite", "schedule": soon(), "keep": { "last": 1 } });
    shop.apply(node, json!({ "backup": backup }))?;
    until_true("the event", TIMEOUT, || {
        let events = node.api().get("/v1/events")?.to_string();
        Ok(events.contains(&format!("forgotten in offsite: {scheduled}")))
    })?;
    let kept = Value::from_iter(backups(node, GROUP)?.iter().map(|backup| backup["kept"].clone()));
    ensure!(
        kept == json!([["requested"], ["requested"], ["requested"], ["requested"], []]),
        "{kept}"
    );
    Ok(())
}

fn a_failed_hook_is_reported(node: &Node, shop: &Shop) -> Result<()> {
    for (hook, added, problem) in
        [("before", 0, "backup_failed"), ("after", 1, "backup_maintenance_failed")]
    {
        shop.apply(node, json!({ "backup": { "to": "offsite", hook: "/probe job 1 3" } }))?;
        let before = backups(node, GROUP)?.len();
        backup_fails(node, GROUP, "hook_failed")?;
        ensure!(backups(node, GROUP)?.len() == before + added && has_problem(node, problem)?);
    }
    Ok(())
}

fn a_stop_starts_the_service_again(node: &Node, shop: &Shop) -> Result<()> {
    let started_at = || {
        let mut web = node.engine().inspect(&node.container("shop", "web")?.id)?;
        ensure!(web["State"]["Status"] == "running", "{:#}", web["State"]);
        anyhow::Ok(web["State"]["StartedAt"].take())
    };
    shop.apply(node, json!({ "capture": "stop", "backup": { "to": "offsite" } }))?;
    let before = started_at()?;
    let backup = node.ok(&["volume", "backup", GROUP])?["backup"].take();
    ensure!(backup["capture"] == "stop", "{backup:#}");
    until("the service", TIMEOUT, || Ok(started_at().ok().filter(|time| *time != before)))?;

    node.ok(&["stop", "shop"])?;
    let backup = node.ok(&["volume", "backup", GROUP])?["backup"].take();
    ensure!(backup["paused_ms"].is_null(), "nothing ran, so nothing was held: {backup:#}");
    node.ok(&["start", "shop"]).map(drop)
}
