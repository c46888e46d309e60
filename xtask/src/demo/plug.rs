//! The demo of a lost host: a site, its database and its uploads come back without a command.

use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::traffic::entry;
use jaco_it::{Cluster, Container, now};
use jaco_lab::Lab;
use jaco_lab::ledger::Database;

use crate::plug::shop::{self, Customer, DEPLOYMENT};
use crate::workspace::example;

use super::show;

/// The directory below `docs/examples`.
const EXAMPLE: &str = "uploads";

pub(super) const FIRST_STEP: &str =
    "==> a site with uploads and a PostgreSQL, and one standby for both";

/// The rows for which `ledger_site.py` has stored a file.
const ROWS_WITH_UPLOAD: &str = "SELECT n FROM entries WHERE n % 50 = 0";

pub(super) fn run_demo(c: &mut Cluster) -> Result<()> {
    let lost = deploy(c)?;
    let name = c.node(lost).name().to_owned();
    let survivor = (lost + 1) % c.nodes().len();
    let address = entry::address(c.lab());
    println!("\n==> a fourth host posts rows and uploads to http://shop.test at {address}");
    let customer = Customer::arrive(&c.lab().add_outsider()?, address)?;

    println!("\n==> pull the plug of {name}, which has the address and all data");
    let lost_at = c.node_mut(lost).daemon().pull_plug()?;
    let holder = entry::await_holder(c.lab(), address, |holder| holder != lost)?;
    let moved_after = lost_at.elapsed()?.as_secs_f64();
    println!("{} has the address; the standby waits a minute for {name}", c.node(holder).name());
    show(c.node(survivor), &["status", DEPLOYMENT])?;
    customer.await_writes(lost_at)?;
    println!("\n==> the site takes writes again");
    show(c.node(survivor), &["status", DEPLOYMENT])?;

    println!("\n==> {name} comes back, and keeps its old data as a diverged copy");
    c.node_mut(lost).daemon().plug_in()?;
    c.ready()?;
    shop::await_standby(c.lab(), &c.node(survivor).api())?;
    customer.await_writes(now())?;
    show(c.node(survivor), &["volume", "ls"])?;
    let cost = customer.cost(c.lab(), lost_at)?;
    println!("\n==> the cost of losing {name}, with no command since");
    println!("the address was on another host after {moved_after:5.1} s");
    println!("the site took writes again after      {:5.1} s", cost.outage.as_secs_f64());
    println!("rows that the site has acknowledged   {:5}", cost.acknowledged);
    let lost_time = cost.lost_time.as_secs_f64();
    println!("rows that the database lacks          {:5}, from {lost_time:.2} s", cost.lost);
    println!(
        "rows that name an upload              {:5}, and each has it\n",
        count_uploads(c.lab())?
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
fn deploy(c: &Cluster) -> Result<usize> {
    println!("\n{FIRST_STEP}");
    let lab = c.lab();
    let first = c.node(0);
    Database::Postgres.import(lab)?;
    show(first, &["apply", &example(EXAMPLE)?])?;
    let (primary, database) = shop::database(lab)?;
    database.fill(shop::MEGABYTES).context("the database")?;
    shop::await_standby(lab, &first.api())?;
    show(first, &["status", DEPLOYMENT])?;

    println!("\n==> one address for all nodes; for the worst case, it begins beside the database");
    let address = format!("entry.address={}", entry::address(lab));
    let nodes = format!("entry.nodes={}", c.node(primary).name());
    show(first, &["cluster", "set", &address, &nodes])?;
    show(first, &["cluster", "set", "entry.nodes-"])?;
    entry::await_holder(lab, entry::address(lab), |holder| holder == primary)
}
