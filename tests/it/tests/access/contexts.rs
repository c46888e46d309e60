//! A laptop uses a cluster over SSH and TLS, directly and through contexts.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Run, Stack, jaco_binary, list, probe, with_cluster};
use jaco_lab::{Laptop, SUDO_USER, until, until_true};
use serde_json::json;

const TIMEOUT: Duration = Duration::from_mins(1);
const CONTEXTS: &str = "/root/.config/jaco/contexts.yaml";

/// The user of `node-3`, who can log in on `node-1` and `node-2`.
struct User(Laptop);

impl User {
    fn new(c: &Cluster) -> Result<User> {
        for node in c.nodes() {
            node.host().serve_ssh(&jaco_binary()?)?;
        }
        Laptop::new(c.node(2).host(), &[c.node(0).host(), c.node(1).host()]).map(User)
    }

    /// Builds a command from words, of which the leading `NAME=value` are variables.
    fn command(&self, line: &str) -> Result<Command> {
        let mut command = self.0.command(jaco_binary()?);
        let mut words = line.split(' ').peekable();
        while let Some(variable) = words.next_if(|word| word.starts_with("JACO_")) {
            command.envs(variable.split_once('='));
        }
        command.args(words);
        Ok(command)
    }

    fn ok(&self, line: &str) -> Result<Run> {
        Run::of(&mut self.command(line)?)?.exits(0)
    }

    /// Requires exactly one error, with this code and this text.
    fn fails(&self, line: &str, code: &str, text: &str) -> Result<Run> {
        let run = Run::of(&mut self.command(line)?)?.exits(if code == "usage" { 2 } else { 1 })?;
        let is_clear = run.stderr.starts_with(&format!("Error: {code}: "))
            && run.stderr.lines().skip(1).all(|line| line.starts_with("  "))
            && run.stderr.contains(text);
        ensure!(is_clear && run.stdout.is_empty(), "{line}: wanted {code} and {text:?}: {run:#?}");
        Ok(run)
    }
}

/// Returns a project that mounts one of its files.
fn shop() -> Result<Stack> {
    let web = probe(json!({ "volumes": ["./web.conf:/etc/web.conf:ro"] }));
    let stack = Stack::new("shop", json!({ "services": { "web": web } }))?;
    fs::write(stack.dir().join("web.conf"), "from the laptop")?;
    Ok(stack)
}

#[test]
fn a_laptop_uses_a_cluster_over_ssh_and_tls() -> Result<()> {
    with_cluster("access", 3, 2, |c| {
        let user = User::new(c)?;
        // A second cluster, with another CA.
        c.node(2).init("laptop")?;
        commands_work_over_one_login(c, &user)?;
        an_unchanged_tree_is_not_read_again(&user)?;
        ssh_failures_are_explained(c, &user)?;
        ssh_asks_on_the_terminal_except_in_completion(&user)?;
        no_ssh_outlives_its_command(&user)?;
        contexts_choose_the_cluster(c, &user)?;
        a_token_goes_only_to_its_cluster(c, &user)?;
        a_removed_server_is_passed_over(c, &user)?;
        a_purge_spares_the_current_context(c, &user)
    })
}

fn commands_work_over_one_login(c: &Cluster, user: &User) -> Result<()> {
    let host = c.node(0).host();
    fs::write(host.path("/root/.bashrc"), "echo text from a start-up file\n")?;
    let (stack, before) = (shop()?, host.ssh_logins()?);
    user.ok(&format!("--server ssh://node-1 apply {}", stack.path()))?;
    let rows = user.ok("JACO_SERVER=ssh://root@node-1:22 ps -o json")?.json()?;
    ensure!(rows[0]["id"] == "shop-web-0", "{rows:#}");
    ensure!(host.ssh_logins()? == before + 2, "{} logins", host.ssh_logins()? - before);
    user.fails("--server ssh://node-1 history shp", "deployment_not_found", "shop")?;
    let backup = stack.dir().join("backup").display().to_string();
    user.ok(&format!("--server ssh://node-1 backup --output {backup}"))?;
    ensure!(user.ok(&format!("restore --check --input {backup}"))?.stdout.contains("shop"));

    let ids = |line| -> Result<Vec<String>> {
        let report = Run::of(&mut user.command(line)?)?.json()?;
        Ok(list(&report["checks"])?.iter().map(|check| check["id"].to_string()).collect())
    };
    let (local, remote) = (ids("doctor -o json")?, ids("doctor -o json --server ssh://node-1")?);
    let has = |ids: &[String], id: &str| ids.contains(&format!("{id:?}"));
    ensure!(has(&local, "docker") && !has(&remote, "docker"), "{local:?} {remote:?}");
    ensure!(has(&remote, "leader"), "{remote:?}");
    let advice = Run::of(&mut user.command("doctor --server ssh://node-1")?)?.stdout;
    ensure!(advice.contains("To do: There is no alert channel"), "{advice}");
    ensure!(advice.contains("To do: The cluster was backed up at"), "{advice}");
    ensure!(advice.contains("but no running node has a schedule"), "{advice}");
    Ok(())
}

