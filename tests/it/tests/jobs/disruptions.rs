//! The cells of the table of work that the simulator cannot run, and the signals and words of the
//! commands that end or await work, on one cluster of three nodes.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{ALL, Cluster, Run, Stack, pause, probe, run_id, with_cluster, with_libraries};
use jaco_lab::{Program, until, until_true};
use jaco_model::work::{Disruption, Outcome, Report, WorkKind};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_mins(1);
/// The probe with `sh` and `sleep`.
const IMAGE: &str = "shell:1";
const NEVER: &str = "0 0 29 2 *";

/// Needs some of its grace period, and then claims success.
const TRAP: &str = "trap 'sleep 0.3; echo saved; exit 0' TERM";
/// Works until [`release`].
const WORK: &str = ": >/go; echo begun; until [ -s /go ]; do sleep 0.1; done; echo finished";

#[test]
fn work_meets_each_disruption_as_the_table_says() -> Result<()> {
    with_cluster("work", 3, 3, |c| {
        import_image(c)?;
        let stack = c.node(0).deploy("shop", shop("1"))?;
        a_stop_names_a_migration_and_signals_its_program(c).context("a migration")?;
        a_drain_waits_for_a_scheduled_run(c).context("a scheduled run")?;
        let mut disruptions = Disruption::ALL.to_vec();
        // The cluster does not recover from this one.
        disruptions.sort_by_key(|disruption| *disruption == Disruption::ForcedRemove);
        for disruption in disruptions {
            check_cells(c, &stack, disruption).context(disruption.title())?;
        }
        Ok(())
    })
}

fn import_image(c: &Cluster) -> Result<()> {
    let mut files = BTreeMap::from([("probe".to_owned(), std::fs::read(c.probe())?)]);
    files.extend(with_libraries(&Program::fetch("dash", "dash")?, "bin/sh")?);
    files.extend(with_libraries(&Program::fetch("coreutils", "sleep")?, "bin/sleep")?);
    c.lab().import_image_everywhere(&Vec::from_iter(files), &json!({ "Cmd": ["/probe"] }), IMAGE)
}

/// Returns a service of [`IMAGE`] whose grace period no step may use up.
fn service(more: Value) -> Value {
    let mut service = probe(more);
    service["image"] = json!(IMAGE);
    service["stop_grace_period"] = json!("2m");
    service
}

fn shop(version: &str) -> Value {
    let command = json!(["sh", "-c", format!("{TRAP}; {WORK}")]);
    let tidy = json!({ "name": "tidy", "schedule": NEVER, "command": command, "in": "replica" });
    let web = json!({ "environment": { "VERSION": version }, "x-jaco": { "cron": [tidy] } });
    let report = json!({ "command": ["sh", "-c", WORK], "x-jaco": { "schedule": NEVER } });
    json!({ "services": { "web": service(web), "report": service(report) } })
}

/// Starts a schedule by hand, and returns its run once that works.
fn begin(c: &Cluster, node: usize, schedule: &str) -> Result<Value> {
    let started = c.node(node).ok(&["cron", "run", schedule])?;
    c.node(node).run_log_until(&started, "begun")?;
    c.node(node).run_until("shop", |run| run["run"] == started["run"] && run["state"] == "running")
}

/// Lets [`WORK`] finish in the container of a service or run.
fn release(c: &Cluster, node: usize, target: &str) -> Result<Run> {
    c.node(node).jaco(&["exec", target, "sh", "-c", "echo go >/go"])
}

fn ended(c: &Cluster, node: usize, run: &Value) -> Result<Value> {
    let deployment = run["deployment"].as_str().context("no deployment")?;
    c.node(node).run_until(deployment, |now| now["run"] == run["run"] && now["ended"] == true)
}

fn text_of(run: &Run) -> String {
    format!("{}{}", run.stdout, run.stderr)
}

