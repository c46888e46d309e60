//! `from-swarm.md`: a stack with a volume, a secret and a config moves on its own three hosts.

use anyhow::{Result, ensure};
use jaco_it::{Cluster, Runbook, with_cluster};

use super::customer::Customer;
use super::{ALL, PASSWORD, form_cluster, mentions, prepare_hosts, runs_on, write_file};

/// The content of the config. Its last newline must neither vanish nor double.
const SETTINGS: &str = "currency = EUR\n";

#[test]
fn a_swarm_stack_moves_onto_three_nodes() -> Result<()> {
    with_cluster("from-swarm", 3, 0, |c| {
        let manual = prepare_hosts(c)?;
        start_swarm(c, &manual)?;
        let sites = ALL.map(|node| format!("http://{}:8080", c.node(node).host().address()));
        let customer =
            Customer::new(c.node(2).host(), vec![], vec![format!("{}/orders", sites[0])]);
        customer.during(|| {
            customer.measure("preparing", || {
                form_cluster(c)?;
                let plan = manual.run(c, "guide/from-swarm.md#Prepare", &[0, 1, 0])?;
                mentions(&plan, &["writes to volume shop_data", "shop-db-0  create on node-2"])
            })?;
            customer.measure("from Swarm", || {
                manual.run(c, "guide/from-swarm.md#Move", &[0, 0]).map(drop)
            })?;
            customer.measure("leaving the swarm", || {
                manual.run(c, "guide/from-swarm.md#Leave the swarm", &[]).map(drop)
            })
        })?;
        runs_on(c, "web", &ALL)?;
        runs_on(c, "db", &[1])?;
        for site in sites {
            let settings = customer.get(&format!("{site}/settings"))?;
            ensure!(settings == SETTINGS, "{site} has the config {settings:?}");
            customer.get(&format!("{site}/orders"))?;
        }
        Ok(())
    })
}

fn start_swarm(c: &mut Cluster, manual: &Runbook) -> Result<()> {
    write_file(c, "stack.yaml", &Runbook::file("guide/from-swarm.md", "stack.yaml")?)?;
    let manager = c.node(0).host().address();
    let mut run = |node, line: &str| anyhow::Ok(manual.shell(c, node, line)?.exits(0)?.stdout);
    // On a busy machine, Swarm would stop the tasks of a node that misses its heartbeats of 5 s.
    run(0, &format!("docker swarm init --dispatcher-heartbeat 1m --advertise-addr {manager}"))?;
    let token = run(0, "docker swarm join-token --quiet worker")?;
    for node in [1, 2] {
        run(node, &format!("docker swarm join --token {} {manager}:2377", token.trim()))?;
    }
    // An empty copy, as a task leaves it that once ran on another node.
    run(0, "docker volume create shop_data")?;
    run(0, "docker node update --label-add db=true node-2")?;
    run(0, &format!("printf '{PASSWORD}' | docker secret create db_password -"))?;
    run(0, &format!("printf '{SETTINGS}' | docker config create settings -"))?;
    run(0, "docker stack deploy --resolve-image never -c stack.yaml shop").map(drop)
}