fn an_unchanged_tree_is_not_read_again(user: &User) -> Result<()> {
    let web = probe(json!({ "volumes": ["./site:/site:ro"], "scale": 0 }));
    let stack = Stack::new("tree", json!({ "services": { "web": web } }))?;
    let site = stack.dir().join("site");
    fs::create_dir(&site)?;
    (0..1_000).try_for_each(|name| fs::write(site.join(name.to_string()), "old"))?;
    let apply = format!("--server ssh://node-1 apply --detach {}", stack.path());
    let cache = user.0.host().path("/root/.cache/jaco/uploads");
    // Each reading of the tree replaces its record.
    let record = || Some(fs::read_dir(&cache).ok()?.next()?.ok()?.metadata().ok()?.ino());
    let first = until("a record of the tree", TIMEOUT, || user.ok(&apply).map(|_| record()))?;
    ensure!(user.ok(&apply)?.stdout.contains("No changes") && record() == Some(first));
    // The laptop's own cluster has none of the chunks.
    user.ok(&format!("plan {}", stack.path()))?;
    ensure!(record() != Some(first));
    fs::write(site.join("7"), "new")?;
    ensure!(user.ok(&apply)?.stdout.contains("Applied revision: 2"));
    user.ok("--server ssh://node-1 delete tree --yes").map(drop)
}

fn ssh_failures_are_explained(c: &Cluster, user: &User) -> Result<()> {
    user.fails("--server ssh://node-1:23 ps", "unreachable", "Connection refused")?;
    user.fails("--server ssh://nobody@node-1 ps", "permission_denied", "`ssh nobody@node-1`")?;
    let outsider = format!("--server ssh://{SUDO_USER}@node-1 ps");
    user.fails(&outsider, "permission_denied", "usermod -aG jaco")?;

    let path = user.0.host().path("/root/.ssh/known_hosts");
    let known = fs::read_to_string(&path)?;
    let other_key = known.lines().last().and_then(|line| line.split_once(' ')).context("no key")?.1;
    fs::write(&path, format!("{} {other_key}\n", c.node(0).host().address()))?;
    user.fails("--server ssh://node-1 ps", "unreachable", "host key has changed")?;
    user.fails("--server ssh://node-2 ps", "unreachable", "host key is not known")?;
    fs::write(&path, known)?;

    c.node(1).host().serve_ssh("/nonexistent".as_ref())?;
    user.fails("--server ssh://node-2 ps", "unreachable", "jaco is not installed")?;
    c.node(1).host().serve_ssh(&jaco_binary()?)
}

fn ssh_asks_on_the_terminal_except_in_completion(user: &User) -> Result<()> {
    let path = user.0.host().path("/root/.ssh/config");
    let config = fs::read_to_string(&path)?;
    // The alias has no known key.
    let ask = "Host node-1\n    BatchMode no\n    HostKeyAlias new\n";
    fs::write(&path, format!("{ask}{config}"))?;
    let on_terminal = |line: &str| -> Result<String> {
        let mut script = user.0.command("script");
        script.args(["--quiet", "--return", "--command", line, "/dev/null"]);
        script.env("JACO_SERVER", "ssh://node-1").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = script.spawn()?;
        let mut keyboard = child.stdin.take().context("no stdin")?;
        let mut screen = Vec::new();
        for byte in BufReader::new(child.stdout.take().context("no stdout")?).bytes() {
            screen.push(byte?);
            if screen.ends_with(b")? ") {
                keyboard.write_all(b"yes\n")?;
            }
        }
        ensure!(child.wait()?.success(), "{line}: {}", String::from_utf8_lossy(&screen));
        Ok(String::from_utf8(screen)?)
    };
    let screen = on_terminal("/usr/local/bin/jaco completion next -- logs sh")?;
    ensure!(screen.is_empty(), "{screen}");
    let screen = on_terminal("/usr/local/bin/jaco ps")?;
    ensure!(screen.contains("fingerprint") && screen.contains("shop-web-0"), "{screen}");
    Ok(fs::write(&path, config)?)
}

