//! Backups pause a service more often than Docker would run its healthcheck, and it falls sick.

use std::time::Duration;

use anyhow::Result;
use jaco_it::{Node, checked, with_node};
use jaco_lab::until_every;
use serde_json::{Value, json};

const PORT: u16 = 18_080;

/// A scheduled backup pauses once more within a minute. Docker then needs two runs of the check, and the
/// daemon inspects the container within a third interval.
const NOTICED_WITHIN: Duration = Duration::from_mins(6);

#[test]
fn frequent_backups_do_not_hide_a_sick_service() -> Result<()> {
    with_node("sick-frequent", |node| {
        let backup = json!({ "to": "offsite", "every": "1m" });
        fall_sick_between_pauses(node, &backup, 1)?;
        while_writing(node, "the reason for the missing backups", || {
            let reason = "none is made now: the next pause waits for the healthcheck of web";
            Ok(node.jaco(&["status"])?.stdout.contains(reason))
        })?;
        await_notice(node)
    })
}

#[test]
fn a_dense_schedule_of_backups_does_not_hide_a_sick_service() -> Result<()> {
    with_node("sick-schedule", |node| {
        let backup = json!({ "to": "offsite", "schedule": "* * * * *" });
        fall_sick_between_pauses(node, &backup, 2)?;
        await_notice(node)
    })
}

fn fall_sick_between_pauses(node: &Node, backup: &Value, retries: u32) -> Result<()> {
    node.add_target_in("offsite", node, &node.host().data_dir().join("target"))?;
    let web = checked(json!({
        "ports": [format!("{PORT}:8080")],
        "volumes": ["data:/data"],
        "healthcheck": { "interval": "75s", "retries": retries },
        "x-jaco": { "backup": backup },
    }));
    node.deploy("shop", json!({ "services": { "web": web }, "volumes": { "data": {} } }))?;
    let container = format!("/containers/{}/json", node.container("shop", "web")?.id);
    while_writing(node, "a pause that suspends the check", || {
        Ok(node.engine().get(&container)?["State"]["Health"]["Status"] == "unhealthy")
    })?;
    node.post(PORT, "/health/fail")
}

fn await_notice(node: &Node) -> Result<()> {
    while_writing(node, "the notice of the failure", || {
        Ok(node.jaco(&["status"])?.stdout.contains("DEGRADED"))
    })
}

/// Waits for a condition, and gives each backup a change to pause for.
fn while_writing(node: &Node, what: &str, is_met: impl Fn() -> Result<bool>) -> Result<()> {
    until_every(what, NOTICED_WITHIN, Duration::from_secs(1), || {
        if is_met()? {
            return Ok(Some(()));
        }
        // A sick replica may be out of service before its status says so.
        let _ = node.post(PORT, "/file?path=/data/log");
        Ok(None)
    })
}
