//! `jaco cluster init ssh://…` and `jaco node add ssh://…` on hosts with nothing but Docker and sshd.

use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::install::site::{Site, inventory, is_unchanged, shell};
use jaco_it::{Container, Stack, list, probe};
use jaco_lab::{Host, Lab, LabOptions, SUDO_USER};
use serde_json::{Value, json};

/// Replaces the rules of the host's own firewall for the chain `input` or `output`.
fn firewall(host: &Host, hook: &str, rules: &str) -> Result<()> {
    let chain = format!("chain own {{ type filter hook {hook} priority -20; {rules} }}");
    let table =
        format!("table inet own {{}}; delete table inet own; table inet own {{ {chain}; }}");
    shell(host, &format!("nft '{table}'")).map(drop)
}

/// Returns the messages of the checks with this result, each after its ID.
fn checks(summary: &Value, result: &str) -> Result<String> {
    let checks = list(&summary["checks"])?.iter().filter(|check| check["result"] == result);
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    Ok(checks
        .map(|check| format!("{}: {}\n", text(&check["id"]), text(&check["message"])))
        .collect())
}

fn the_first_host_needs_one_login(site: &Site<'_>) -> Result<()> {
    let host = &site.servers[0];
    site.refuses(
        host,
        "cluster init ssh://node-1 --file /etc/passwd",
        "validation_failed",
        "Linux",
    )?;
    site.refuses(host, "cluster init ssh://node-1 --file /bin/true", "unsupported", "is not jaco")?;
    let logins = host.ssh_logins()?;
    let created = site.ok("cluster init ssh://root@node-1 --name home")?;
    ensure!(host.ssh_logins()? == logins + 1, "{} logins", host.ssh_logins()? - logins);
    ensure!(created["added"] == true && created["context"] == "home", "{created:#}");
    ensure!(created["operator_token"].as_str().is_some_and(|token| token.starts_with("JACOT-")));
    ensure!(checks(&created, "ok")?.contains("ports: listens on"), "{created:#}");
    ensure!(shell(host, "systemctl is-enabled jaco")? == "enabled\n");
    site.refuses(
        host,
        "cluster init ssh://node-1 --name other",
        "cluster_already_initialized",
        "home",
    )
}

fn a_host_that_fails_a_check_is_untouched(site: &Site<'_>) -> Result<()> {
    let host = &site.servers[2];
    let refuses = |flags: &str, code, text| {
        site.refuses(host, &format!("node add ssh://node-3{flags}"), code, text)
    };
    refuses(" --set node_name=node-1", "node_already_member", "node_name")?;
    refuses(" --set listen_addr=0.0.0.0:22", "port_conflict", "listen_addr")?;
    refuses(
        " --set docker_host=unix:///run/stopped.sock",
        "docker_error",
        "systemctl status docker",
    )?;
    firewall(host, "output", "tcp dport 7001 reject with tcp reset;")?;
    refuses("", "node_unreachable", &format!("{}:7001", site.servers[0].address()))
}

fn a_user_with_sudo_adds_a_host(site: &Site<'_>) -> Result<()> {
    let (host, line) = (&site.servers[1], format!("node add ssh://{SUDO_USER}@node-2"));
    let sudoers = host.path("/etc/sudoers");
    let rules = fs::read_to_string(&sudoers)?;
    fs::write(&sudoers, rules.replace("NOPASSWD:", ""))?;
    site.refuses(host, &line, "permission_denied", "password")?;
    fs::write(&sudoers, rules)?;
    let added = site.ok(&line)?;
    let (passed, address) = (checks(&added, "ok")?, host.address());
    for wanted in [
        &format!("inbound: node-1 connects to {address}:7000"),
        &format!("inbound: node-1 connects to {address}:7001"),
        "outbound: connects to",
        "peers: reaches node-1",
        "tunnel: packets pass to and from node-1 on 51820/udp",
    ] {
        ensure!(passed.contains(wanted), "no {wanted} in {added:#}");
    }
    site.ok(&format!("--server ssh://{SUDO_USER}@node-2 node list")).map(drop)
}

