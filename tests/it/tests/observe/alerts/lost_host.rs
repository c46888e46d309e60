//! A project that is said to survive any host does so, and its mailbox gets one message about that.

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Stack, probe, with_cluster};
use jaco_lab::{until, until_true};
use serde_json::{Value, json};

use super::{ALL, Receivers, TIMEOUT};

/// The receivers run on the first host, so the data starts on another one.
const PRIMARY: usize = 1;
const HOLDER: usize = 2;

#[test]
fn a_lost_host_is_survived_as_promised_and_is_one_mail() -> Result<()> {
    with_cluster("lost-host", 3, 0, |c| {
        let receivers = Receivers::start(c)?;
        let channels =
            json!({ "hook": receivers.hook(&json!({})), "mail": receivers.mail(&json!({})) });
        c.configure(|_| json!({ "notify": channels }))?;
        c.form("prod", ALL.len())?;
        c.healthy(&ALL)?;
        let stack = the_line_of_the_project_protects_it(c)?;
        a_drain_ends_the_promise(c, &stack)?;
        the_loss_is_one_mail(c, &receivers)
    })
}

fn shop(keys: &Value) -> Value {
    json!({
        "x-jaco": keys,
        "services": {
            "db": probe(json!({ "volumes": ["data:/data"] })),
            "web": probe(json!({ "volumes": ["uploads:/uploads"], "depends_on": ["db"] })),
        },
        "volumes": { "data": {}, "uploads": {} },
    })
}

fn await_line(node: &Node, part: &str) -> Result<()> {
    let status = || anyhow::Ok(node.jaco(&["status"])?.stdout);
    until_true(part, TIMEOUT, || Ok(status()?.contains(part)))
        .with_context(|| status().unwrap_or_default())
}

fn the_line_of_the_project_protects_it(c: &Cluster) -> Result<Stack> {
    let node = c.node(0);
    let others = [node.name(), c.node(HOLDER).name()];
    let stack = Stack::new("shop", shop(&json!({})))?;
    others.iter().try_for_each(|host| node.ok(&["node", "cordon", host]).map(drop))?;
    node.apply(&stack)?;
    others.iter().try_for_each(|host| node.ok(&["node", "uncordon", host]).map(drop))?;
    let primary = c.node(PRIMARY).name();
    await_line(node, &format!("shop: Does not survive {primary}: db has no standby"))?;

    let standby = json!({ "failover": "auto", "after": "1m", "node": c.node(HOLDER).name() });
    node.redeploy(&stack, shop(&json!({ "standby": standby })))?;
    let line = "shop: Survives any host: back in about 70s, loses about ";
    await_line(node, line)?;
    let doctor = node.jaco(&["doctor"])?.stdout;
    ensure!(doctor.contains(line), "{doctor}");
    for subject in ["shop/", "shop/@project"] {
        let why = node.jaco(&["why", subject])?.stdout;
        ensure!(why.contains("which takes over by itself"), "{why}");
    }
    Ok(stack)
}

fn a_drain_ends_the_promise(c: &Cluster, stack: &Stack) -> Result<()> {
    let node = c.node(0);
    let primary = c.node(PRIMARY).name();
    let holder = c.node(HOLDER).name();
    let drain = node.jaco(&["--yes", "node", "drain", holder])?.exits(0)?.stderr;
    ensure!(drain.matches("this ends the protection of shop").count() == 1, "{drain}");
    let plan = node.jaco(&["plan", "--without-node", primary, &stack.path()])?.stdout;
    ensure!(plan.contains(&format!("! Does not survive {primary}")), "{plan}");
    node.ok(&["node", "uncordon", holder])?;
    // The withdrawal of the lease may still be on its way.
    node.settled_index()?;
    await_line(node, "shop: Survives any host")
}

fn the_loss_is_one_mail(c: &mut Cluster, receivers: &Receivers) -> Result<()> {
    c.lose(PRIMARY)?;
    let (posts, mails) = until("the end of both outages", 2 * TIMEOUT, || {
        let (posts, mails) = receivers.inbox()?;
        let ends = posts.iter().filter(|post| post.to_string().contains("Resolved: Service down"));
        Ok((ends.count() == 2).then_some((posts, mails)))
    })?;
    ensure!(posts.iter().any(|post| post.to_string().contains("data_diverged")), "{posts:#?}");
    ensure!(mails.len() == 1, "{mails:#?}");
    let body = mails[0]["body"].as_str().context("a body")?;
    ensure!(body.starts_with("Nothing is needed now. Expect shop back at "), "{body}");
    await_line(c.node(0), &format!("no majority (bring {} back)", c.node(PRIMARY).name()))
}
