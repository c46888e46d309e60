//! A rollout is paused, and no command waits for it.

use anyhow::{Context, Result, ensure};
use jaco_it::data::moves::pinned;
use jaco_it::{probe, with_cluster};
use serde_json::json;

use super::refused;

#[test]
fn no_move_or_drain_waits_for_a_paused_rollout() -> Result<()> {
    with_cluster("paused-move", 2, 2, |c| {
        let (node, other) = (c.node(0), c.node(1));
        // The second replica keeps the old revision when the first has failed.
        let deploy = json!({ "replicas": 2, "update_config": { "failure_action": "pause" } });
        let web = probe(json!({ "volumes": ["files:/data"], "deploy": deploy }));
        let db = probe(json!({ "volumes": ["data:/data"] }));
        let volumes = json!({ "files": {}, "data": {} });
        let compose = json!({ "services": { "web": web, "db": db }, "volumes": volumes });
        let mut apart = compose.clone();
        apart["services"]["web"]["deploy"]["placement"] = other.placement();
        let stack = node.deploy("shop", pinned(apart, "db", node))?;
        node.redeploy(&stack, compose.clone())?;
        let apply = ["apply", &stack.path()];

        let mut failing = compose.clone();
        failing["services"]["web"]["entrypoint"] = json!(["/missing"]);
        stack.write(failing.clone())?;
        refused(node, &apply, "rollout_failed")?;

        failing["x-jaco"] = json!({ "standby": "manual" });
        stack.write(failing)?;
        let advice = refused(node, &apply, "validation_failed")?.to_string();
        let (before_move, _) = advice.split_once("`jaco move").context(advice.clone())?;
        ensure!(before_move.contains("is paused") && before_move.contains("`jaco rollback "));

        let gather = ["--yes", "move", "shop/", "--to", node.name()];
        let error = refused(node, &gather[1..], "conflict")?;
        ensure!(error["details"]["hint"].to_string().contains("`jaco rollback "), "{error:#}");
        node.ok(&["--yes", "rollback", "shop"])?;
        node.ok(&gather)?;
        node.ok(&["--yes", "delete", "shop", "--volumes"])?;

        node.ok(&["node", "cordon", node.name()])?;
        let mut site = json!({ "services": { "web": probe(json!({ "deploy": deploy })) } });
        let stack = node.deploy("site", site.clone())?;
        site["services"]["web"]["entrypoint"] = json!(["/missing"]);
        stack.write(site)?;
        refused(node, &["apply", &stack.path()], "rollout_failed")?;
        node.ok(&["node", "uncordon", node.name()])?;
        let drain = ["node", "drain", other.name()];
        let error = refused(node, &drain, "conflict")?;
        ensure!(error["details"]["hint"].to_string().contains("`jaco rollback "), "{error:#}");
        node.ok(&["--yes", "rollback", "site"])?;
        node.ok(&drain).map(drop)
    })
}
