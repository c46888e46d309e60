//! `exec`, `debug` and `port-forward` with a real PostgreSQL: through every node, over SSH and TLS,
//! in a terminal, and on bad days.

use anyhow::{Context, Result, ensure};
use jaco_it::with_libraries;
use jaco_it::{Cluster, Run, Stack, import_stock_images, jaco_binary, probe, with_cluster};
use jaco_lab::{Laptop, Program, Tmux, shell_line, until_true};
use serde_json::{Value, json};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

/// The node of the database, and the host that is no node.
const HOME: usize = 2;
const LAPTOP: usize = 3;
const TIMEOUT: Duration = Duration::from_mins(1);
/// Runs `psql` in the container. The commands below are lines for a shell.
const PSQL: &str = "jaco exec -u postgres db psql -Atq";

#[test]
fn sessions_reach_every_replica_and_never_pass_a_part_for_the_whole() -> Result<()> {
    with_cluster("sessions", 4, 3, |c| {
        let team = Team::new(c)?;
        team.sh(c, Way::Node(0), &format!(
            "{PSQL} -c \"CREATE TABLE t AS SELECT n, sha256(n::text::bytea) FROM generate_series(1, 30000) n\""
        ))?;
        for way in [Way::Node(0), Way::Node(1), Way::Node(HOME), Way::Ssh, Way::Tls] {
            a_dump_goes_out_and_in(c, &team, way).with_context(|| format!("{way:?}"))?;
        }
        codes_and_streams_are_the_programs_own(c, &team)?;
        an_editor_has_a_terminal(c, &team)?;
        debug_brings_tools(c, &team)?;
        a_stalled_reader_gets_the_end(c, &team)?;
        a_forward_outlives_a_rollout(c, &team)?;
        a_cut_dump_is_not_taken(c, &team)
    })
}

/// The way of a command to the cluster.
#[derive(Clone, Copy, Debug)]
enum Way {
    Node(usize),
    Ssh,
    Tls,
}

/// A project and the means to reach it.
struct Team {
    stack: Stack,
    laptop: Laptop,
    token: String,
}

fn project(version: &str) -> Value {
    let db = json!({
        "image": "postgres:15",
        "pull_policy": "never",
        "environment": { "POSTGRES_PASSWORD_FILE": "/run/secrets/password", "VERSION": version },
        "secrets": ["password"],
        "volumes": ["data:/var/lib/postgresql/data"],
        "deploy": {
            "placement": { "constraints": ["node.hostname == node-3"] },
            "update_config": { "monitor": "500ms" },
        },
    });
    json!({
        "services": { "db": db, "web": probe(json!({ "deploy": { "replicas": 2 } })) },
        "secrets": { "password": { "file": "password.txt" } },
        "volumes": { "data": {} },
    })
}

impl Team {
    fn new(c: &Cluster) -> Result<Team> {
        import_stock_images(c)?;
        let mut tools = with_libraries(&Program::fetch("nano", "nano")?, "bin/nano")?;
        for name in ["cat", "dd", "timeout"] {
            tools.extend(with_libraries(
                &Program::fetch("coreutils", name)?,
                &format!("bin/{name}"),
            )?);
        }
        tools.extend(
            [("bin/sh", "/bin/dash"), ("lib/terminfo/x/xterm", "/lib/terminfo/x/xterm")]
                .into_iter()
                .map(|(inside, source)| Ok((inside.to_owned(), fs::read(source)?)))
                .collect::<Result<Vec<_>>>()?,
        );
        let tools = std::collections::BTreeMap::from_iter(tools);
        c.lab().import_files_everywhere(&Vec::from_iter(tools), "tools:1")?;
        c.node(0).host().serve_ssh(&jaco_binary()?)?;
        let laptop = Laptop::new(c.node(LAPTOP).host(), &[c.node(0).host()])?;
        let stack = Stack::new("shop", project("1"))?;
        fs::write(stack.dir().join("password.txt"), "secret")?;
        c.node(0).apply(&stack)?;
        let token = c.node(0).issue_token("ci", &["--scope", "deploy:shop"])?;
        let team = Team { stack, laptop, token };
        team.wait_for(c, "SELECT 1", "1")?;
        Ok(team)
    }

    /// Builds a shell that runs `line` in the project's directory.
    fn shell(&self, c: &Cluster, way: Way, line: &str) -> Result<Command> {
        let mut shell = match way {
            Way::Node(node) => c.node(node).host().command("sh"),
            Way::Ssh | Way::Tls => self.laptop.command("sh"),
        };
        match way {
            Way::Node(node) => shell.env("JACO_SOCKET", c.node(node).socket()),
            Way::Ssh => shell.env("JACO_SERVER", "ssh://node-1"),
            Way::Tls => shell
                .env("JACO_SERVER", c.node(1).host().address().to_string())
                .env("JACO_TOKEN", &self.token),
        };
        let line = line.replace("jaco ", &format!("{} ", jaco_binary()?.display()));
        shell.args(["-ec", &format!("cd {}; {line}", self.stack.path())]);
        Ok(shell)
    }