/// The engine signals only the outer shell, which drops the signal or defers its trap.
fn a_stop_names_a_migration_and_signals_its_program(c: &Cluster) -> Result<()> {
    let job = |script: String| {
        service(
            json!({ "command": ["sh", "-c", script], "restart": "no", "x-jaco": { "job": {} } }),
        )
    };
    let services = json!({
        "trapped": job(format!("{TRAP}; echo begun; sleep 600; echo next step")),
        "nested": job(format!("sh -c \"{TRAP}; echo begun; sleep 600\"; echo next step")),
    });
    let stack = Stack::new("schema", json!({ "services": services }))?;
    let node = c.node(0);
    node.ok(&["apply", "--detach", &stack.path()])?;
    let mut runs = Vec::new();
    for target in ["schema/trapped", "schema/nested"] {
        let run = node.run_until(target, |run| run["state"] == "running")?;
        node.run_log_until(&run, "begun")?;
        runs.push(run);
    }
    let stop = text_of(&node.jaco(&["stop", "--timeout", "60s", "schema"])?.exits(0)?);
    for run in &runs {
        ensure!(stop.contains(run_id(run)?), "{stop}");
        let log = node.run_log_until(run, "saved")?;
        ensure!(!log.contains("next step"), "{log}");
        let run = ended(c, 0, run)?;
        ensure!(run["state"] == "failed", "{run:#}");
    }
    Ok(())
}

fn a_drain_waits_for_a_scheduled_run(c: &Cluster) -> Result<()> {
    let run = begin(c, 0, "shop/report")?;
    let host = run["host"].as_str().context("no host")?;
    let mut drain = c.node(0).command(&["node", "drain", host]);
    let mut drain = drain.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    until_true("only the run to be left", TIMEOUT, || {
        let containers = c.containers("shop")?;
        let mut left = containers.iter().filter(|(node, _)| c.node(*node).name() == host);
        Ok(left.all(|(_, container)| container.service == "report"))
    })?;
    pause(Duration::from_secs(2));
    ensure!(drain.try_wait()?.is_none(), "{:?}", drain.wait_with_output());
    // The container of a run may end before this command is seen to, so its exit code is not checked.
    release(c, 0, run_id(&run)?)?;
    let output = drain.wait_with_output()?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    let is_told = text.contains(run_id(&run)?) && text.contains("Drained");
    ensure!(output.status.success() && is_told, "{text}");
    let run = ended(c, 0, &run)?;
    ensure!(run["state"] == "succeeded", "{run:#}");
    c.node(0).ok(&["node", "uncordon", host]).map(drop)
}

/// The roles of the nodes in one disruption.
#[derive(Clone, Copy, Debug)]
struct Roles {
    /// Has the replica.
    home: usize,
    leader: usize,
    /// Serves the clients, and is neither of the others.
    entry: usize,
}

impl Roles {
    /// Waits until the cluster is healthy and has one replica, which is not on the leader.
    fn settle(c: &mut Cluster) -> Result<Roles> {
        loop {
            let leader = c.healthy(&ALL)?;
            let home = until("one replica", TIMEOUT, || {
                let is_ready =
                    c.node(leader).jaco(&["exec", "shop/web", "sh", "-c", ":"])?.code == Some(0);
                let nodes = c.nodes_running("shop", "web")?;
                Ok(if is_ready && nodes.len() == 1 { Some(nodes[0]) } else { None })
            })?;
            if home != leader {
                let entry = ALL.into_iter().find(|node| ![home, leader].contains(node));
                return Ok(Roles { home, leader, entry: entry.context("no third node")? });
            }
            c.node_mut(leader).daemon().restart()?;
        }
    }
}

/// Lets a disruption meet a session and, where the simulator cannot, a command in the replica.
fn check_cells(c: &mut Cluster, stack: &Stack, disruption: Disruption) -> Result<()> {
    use Disruption::{Apply, DaemonRestart, EngineRestart};
    let roles = Roles::settle(c)?;
    let has_command = matches!(disruption, Apply | DaemonRestart | EngineRestart);
    let command = if has_command { Some(begin(c, roles.entry, "shop/web/tidy")?) } else { None };
    let session = Session::open(c, roles.entry)?;
    let told = disrupt(c, stack, roles, disruption)?;
    let rule = WorkKind::Session.rule(disruption);
    ensure!(rule.report != Report::Named || told.contains("exec"), "no session in {told}");
    match rule.outcome {
        Outcome::Continues => session.goes_on()?,
        Outcome::Ended => session.has_ended(&ending(disruption))?,
        outcome @ (Outcome::Awaited | Outcome::Repeated) => {
            anyhow::bail!("no check of {outcome:?}")
        }
    }
    if let Some(run) = command {
        check_command(c, roles, disruption, &run, &told)?;
    }
    recover(c, stack, roles, disruption)
}

