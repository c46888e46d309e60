//! The cluster network on other Docker Engine releases: mixed, and upgraded under running
//! deployments.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::deploy::image_builds::{
    all_run, build, build_base, everywhere, only_changed_layers_are_loaded,
    only_changed_layers_are_read,
};
use jaco_it::traffic::reachability::{TCP_PORT, UDP_PORT, check_matrix};
use jaco_it::traffic::topology::{Endpoint, Topology};
use jaco_it::{
    Cluster, Container, ReplicaWatch, Run, Stack, checked, checked_by_node, row_of, seldom_checked,
    with_engines,
};
use jaco_lab::{EngineRelease, output, until, until_true};
use serde_json::{Value, json};

use EngineRelease::{Installed, V26, V28};

const DEPLOYMENTS: [&str; 2] = ["alpha", "beta"];

/// A killed engine may restart with a container that is neither running nor exited. That is
/// detected only when the container fails to become healthy, hence the long timeout.
const RECOVERY_TIMEOUT: Duration = Duration::from_mins(3);

/// Label that identifies the options with which a network was created.
const REVISION: &str = "jaco.bridge_rev";

#[test]
fn three_releases_in_one_cluster_are_one_network() -> Result<()> {
    with_engines("mixed", &[Installed, V26, V28], one_network)
}

#[test]
fn builds_cross_between_the_classic_and_the_containerd_store() -> Result<()> {
    with_engines("stores", &[V28, Installed, V28], |c| {
        let (host, registry) = (c.node(0).host(), format!("{}:5000", c.node(1).host().address()));
        let tag = &format!("{registry}/app:1");
        host.configure_engine(&json!({
            "features": { "containerd-snapshotter": true },
            "storage-driver": "overlayfs",
            "insecure-registries": [registry],
        }))?;
        host.import_probe(c.probe(), jaco_it::IMAGE)?;
        let (_registry, stack) =
            (jaco_lab::Server::registry(c.node(1).host())?, everywhere("stores", tag)?);
        build(c, 0, tag, "pushed")?;
        host.run_docker(&["push", tag])?;
        c.healthy(&[0, 1, 2])?;
        // The other nodes do not trust this registry, so its image comes from the first node too.
        for (node, version) in [(0, "pushed"), (0, "unpushed"), (0, "rebuilt"), (1, "classic")] {
            if version != "pushed" {
                build(c, node, tag, version)?;
            }
            c.node(node).ok(&["apply", &stack.path(), "--timeout", "60s"])?;
            all_run(c, &stack, version)?;
        }
        c.node(0).ok(&["rollback", "stores", "--to", "2"])?;
        all_run(c, &stack, "unpushed")?;
        for node in [0, 1] {
            build_base(c, node, "base")?;
            only_changed_layers_are_loaded(c, node, "base")?;
        }
        // The command line reads the containerd store, and a daemon its own classic one.
        only_changed_layers_are_read(c, 0, 2)?;
        only_changed_layers_are_read(c, 1, 1)
    })
}