    fn run(&self, c: &Cluster, way: Way, line: &str) -> Result<Run> {
        Run::of(&mut self.shell(c, way, line)?)
    }

    fn sh(&self, c: &Cluster, way: Way, line: &str) -> Result<String> {
        Ok(self.run(c, way, line)?.exits(0)?.stdout)
    }

    fn spawn(&self, c: &Cluster, way: Way, line: &str) -> Result<Child> {
        let mut shell = self.shell(c, way, &format!("exec {line}"))?;
        Ok(shell.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?)
    }

    fn wait_for(&self, c: &Cluster, query: &str, answer: &str) -> Result<()> {
        until_true(query, TIMEOUT, || {
            let run = self.run(c, Way::Node(0), &format!("{PSQL} -c \"{query}\""))?;
            Ok(run.stdout.trim() == answer)
        })
    }
}

fn a_dump_goes_out_and_in(c: &Cluster, team: &Team, way: Way) -> Result<()> {
    // Newer versions put a random key into each dump.
    let dump =
        |of| format!("jaco exec -u postgres db pg_dump -t t {of} | grep -v restrict >{of}.sql");
    let (out, again) = (dump("postgres"), dump("copy"));
    team.sh(
        c,
        way,
        &format!(
            "{out}; {PSQL} -c 'CREATE DATABASE copy'; {PSQL} copy <postgres.sql; {again}
        test $(wc -l <copy.sql) -gt 30000; cmp postgres.sql copy.sql
        {PSQL} -c 'DROP DATABASE copy'
        head -c 5000000 /dev/urandom >noise; jaco exec db cat <noise | cmp - noise"
        ),
    )
    .map(drop)
}

fn codes_and_streams_are_the_programs_own(c: &Cluster, team: &Team) -> Result<()> {
    let run =
        team.run(c, Way::Tls, "jaco exec -it -e A=b db sh -c 'echo $A -t; echo e >&2; exit 7'")?;
    ensure!((run.code, &*run.stdout, &*run.stderr) == (Some(7), "b -t\n", "e\n"), "{run:?}");
    for (line, code, cause) in [
        ("jaco exec db nothing --version", 127, "has no program \"nothing\""),
        ("jaco exec web", 127, "jaco debug --image"),
        ("jaco exec db /etc", 126, "not executable"),
        ("jaco exec -u nobody-here db cat", 125, "nobody-here"),
        ("jaco exec --index 5 web /probe", 125, "index 5"),
        ("jaco exec --nope db cat", 125, "--nope"),
        ("jaco exec --privileged db cat", 125, "privileged_required"),
        ("jaco exec db cat /entrypoint >/dev/full", 125, "No space left"),
        ("jaco exec --all web nothing", 127, "shop-web-1"),
    ] {
        let run = team.run(c, Way::Tls, line)?.exits(code)?;
        ensure!(run.stdout.is_empty() && run.stderr.contains(cause), "{run:?}");
    }
    let all = team.run(c, Way::Ssh, "jaco exec --all shop sh -c 'printf up'")?.exits(127)?;
    ensure!(all.stdout == "[shop-db-0@node-3] up\n", "{all:?}");
    let audit = c.node(0).ok(&["audit", "--type", "exec_session", "--identity", "ci"])?.to_string();
    ensure!(audit.contains("shop-db-0.g1") && !audit.contains("pg_dump"), "{audit}");
    Ok(())
}

fn an_editor_has_a_terminal(c: &Cluster, team: &Team) -> Result<()> {
    let shell = team.shell(c, Way::Ssh, "jaco debug --image tools:1 web")?;
    let tmux = Tmux::start(team.laptop.host(), &shell, 80, 24)?;
    tmux.wait_for("#")?;
    tmux.type_text("nano /note; cat /note; exit 3\n")?;
    for (columns, rows) in [(80, 24), (200, 40)] {
        tmux.resize(columns, rows)?;
        // The title is in the middle of the first row, and the help in the last.
        tmux.wait_until("an editor of this size", |screen| {
            let title =
                screen.lines().next().and_then(|line| line.find("/note")).unwrap_or_default();
            title.abs_diff(usize::from(columns) / 2) < 8
                && screen.lines().count() == usize::from(rows)
        })?;
    }
    tmux.type_text("second\r")?;
    // Ctrl-P, with which Docker detaches, moves up.
    tmux.press(&["C-p"])?;
    tmux.type_text("first ")?;
    tmux.press(&["C-s", "C-x"])?;
    ensure!(tmux.exit_code()? == 3, "{}", tmux.screen()?);
    tmux.wait_for("first second").map(drop)
}

fn debug_brings_tools(c: &Cluster, team: &Team) -> Result<()> {
    let seen =
        team.sh(c, Way::Node(0), "jaco debug --image tools:1 db cat /proc/1/root/etc/passwd")?;
    ensure!(seen.contains("postgres:x:999"), "{seen}");
    until_true("the removal of the debug containers", TIMEOUT, || {
        let list = |node: &jaco_it::Node| {
            Run::of(&mut node.host().docker(["ps", "-aqf", "label=jaco.debug"]))
        };
        let lists = c.nodes().iter().map(list).collect::<Result<Vec<Run>>>()?;
        Ok(lists.iter().all(|listing| listing.stdout.is_empty()))
    })
}

