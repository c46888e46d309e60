//! `jaco cp` through another node than the replica's, with an image that has no tools.

use std::io::{BufRead, BufReader};
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Run, probe, with_cluster};
use jaco_lab::{output, until, until_true};
use serde_json::json;

const TIMEOUT: Duration = Duration::from_mins(1);

/// The nodes of the command and of the replicas.
const CLIENT: usize = 0;
const SERVER: usize = 1;

const TREE: &str = "
    mkdir -p tree/sub/empty; cd tree
    head -c 5000000 /dev/urandom >large
    echo text >sub/$(printf 'long-name%.0s' {1..15}); : >'with space'
    ln large sub/twin; ln -s ../large sub/link; ln -s /nowhere dangling
    echo run >tool; chown 70:71 large tool; chmod 750 large; chmod 4750 tool; chmod 500 sub
    find . -exec touch -h -d 2020-02-02 {} +";

/// Prints all that a copy of the current directory has to keep.
const DESCRIBE: &str = "find . -printf '%p %y %m %U:%G %T@ %n %l\n' | sort
    find . -type f -exec sha256sum {} + | sort";

#[test]
fn files_are_copied_whole_or_not_at_all() -> Result<()> {
    with_cluster("copying", 2, 2, |c| {
        let (client, server) = (c.node(CLIENT), c.node(SERVER));
        for node in [client, server] {
            shell(node, "mkdir data small; mount -t tmpfs -o size=1m small small")?;
        }
        let deploy = json!({ "placement": { "constraints": ["node.hostname == node-2"] } });
        let volumes = ["/srv/data:/data", "/srv/data:/frozen:ro", "/srv/small:/small"];
        let services = json!({
            "app": probe(json!({ "deploy": deploy, "volumes": volumes, "tmpfs": ["/scratch"] })),
            "pair": probe(json!({ "scale": 2 })),
        });
        client.deploy("shop", json!({ "services": services }))?;
        shell(client, TREE)?;
        both_ways(client, server)?;
        streams(client)?;
        several_replicas(client)?;
        refusals(client)?;
        full_disks(client, server)?;
        cut_copies(c)
    })
}

fn both_ways(client: &Node, server: &Node) -> Result<()> {
    let original = shell(client, &format!("cd tree; {DESCRIBE}"))?;
    let notices = shell(
        client,
        "exec 2>&1
        $JACO cp -a tree shop/app:/data
        $JACO cp -a shop/app:/data/tree back
        $JACO cp shop/app:/data/tree/. - >tree.tar; $JACO cp - shop/app:/data/tree/sub/empty/ <tree.tar
        mkdir streamed; $JACO cp shop/app:/data/tree/sub/empty/. - | tar -xC streamed
        diff -r --no-dereference tree streamed",
    )?;
    ensure!(notices.is_empty(), "{notices}");
    shell(client, "$JACO cp -a tree/. shop/app:/data/contents")?;
    for (node, copy) in [(client, "back"), (server, "data/contents")] {
        let found = shell(node, &format!("cd {copy}; {DESCRIBE}"))?;
        ensure!(found == original, "{copy}:\n{found}\nthe original:\n{original}");
    }
    let links = shell(
        client,
        "$JACO cp shop/app:/data/tree/sub/link link; readlink link
        $JACO cp -L shop/app:/data/tree/sub/link followed; cmp followed tree/large
        $JACO cp -L tree/sub/link shop/app:/data/followed
        $JACO cp shop/app:/data/tree/tool .; stat -c '%u %a' tool",
    )?;
    ensure!(links == "../large\n0 750", "{links}");
    let owner = shell(server, "stat -c '%u %s' data/followed; ls -A data")?;
    ensure!(owner == "0 5000000\ncontents\nfollowed\ntree", "{owner}");
    Ok(())
}

/// Nothing that a descriptor, a pipe or a link stands for is replaced.
fn streams(client: &Node) -> Result<()> {
    let found = shell(
        client,
        "tool=shop/app:/data/tree/tool; echo old >log
        $JACO cp $tool /dev/stdout >>log
        $JACO cp $tool /dev/fd/3 3>>log
        $JACO cp $tool /dev/stdout | cat >>log
        ln -s absent pending; $JACO cp $tool pending; cat absent >>log
        cat log
        $JACO backup -q --output /dev/stdout | gzip -t",
    )?;
    ensure!(found.trim() == "old\nrun\nrun\nrun\nrun", "{found}");
    Ok(())
}

fn several_replicas(client: &Node) -> Result<()> {
    let refused = Run::of(&mut client.bash("$JACO cp tree/large shop/pair:/")?)?.exits(2)?;
    ensure!(refused.stderr.contains("--all"), "{}", refused.stderr);
    let notices = shell(client, "echo both >note; $JACO cp --all note shop/pair:/ 2>&1")?;
    ensure!(notices.matches("the next rollout drops").count() == 2, "{notices}");
    let notes = shell(
        client,
        "echo second >note; $JACO cp --index 1 note shop/pair:/
        for index in 0 1; do $JACO cp --index $index shop/pair:note - | tar -xO; done",
    )?;
    ensure!(notes == "both\nsecond", "{notes}");
    Ok(())
}