fn closed_ports_are_named_and_the_next_run_completes(site: &Site<'_>) -> Result<()> {
    let host = &site.servers[2];
    let line = format!("node add ssh://node-3 --address {}", host.address());
    firewall(host, "input", "tcp dport 7001 reject with tcp reset; udp dport 51820 drop;")?;
    let run = site.jaco(&format!("{line} --timeout 1ms"))?.exits(1)?;
    let error = run.error()?;
    let failed = error["message"].to_string();
    let closed = format!("node-1 cannot connect to {}:7001", host.address());
    ensure!(failed.contains(&closed) && !failed.contains(":7000"), "{failed}");
    ensure!(error["details"]["hint"].to_string().contains("firewall"), "{error:#}");

    firewall(host, "input", "udp dport 51820 drop;")?;
    let run = site.jaco(&format!("{line} --timeout 3s"))?.exits(1)?;
    let failed = checks(&run.json()?, "fail")?;
    ensure!(
        failed.contains("node-1, node-2 on 51820/udp") && !failed.contains("inbound"),
        "{failed}"
    );

    firewall(host, "input", "")?;
    shell(host, "systemctl disable --now jaco")?;
    site.ok(&line)?;
    ensure!(shell(host, "systemctl is-enabled jaco")? == "enabled\n");
    site.refuses(host, &format!("{line} --set wg_port=1"), "validation_failed", "already a member")
}

fn a_stack_runs_and_a_second_round_changes_nothing(site: &Site<'_>) -> Result<()> {
    let web = probe(json!({ "deploy": { "mode": "global" } }));
    let stack = Stack::new("shop", json!({ "services": { "web": web } }))?;
    let apply = format!("apply {}", stack.path());
    site.ok(&apply)?;
    let containers = || -> Result<Vec<Vec<Container>>> {
        site.servers.iter().map(|host| Container::of_deployment(&host.engine(), "shop")).collect()
    };
    let running = containers()?;
    ensure!(
        running.iter().all(|on_host| on_host.len() == 1 && on_host[0].state == "running"),
        "{running:#?}"
    );

    let contexts = || site.ok("context ls");
    let issued = || site.ok("audit --type token_issue");
    let before = (contexts()?, issued()?);
    let servers = json!(["ssh://root@node-1", format!("ssh://{SUDO_USER}@node-2"), "ssh://node-3"]);
    ensure!(before.0[0]["servers"] == servers && !list(&before.1)?.is_empty(), "{before:#?}");
    let files = site.servers.iter().map(inventory).collect::<Result<Vec<_>>>()?;
    for line in [
        "cluster init ssh://root@node-1 --name home",
        &format!("node add ssh://{SUDO_USER}@node-2"),
        "node add ssh://node-3",
    ] {
        let again = site.ok(line)?;
        ensure!(again["added"] == false && again["operator_token"].is_null(), "{again:#}");
    }
    site.ok(&apply)?;
    site.servers.iter().zip(&files).try_for_each(|(host, files)| is_unchanged(host, files))?;
    ensure!((contexts()?, issued()?) == before && containers()? == running);
    Ok(())
}

#[test]
fn three_commands_make_a_cluster_of_bare_hosts() -> Result<()> {
    let lab = Lab::up(LabOptions::new("provisioning", 4))?;
    let site = Site::of(&lab)?;
    let steps = [
        the_first_host_needs_one_login,
        a_host_that_fails_a_check_is_untouched,
        a_user_with_sudo_adds_a_host,
        closed_ports_are_named_and_the_next_run_completes,
        a_stack_runs_and_a_second_round_changes_nothing,
    ];
    steps.iter().try_for_each(|step| step(&site)).with_context(|| site.logs())?;
    lab.down()
}
