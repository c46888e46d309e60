//! The demo of a lost host: a site and its database come back without a command.

use anyhow::{Context, Result};
use jaco_it::{entry, now};
use jaco_lab::ledger::Database;
use jaco_lab::site::Site;

use super::cluster::wait_until_healthy;
use crate::plug::shop::{self, Customer, DEPLOYMENT};
use crate::workspace::example;

pub(super) fn run_demo(site: &mut Site) -> Result<()> {
    let lost = deploy(site)?;
    let name = site.member(lost).name().to_owned();
    let survivor = (lost + 1) % site.members().len();
    let address = entry::address(site.lab());
    println!("\n==> a fourth host posts rows to http://shop.test at {address}");
    let customer = Customer::arrive(&site.lab().add_outsider()?, address)?;

    println!("\n==> pull the plug of {name}, which has the address and the database");
    let lost_at = site.member_mut(lost).daemon().pull_plug()?;
    let holder = entry::await_holder(site.lab(), address, |holder| holder != lost)?;
    let moved_after = lost_at.elapsed()?.as_secs_f64();
    println!(
        "{} has the address; the standby waits a minute for {name}",
        site.member(holder).name()
    );
    site.member(survivor).show(&["status", DEPLOYMENT])?;
    customer.await_writes(lost_at)?;
    println!("\n==> the site takes writes again");
    site.member(survivor).show(&["status", DEPLOYMENT])?;

    println!("\n==> {name} comes back, and keeps its old data as a diverged copy");
    site.member_mut(lost).daemon().plug_in()?;
    wait_until_healthy(site)?;
    shop::await_standby(site.lab(), &site.member(survivor).api())?;
    customer.await_writes(now())?;
    site.member(survivor).show(&["volume", "ls"])?;
    let cost = customer.cost(site.lab(), lost_at)?;
    println!("\n==> the cost of losing {name}, with no command since");
    println!("the address was on another host after {moved_after:5.1} s");
    println!("the site took writes again after      {:5.1} s", cost.outage.as_secs_f64());
    println!("rows that the site has acknowledged   {:5}", cost.acknowledged);
    let lost_time = cost.lost_time.as_secs_f64();
    println!("rows that the database lacks          {:5}, from {lost_time:.2} s\n", cost.lost);
    Ok(())
}

/// Returns the index of the host that then has the database and the address.
fn deploy(site: &Site) -> Result<usize> {
    println!("\n==> a site with three replicas, and a PostgreSQL with a standby");
    let lab = site.lab();
    let first = site.member(0);
    Database::Postgres.import(lab)?;
    first.show(&["apply", &example(shop::EXAMPLE)?])?;
    let (primary, database) = shop::database(lab)?;
    database.fill(shop::MEGABYTES).context("the database")?;
    shop::await_standby(lab, &first.api())?;
    first.show(&["status", DEPLOYMENT])?;

    println!("\n==> one address for all nodes; for the worst case, it begins beside the database");
    let address = format!("entry.address={}", entry::address(lab));
    let nodes = format!("entry.nodes={}", site.member(primary).name());
    first.show(&["cluster", "set", &address, &nodes])?;
    first.show(&["cluster", "set", "entry.nodes-"])?;
    entry::await_holder(lab, entry::address(lab), |holder| holder == primary)
}