fn refusals(client: &Node) -> Result<()> {
    shell(client, "mkdir -p root/scratch; touch root/scratch/file")?;
    for (script, cause) in [
        ("$JACO cp note shop/app:/scratch/", "jaco exec"),
        ("$JACO cp note shop/app:/dev/shm/note", "jaco exec"),
        ("$JACO cp shop/app:/proc/1/status .", "jaco exec"),
        ("$JACO cp root/. shop/app:/", "jaco exec"),
        ("tar -cC root scratch/file | $JACO cp - shop/app:/", "jaco exec"),
        ("$JACO cp note shop/app:/frozen", "is read-only"),
        ("$JACO cp note shop/app:/data/none/", "does not exist"),
        ("$JACO cp shop/app:/data/none .", "does not exist"),
        ("$JACO cp none shop/app:/data", "No such file"),
        ("$JACO cp shop/app:/data/tree note", "cannot replace the file"),
        ("tar -c note | head -c 1024 | $JACO cp - shop/app:/data", "ends too early"),
    ] {
        fails(client, script, cause)?;
    }
    Ok(())
}

fn full_disks(client: &Node, server: &Node) -> Result<()> {
    for (node, script) in [
        (server, "$JACO cp tree/large shop/app:/small/file"),
        (client, "$JACO cp shop/app:/data/tree/large small/file"),
    ] {
        shell(node, "echo old >small/file")?;
        fails(client, script, "o space left on device")?;
        has_only_the_old_file(node, "small")?;
    }
    fails(client, "$JACO cp shop/app:/data/tree - >/dev/full", "No space left on device")
}

/// The files are sparse, and too large to arrive before the cut.
fn cut_copies(c: &mut Cluster) -> Result<()> {
    let (client, server) = (c.node(CLIENT), c.node(SERVER));
    let prepare = "cd data; truncate -s 1T huge; mkdir cut; echo old >cut/file";
    shell(client, prepare).and(shell(server, prepare))?;
    let mut upload = under_way(client, "data/huge shop/app:/data/cut/file", server)?;
    upload.kill().and_then(|()| upload.wait())?;
    until("the node to clean up", TIMEOUT, || Ok(has_only_the_old_file(server, "data/cut").ok()))?;

    a_stop_cuts_a_copy(client)?;
    let download = under_way(client, "shop/app:/data/huge data/cut/file", client)?;
    c.node_mut(SERVER).daemon().kill()?;
    let ended = download.wait_with_output()?;
    ensure!(ended.status.code() == Some(1), "{ended:?}");
    has_only_the_old_file(c.node(CLIENT), "data/cut")
}

/// The engine answers no request about a container while it copies.
fn a_stop_cuts_a_copy(client: &Node) -> Result<()> {
    let script = "$JACO cp shop/app:/data/huge - |
        while [ $(head -c 2000000 | wc -c) != 0 ]; do touch begun; sleep 0.5; done";
    let copy = client.bash(script)?.stderr(Stdio::piped()).spawn()?;
    until("the first bytes", TIMEOUT, || Ok(shell(client, "test -e begun").ok()))?;
    let mut exec = client.bash("exec $JACO exec shop/app none")?;
    let mut exec = exec.stdin(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    let waiting = BufReader::new(exec.stderr.take().context("no stderr")?).lines().next();
    exec.kill().and_then(|()| exec.wait())?;
    let waiting = waiting.context("no notice")??;
    shell(client, "$JACO restart --timeout 40s shop/app")?;
    let ended = copy.wait_with_output()?;
    ensure!(waiting.contains("Waiting for a `jaco cp`"), "{waiting}");
    ensure!(String::from_utf8_lossy(&ended.stderr).contains("is stopping"), "{ended:?}");
    let events = shell(client, "$JACO events")?;
    ensure!(!events.contains("engine_unavailable"), "{events}");
    Ok(())
}

/// Starts a copy, and waits until `receiver` has a part of it.
fn under_way(client: &Node, paths: &str, receiver: &Node) -> Result<Child> {
    let mut copy =
        client.bash(&format!("exec $JACO cp {paths}"))?.stderr(Stdio::piped()).spawn()?;
    let started = until_true("the first bytes", TIMEOUT, || {
        Ok(!shell(receiver, "find data/cut -type f -size +100k")?.is_empty())
    });
    started.inspect_err(|_| _ = copy.kill()).map(|()| copy)
}

fn has_only_the_old_file(node: &Node, directory: &str) -> Result<()> {
    let found = shell(node, &format!("cd {directory}; ls -A; head -c 9 file"))?;
    ensure!(found == "file\nold", "{directory} of {}: {found:?}", node.name());
    Ok(())
}

fn fails(node: &Node, script: &str, cause: &str) -> Result<()> {
    let run = Run::of(&mut node.bash(script)?)?.exits(1)?;
    ensure!(run.stderr.contains(cause), "{script}: {}", run.stderr);
    Ok(())
}

fn shell(node: &Node, script: &str) -> Result<String> {
    Ok(output(&mut node.bash(script)?)?.trim().to_owned())
}