/// Causes a disruption, and returns the output of its command.
fn disrupt(c: &mut Cluster, stack: &Stack, roles: Roles, disruption: Disruption) -> Result<String> {
    let Roles { home, leader, entry } = roles;
    let host = c.node(home).name().to_owned();
    let jaco = |c: &Cluster, args: &[&str]| {
        let run = c.node(entry).jaco(&[&["--yes"], args].concat())?;
        run.exits(0).map(|run| text_of(&run))
    };
    match disruption {
        Disruption::Apply => {
            stack.write(shop("2"))?;
            return jaco(c, &["apply", &stack.path()]);
        }
        Disruption::Rollback => return jaco(c, &["rollback", "shop"]),
        Disruption::Stop => return jaco(c, &["stop", "shop"]),
        Disruption::Delete => return jaco(c, &["delete", "shop"]),
        Disruption::Drain => return jaco(c, &["node", "drain", &host]),
        Disruption::ForcedDrain => return jaco(c, &["node", "drain", "--force", &host]),
        Disruption::NodeRemove => return jaco(c, &["node", "remove", &host]),
        Disruption::ForcedRemove => return jaco(c, &["node", "remove", "--force", &host]),
        Disruption::DaemonRestart => {
            c.node_mut(home).daemon().kill_and_restart()?;
        }
        Disruption::EngineRestart => {
            c.node(home).host().restart_engine()?;
        }
        Disruption::NodeLoss => c.lab().isolate(&host)?,
        Disruption::LeaderLoss => {
            c.node_mut(leader).daemon().kill()?;
            c.leader(&[home, entry])?;
        }
        Disruption::Rescue => {
            c.node_mut(leader).daemon().kill()?;
            c.lab().cut(&host, c.node(entry).name())?;
            let mut rescue =
                c.node(home).command(&["--yes", "cluster", "recover", "--confirm", "work"]);
            let mut rescue = rescue.stdout(Stdio::null()).spawn()?;
            let status = c.supervise("the rescue", |_| Ok(rescue.try_wait()?))?;
            ensure!(status.success(), "the rescue has failed");
        }
    }
    Ok(String::new())
}

/// Brings back three healthy nodes and the replica.
fn recover(c: &mut Cluster, stack: &Stack, roles: Roles, disruption: Disruption) -> Result<()> {
    let Roles { home, leader, entry } = roles;
    match disruption {
        Disruption::Stop | Disruption::Delete => c.node(entry).apply(stack).map(drop),
        Disruption::Drain | Disruption::ForcedDrain => {
            c.node(entry).ok(&["node", "uncordon", c.node(home).name()]).map(drop)
        }
        Disruption::NodeRemove => {
            c.node_mut(home).restart_after_removal()?;
            c.join(home, entry)
        }
        Disruption::NodeLoss => c.lab().heal(),
        Disruption::LeaderLoss => c.node_mut(leader).daemon().start_again(),
        Disruption::Rescue => {
            c.lab().heal()?;
            c.node_mut(leader).daemon().spawn()?;
            c.supervise("the new epoch", |c| {
                let has_rejoined = |node| c.node(node).view().is_ok_and(|view| view["epoch"] == 2);
                Ok(ALL.into_iter().all(has_rejoined).then_some(()))
            })
        }
        Disruption::Apply
        | Disruption::Rollback
        | Disruption::ForcedRemove
        | Disruption::DaemonRestart
        | Disruption::EngineRestart => Ok(()),
    }
}

