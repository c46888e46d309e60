//! `jaco cluster reboot` takes three hosts through their reboots under load, with a failure between.

use std::sync::mpsc::channel;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::install::reboot::{form_cluster, hosts_in, primary, with_django};
use jaco_it::install::site::{Site, script, shell};
use jaco_it::traffic::entry;
use jaco_it::{Run, list, pause, repeat_during};
use jaco_lab::{Host, Lab, LabOptions};
use serde_json::{Value, json};

/// Makes the lab's `systemctl reboot` fail.
const INHIBITOR: &str = "/run/systemd/inhibit-reboot";

#[test]
#[ignore = "needs micromamba"]
fn three_hosts_reboot_without_a_failed_request_and_a_repeat_finishes_a_failure() -> Result<()> {
    let lab = Lab::up(LabOptions::new("reboot-all", 4))?;
    let site = Site::of(&lab)?;
    // Until its first power cycle, a host has the machine's boot id, as the servers do.
    site.laptop.host().power_off()?;
    site.laptop.host().power_on()?;
    let run = || {
        let names = Vec::from_iter(site.servers.iter().map(|host| host.name().to_owned()));
        form_cluster(&site, &names, entry::address(&lab))?;
        with_django(&site, &lab, || {
            refusals_change_nothing(&site)?;
            a_repeat_finishes_a_failed_run(&site, &primary(&site)?)?;
            only_the_host_with_updates_is_taken(&site)
        })
    };
    run().with_context(|| site.logs())?;
    lab.down()
}

/// Runs the command while the lab powers up each host that halts. Returns those hosts too.
fn reboot(site: &Site<'_>, line: &str) -> Result<(Run, Vec<String>)> {
    let (send, booted) = channel();
    let servers = site.servers;
    let boot_halted = move || {
        for host in servers {
            if host.boot_if_halted()? {
                send.send(host.name().to_owned())?;
            }
        }
        pause(Duration::from_millis(200));
        Ok(())
    };
    let run = repeat_during(boot_halted, || site.jaco(line))?;
    Ok((run, booted.try_iter().collect()))
}

fn node(site: &Site<'_>, name: &str) -> Result<Value> {
    site.ok(&format!("node inspect {name}"))
}

fn server<'a>(site: &Site<'a>, name: &str) -> Result<&'a Host> {
    site.servers.iter().find(|host| host.name() == name).context("no such host")
}

fn refusals_change_nothing(site: &Site<'_>) -> Result<()> {
    let error = script(&site.servers[0], "jaco -o json cluster reboot")?.exits(1)?.error()?;
    ensure!(error.to_string().contains("this command runs on node-1"), "{error:#}");

    site.servers[2].stop_sshd()?;
    let error = site.jaco("cluster reboot")?.error()?;
    ensure!(error["code"] == "unreachable", "{error:#}");
    site.servers[2].start_sshd()?;

    let report = site.ok("cluster reboot --dry-run")?;
    ensure!(hosts_in(&report, "pending")?.len() == 3, "{report:#}");
    ensure!(report["warnings"] == json!([]), "{report:#}");
    let nodes = site.ok("node list")?;
    ensure!(!nodes.to_string().contains("jaco.reboot"), "{nodes:#}");
    Ok(())
}

/// The host of the standby goes before `primary`, so the failure leaves a host that is done.
fn a_repeat_finishes_a_failed_run(site: &Site<'_>, primary: &str) -> Result<()> {
    // With one server, the API must move to a member that the command has found by itself.
    let line = "--server ssh://root@node-1 cluster reboot";
    shell(server(site, primary)?, &format!("touch {INHIBITOR}"))?;
    let (run, mut booted) = reboot(site, line)?;
    let (first, error) = (run.json()?, run.error()?);
    ensure!(run.code != Some(0) && hosts_in(&first, "failed")? == [primary], "{run:?}");
    ensure!(!booted.is_empty() && hosts_in(&first, "rebooted")? == booted, "{first:#}");
    ensure!(
        error["details"]["now"] == format!("{primary} is drained, and has not rebooted"),
        "{error:#}"
    );
    ensure!(node(site, primary)?["schedulable"] == false, "the drain has ended");

    shell(server(site, primary)?, &format!("rm {INHIBITOR}"))?;
    let (run, later) = reboot(site, line)?;
    let second = run.exits(0)?.json()?;
    ensure!(hosts_in(&second, "skipped")?.len() == booted.len(), "{second:#}");
    booted.extend(later);
    booted.sort();
    ensure!(booted == ["node-1", "node-2", "node-3"], "{booted:?}");

    let rows = list(&first["nodes"])?.iter().chain(list(&second["nodes"])?);
    let n_switchovers = rows.filter(|row| row["switched"] == json!(["site/@project"])).count();
    ensure!(n_switchovers == 1, "{first:#}\n{second:#}");
    Ok(())
}

fn only_the_host_with_updates_is_taken(site: &Site<'_>) -> Result<()> {
    let notice = || -> Result<Option<Value>> {
        let report = site.jaco("doctor")?.json()?;
        let advice = list(&report["production"]["advice"])?;
        Ok(advice.iter().find(|finding| finding["topic"] == "reboot").cloned())
    };
    shell(&site.servers[1], "touch /run/reboot-required")?;
    let finding = notice()?.context("doctor shows no reboot")?;
    ensure!(finding["result"] == "notice" && finding.to_string().contains("node-2"), "{finding:#}");

    let (run, booted) = reboot(site, "cluster reboot --if-needed")?;
    run.exits(0)?;
    ensure!(booted == ["node-2"], "{booted:?}");
    ensure!(notice()?.is_none(), "doctor still shows a reboot");
    let report = site.ok("cluster reboot --if-needed")?;
    ensure!(hosts_in(&report, "skipped")?.len() == 3, "{report:#}");
    Ok(())
}
