//! PostgreSQL goes from 13 to 18 and back on one node. The suite `upgrades` has the other cases.

use anyhow::{Context, Result};
use jaco_it::data::moves::nothing_is_left;
use jaco_it::data::upgrades::Shop;
use jaco_it::{Cluster, with_cluster};
use jaco_lab::applications::StockPostgres::{V13, V18};
use serde_json::json;

#[test]
#[ignore = "needs micromamba"]
fn a_new_major_version_is_one_flag_and_has_a_way_back() -> Result<()> {
    with_cluster("major-version", 1, 1, |c| {
        V13.import(c.lab())?;
        V18.import(c.lab())?;
        let mut shop = Shop::new("shop");
        let outcome = there_and_back(c, &mut shop);
        outcome.with_context(|| shop.describe(c))
    })
}

fn there_and_back(c: &Cluster, shop: &mut Shop) -> Result<()> {
    shop.open(c, V13)?;
    needs_the_mount_and_the_flag(c, shop).context("the refusals")?;
    shop.upgrade(c, V18).context("the upgrade")?;
    nothing_is_left(c)?;

    let n_old_rows = shop.n_rows;
    shop.add_rows(c)?;
    let n_new_rows = shop.n_rows;
    keeps_the_new_data(c, shop).context("the refusals after the upgrade")?;
    shop.restore_data(c).context("the way back")?;
    shop.n_rows = n_old_rows;
    shop.check(c, 13).context("after the way back")?;
    shop.restore_data(c).context("the way forward")?;
    shop.n_rows = n_new_rows;
    shop.check(c, 18).context("after the way forward")
}

fn needs_the_mount_and_the_flag(c: &Cluster, shop: &mut Shop) -> Result<()> {
    let mount = "postgres:/var/lib/postgresql";
    shop.db()["image"] = json!(V18.tag());
    shop.refuses(c, &["apply"], &[mount, "--upgrade-data"])?;
    shop.refuses(c, &["apply", "--upgrade-data"], &[mount])?;
    shop.set_image(V18);
    shop.refuses(c, &["apply"], &["13", "18", "--upgrade-data"])?;
    shop.check(c, 13)
}

fn keeps_the_new_data(c: &Cluster, shop: &mut Shop) -> Result<()> {
    shop.refuses(c, &["rollback", shop.name], &["--restore-data"])?;
    shop.set_image(V13);
    shop.refuses(c, &["apply"], &["13", "18"]).context("a downgrade")?;
    shop.refuses(c, &["apply", "--upgrade-data"], &["13", "18"]).context("a downgrade")?;
    shop.check(c, 18)
}
