//! `jaco cluster upgrade` replaces each daemon and each proxy, and the address answers throughout.

use anyhow::{Context, Result, ensure};
use jaco_it::install::release::Publisher;
use jaco_it::install::site::{Site, shell};
use jaco_it::traffic::entry;
use jaco_it::{list, now};
use jaco_lab::{Lab, LabOptions, until_true};

#[test]
fn an_upgrade_moves_nothing() -> Result<()> {
    let lab = Lab::up(LabOptions::new("entry-upgrade", 4))?;
    let site = Site::of(&lab)?;
    upgrade_with_a_visitor(&lab, &site).with_context(|| site.logs())?;
    lab.down()
}

fn upgrade_with_a_visitor(lab: &Lab, site: &Site<'_>) -> Result<()> {
    site.ok("cluster init ssh://root@node-1 --name home")?;
    site.ok("node add ssh://root@node-2")?;
    site.ok("node add ssh://root@node-3")?;
    until_true("three voters", entry::TIMEOUT, || {
        Ok(site.ok("cluster status")?["quorum"]["healthy"] == 3)
    })?;
    let address = entry::address(lab);
    let shop = entry::site()?;
    site.ok(&format!("apply {}", shop.path()))?;
    site.ok(&format!("cluster set entry.address={address}"))?;
    let holder = entry::await_holder(lab, address, |_| true)?;
    let visitor = entry::visit(site.laptop.host(), address)?;

    // One more byte makes another build.
    let publisher = Publisher::new()?;
    let next = publisher.dir().join("next");
    let copy = format!("(cat {}; echo) >{}", site.jaco.display(), next.display());
    shell(site.laptop.host(), &copy)?;
    let began = now();
    let report = site.ok(&format!("cluster upgrade -y {}", publisher.bare(&next)?))?;
    let upgraded = list(&report["nodes"])?.iter().filter(|node| node["state"] == "upgraded");
    ensure!(upgraded.count() == site.servers.len(), "{report:#}");
    entry::has_always_answered(&visitor, began)?;
    ensure!(entry::holders(lab, address)? == [holder], "the address has moved");
    Ok(())
}
