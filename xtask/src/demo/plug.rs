//! The demo of a lost host: a site, its database and its uploads come back without a command.

use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::traffic::entry;
use jaco_it::{Container, now};
use jaco_lab::Lab;
use jaco_lab::ledger::Database;
use jaco_lab::site::Site;

use super::cluster::wait_until_healthy;
use crate::plug::shop::{self, Customer, DEPLOYMENT};
use crate::workspace::example;

/// The directory below `docs/examples`.
const EXAMPLE: &str = "uploads";

/// The rows for which `ledger_site.py` has stored a file.
const ROWS_WITH_UPLOAD: &str = "SELECT n FROM entries WHERE n % 50 = 0";

pub(super) fn run_demo(site: &mut Site) -> Result<()> {
    let lost = deploy(site)?;
    let name = site.member(lost).name().to_owned();
    let survivor = (lost + 1) % site.members().len();
    let address = entry::address(site.lab());
    println!("\n==> a fourth host posts rows and uploads to http://shop.test at {address}");
    let customer = Customer::arrive(&site.lab().add_outsider()?, address)?;

    println!("\n==> pull the plug of {name}, which has the address and all data");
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
    println!("rows that the database lacks          {:5}, from {lost_time:.2} s", cost.lost);
    println!(
        "rows that name an upload              {:5}, and each has it\n",
        count_uploads(site.lab())?
    );
    Ok(())
}

/// Fails if a row lacks its file.
fn count_uploads(lab: &Lab) -> Result<usize> {
    let (primary, database) = shop::database(lab)?;
    let engine = lab.hosts()[primary].engine();
    let containers = Container::of_deployment(&engine, DEPLOYMENT)?;
    let web = containers.iter().find(|container| container.service == "web");
    let details = engine.inspect(&web.context("no web runs beside the database")?.id)?;
    let rows = database.query(ROWS_WITH_UPLOAD)?;
    ensure!(!rows.trim().is_empty(), "no row names an upload");
    for number in rows.lines() {
        let path = format!("/proc/{}/root/uploads/{number}", details["State"]["Pid"]);
        let content = fs::read_to_string(path).with_context(|| format!("the upload {number}"))?;
        ensure!(content == number, "the upload {number} is damaged");
    }
    Ok(rows.lines().count())
}

/// Returns the index of the host that then has the database and the address.
fn deploy(site: &Site) -> Result<usize> {
    println!("\n==> a site with uploads and a PostgreSQL, and one standby for both");
    let lab = site.lab();
    let first = site.member(0);
    Database::Postgres.import(lab)?;
    first.show(&["apply", &example(EXAMPLE)?])?;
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
