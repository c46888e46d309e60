//! Rekeys beside a lost leader, rescues and a restore.

use anyhow::{Result, ensure};
use jaco_it::{ALL, Cluster, Run, Runbook, with_cluster};
use serde_json::Value;

use super::{await_ca, await_done, rekey};

const RECOVER: &str = "jaco cluster recover --confirm home";

#[test]
fn rekeys_meet_lost_leaders_rescues_and_an_older_backup() -> Result<()> {
    with_cluster("home", 3, 3, |c| {
        let manual = Runbook::new()?;
        let token = c.node(0).issue_token("ci", &["--scope", "read"])?;
        manual.shell(c, 0, "jaco backup --plaintext --output old")?.exits(0)?;
        a_rescue_without_the_entry_brings_the_old_keys_back(c, &manual, &token)?;
        the_work_goes_on_without_its_client_and_its_leader(c)?;
        let spare = a_leader_that_still_runs_is_removed(c)?;
        let survivor = the_only_voter_is_stolen(c, &manual, spare)?;
        an_older_backup_is_restored_and_rekeyed(c, &manual, spare, &token)?;
        an_old_host_joins(c, &manual, survivor, spare)
    })
}

fn a_rescue_without_the_entry_brings_the_old_keys_back(
    c: &mut Cluster,
    manual: &Runbook,
    token: &str,
) -> Result<()> {
    let old_ca = c.node(0).ok(&["ca", "show"])?;
    c.caught_up(&ALL)?;
    c.lab().isolate("node-3")?;
    c.await_down(2, 0)?;
    ensure!(rekey(c.node(0), &["--keep", "node-3"])?["ca_digest"] != old_ca["ca_digest"]);
    manual.shell(c, 2, RECOVER)?.exits(0)?;
    c.lab().heal()?;
    for node in [0, 1] {
        let conflict = c.supervise("a conflict", |c| {
            let error = c.node(node).api_error("GET", "/v1/cluster", &Value::Null).ok();
            Ok(error.filter(|error| error["code"] == "epoch_conflict"))
        })?;
        ensure!(
            conflict["details"]["commands"].to_string().contains("cluster_rekeyed"),
            "{conflict}"
        );
        manual.shell(c, node, "jaco cluster recover --discard")?.exits(0)?;
    }
    c.healthy(&ALL)?;
    c.nodes().iter().try_for_each(|node| await_ca(node, &old_ca))?;
    c.node(0).with_token(token, &["whoami"])?.exits(0).map(drop)
}

fn the_work_goes_on_without_its_client_and_its_leader(c: &mut Cluster) -> Result<()> {
    let leader = c.healthy(&ALL)?;
    let late = c.node(leader).json(&["cluster", "rekey", "--yes", "--deadline", "1ms"])?;
    c.node_mut(leader).daemon().kill()?;
    ensure!(late.exits(3)?.error()?["code"] == "wait_timeout");
    let next = c.leader(&others(leader))?;
    let ca = c.node(next).ok(&["ca", "show"])?;
    ensure!(ca["rekeyed_at"].is_string(), "{ca}");
    others(leader).into_iter().try_for_each(|node| await_ca(c.node(node), &ca))?;
    c.node_mut(leader).daemon().start_again()?;
    await_done(c.node(next))?;
    await_ca(c.node(leader), &ca)
}

/// Returns the removed host, which is in no cluster then.
fn a_leader_that_still_runs_is_removed(c: &mut Cluster) -> Result<usize> {
    let leader = c.healthy(&ALL)?;
    let other = others(leader)[0];
    let join_token = c.token(other)?;
    ensure!(rekey(c.node(other), &["--remove", c.node(leader).name()])?["done"] == true);
    c.node_mut(leader).restart_after_removal()?;
    let error = c.join_with(leader, other, &join_token)?.exits(1)?.error()?;
    ensure!(error["code"] == "ca_digest_mismatch", "{error}");
    Ok(leader)
}

/// Returns the node that is left.
fn the_only_voter_is_stolen(c: &mut Cluster, manual: &Runbook, spare: usize) -> Result<usize> {
    let pair = others(spare);
    let voter = c.healthy(&pair)?;
    let survivor = if pair[0] == voter { pair[1] } else { pair[0] };
    let stolen = c.node(voter).name().to_owned();
    c.node_mut(voter).daemon().kill()?;
    let error = c.node(survivor).fails(1, &["cluster", "rekey", "--yes", "--remove", &stolen])?;
    ensure!(error["details"]["hint"].to_string().contains("jaco cluster recover"), "{error}");
    manual.shell(c, survivor, RECOVER)?.exits(0)?;
    ensure!(rekey(c.node(survivor), &["--remove", &stolen])?["done"] == true);
    let check = "jaco backup --plaintext --output new && jaco restore --check --input new";
    let report = manual.shell(c, survivor, check)?.exits(0)?.stdout;
    ensure!(report.contains("Rekeyed:     2"), "{report}");
    Ok(survivor)
}

fn an_older_backup_is_restored_and_rekeyed(
    c: &mut Cluster,
    manual: &Runbook,
    host: usize,
    token: &str,
) -> Result<()> {
    c.node_mut(host).daemon().stop_for_good()?;
    let report = manual.shell(c, host, "jaco restore --paused --input old")?.exits(0)?.stdout;
    ensure!(report.contains("Rekeyed:     never") && report.contains("cluster rekey"), "{report}");
    c.node_mut(host).daemon().start_again()?;
    c.healthy(&[host])?;
    let node = c.node(host);
    node.with_token(token, &["whoami"])?.exits(0)?;
    let Run { stderr, .. } = node.jaco(&["cluster", "rekey", "--yes"])?.exits(0)?;
    ensure!(stderr.contains("if the original still runs"), "{stderr}");
    ensure!(node.with_token(token, &["whoami"])?.error()?["code"] == "ca_digest_mismatch");
    ensure!(node.ok(&["cluster", "resume"])?["was_paused"] == true);
    await_done(node)
}

fn an_old_host_joins(c: &mut Cluster, manual: &Runbook, old: usize, restored: usize) -> Result<()> {
    let peer = c.join_address(restored);
    let join = format!("jaco node join --force --peer {peer} --token {}", c.token(restored)?);
    manual.shell(c, old, &join)?.exits(0)?;
    c.healthy(&[old, restored])?;
    await_ca(c.node(old), &c.node(restored).ok(&["ca", "show"])?)
}

fn others(node: usize) -> Vec<usize> {
    ALL.into_iter().filter(|other| *other != node).collect()
}
