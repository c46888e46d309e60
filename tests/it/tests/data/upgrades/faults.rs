//! The daemon is killed, or the host is lost, in each phase. Before the switch the old version
//! returns, and from the switch on the new one.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::sync::await_entry;
use jaco_it::data::upgrades::{Shop, has_words};
use jaco_it::{ALL, Cluster, pause};
use jaco_lab::applications::StockPostgres::{V13, V18};
use serde_json::json;

use crate::cases::{last_error, with_cases};
use crate::trial::{BUSY, Phase, Trial, is_cleaned_up, roles};

/// Longer than a standby in sync needs to take over from a node that is down.
const TAKEOVER_TIME: Duration = Duration::from_secs(30);

/// The daemon is also the leader.
#[test]
fn a_killed_daemon_leaves_all_rows_on_one_version() -> Result<()> {
    with_cases("upgrade-kills", 1, &[V13, V18], |cases| {
        let shop = &mut Shop::new("shop");
        shop.open(cases.cluster, V13)?;
        shop.set_image(V18);
        for phase in Phase::ALL {
            let name = format!("a killed daemon in {}", phase.name());
            cases.run(&name, shop, |c, shop| kill_daemon(c, shop, phase));
        }
        Ok(())
    })
}

#[test]
fn a_lost_host_leaves_all_rows_on_one_version() -> Result<()> {
    with_cases("upgrade-losses", 3, &[V13, V18], |cases| {
        let shop = &mut open_elsewhere(cases.cluster)?;
        for phase in Phase::ALL {
            let name = format!("a lost host in {}", phase.name());
            cases.run(&name, shop, |c, shop| lose_host(c, shop, phase));
        }
        Ok(())
    })
}

#[test]
fn a_standby_takes_over_only_with_the_version_of_its_data() -> Result<()> {
    with_cases("upgrade-standbys", 3, &[V13, V18], |cases| {
        let shop = &mut open_elsewhere(cases.cluster)?;
        cases.run("a standby before the switch", shop, standby_takes_over);
        cases.run("a standby after the switch", shop, standby_stays_retired);
        cases.run("a host that never returns after the switch", shop, former_standby_is_promoted);
        Ok(())
    })
}

/// Opens a shop whose next apply is an upgrade, away from the first node, which follows the upgrades.
fn open_elsewhere(c: &Cluster) -> Result<Shop> {
    let mut shop = Shop::new("shop");
    shop.db()["deploy"]["placement"] = c.node(0).placement_elsewhere();
    shop.open(c, V13)?;
    shop.set_image(V18);
    Ok(shop)
}

fn kill_daemon(c: &mut Cluster, shop: &mut Shop, phase: Phase) -> Result<()> {
    let copies = roles(c, shop.name)?;
    let trial = Trial::hold(c, shop, phase)?;
    c.node_mut(0).daemon().kill()?;
    // The work goes on without its daemon.
    trial.release()?;
    c.node_mut(0).daemon().start_again()?;
    c.healthy(&[0])?;
    conclude(c, shop, &trial, phase, &copies)
}

fn lose_host(c: &mut Cluster, shop: &mut Shop, phase: Phase) -> Result<()> {
    let copies = roles(c, shop.name)?;
    let node = home(c, shop)?;
    let trial = Trial::hold(c, shop, phase)?;
    c.node_mut(node).daemon().pull_plug()?;
    let noticed = c.await_down(node, 0);
    c.node_mut(node).daemon().plug_in()?;
    noticed?;
    c.healthy(&ALL)?;
    conclude(c, shop, &trial, phase, &copies)
}

/// Checks the outcome of a fault. The shop is on version 13 afterwards, and had `copies` before.
fn conclude(
    c: &Cluster,
    shop: &Shop,
    trial: &Trial,
    phase: Phase,
    copies: &[String],
) -> Result<()> {
    let ended = trial.await_end(c)?;
    if phase == Phase::Waiting {
        c.node(0).ok(&["--yes", "delete", BUSY, "--purge"])?;
    }
    // An upgrade that has not begun needs nothing but its turn.
    let has_begun_later = phase == Phase::Waiting && ended["phase"] == "succeeded";
    if phase == Phase::Switched || has_begun_later {
        goes_forward(c, shop, trial)?;
        is_cleaned_up(c)?;
        shop.restore_data(c).context("the way back")?;
        return shop.check(c, 13).context("after the way back");
    }
    let error = trial.await_failure(c)?;
    println!("{}: {error}", phase.name());
    shop.jaco(c, &["wait", shop.name])?.exits(0)?;
    shop.check(c, 13)?;
    is_cleaned_up(c)?;
    let left = roles(c, shop.name)?;
    ensure!(left == copies, "the copies {copies:?} have become {left:?}");
    Ok(())
}

