//! Hosts that lose or change their addresses, and one that cannot be reached at its own.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::{ALL, Cluster, Run, list, row_of, with_cluster};
use jaco_lab::until_true;

/// Longer than the 30 s for which a starting daemon waits for a leader.
const TIMEOUT: Duration = Duration::from_mins(1);

#[test]
fn a_cluster_returns_with_its_addresses() -> Result<()> {
    with_cluster("outage", 3, 2, |c| {
        a_host_that_accepts_no_connection_is_refused(c)?;
        for node in ALL {
            let host = c.node(node).host();
            host.ip("link add vpn0 type bridge")?;
            host.ip(&format!("address add 100.64.0.{}/32 dev vpn0", node + 1))?;
            host.ip("link set vpn0 up")?;
            host.ip(&format!("address delete {}/24 dev eth0", host.address()))?;
        }
        // The first daemon keeps running, the second restarts, and the third is also pinned.
        let pinned = c.node(2).host().address();
        c.node_mut(2).daemon().set_env("JACO_LISTEN_ADDR", &format!("{pinned}:7000"));
        c.node_mut(2).daemon().set_env("JACO_CLUSTER_ADDR", &format!("{pinned}:7001"));
        for node in [1, 2] {
            c.node_mut(node).daemon().kill()?;
            c.node_mut(node).daemon().spawn()?;
        }
        ALL.iter().try_for_each(|node| doctor_names_the_address(c, *node))?;
        for node in ALL {
            let host = c.node(node).host();
            host.ip(&format!("address add {}/24 dev eth0", host.address()))?;
        }
        // Nothing here starts a daemon that has exited.
        c.healthy(&ALL).map(drop)
    })
}

fn a_host_that_accepts_no_connection_is_refused(c: &Cluster) -> Result<()> {
    let host = c.node(2).host();
    let nft = |rules: &str| Run::of(host.command("nft").arg(rules))?.exits(0);
    nft(
        "table inet own { chain input { type filter hook input priority 0; tcp dport 7001 drop; }; }",
    )?;
    let token = c.token(0)?;
    let error = c.join_with(2, 1, &token)?.exits(1)?.error()?;
    ensure!(error["details"]["address"] == format!("{}:7001", host.address()), "{error:#}");
    ensure!(error["details"]["hint"].to_string().contains("VPN"), "{error:#}");
    ensure!(list(&c.node(0).view()?["nodes"])?.len() == 2, "a refused join made a member");

    nft("flush chain inet own input; add rule inet own input udp dport 51820 drop")?;
    let peer = c.join_address(1);
    let join = ["node", "join", "--peer", &peer, "--token", &token, "--no-systemd-enable"];
    let joined = Run::of(&mut c.node(2).command(&join))?.exits(0)?;
    ensure!(joined.stderr.contains("51820/udp"), "{joined:?}");
    nft("delete table inet own")?;
    c.healthy(&ALL).map(drop)
}

fn doctor_names_the_address(c: &Cluster, node: usize) -> Result<()> {
    let node = c.node(node);
    until_true("the loss of the majority", TIMEOUT, || {
        let view = node.view().unwrap_or_default();
        let is_known = view["warnings"][0]["code"] == "quorum_lost";
        Ok(is_known && view["address_error"].is_object())
    })?;
    let checks = node.json(&["doctor"])?.exits(1)?.json()?["checks"].to_string();
    ensure!(checks.contains(&format!("{} is missing", node.host().address())), "{checks}");
    ensure!(!checks.contains("cluster recover "), "{checks}");
    Ok(())
}

#[test]
fn clusters_of_one_and_two_follow_new_leases() -> Result<()> {
    with_cluster("new-leases", 2, 1, |c| {
        let [first, second] = [0, 1].map(|node| c.node(node).host().address());
        let leased = |address: Ipv4Addr| Ipv4Addr::from(u32::from(address) + 100);
        change_address(c, 0, (first, leased(first)), 0)?;
        change_address(c, 0, (leased(first), first), 0)?;
        c.join(1, 0)?;
        change_address(c, 0, (first, leased(first)), 1)?;
        change_address(c, 1, (second, leased(second)), 0)?;
        a_host_boots_with_another_address(c, leased(second))?;
        c.healthy(&[0, 1]).map(drop)
    })
}

/// Nothing here starts a daemon that has exited.
fn a_host_boots_with_another_address(c: &mut Cluster, old: Ipv4Addr) -> Result<()> {
    let new = Ipv4Addr::from(u32::from(old) + 10);
    c.node_mut(1).daemon().kill()?;
    c.node(1).host().ip(&format!("address delete {old}/24 dev eth0"))?;
    c.node(1).host().ip(&format!("address add {new}/24 dev eth0"))?;
    c.node_mut(1).daemon().start_again()?;
    until_true("the mesh at the new address", TIMEOUT, || {
        let view = c.node(0).view()?;
        let row = row_of(&view, c.node(1).name());
        let has_moved = row["address"] == format!("{new}:7001");
        Ok(has_moved && row["wireguard"]["path"] == "ok")
    })
}

/// Replaces the address of a host, and waits until `observer` lists the new one.
fn change_address(
    c: &mut Cluster,
    node: usize,
    (old, new): (Ipv4Addr, Ipv4Addr),
    observer: usize,
) -> Result<()> {
    c.node(node).host().ip(&format!("address delete {old}/24 dev eth0"))?;
    c.node(node).host().ip(&format!("address add {new}/24 dev eth0"))?;
    c.supervise("the new address to be known", |c| {
        let view = c.node(observer).view().unwrap_or_default();
        let row = row_of(&view, c.node(node).name());
        Ok((row["address"] == format!("{new}:7001") && row["status"] == "ready").then_some(()))
    })
}