/// The way in which a session ends.
enum Ending {
    /// The program gets SIGTERM and its time, and the client's error has this reason.
    Graceful(&'static str),
    /// The client's error has one of these causes.
    Cut(&'static [&'static str]),
}

fn ending(disruption: Disruption) -> Ending {
    match disruption {
        Disruption::Apply => Ending::Graceful("update to revision 2"),
        Disruption::Rollback => Ending::Graceful("update to revision 3"),
        Disruption::Stop => Ending::Graceful("the service is stopped"),
        Disruption::Delete => Ending::Graceful("the deployment is deleted"),
        Disruption::Drain | Disruption::ForcedDrain | Disruption::NodeRemove => {
            Ending::Graceful("is drained")
        }
        Disruption::EngineRestart => {
            Ending::Cut(&["has stopped", "Docker Engine", "Docker restarted"])
        }
        Disruption::ForcedRemove => Ending::Cut(&["was lost", "is stopping", "stopped answering"]),
        Disruption::DaemonRestart
        | Disruption::NodeLoss
        | Disruption::LeaderLoss
        | Disruption::Rescue => Ending::Cut(&["was lost", "stopped answering"]),
    }
}

fn check_command(
    c: &Cluster,
    roles: Roles,
    disruption: Disruption,
    run: &Value,
    told: &str,
) -> Result<()> {
    let node = c.node(roles.entry);
    let rule = WorkKind::ReplicaCommand.rule(disruption);
    ensure!(rule.report != Report::Named || told.contains(run_id(run)?), "no command in {told}");
    if rule.outcome == Outcome::Continues {
        c.healthy(&ALL)?;
        release(c, roles.entry, "shop/web")?.exits(0)?;
        let run = ended(c, roles.entry, run)?;
        ensure!(run["state"] == "succeeded", "{run:#}");
        let log = node.run_log_until(&run, "finished")?;
        ensure!(log == "begun\nfinished\n", "{log:?}");
        return Ok(());
    }
    let run = ended(c, roles.entry, run)?;
    ensure!(rule.outcome == Outcome::Ended && run["state"] == "failed", "{rule:?}: {run:#}");
    match ending(disruption) {
        Ending::Graceful(reason) => {
            ensure!(run["message"].to_string().contains(reason), "{run:#}");
            node.run_log_until(&run, "saved")?;
        }
        Ending::Cut(_) => {
            ensure!(run["message"].to_string().contains("container stopped"), "{run:#}")
        }
    }
    Ok(())
}

/// A `jaco exec` whose program repeats its input.
struct Session {
    client: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Session {
    fn open(c: &Cluster, node: usize) -> Result<Session> {
        let script = format!("{TRAP}; while read line; do echo $line; done");
        let mut client = c.node(node).command(&["exec", "shop/web", "sh", "-c", &script]);
        client.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut client = client.spawn()?;
        let input = client.stdin.take().context("no stdin")?;
        let output = BufReader::new(client.stdout.take().context("no stdout")?);
        let mut session = Session { client, input, output };
        session.echo()?;
        Ok(session)
    }

    fn echo(&mut self) -> Result<()> {
        self.input.write_all(b"hello\n")?;
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        ensure!(line == "hello\n", "the session answers {line:?}");
        Ok(())
    }

    fn goes_on(mut self) -> Result<()> {
        self.echo()?;
        drop(self.input);
        let ended = self.client.wait_with_output()?;
        ensure!(ended.status.success(), "{ended:?}");
        Ok(())
    }

    fn has_ended(mut self, ending: &Ending) -> Result<()> {
        until("the end of the session", TIMEOUT, || Ok(self.client.try_wait()?))?;
        let mut rest = String::new();
        self.output.read_to_string(&mut rest)?;
        let ended = self.client.wait_with_output()?;
        let error = String::from_utf8_lossy(&ended.stderr);
        let is_as_expected = match ending {
            Ending::Graceful(reason) => rest == "saved\n" && error.contains(reason),
            Ending::Cut(causes) => causes.iter().any(|cause| error.contains(cause)),
        };
        ensure!(is_as_expected && !ended.status.success(), "{rest:?}, then {ended:?}");
        Ok(())
    }
}
