//! `jaco run`: streams, exit codes, terminals, interruptions, profiles and volumes.
//!
//! The services run on the second node and the client talks to the first, so each session crosses
//! the cluster.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, jaco_binary, run_id};
use jaco_lab::{Tmux, output, until, until_true};
use serde_json::{Value, json};

use super::{IMAGE, service};

const TIMEOUT: Duration = Duration::from_mins(1);

pub(crate) fn check(c: &Cluster) -> Result<()> {
    let placed = |mut more: Value| {
        more["deploy"] = json!({ "placement": { "constraints": ["node.hostname == node-2"] } });
        service(more)
    };
    let services = json!({
        "web": placed(json!({ "environment": { "COLOR": "blue" } })),
        "db": placed(json!({ "volumes": ["data:/data"] })),
        "tool": placed(json!({ "profiles": ["tools"], "command": ["sh", "-c", "echo a tool"] })),
    });
    c.node(0).deploy("shop", json!({ "services": services, "volumes": { "data": {} } }))?;
    let replicas = c.start_times("shop")?;

    streams_and_code_are_the_programs_own(c).context("streams")?;
    a_terminal_passes_ctrl_c_on(c).context("a terminal")?;
    a_terminal_has_its_size_from_the_start(c).context("the size of a terminal")?;
    a_background_client_leaves_the_terminal_alone(c).context("a client under timeout")?;
    a_shell_ends_with_its_terminal(c).context("a closed terminal")?;
    ctrl_c_without_a_terminal_cancels(c).context("Ctrl-C")?;
    a_run_outlives_its_client_in_no_name(c).context("a killed client")?;
    a_disabled_service_runs(c).context("a profile")?;
    a_volume_gets_no_second_server(c).context("a volume")?;

    until_true("only the replicas to be left", TIMEOUT, || {
        Ok(c.containers("shop")?.len() == replicas.len())
    })
    .with_context(|| format!("{:#?}", c.containers("shop")))?;
    let now = c.start_times("shop")?;
    ensure!(now == replicas, "{replicas:#?} became {now:#?}");
    Ok(())
}

fn streams_and_code_are_the_programs_own(c: &Cluster) -> Result<()> {
    let script = "cat; echo $COLOR $SIZE; echo complaint >&2; exit 7";
    let mut client = spawn(c, &["-e", "SIZE=big", "shop/web", "sh", "-c", script])?;
    client.stdin.take().context("no stdin")?.write_all(b"piped\0\r\n")?;
    let ended = client.wait_with_output()?;
    ensure!(
        ended.status.code() == Some(7) && ended.stdout == b"piped\0\r\nblue big\n",
        "{ended:?}"
    );
    let stderr = String::from_utf8(ended.stderr)?;
    for part in ["revision 1", IMAGE, "complaint\n"] {
        ensure!(stderr.contains(part), "no {part:?} in {stderr}");
    }
    let run = c.node(0).run_until("shop/web", |run| run["ended"] == true)?;
    ensure!(run["exit_code"] == 7 && run["attempts"] == 1, "{run:#}");

    let missing = c.node(0).jaco(&["run", "shop/web", "no-such-program"])?.exits(127)?;
    ensure!(missing.stderr.contains("no-such-program"), "{missing:?}");
    Ok(())
}

fn a_terminal_passes_ctrl_c_on(c: &Cluster) -> Result<()> {
    let shell = c.node(0).command(&["run", "-e", "PROBE_SIGTERM=code:5", "shop/web", "sh"]);
    let tmux = Tmux::start(c.node(0).host(), &shell, 100, 24)?;
    tmux.wait_for("#")?;
    tmux.type_text("test -t 0 && test -t 1 && exec /probe worker\n")?;
    tmux.wait_for("tick 1")?;
    tmux.press(&["C-c"])?;
    ensure!(tmux.exit_code()? == 5, "{}", tmux.screen()?);
    tmux.wait_for("probe: got SIGINT").map(drop)
}

fn a_terminal_has_its_size_from_the_start(c: &Cluster) -> Result<()> {
    for verb in ["exec", "run"] {
        let client = c.node(0).command(&[verb, "shop/web", "stty", "size"]);
        let tmux = Tmux::start(c.node(0).host(), &client, 100, 24)?;
        ensure!(tmux.exit_code()? == 0, "{}", tmux.screen()?);
        tmux.wait_for("24 100")?;
    }
    Ok(())
}

/// `timeout` moves into a process group of its own, which may not touch the terminal.
fn a_background_client_leaves_the_terminal_alone(c: &Cluster) -> Result<()> {
    for verb in ["exec", "run"] {
        let mut client = c.node(0).host().command("timeout");
        client.args(["--kill-after=1", "30"]).arg(jaco_binary()?);
        client.args([verb, "shop/web", "sh", "-c", "cat; exit 4"]);
        client.env("JACO_SOCKET", c.node(0).socket());
        let tmux = Tmux::start(c.node(0).host(), &client, 100, 24)?;
        ensure!(tmux.exit_code()? == 4, "{}", tmux.screen()?);
    }
    Ok(())
}

fn a_shell_ends_with_its_terminal(c: &Cluster) -> Result<()> {
    let shell = c.node(0).command(&["run", "shop/web", "sh"]);
    let tmux = Tmux::start(c.node(0).host(), &shell, 100, 24)?;
    tmux.wait_for("#")?;
    tmux.type_text("sh -c 'trap \"echo hung up\" HUP; echo $((6 * 7)); read line'\n")?;
    tmux.wait_for("42")?;
    let open = c.node(0).runs("shop/web")?.pop().context("no run")?;
    drop(tmux);
    let has_ended = |run: &Value| run["run"] == open["run"] && run["ended"] == true;
    let run = c.node(0).run_until("shop/web", has_ended)?;
    ensure!(run["message"].to_string().contains("its terminal is gone"), "{run:#}");
    c.node(0).run_log_until(&run, "\nhung up").map(drop)
}