#[test]
fn an_image_that_lacks_a_layer_in_the_containerd_store_runs_and_is_not_passed_on() -> Result<()> {
    with_engines("hollow", &[Installed, V28], |c| {
        let registry = format!("{}:5000", c.node(0).host().address());
        let (classic, containerd) = (c.node(0).host(), c.node(1).host());
        classic.configure_engine(&json!({ "insecure-registries": [registry] }))?;
        containerd.configure_engine(&json!({
            "features": { "containerd-snapshotter": true },
            "storage-driver": "overlayfs",
            "insecure-registries": [registry],
        }))?;
        let _registry = jaco_lab::Server::registry(classic)?;
        c.healthy(&[0, 1])?;
        // The first version arrives as an archive with uncompressed layers. The pull of the second
        // then skips the compressed blob of their common layer.
        let (first, second) = (&format!("{registry}/app:1"), &format!("{registry}/app:2"));
        build(c, 0, first, "first")?;
        let stack = everywhere("hollow", first)?;
        c.node(0).ok(&["apply", &stack.path(), "--timeout", "60s"])?;
        build(c, 0, second, "second")?;
        classic.run_docker(&["push", second])?;
        classic.run_docker(&["rmi", second])?;
        containerd.run_docker(&["pull", second])?;
        let stack = everywhere("hollow", second)?;
        c.node(0).ok(&["apply", &stack.path(), "--timeout", "60s"])?;
        all_run(c, &stack, "second")?;
        let pushed = c.node(1).jaco(&["image", "push", second])?;
        ensure!(pushed.stderr.contains("the image's archive lacks"), "{pushed:?}");

        // A base that is there under another compression must not make a load incomplete.
        let base = &format!("{registry}/base:1");
        build_base(c, 0, base)?;
        classic.run_docker(&["push", base])?;
        containerd.run_docker(&["pull", base])?;
        only_changed_layers_are_loaded(c, 0, base)?;
        let images = c.node(1).engine().get("/images/json?manifests=1")?;
        let incomplete = images.as_array().into_iter().flatten().filter(|image| {
            image["Manifests"][0]["Available"] != true
                && !image["RepoTags"].to_string().contains(&registry)
        });
        ensure!(incomplete.count() == 0, "{images:#}");

        // The id is the pin, so it must not depend on the layers that the engine had.
        build_base(c, 0, "pushed")?;
        let push = ["image", "push", "pushed", "--docker-host", &classic.docker_host()];
        let ids =
            [c.node(1).ok(&push)?, c.node(1).ok(&push)?].map(|pushed| pushed[0]["digest"].clone());
        ensure!(ids[0].is_string() && ids[0] == ids[1], "{ids:?}");
        Ok(())
    })
}

/// Returns a service with one replica per node and TCP and UDP echo servers.
fn service(color: &str) -> Value {
    let environment = json!({
        "COLOR": color,
        "PROBE_TCP_PORT": TCP_PORT.to_string(),
        "PROBE_UDP_PORT": UDP_PORT.to_string(),
        "PROBE_TIMEOUT_MS": "800",
    });
    seldom_checked(json!({ "environment": environment, "deploy": { "replicas": 3 } }))
}

fn stack(name: &str) -> Result<Stack> {
    Stack::new(name, json!({ "services": { "web": service("blue") } }))
}

fn one_network(c: &mut Cluster) -> Result<()> {
    for name in DEPLOYMENTS {
        c.node(0).ok(&["apply", &stack(name)?.path()])?;
    }
    let all = topology(c)?;
    ensure!(all.endpoints.len() == 6, "{all:#?}");
    settles(c, &all).context("at first")?;
    names_lead_to_every_engine(c, &all.endpoints)?;
    host_ports_and_network_mode_none_work(c)?;
    files_and_volumes_are_there(c)?;
    daemons_that_die_cut_nothing(c, &all)?;
    // The flush also takes Docker's rules, and the nodes are unfit until their engines restart.
    the_firewall_is_restored(c, &all)?;
    every_engine_may_restart(c)?;
    c.healthy(&Vec::from_iter(0..c.nodes().len()))?;
    a_rollout_is_not_noticed(c)?;
    settles(c, &topology(c)?).context("after a rollout")
}

fn topology(c: &Cluster) -> Result<Topology> {
    let members: Vec<usize> = (0..c.nodes().len()).collect();
    Topology::discover(c, &members, &DEPLOYMENTS)
}

/// Waits until all allowed connections work and all forbidden ones fail.
fn settles(c: &Cluster, all: &Topology) -> Result<()> {
    let mut last = Ok(());
    until_true("the matrix to hold", RECOVERY_TIMEOUT, || {
        last = check_matrix(c, all).map(drop);
        Ok(last.is_ok())
    })
    .with_context(|| format!("{last:?}"))
}

fn names_lead_to_every_engine(c: &Cluster, all: &[Endpoint]) -> Result<()> {
    for from in all {
        let own: BTreeSet<Ipv4Addr> =
            all.iter().filter(|to| to.may_reach(from)).map(Endpoint::address).collect();
        let found = c.node(from.node).exec(&from.id, &["client", "resolve", "web"])?;
        let found: BTreeSet<Ipv4Addr> =
            found.exits(0)?.stdout.lines().filter_map(|line| line.trim().parse().ok()).collect();
        ensure!(found == own, "{} finds {found:?}, not {own:?}", from.replica);
    }
    Ok(())
}