fn goes_forward(c: &Cluster, shop: &Shop, trial: &Trial) -> Result<()> {
    let ended = trial.await_end(c)?;
    ensure!(ended["phase"] == "succeeded", "{ended:#}");
    shop.jaco(c, &["wait", shop.name])?.exits(0)?;
    shop.check(c, 18)
}

fn standby_takes_over(c: &mut Cluster, shop: &mut Shop) -> Result<()> {
    keep_standby(c, shop)?;
    let node = home(c, shop)?;
    let trial = Trial::hold(c, shop, Phase::Finishing)?;
    c.node_mut(node).daemon().pull_plug()?;
    let taken_over = trial.await_failure(c).and_then(|_| shop.check(c, 13));
    c.node_mut(node).daemon().plug_in()?;
    taken_over?;
    shop.add_rows(c)?;
    c.healthy(&ALL)?;
    await_entry(c).context("after the return of the host")?;
    shop.check(c, 13)
}

/// The standby has the data of version 13, and the revision has the image of 18.
fn standby_stays_retired(c: &mut Cluster, shop: &mut Shop) -> Result<()> {
    keep_standby(c, shop)?;
    let node = home(c, shop)?;
    let trial = Trial::hold(c, shop, Phase::Switched)?;
    c.node_mut(node).daemon().pull_plug()?;
    c.await_down(node, 0)?;
    pause(TAKEOVER_TIME);
    let n_servers = shop.servers(c)?.len();
    c.node_mut(node).daemon().plug_in()?;
    ensure!(n_servers == 0, "a server has started without the new data");
    c.healthy(&ALL)?;
    goes_forward(c, shop, &trial)?;
    await_entry(c).context("the new standby")?;
    shop.check(c, 18)?;
    shop.restore_data(c).context("the way back")?;
    shop.check(c, 13)
}

/// The only data of version 18 is gone, so the user follows the advice of `why` back to 13.
fn former_standby_is_promoted(c: &mut Cluster, shop: &mut Shop) -> Result<()> {
    keep_standby(c, shop)?;
    let node = home(c, shop)?;
    Trial::hold(c, shop, Phase::Switched)?;
    c.node_mut(node).daemon().pull_plug()?;
    c.await_down(node, 0)?;
    let why = shop.jaco(c, &["why", shop.name])?.stdout;
    let follow_advice = |verb: &str, flag: &str| {
        let mut commands = why.split('`').map(|text| Vec::from_iter(text.split_whitespace()));
        let words =
            commands.find(|words| words.starts_with(&["jaco", verb]) && words.contains(&flag));
        let words = words.with_context(|| format!("no {verb} {flag} in: {why}"))?;
        shop.jaco(c, &[&["--yes"], &words[1..]].concat())
    };
    // Version 18 cannot start on that copy.
    let promotion = follow_advice("promote", "--copy")?.exits(1)?;
    follow_advice("rollback", "--to")?.exits(0).context(promotion.stderr.clone())?;
    shop.check(c, 13)?;
    has_words(last_error(&promotion), &["jaco rollback shop --to"])
}

fn keep_standby(c: &Cluster, shop: &mut Shop) -> Result<()> {
    shop.db()["x-jaco"] = json!({ "standby": "sync" });
    shop.set_image(V13);
    shop.apply(c, &[])?.exits(0)?;
    shop.set_image(V18);
    await_entry(c).map(drop)
}

/// Returns the index of the database's node.
fn home(c: &Cluster, shop: &Shop) -> Result<usize> {
    let name = shop.server(c)?.0.name();
    c.nodes().iter().position(|node| node.name() == name).context("no such node")
}