/// The program ignores signals, so only the cancellation can end it.
fn ctrl_c_without_a_terminal_cancels(c: &Cluster) -> Result<()> {
    let (mut client, mut stdout, run) = start_worker(c, "PROBE_SIGTERM=ignore")?;
    output(Command::new("kill").args(["-INT", &client.id().to_string()]))?;
    let status = until("the end of the client", TIMEOUT, || Ok(client.try_wait()?))?;
    let mut rest = String::new();
    stdout.read_to_string(&mut rest)?;
    ensure!(status.code() == Some(130), "{status}: {rest}");
    is_canceled(c, &run)?;
    c.node(0).run_log_until(&run, "probe: got SIGINT").map(drop)
}

fn a_run_outlives_its_client_in_no_name(c: &Cluster) -> Result<()> {
    let resolve = ["exec", "shop/db", "/probe", "client", "resolve", "web"];
    let addresses = || Ok::<_, anyhow::Error>(c.node(0).jaco(&resolve)?.exits(0)?.stdout);
    let before = addresses()?;
    let (mut client, _stdout, run) = start_worker(c, "PROBE_PEER=http://web:8080/health")?;
    client.kill()?;
    client.wait()?;
    let lines = c.node(0).run_log_until(&run, "tick")?.lines().count();
    c.node(0).run_log_until(&run, &format!("tick {} peer 200", lines + 10))?;

    let during = addresses()?;
    ensure!(during == before, "the name had {before:?}, and has {during:?} beside a run");
    let canceled = c.node(0).ok(&["job", "cancel", run_id(&run)?])?;
    ensure!(canceled["ended"] == true, "{canceled:#}");
    is_canceled(c, &run)
}

fn a_disabled_service_runs(c: &Cluster) -> Result<()> {
    let run = c.node(0).jaco(&["run", "--rm", "shop/tool"])?.exits(0)?;
    ensure!(run.stdout == "a tool\n", "{run:?}");
    Ok(())
}

fn a_volume_gets_no_second_server(c: &Cluster) -> Result<()> {
    let refused = c.node(0).jaco(&["run", "shop/db"])?.exits(125)?;
    ensure!(refused.stderr.contains("jaco exec"), "{refused:?}");
    let named = c.node(0).jaco(&["run", "shop/db", "postgres", "-h", "*"])?.exits(125)?;
    ensure!(named.stderr.contains("jaco exec"), "{named:?}");
    let runs = c.node(0).runs("shop/db")?;
    ensure!(runs.is_empty(), "the refusal has left {runs:#?}");

    c.node(0).jaco(&["run", "shop/db", "sh", "-c", "echo beside >/data/note"])?.exits(0)?;
    let read = c.node(0).jaco(&["exec", "shop/db", "cat", "/data/note"])?.exits(0)?;
    ensure!(read.stdout == "beside\n", "the run had another volume: {read:?}");
    Ok(())
}

/// The engine ends the input when the daemon dies, so the command exits with 0.
pub(crate) fn a_part_of_the_input_is_no_success(c: &mut Cluster) -> Result<()> {
    let mut client = spawn(c, &["shop/web", "cat"])?;
    let mut stdin = client.stdin.take().context("no stdin")?;
    stdin.write_all(b"half\n")?;
    let mut stdout = BufReader::new(client.stdout.take().context("no stdout")?);
    let mut line = String::new();
    stdout.read_line(&mut line)?;
    ensure!(line == "half\n", "{line:?}");
    let cut = c.node(0).runs("shop/web")?.pop().context("no run")?;

    c.node_mut(1).daemon().kill()?;
    let ended = client.wait_with_output()?;
    ensure!(ended.status.code() == Some(125), "{ended:?}");
    c.node_mut(1).daemon().start_again()?;
    c.healthy(&[0, 1])?;
    let run =
        c.node(0).run_until("shop/web", |run| run["run"] == cut["run"] && run["ended"] == true)?;
    let names_input = run["message"].as_str().is_some_and(|message| message.contains("input"));
    ensure!(run["state"] == "failed" && names_input, "{run:#}");
    Ok(())
}

fn spawn(c: &Cluster, args: &[&str]) -> Result<Child> {
    let mut client = c.node(0).command(&[&["run"], args].concat());
    Ok(client.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?)
}

/// Starts an attached run that never ends. Returns its client, the rest of its output, and the run.
fn start_worker(c: &Cluster, variable: &str) -> Result<(Child, BufReader<ChildStdout>, Value)> {
    let args = ["-e", variable, "-e", "PROBE_EVERY_MS=200", "shop/web", "/probe", "worker"];
    let mut client = spawn(c, &args)?;
    let mut stdout = BufReader::new(client.stdout.take().context("no stdout")?);
    let mut line = String::new();
    stdout.read_line(&mut line)?;
    ensure!(line.starts_with("probe: worker"), "{line:?}, then {:?}", client.wait_with_output());
    let newest = c.node(0).runs("shop/web")?.pop().context("no run")?;
    Ok((client, stdout, newest))
}

fn is_canceled(c: &Cluster, run: &Value) -> Result<()> {
    let has_ended = |listed: &Value| listed["run"] == run["run"] && listed["ended"] == true;
    let run = c.node(0).run_until("shop/web", has_ended)?;
    ensure!(run["state"] == "failed" && run["code"] == "run_canceled", "{run:#}");
    Ok(())
}
