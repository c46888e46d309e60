//! Compose's habits in a project's directory, and output in terminals of 80 and 200 columns.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Node, Run, Stack, probe, with_node};
use jaco_lab::{Tmux, until_true};
use serde_json::{Value, json};

/// A service that no node fits until one has this label. Its reason is wider than 80 columns.
const LABEL: &str = "storage-class-of-the-database=solid-state";

const NOTICE: &str = "notice: compose.override.yaml is not loaded";

/// A user in the directory of a project.
struct User<'a> {
    node: &'a Node,
    project: &'a Stack,
}

impl User<'_> {
    fn command(&self, line: &str) -> Command {
        let mut command = self.node.command(&Vec::from_iter(line.split(' ')));
        command.current_dir(self.project.dir()).env("XDG_CACHE_HOME", self.project.dir());
        command
    }

    fn run(&self, code: i32, line: &str) -> Result<Run> {
        Run::of(&mut self.command(line))?.exits(code)
    }

    fn terminal(&self, columns: u16, line: &str) -> Result<Tmux> {
        Tmux::start(self.node.host(), &self.command(line), columns, 30)
    }

    fn running_instances(&self) -> Result<Vec<Value>> {
        let rows = self.run(0, "compose ps --format json")?.json()?;
        let rows = rows.as_array().context("no list")?.iter();
        let running = rows.filter(|row| row["state"] == "running");
        Ok(running.map(|row| row["instance"].clone()).collect())
    }
}

#[test]
fn a_compose_user_is_understood_and_can_read_the_answers() -> Result<()> {
    with_node("habits", |node| {
        let routes = json!({ "routes": [{ "domain": "shop.test", "port": 8080, "tls": "off" }] });
        let placement =
            json!({ "constraints": [format!("node.labels.{}", LABEL.replace('=', "=="))] });
        let services = json!({
            "db": probe(json!({ "deploy": { "placement": placement } })),
            "web": probe(json!({ "ports": ["8081:8080"], "x-jaco": routes })),
        });
        let project = Stack::new("shop", json!({ "services": services }))?;
        fs::write(project.dir().join("compose.override.yaml"), "")?;
        let user = User { node, project: &project };
        a_rollout_is_readable_through_resizes(&user)?;
        a_second_apply_prints_only_what_is_new(&user)?;
        bare_names_mean_the_services(&user)?;
        nothing_is_removed_by_surprise(&user)
    })
}

fn squeezed(text: &str) -> String {
    text.split_whitespace().collect()
}

fn count_replica_tables(screen: &str) -> usize {
    screen.lines().filter(|line| line.starts_with("REPLICA ")).count()
}

fn a_rollout_is_readable_through_resizes(user: &User<'_>) -> Result<()> {
    let apply = user.terminal(200, "apply")?;
    apply.wait_until("web to be done", |screen| screen.ends_with("web 1/1 running"))?;
    status_keeps_the_reason(user)?;
    let wide =
        apply.wait_until("a long line", |screen| screen.lines().any(|line| line.len() > 80))?;
    apply.resize(80, 30)?;
    apply.wait_until("lines that jaco has wrapped", |screen| screen.contains("\n    "))?;
    let narrow = apply.history()?;
    ensure!(squeezed(&narrow) == squeezed(&wide), "{wide}\n{narrow}");

    user.run(0, &format!("node label {} {LABEL}", user.node.name()))?;
    apply.wait_for(":8081")?;
    let (screen, address) = (apply.history()?, format!("{}:8081", user.node.host().address()));
    let end = format!(
        "Applied revision: 1\n  db 1/1 running\n  web 1/1 running\nStatus: active\nAddresses:\n  \
         {:width$}  web\n  {address:width$}  web",
        "http://shop.test",
        width = address.len().max(16)
    );
    ensure!(screen.starts_with(NOTICE) && screen.ends_with(&end), "{screen}");
    user.node.get(&format!("http://{address}/"))?;
    ensure!(apply.exit_code()? == 0);
    Ok(())
}

fn status_keeps_the_reason(user: &User<'_>) -> Result<()> {
    let rows = user.run(0, "ps db -o json")?.json()?;
    let reason = squeezed(rows[0]["message"].as_str().context("no reason")?);
    let watch = user.terminal(200, "status -w")?;
    for (columns, has_id) in [(200, true), (80, false), (200, true)] {
        watch.resize(columns, 30)?;
        watch.wait_until(&format!("the status at {columns} columns"), |screen| {
            let replicas =
                screen.split("Replicas:").nth(1).and_then(|rest| rest.split("Routes:").next());
            screen.starts_with("Deployments:")
                && count_replica_tables(screen) == 1
                && screen.contains("CONTAINER") == has_id
                && replicas.is_some_and(|table| squeezed(table).contains(&reason))
        })?;
    }
    watch.resize(80, 6)?;
    watch.wait_until("a mark for hidden lines", |screen| {
        screen.starts_with("Deployments:") && screen.ends_with("more lines")
    })?;
    watch.press(&["C-c"])?;
    ensure!(watch.exit_code()? == 130);
    watch.wait_for("service_down")?;
    let history = watch.history()?;
    ensure!(count_replica_tables(&history) == 1 && history.contains("shop.test"), "{history}");
    Ok(())
}