/// Covers host-mode ports, which the engine publishes, and `network_mode: none`.
fn host_ports_and_network_mode_none_work(c: &Cluster) -> Result<()> {
    let everywhere = json!({ "mode": "global" });
    let port = json!({ "target": 8080, "published": 18080, "mode": "host" });
    let published = json!({ "ports": [port], "deploy": everywhere });
    let alone = json!({ "network_mode": "none", "deploy": everywhere });
    let services = json!({ "door": checked_by_node(published), "alone": checked(alone) });
    c.node(0).deploy("ports", json!({ "services": services }))?;
    for node in c.nodes() {
        for target in c.nodes() {
            let url = format!("http://{}:18080/", target.host().address());
            node.get(&url).with_context(|| format!("{} of {}", url, node.name()))?;
        }
        node.post(18_080, "/health/ok").with_context(|| node.name().to_owned())?;
    }
    let found = c.containers("ports")?;
    let alone: Vec<_> = found.iter().filter(|(_, one)| one.service == "alone").collect();
    ensure!(alone.len() == c.nodes().len() && found.len() == 2 * alone.len(), "{found:#?}");
    for (node, one) in alone {
        ensure!(one.address.is_empty() && one.is_ready(), "{one:?}");
        let gateway = c.node(*node).host().address().to_string();
        let dialled =
            c.node(*node).exec(&one.id, &["client", "dial", "tcp", &format!("{gateway}:18080")])?;
        ensure!(dialled.code != Some(0), "a container without a network reaches {gateway}");
    }
    c.node(0).ok(&["delete", "ports"]).map(drop)
}

/// Covers host mounts: a volume that survives a replacement, and the daemon's `resolv.conf`.
fn files_and_volumes_are_there(c: &Cluster) -> Result<()> {
    let store = |color: &str| {
        let more = json!({
            "environment": { "COLOR": color },
            "volumes": ["data:/data"],
            "deploy": { "mode": "global" },
        });
        json!({
            "services": { "store": checked_by_node(more) },
            "volumes": { "data": {} },
        })
    };
    let stack = c.node(0).deploy("files", store("blue"))?;
    let read = |node: usize, one: &Container, path: &str| {
        c.node(node).get(&format!("http://{}:8080/file?path={path}", one.address))
    };
    for (node, one) in c.containers("files")? {
        let resolver = read(node, &one, "/etc/resolv.conf")?;
        ensure!(resolver.contains("ndots:0"), "{}: {resolver}", c.node(node).name());
        let from = format!("http://{}:8080/file?path=/data/mark", one.address);
        ensure!(read(node, &one, "/data/mark").is_err(), "{from} is there before it is written");
        post(c, node, &one, "/file?path=/data/mark")?;
    }
    c.node(0).redeploy(&stack, store("green"))?;
    for (node, one) in c.containers("files")? {
        read(node, &one, "/data/mark").with_context(|| c.node(node).name().to_owned())?;
    }
    c.node(0).ok(&["delete", "files"]).map(drop)
}

/// Sends an empty POST to a container from inside its host.
fn post(c: &Cluster, node: usize, one: &Container, path: &str) -> Result<()> {
    let host = c.node(node).host();
    let head = "HTTP/1.1\\r\\nHost: probe\\r\\nConnection: close\\r\\nContent-Length: 0";
    let script = format!(
        "exec 3<>/dev/tcp/{}/8080; printf 'POST {path} {head}\\r\\n\\r\\n' >&3; head -1 <&3",
        one.address
    );
    let text = output(host.command("bash").args(["-c", &script]))?;
    ensure!(text.contains("200"), "{text}");
    Ok(())
}

fn the_firewall_is_restored(c: &Cluster, all: &Topology) -> Result<()> {
    for node in c.nodes() {
        output(node.host().command("nft").args(["flush", "ruleset"]))?;
    }
    for node in c.nodes() {
        until_true("the firewall to be restored", RECOVERY_TIMEOUT, || {
            let shown =
                Run::of(node.host().command("nft").args(["list", "table", "inet", "jaco"]))?;
            Ok(shown.code == Some(0))
        })?;
    }
    settles(c, all).context("after a flush")
}