/// The command ends while all buffers are full. The engine keeps its last output for only 2 s.
fn a_stalled_reader_gets_the_end(c: &Cluster, team: &Team) -> Result<()> {
    // Without `--foreground`, a second signal to the process group can cut the report of `dd` short.
    let line = "jaco debug --image tools:1 db sh -c 'timeout --foreground -s INT 2 dd if=/dev/zero bs=4096 2>/n; cat /n >&2' \
        | { dd bs=1 count=1 status=none; sleep 6; cat; } | wc -c";
    let run = team.run(c, Way::Node(0), line)?;
    ensure!(run.stderr.contains(&format!("\n{} bytes", run.stdout.trim())), "{run:?}");
    Ok(())
}

fn a_forward_outlives_a_rollout(c: &Cluster, team: &Team) -> Result<()> {
    // The laptop has a network of its own, so these ports are free.
    let mut forward = team.spawn(c, Way::Ssh, "jaco port-forward db 15432:5432 9")?;
    let mut line = String::new();
    let mut stdout = BufReader::new(forward.stdout.take().context("no stdout")?);
    stdout.read_line(&mut line)?;
    ensure!(line == "Forwarding 127.0.0.1:15432 to shop-db-0:5432\n", "{line}");
    let taken = team.run(c, Way::Tls, "jaco port-forward db 15432")?.exits(1)?;
    ensure!(taken.stderr.contains("port_conflict"), "{taken:?}");
    let program =
        shell_line(Program::fetch("postgresql", "psql")?.command().env("PGPASSWORD", "secret"));
    let psql = |port| {
        format!("{program} -h 127.0.0.1 -p {port} -U postgres -Atc 'SELECT count(*) FROM t'")
    };
    ensure!(team.run(c, Way::Tls, &psql(9))?.code == Some(2));
    team.stack.write(project("2"))?;
    let mut apply = team.spawn(c, Way::Node(0), "jaco apply")?;
    let mut answers = Vec::new();
    while apply.try_wait()?.is_none() {
        answers.push(team.run(c, Way::Tls, &psql(15432))?.stdout);
    }
    // A query that meets the server's own stop fails; those after it wait for the successor.
    ensure!(apply.wait()?.success() && answers.first().is_some_and(|answer| answer == "30000\n"));
    ensure!(team.sh(c, Way::Tls, &psql(15432))? == "30000\n");
    forward.kill()?;
    let messages = String::from_utf8(forward.wait_with_output()?.stderr)?;
    let expected = ["nothing listens on port 9", "Forwarding to shop-db-0.g2 on node-3"];
    ensure!(expected.iter().all(|message| messages.contains(message)), "{messages}");
    Ok(())
}

/// At the end of its input, `psql` would commit the rows of an open `COPY`.
fn a_cut_dump_is_not_taken(c: &mut Cluster, team: &Team) -> Result<()> {
    type Cut = fn(&mut Cluster, &mut Child) -> Result<()>;
    let cuts: [(Way, Cut, &str); 5] = [
        (Way::Node(HOME), |_, client| Ok(client.kill()?), ""),
        (Way::Ssh, |_, client| Ok(client.kill()?), ""),
        (Way::Tls, |c, _| c.node(0).ok(&["token", "revoke", "ci"]).map(drop), "token_revoked"),
        (Way::Node(1), |c, _| c.node_mut(1).daemon().kill(), "output is incomplete"),
        (Way::Node(0), |c, _| c.node_mut(HOME).daemon().stop(), "the command was killed"),
    ];
    team.sh(c, Way::Node(0), &format!("{PSQL} -c 'CREATE TABLE half (n int)'"))?;
    let copies = "SELECT count(*) FROM pg_stat_progress_copy";
    for (way, cut, cause) in cuts {
        // In a pipeline, the reader must not outlive its writer either.
        let mut client = team.spawn(c, way, "jaco exec -u postgres db sh -c 'cat | psql'")?;
        let mut input = client.stdin.take().context("no stdin")?;
        input.write_all(b"COPY half FROM stdin;\n1\n2\n")?;
        team.wait_for(c, copies, "1")?;
        cut(c, &mut client)?;
        let ended = client.wait_with_output()?;
        let messages = String::from_utf8(ended.stderr)?;
        ensure!(
            cause.is_empty() || ended.status.code() == Some(125) && messages.contains(cause),
            "{messages}"
        );
        (0..3).try_for_each(|node| c.node_mut(node).start_if_stopped())?;
        team.wait_for(c, copies, "0")?;
        ensure!(
            team.sh(c, Way::Node(0), &format!("{PSQL} -c 'TABLE half'"))?.is_empty(),
            "{way:?} {cause}"
        );
    }
    Ok(())
}