fn no_ssh_outlives_its_command(user: &User) -> Result<()> {
    // A terminal sends Ctrl-C to the whole process group. SIGKILL leaves no time to clean up.
    for (signal, group, code) in [("-INT", "-", Some(130)), ("-KILL", "", None)] {
        let mut watch = user.command("--server ssh://node-1 status -w")?;
        let mut child = watch.process_group(0).stdout(Stdio::piped()).spawn()?;
        let mut output = BufReader::new(child.stdout.take().context("no stdout")?);
        output.read_line(&mut String::new())?;
        ensure!(live_processes(child.id())? == 2, "jaco and ssh are not in one group");
        let script = format!("kill {signal} {group}{}", child.id());
        Run::of(Command::new("sh").args(["-c", &script]))?.exits(0)?;
        ensure!(child.wait()?.code() == code, "{signal}: {}", child.wait()?);
        until_true("ssh to end", TIMEOUT, || Ok(live_processes(child.id())? == 0))?;
    }
    Ok(())
}

/// Counts the processes of a group that are not zombies.
fn live_processes(group: u32) -> Result<usize> {
    let stats = fs::read_dir("/proc")?
        .flatten()
        .flat_map(|entry| fs::read_to_string(entry.path().join("stat")));
    let is_member = |stat: &String| {
        let fields: Vec<&str> = stat.rsplit(") ").next().unwrap_or_default().split(' ').collect();
        matches!(fields[..], [state, _, id, ..] if state != "Z" && id == group.to_string())
    };
    Ok(stats.filter(is_member).count())
}

fn contexts_choose_the_cluster(c: &Cluster, user: &User) -> Result<()> {
    user.fails("context add prod --server ssh://node-1:23", "unreachable", "refused")?;
    user.ok("context add prod --server ssh://node-2,ssh://node-1 --use")?;
    user.fails("context add prod --server ssh://node-1", "already_exists", "context rm prod")?;
    let all = user.ok("context ls -o json")?.json()?;
    let prod =
        json!({ "name": "prod", "servers": ["ssh://node-2", "ssh://node-1"], "current": true });
    ensure!(all == json!([prod]), "{all:#}");
    ensure!(user.ok("ps")?.stderr.is_empty(), "a read names no context");
    ensure!(!user.ok("--context default ps")?.stdout.contains("shop"));

    c.node(1).host().stop_sshd()?;
    let scaled = user.ok("scale shop/web=2")?.stderr;
    ensure!(scaled.starts_with("Context: prod\nwarning: cannot use ssh://node-2"), "{scaled}");
    ensure!(c.containers("shop")?.len() == 2);
    let again = user.ok("ps")?.stderr;
    ensure!(again.is_empty(), "the dead server is tried again: {again}");
    c.node(1).host().start_sshd()?;
    fs::remove_file(user.0.host().path(CONTEXTS).with_file_name("prod.last-server"))?;

    let added = user.ok("context add one --server ssh://node-1 -o json")?.json()?;
    ensure!(added["servers"][1] == "ssh://node-2", "{added:#}");
    user.ok("context rm one")?;

    let path = user.0.host().path(CONTEXTS);
    fs::set_permissions(&path, fs::Permissions::from_mode(0o644))?;
    user.fails("ps", "permission_denied", "chmod 600")?;
    user.ok("--server ssh://node-1 ps")?;
    user.ok("version")?;
    Ok(fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?)
}