fn daemons_that_die_cut_nothing(c: &mut Cluster, all: &Topology) -> Result<()> {
    let nodes: Vec<usize> = (0..c.nodes().len()).collect();
    for node in &nodes {
        c.node_mut(*node).daemon().kill()?;
    }
    for from in &all.endpoints {
        for to in all.endpoints.iter().filter(|to| to.id != from.id) {
            let address = format!("{}:{TCP_PORT}", to.address());
            let dialled =
                c.node(from.node).exec(&from.id, &["client", "dial", "tcp", &address, "hello"])?;
            let (is_allowed, works) = (from.may_reach(to), dialled.code == Some(0));
            ensure!(is_allowed == works, "without daemons: {from:?} to {to:?}: {dialled:?}");
        }
    }
    for node in &nodes {
        c.node_mut(*node).daemon().start_again()?;
    }
    c.healthy(&nodes)?;
    settles(c, all).context("after new daemons")
}

fn every_engine_may_restart(c: &Cluster) -> Result<()> {
    for node in c.nodes() {
        node.host().restart_engine()?;
    }
    all_are_ready(c, &DEPLOYMENTS, 6)?;
    settles(c, &topology(c)?).context("after new engines")
}

#[test]
fn engines_of_every_release_may_be_killed() -> Result<()> {
    with_engines("killed", &EngineRelease::ALL, |c| {
        for name in DEPLOYMENTS {
            c.node(0).ok(&["apply", &stack(name)?.path()])?;
        }
        for node in c.nodes() {
            node.host().kill_engine()?;
            node.host().start_engine()?;
        }
        all_are_ready(c, &DEPLOYMENTS, 6)?;
        settles(c, &topology(c)?)?;
        no_engine_prunes_kept_volumes(c)
    })
}

/// The new volume depends on how each release treats its option, and the external one on the keeper.
fn no_engine_prunes_kept_volumes(c: &Cluster) -> Result<()> {
    for node in c.nodes() {
        node.host().run_docker(&["volume", "create", "books"])?;
    }
    let mut store = jaco_it::probe(json!({ "volumes": ["data:/data", "books:/books"] }));
    store["deploy"] = json!({ "mode": "global" });
    let volumes = json!({ "data": {}, "books": { "external": true } });
    c.node(0).deploy("kept", json!({ "services": { "store": store }, "volumes": volumes }))?;
    c.node(0).ok(&["stop", "kept"])?;
    for node in c.nodes() {
        until("the keeper", RECOVERY_TIMEOUT, || jaco_it::keeper_on(node.host()))?;
        jaco_it::prune_everything(node.host())?;
        node.host().run_docker(&["volume", "inspect", "jaco_kept_data", "books"])?;
    }
    Ok(())
}

fn all_are_ready(c: &Cluster, deployments: &[&str], number: usize) -> Result<()> {
    let mut seen = Vec::new();
    until_true("all replicas to be ready", RECOVERY_TIMEOUT, || {
        seen.clear();
        for name in deployments {
            seen.extend(c.containers(name)?);
        }
        let ready = seen.iter().filter(|(_, one)| one.is_ready() && !one.address.is_empty());
        Ok(ready.count() == number && seen.len() == number)
    })
    .with_context(|| {
        let rows = c.node(0).api().get("/v1/replicas").unwrap_or_default();
        let log = |(node, _): &(usize, Container)| {
            let log = c.node(*node).host().data_dir().join("dockerd.log");
            std::fs::read_to_string(log).unwrap_or_default()
        };
        let logs = seen.iter().filter(|(_, one)| !one.is_ready()).map(log).collect::<Vec<_>>();
        let last = logs.last().map_or(&[][..], |log| log.as_bytes());
        let tail = String::from_utf8_lossy(&last[last.len().saturating_sub(6_000)..]).into_owned();
        format!("{seen:#?}\n{rows:#}\n{tail}")
    })
}

