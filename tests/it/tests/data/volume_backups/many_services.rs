//! A first apply searches a target for the earlier backups of thirty services.

use anyhow::{Result, ensure};
use jaco_it::{Node, Stack, list, probe, unix_ms, with_cluster};
use serde_json::{Value, json};

#[test]
fn the_search_for_earlier_backups_starts_no_container_for_each_service() -> Result<()> {
    with_cluster("many-services", 1, 1, |c| {
        let node = c.node(0);
        node.add_target("offsite", node)?;
        let thirty = Stack::new("shop", compose(30))?;
        let (warnings, n_containers) = plan(node, &thirty)?;
        ensure!(n_containers == 1, "{n_containers} containers, for an empty target");
        ensure!(!warnings.contains("not searched"), "{warnings}");

        node.deploy("shop", compose(3))?;
        for n in 0..3 {
            node.ok(&["volume", "backup", &format!("shop/app{n}")])?;
        }
        // Retiring the volumes would start agents, which the plan's count could include.
        node.ok(&["--yes", "delete", "shop", "--purge"])?;
        let (warnings, n_containers) = plan(node, &thirty)?;
        ensure!(n_containers == 2, "{n_containers} containers, for three repositories");
        for n in 0..3 {
            ensure!(
                warnings.contains(&format!("shop/app{n} starts empty, although")),
                "{warnings}"
            );
        }
        ensure!(!warnings.contains("not searched"), "{warnings}");
        Ok(())
    })
}

fn compose(n_services: usize) -> Value {
    let mut compose = json!({});
    for n in 0..n_services {
        let keys = json!({ "backup": { "to": "offsite" } });
        let service = json!({ "volumes": [format!("data{n}:/data")], "x-jaco": keys });
        compose["services"][format!("app{n}")] = probe(service);
        compose["volumes"][format!("data{n}")] = json!({});
    }
    compose
}

/// Returns the warnings of a plan, and the number of agents that it has started.
fn plan(node: &Node, stack: &Stack) -> Result<(String, usize)> {
    let now = || format!("{:.3}", unix_ms() as f64 / 1000.0);
    let since = now();
    let plan = node.ok(&["plan", &stack.path()])?;
    let args = ["events", "--filter=event=start", "--since", &since, "--until", &now()];
    let events = node.host().docker_output(&args)?;
    let warnings = list(&plan["warnings"])?.iter().map(|warning| warning["message"].to_string());
    Ok((warnings.collect(), events.lines().count()))
}