fn a_second_apply_prints_only_what_is_new(user: &User<'_>) -> Result<()> {
    let before = user.running_instances()?;
    let apply = user.terminal(80, "apply --force-recreate --pull missing --remove-orphans")?;
    let screen = apply.wait_for(":8081")?;
    ensure!(
        screen.starts_with("No changes") && screen.matches("  web 1/1").count() == 2,
        "{screen}"
    );
    // The apply ends when the new instances serve, so the old ones may still be stopping.
    until_true("only new instances run", Duration::from_secs(30), || {
        let after = user.running_instances()?;
        let are_new = before.iter().all(|instance| !after.contains(instance));
        Ok(after.len() == 2 && are_new)
    })?;
    ensure!(user.run(0, "compose ps -q")?.stdout == "shop-db-0\nshop-web-0\n");
    ensure!(user.run(0, "ps -q")?.stdout.starts_with("REPLICA_ID"));
    let rows = user.run(0, "ps web db")?.stdout;
    ensure!(rows.contains("shop-db-0") && rows.contains("shop-web-0"), "{rows}");
    ensure!(user.run(0, "compose config -q")?.stdout.is_empty());
    ensure!(user.run(2, "apply web")?.stderr.contains("web is a service"));
    ensure!(user.run(1, "logs shop_web")?.stderr.contains("DEPLOYMENT/SERVICE"));
    ensure!(user.run(0, "apply -v")?.stderr.starts_with(NOTICE));

    let screen = user.terminal(80, "ps -a web")?.wait_for("8081->8080/tcp")?;
    ensure!(screen.contains("shop-web-0.g") && screen.contains("PORTS"), "{screen}");
    ensure!(!user.run(0, "ps -a web")?.stdout.contains("shop-web-0.g"));
    let inspect = format!("node inspect {}", user.node.name());
    user.terminal(80, &inspect)?.wait_for("GiB reserved")?;
    ensure!(user.run(0, &inspect)?.stdout.contains("memory_bytes: "));
    Ok(())
}

fn bare_names_mean_the_services(user: &User<'_>) -> Result<()> {
    // Finding the name does not need a file that loads.
    let broken = "name: shop\nservices:\n  web:\n    image: \"${TAG:?}\n";
    fs::write(user.project.dir().join("compose.yaml"), broken)?;
    for (line, wanted) in [
        ("scale web=2", "Scaled shop/web: 1 -> 2"),
        ("wait web", "shop/web: active"),
        ("restart db", "Restarted shop-db-0"),
        ("why db", "shop-db-0"),
        ("history", "REVISION"),
        ("inspect web", "shop-web-1"),
        ("inspect shop-db-0", "Instance:"),
        ("inspect", "compose.yaml:"),
        ("compose ls", "db, web"),
        ("get pods", "shop-web-1"),
        ("describe deployment/web", "shop-web-1"),
        ("rollout status deployment web", "shop/web: active"),
    ] {
        let run = user.run(0, line)?;
        ensure!(run.stdout.contains(wanted), "{run:?}");
    }
    ensure!(user.run(1, "rollback web")?.stderr.contains("web is a service"));
    ensure!(user.run(1, "ps wbe")?.stderr.contains("suggestion: web"));
    ensure!(user.run(1, "logs deployment/web")?.stderr.contains("write `web` instead"));
    ensure!(user.run(1, "delete deployment shop")?.stderr.contains("`jaco delete shop`"));
    ensure!(user.run(1, "-p blog ps")?.stderr.contains("\"blog\""));
    ensure!(user.run(2, "up -d --build")?.stderr.contains("`jaco apply --build`"));
    Ok(())
}

fn nothing_is_removed_by_surprise(user: &User<'_>) -> Result<()> {
    let other = Stack::new("web", json!({ "services": { "app": probe(json!({})) } }))?;
    user.node.ok(&["apply", "-d", &other.path()])?;
    ensure!(user.run(0, "inspect web -o json")?.json()?["name"] == "web");
    for line in ["rm", "rm -f web", "down web", "down -v -y", "delete"] {
        user.run(2, line)?;
    }

    ensure!(user.terminal(80, "delete --volumes -y")?.exit_code()? == 2);

    // A directory that only has the name of a deployment.
    let checkout = other.dir().join("shop");
    fs::create_dir(&checkout)?;
    fs::write(
        checkout.join("compose.yaml"),
        json!({ "services": { "a": probe(json!({})) } }).to_string(),
    )?;
    Run::of(user.command("down -y").current_dir(&checkout))?.exits(2)?;
    let refused = Run::of(user.command("apply").current_dir(&checkout))?.exits(1)?;
    ensure!(refused.stderr.contains("put `name: shop` in the compose file"), "{refused:?}");

    ensure!(user.run(0, "compose down")?.stdout == "Deleted deployment: shop\n");
    let left = user.run(0, "ls -o json")?.json()?;
    ensure!(left[0]["name"] == "web" && left[1].is_null(), "{left}");
    Ok(())
}