fn a_rollout_is_not_noticed(c: &Cluster) -> Result<()> {
    let stack = stack("alpha")?;
    // The watch counts the containers that Docker calls healthy, so Docker must notice at once.
    let mut web = service("green");
    web["healthcheck"]["interval"] = json!("500ms");
    stack.write(json!({ "services": { "web": web } }))?;
    let (watch, _) =
        ReplicaWatch::during(&c.engines(), "alpha", "web", || c.node(0).apply(&stack))?;
    ensure!(watch.lowest >= 3, "{watch:?}");
    // The old replicas may still be draining.
    all_are_ready(c, &DEPLOYMENTS, 6)?;
    for (node, one) in c.containers("alpha")? {
        let color = c.node(node).get(&format!("http://{}:8080/env?name=COLOR", one.address))?;
        ensure!(color == "green", "{one:?} is {color}");
    }
    Ok(())
}

#[test]
fn an_upgraded_engine_gets_networks_with_its_options() -> Result<()> {
    with_engines("upgraded", &[Installed, Installed, V28], |c| {
        for name in DEPLOYMENTS {
            c.node(0).ok(&["apply", &stack(name)?.path()])?;
        }
        settles(c, &topology(c)?)?;
        for (node, release) in [(0, V26), (1, V28), (0, V28)] {
            let before = revisions(c, node)?;
            c.node(node).host().replace_engine(release)?;
            all_are_ready(c, &DEPLOYMENTS, 6)?;
            settles(c, &topology(c)?).with_context(|| format!("on {release}"))?;
            let after = revisions(c, node)?;
            ensure!(before.len() == 2 && after.len() == 2, "{before:?}, then {after:?}");
            let changed = before.iter().zip(&after).filter(|(old, new)| old != new).count();
            // Networks have release-specific options only from 28.0 on.
            let wanted = if release == V28 { 2 } else { 0 };
            ensure!(changed == wanted, "{release}: {before:?}, then {after:?}");
        }
        Ok(())
    })
}

/// Networks in use keep the old release's options, with which the new release blocks mesh traffic.
#[test]
fn an_engine_is_upgraded_under_containers_that_run() -> Result<()> {
    with_engines("restored", &[Installed, V28], |c| {
        let host = c.node(0).host();
        host.keep_containers()?;
        host.restart_engine()?;
        for name in DEPLOYMENTS {
            let mut web = service("blue");
            web["deploy"]["replicas"] = json!(2);
            c.node(0).deploy(name, json!({ "services": { "web": web } }))?;
        }
        let all = topology(c)?;
        settles(c, &all)?;
        let before = revisions(c, 0)?;
        host.replace_engine(V28)?;
        until_true("the new engine to be reported", RECOVERY_TIMEOUT, || {
            let view = c.node(1).view()?;
            let version = row_of(&view, host.name())["engine_version"].as_str();
            Ok(version.is_some_and(|version| version.starts_with("28.")))
        })?;
        settles(c, &all).context("with networks of the old engine")?;
        ensure!(topology(c)?.endpoints == all.endpoints, "containers were replaced");
        ensure!(revisions(c, 0)? == before, "networks were replaced under their containers");
        // Empty the networks so that they can be recreated.
        for one in all.endpoints.iter().filter(|one| one.node == 0) {
            c.node(0).engine().post(&format!("/containers/{}/kill", one.id), &Value::Null)?;
        }
        all_are_ready(c, &DEPLOYMENTS, 4)?;
        let after = revisions(c, 0)?;
        ensure!(before.iter().zip(&after).all(|(old, new)| old != new), "{before:?}, {after:?}");
        settles(c, &topology(c)?).context("with networks of the new engine")
    })
}

/// Returns the [`REVISION`] label of each deployment's network on a node.
fn revisions(c: &Cluster, node: usize) -> Result<Vec<String>> {
    let read = |name: &&str| {
        let network = c.node(node).engine().get(&format!("/networks/jaco_{name}__default"))?;
        let revision = network["Labels"][REVISION].as_str().map(str::to_owned);
        revision.with_context(|| format!("{network:#}"))
    };
    DEPLOYMENTS.iter().map(read).collect()
}
