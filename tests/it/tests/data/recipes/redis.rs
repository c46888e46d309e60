//! The steps that turn on the log of a Redis or Valkey that has data.

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, with_cluster};
use serde_json::json;

use crate::manual::Passage;
use crate::server::Server;
use crate::shop::{Shop, add_target, wait_for};

#[test]
fn redis_keeps_its_data_when_it_gets_a_log() -> Result<()> {
    with_cluster("recipe-redis", 1, 1, |c| follow_the_recipe(c, Server::Redis))
}

#[test]
fn valkey_keeps_its_data_when_it_gets_a_log() -> Result<()> {
    with_cluster("recipe-valkey", 1, 1, |c| follow_the_recipe(c, Server::Valkey))
}

fn follow_the_recipe(c: &mut Cluster, server: Server) -> Result<()> {
    add_target(c)?;
    server.import(c)?;
    let mut shop = Shop::new("shop", server)?;
    shop.service["x-jaco"] = json!({ "backup": { "to": "offsite", "keep": { "last": 10 } } });
    shop.open(c)?;
    shop.ask(c, "SAVE")?;
    let without_log = shop.back_up(c)?;

    let is_warned_of = |c: &Cluster| -> Result<bool> {
        Ok(c.node(0).jaco(&["doctor"])?.stdout.contains("since its last snapshot"))
    };
    wait_for("the advice to turn on the log", || is_warned_of(c))?;

    shop.add_order(c, 2)?;
    turn_on_the_log(c, &mut shop)?;
    shop.has_orders(c, "1 2")?;
    // Only the log has this order.
    shop.add_order(c, 3)?;
    shop.restores_a_new_backup(c, "1 2 3")?;
    ensure!(!is_warned_of(c)?, "the advice outlasts its cause");

    shop.service["command"] = json!(server.program());
    shop.apply(c)?;
    shop.restores(c, &format!("--at {without_log}"), "1")?;
    turn_on_the_log(c, &mut shop)?;
    shop.has_orders(c, "1").context("a backup from before the log")
}

/// Performs the first three steps, in the manual's order.
fn turn_on_the_log(c: &mut Cluster, shop: &mut Shop) -> Result<()> {
    let recipe = Passage::on_standbys("Redis and Valkey")?;
    let client = if shop.server == Server::Valkey { recipe.span("valkey-")? } else { "redis-cli" };
    let before = shop.container(c)?;
    for number in 1..=3 {
        let step = recipe.between(&format!("\n{number}. "), &format!("\n{}. ", number + 1))?;
        let command = step.span("jaco ")?.replace("redis-cli", client);
        if command == "jaco apply" {
            let flag = step.span("--")?;
            shop.service["command"] = json!(format!("{} {flag}", shop.server.program()));
            shop.apply(c)?;
        } else {
            let mut answers = step.spans("");
            answers.retain(|span| !span.starts_with("jaco "));
            wait_for(&format!("{answers:?} from {command}"), || {
                let output = shop.run(c, &command)?;
                Ok(answers.iter().all(|answer| output.lines().any(|line| line == *answer)))
            })?;
        }
    }
    ensure!(shop.container(c)? != before, "the server has not restarted");
    Ok(())
}