fn a_token_goes_only_to_its_cluster(c: &Cluster, user: &User) -> Result<()> {
    let issued = user.ok("token issue --name ci --scope read -o json")?.json()?;
    let token = issued["token"].as_str().context("no token")?;
    let secret = token.rsplit('-').next().context("no secret")?;
    let server = c.join_address(0);
    let rows = user.ok(&format!("JACO_SERVER={server} JACO_TOKEN={token}\n ps"))?.stdout;
    ensure!(rows.contains("shop-web-0"), "{rows}");

    let (run, own) = encrypted_bytes_sent(&server, token)?;
    run.exits(0)?;
    let (run, foreign) = encrypted_bytes_sent(&c.join_address(2), token)?;
    ensure!(run.exits(1)?.error()?["code"] == "ca_digest_mismatch");
    // The alert that ends the handshake has 19 bytes.
    ensure!(own > secret.len() && foreign <= 19, "{own} and {foreign} bytes");

    let bare = format!("JACO_TOKEN={secret} --server {server}");
    user.fails(&format!("{bare} ps"), "tls_untrusted", "jaco context add")?;
    user.fails(&format!("{bare} context add tls"), "tls_untrusted", "--ca-digest")?;
    user.ok(&format!("{bare} --ca-cert {}/node/ca.crt ps", c.node(0).daemon_dir().display()))?;
    let wrong = token.replace(secret, &"0".repeat(64));
    let add = format!("context add tls --server {},{server}", c.join_address(2));
    user.fails(
        &format!("JACO_TOKEN={wrong} context add tls --server {server}"),
        "token_invalid",
        "",
    )?;
    let added = user.ok(&format!("JACO_TOKEN={token} {add} -o json"))?;
    ensure!(added.json()?["identity"] == "ci" && !added.stdout.contains(secret), "{added:#?}");
    ensure!(fs::read_to_string(user.0.host().path(CONTEXTS))?.contains("BEGIN CERTIFICATE"));
    ensure!(user.ok("JACO_CONTEXT=tls ps")?.stdout.contains("shop-web-0"));
    // `--server` takes nothing from a context, not even from one with the same server.
    user.fails(&format!("JACO_CONTEXT=tls --server {server} ps"), "tls_untrusted", "")?;

    let warning = user.ok(&format!("JACO_TOKEN={token} -q ps"))?.stderr;
    ensure!(warning.contains("the token is not used"), "{warning}");
    user.fails(&format!("--token {token} ps"), "usage", "all rights").map(drop)
}

/// Runs `ps` through a relay to `server`. Returns the size of the client's encrypted TLS records.
fn encrypted_bytes_sent(server: &str, token: &str) -> Result<(Run, usize)> {
    let (listener, upstream) = (TcpListener::bind("127.0.0.1:0")?, TcpStream::connect(server)?);
    let mut command = Command::new(jaco_binary()?);
    command.args(["-o", "json", "ps", "--server", &listener.local_addr()?.to_string()]);
    let relay = thread::spawn(move || -> io::Result<usize> {
        let client = listener.accept()?.0;
        let (mut from, mut to) = (upstream.try_clone()?, client.try_clone()?);
        thread::spawn(move || io::copy(&mut from, &mut to));
        let (mut head, mut encrypted) = ([0; 5], 0);
        while (&client).read_exact(&mut head).is_ok() {
            let mut record = vec![0; u16::from_be_bytes([head[3], head[4]]).into()];
            (&client).read_exact(&mut record)?;
            // RFC 8446 5.1: `application_data`.
            encrypted += if head[0] == 23 { record.len() } else { 0 };
            (&upstream).write_all(&[&head[..], &record].concat())?;
        }
        let _ = upstream.shutdown(Shutdown::Both);
        Ok(encrypted)
    });
    let run = Run::of(command.env("JACO_TOKEN", token))?;
    until_true("the relay to end", TIMEOUT, || Ok(relay.is_finished()))?;
    Ok((run, relay.join().ok().context("the relay panicked")??))
}

fn a_removed_server_is_passed_over(c: &mut Cluster, user: &User) -> Result<()> {
    user.ok("scale shop/web=1")?;
    c.remove(1, 0)?;
    let run = user.ok("ps")?;
    ensure!(
        run.stdout.contains("shop-web-0") && run.stderr.contains("not in a cluster"),
        "{run:#?}"
    );
    c.node(1).init("other")?;
    let run = user.ok("network create edge")?;
    ensure!(run.stderr.contains("belongs to another cluster"), "{run:#?}");
    ensure!(c.node(1).ok(&["network", "ls"])? == json!([]));
    ensure!(c.node(0).ok(&["network", "ls"])?[0]["name"] == "edge");
    Ok(())
}

fn a_purge_spares_the_current_context(c: &Cluster, user: &User) -> Result<()> {
    let (remote, local) = (c.node(0), c.node(2));
    local.ok(&["apply", &shop()?.path()])?;
    let before = (remote.containers("shop")?, remote.host().ssh_logins()?);
    let purge = "uninstall --purge --force --yes --no-systemd";
    user.fails(&format!("--context prod {purge}"), "usage", "this host")?;
    let (data, engine) = (local.daemon_dir(), local.host().docker_host());
    user.ok(&format!("JACO_DATA_DIR={} JACO_DOCKER_HOST={engine} {purge}", data.display()))?;
    ensure!(local.containers("shop")?.is_empty());
    ensure!((remote.containers("shop")?, remote.host().ssh_logins()?) == before);
    ensure!(remote.ok(&["get", "deployments"])?[0]["name"] == "shop");
    Ok(())
}
