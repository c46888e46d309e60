//! Mounted files: writes, shared paths, templates, modes, devices, `diff`, and an engine with
//! `userns-remap`. Also a service on a port that JACO has left.

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Stack, import_stock_images, probe, with_cluster};
use jaco_lab::{output, until, until_true};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::Command;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_mins(2);

#[test]
fn no_write_to_a_mounted_path_is_lost() -> Result<()> {
    with_cluster("files", 2, 2, |c| {
        import_stock_images(c)?;
        a_moved_port_can_be_published(c)?;
        let c = &*c;
        let parts = [
            a_written_file_is_data,
            a_path_is_one_under_all_its_names,
            a_shared_file_from_elsewhere_stays_on_one_node,
            replicas_get_their_own_directories,
            uploads_arrive_as_compose_mounts_them,
            a_device_is_in_the_project_and_can_be_corrected,
            owners_are_shifted_on_a_remapped_engine,
            a_backup_keeps_its_owners_between_the_engines,
        ];
        parts.into_iter().try_for_each(|part| part(c))
    })
}

fn a_moved_port_can_be_published(c: &mut Cluster) -> Result<()> {
    let vpn = json!({ "environment": { "PROBE_UDP_PORT": "9002" }, "ports": ["51820:9002/udp"] });
    let stack = Stack::new("vpn", json!({ "services": { "vpn": probe(vpn) } }))?;
    ensure!(c.node(0).fails(1, &["apply", &stack.path()])?.to_string().contains("wg_port"));
    for node in 0..2 {
        c.node_mut(node).daemon().restart_with(&[("JACO_WG_PORT", "51821")])?;
    }
    c.healthy(&[0, 1])?;
    until("the port to be free", TIMEOUT, || Ok(c.node(0).apply(&stack).ok()))?;
    for (from, to) in [(0, 1), (1, 0)] {
        let address = format!("{}:51820", c.node(to).host().address());
        until("an echo", TIMEOUT, || Ok(c.node(from).dial("udp", &address)?.exits(0).ok()))?;
    }
    c.node(0).ok(&["delete", "vpn", "--yes"]).map(drop)
}

fn a_written_file_is_data(c: &Cluster) -> Result<()> {
    let app = shell(json!({ "volumes": ["./users.txt:/users"], "secrets": ["token"] }));
    let compose =
        json!({ "services": { "app": app }, "secrets": { "token": { "file": "token" } } });
    let stack = Stack::new("written", compose)?;
    let (node, path, users) = (c.node(0), stack.path(), stack.dir().join("users.txt"));
    fs::write(&users, "one")?;
    fs::write(stack.dir().join("token"), "hush")?;
    ensure!(node.ok(&["plan", &path])?["uploads"] == json!(["./users.txt"]));
    node.ok(&["apply", &path])?;
    node.jaco(&["diff", &path, "--exit-code"])?.exits(0)?;
    fs::write(stack.dir().join("token"), "other-value")?;
    let diff = node.jaco(&["diff", &path, "--exit-code"])?.exits(5)?.stdout;
    ensure!(diff.contains("secret token differs") && !diff.contains("other-value"), "{diff}");

    // Entrypoints touch their configuration, which must not pin them.
    run(c, "written/app", "echo -n one >/users")?;
    let first = c.node(find(c, "written/app")?.0).name();
    node.ok(&["node", "drain", first])?;
    node.ok(&["node", "uncordon", first])?;
    let home = find(c, "written/app")?.0;
    run(c, "written/app", "echo -n two >/users")?;
    let refusal = c.node(1 - home).fails(1, &["node", "drain", c.node(home).name()])?;
    ensure!(refusal.to_string().contains("./users.txt"), "{refusal}");
    ensure!(node.jaco(&["status"])?.stdout.contains("./users.txt on"));

    node.ok(&["delete", "written", "--yes"])?;
    node.ok(&["apply", &path])?;
    ensure!(run(c, "written/app", "cat /users")? == "two");

    fs::write(&users, "three")?;
    node.jaco(&["diff", &path, "--exit-code"])?.exits(5)?;
    ensure!(node.ok(&["plan", &path])?["warnings"].to_string().contains("would lose"));
    ensure!(node.fails(1, &["apply", &path])?["code"] == "in_use");
    node.ok(&["apply", &path, "--discard-writes"])?;
    ensure!(run(c, "written/app", "cat /users; echo -n four >/users")? == "three");
    ensure!(node.fails(1, &["rollback", "written"])?["code"] == "in_use");
    node.ok(&["delete", "written", "--volumes", "--yes"])?;
    until_true("the written files to go", TIMEOUT, || {
        Ok(!node.api().get("/v1/volumes")?.to_string().contains("users.txt"))
    })
}

fn a_path_is_one_under_all_its_names(c: &Cluster) -> Result<()> {
    let stack = Stack::new("names", json!({}))?;
    let (node, path, dir) = (c.node(1), stack.path(), stack.dir());
    let writer = [&format!("{path}/up:/up"), "./users.txt:/users", "./own.json:/own"];
    let compose = json!({ "services": {
        "writer": shell(json!({ "volumes": writer })),
        "reader": shell(json!({ "volumes": ["./link:/up:ro", "./users.txt:/users:ro"] })),
    }});
    stack.write(compose.clone())?;
    fs::set_permissions(dir, fs::Permissions::from_mode(0o755))?;
    fs::create_dir(dir.join("up"))?;
    symlink("up", dir.join("link"))?;
    fs::write(dir.join("users.txt"), "old")?;
    fs::write(dir.join("own.json"), "")?;
    node.ok(&["apply", &path])?;
    run(c, "names/writer", "echo -n a >/up/new; echo -n b >/users; echo -n c >/own")?;
    ensure!(run(c, "names/reader", "cat /up/new /users")? == "ab");

    node.ok(&["delete", "names", "--yes"])?;
    node.ok(&["apply", &path])?;
    run(c, "names/writer", "echo -n d >>/own")?;
    ensure!(fs::read_to_string(dir.join("own.json"))? == "cd");

    let checkout = Stack::new("names", compose)?;
    for name in ["users.txt", "own.json"] {
        fs::rename(dir.join(name), checkout.dir().join(name))?;
    }
    let warnings = c.node(0).ok(&["plan", &checkout.path()])?["warnings"].to_string();
    ensure!(
        warnings.contains("./users.txt is gone") && !warnings.contains("./link is gone"),
        "{warnings}"
    );
    node.ok(&["delete", "names", "--yes"]).map(drop)
}

fn a_shared_file_from_elsewhere_stays_on_one_node(c: &Cluster) -> Result<()> {
    let services = json!({
        "admin": shell(json!({ "volumes": ["./users.txt:/users"] })),
        "proxy": shell(json!({ "volumes": ["./users.txt:/users:ro"] })),
    });
    let stack = Stack::new("remote", json!({ "services": services }))?;
    fs::write(stack.dir().join("users.txt"), "old")?;
    // The daemon takes a caller in another PID namespace for one on another machine.
    let apply = c.node(0).command(&["apply", &stack.path()]);
    let mut remote = Command::new("unshare");
    remote.args(["--pid", "--fork"]).arg(apply.get_program()).args(apply.get_args());
    output(remote.env("JACO_SOCKET", c.node(0).socket()))?;
    run(c, "remote/admin", "echo -n new >/users")?;
    ensure!(run(c, "remote/proxy", "cat /users")? == "new");
    ensure!(fs::read_to_string(stack.dir().join("users.txt"))? == "old");
    ensure!(c.node(1).apply(&stack)?["changed"] == false);
    c.node(0).ok(&["delete", "remote", "--volumes", "--yes"]).map(drop)
}

fn replicas_get_their_own_directories(c: &Cluster) -> Result<()> {
    let app = json!({ "volumes": ["./data/{{ .Task.Slot }}:/data"], "scale": 2 });
    let stack = c.node(0).deploy("slots", json!({ "services": { "app": shell(app) } }))?;
    ensure!(["data/1", "data/2"].iter().all(|path| stack.dir().join(path).is_dir()));
    c.node(0).ok(&["delete", "slots", "--yes"])?;

    // Spreading alone would place one of the two services away from its data.
    let service =
        |name| shell(json!({ "volumes": [format!("/srv/{name}{{{{.Task.Slot}}}}:/data")] }));
    stack.write(json!({ "services": { "a": service("a"), "b": service("b") } }))?;
    for name in ["a", "b"] {
        let directory = c.node(1).host().path(format!("/srv/{name}1"));
        fs::create_dir(&directory)?;
        fs::write(directory.join("rows"), name)?;
    }
    c.node(0).apply(&stack)?;
    ensure!(run(c, "slots/a", "cat /data/rows")? + &run(c, "slots/b", "cat /data/rows")? == "ab");
    c.node(0).ok(&["delete", "slots", "--yes"]).map(drop)
}

fn uploads_arrive_as_compose_mounts_them(c: &Cluster) -> Result<()> {
    let on = |node: &str| {
        let config = json!({ "source": "start", "target": "/app/bin/start" });
        let mut app = shell(json!({
            "volumes": ["./app:/app:ro", "/app/node_modules"],
            "configs": [config],
            "network_mode": "proxy",
        }));
        app["deploy"]["placement"] = json!({ "constraints": [format!("node.hostname == {node}")] });
        app
    };
    let compose = |services: Value| {
        let configs = json!({ "start": { "file": "start" } });
        json!({ "services": services, "configs": configs, "x-jaco": { "exclude": "app/node_modules" } })
    };
    let stack = Stack::new("modes", compose(json!({ "a": on("NODE-1") })))?;
    fs::create_dir_all(stack.dir().join("app/node_modules"))?;
    for (name, mode) in [("app/tool", 0o4755), ("start", 0o755)] {
        fs::write(stack.dir().join(name), "#!/bin/sh\n")?;
        fs::set_permissions(stack.dir().join(name), fs::Permissions::from_mode(mode))?;
    }
    c.node(0).apply(&stack)?;
    c.node(0).redeploy(&stack, compose(json!({ "a": on("NODE-1"), "b": on("Node-2") })))?;
    let script =
        "/app/bin/start; : >/app/node_modules/x; stat -c '%a %Y' /app/tool /app /app/bin/start";
    let (first, second) = (run(c, "modes/a", script)?, run(c, "modes/b", script)?);
    ensure!(first.starts_with("4755 ") && first == second, "{first}\n{second}");
    ensure!(c.node(1).apply(&stack)?["changed"] == false);
    c.node(0).ok(&["delete", "modes", "--yes"]).map(drop)
}

fn a_device_is_in_the_project_and_can_be_corrected(c: &Cluster) -> Result<()> {
    let compose = |device: &str| {
        let store = json!({ "driver_opts": { "type": "none", "o": "bind", "device": device } });
        let app = shell(json!({ "volumes": ["store:/store"] }));
        json!({ "services": { "app": app }, "volumes": { "store": store } })
    };
    let (node, stack) = (c.node(0), Stack::new("device", compose("./store"))?);
    fs::set_permissions(stack.dir(), fs::Permissions::from_mode(0o755))?;
    ["store", "other"].iter().try_for_each(|name| fs::create_dir(stack.dir().join(name)))?;
    let mut wrong = compose("/srv/nowhere");
    wrong["services"]["app"]["deploy"]["placement"] = node.placement();
    stack.write(wrong)?;
    node.ok(&["apply", &stack.path(), "--detach"])?;
    until_true("the mount to fail", TIMEOUT, || {
        Ok(node.api().get("/v1/status?target=device")?.to_string().contains("/srv/nowhere"))
    })?;
    for directory in ["store", "other"] {
        stack.write(compose(&format!("./{directory}")))?;
        ensure!(node.fails(1, &["apply", &stack.path()])?.to_string().contains("jaco stop device"));
        node.ok(&["stop", "device"])?;
        node.apply(&stack)?;
        run(c, "device/app", &format!("echo -n {directory} >/store/row"))?;
    }
    node.ok(&["delete", "device", "--volumes", "--yes"])?;
    ensure!(fs::read_to_string(stack.dir().join("store/row"))? == "store");
    ensure!(fs::read_to_string(stack.dir().join("other/row"))? == "other");
    Ok(())
}

fn owners_are_shifted_on_a_remapped_engine(c: &Cluster) -> Result<()> {
    c.node(1).host().remap_users()?;
    import_stock_images(c)?;
    let secret = json!({ "source": "token", "uid": "70", "gid": "71", "mode": "0400" });
    let app = json!({
        "volumes": ["./token:/file:ro"],
        "secrets": [secret],
        "x-jaco": { "placement": "hosts", "hosts": [c.node(1).name()] },
    });
    let compose =
        json!({ "services": { "app": shell(app) }, "secrets": { "token": { "file": "token" } } });
    let stack = Stack::new("remapped", compose)?;
    fs::write(stack.dir().join("token"), "hush")?;
    c.node(0).apply(&stack)?;
    let owners = run(c, "remapped/app", "stat -c %u:%g /run/secrets/token /file /etc/resolv.conf")?;
    ensure!(owners == "70:71\n0:0\n0:0", "{owners}");
    Ok(())
}

fn a_backup_keeps_its_owners_between_the_engines(c: &Cluster) -> Result<()> {
    let node = c.node(0);
    node.add_target_in("local", node, &node.host().data_dir().join("target"))?;
    let app = json!({ "volumes": ["data:/data"], "x-jaco": { "backup": { "to": "local" } } });
    let compose = json!({ "services": { "app": shell(app) }, "volumes": { "data": {} } });
    node.ok(&["apply", &Stack::new("owned", compose)?.path()])?;
    run(c, "owned/app", ": >/data/row; chown 70:71 /data/row")?;
    for _ in 0..2 {
        let other = c.node(1 - find(c, "owned/app")?.0).name();
        node.ok(&["volume", "backup", "owned/app"])?;
        node.ok(&["volume", "restore", "owned/app", "--node", other, "--yes"])?;
        let owners = run(c, "owned/app", "stat -c %u:%g /data /data/row")?;
        ensure!(owners == "0:0\n70:71", "{owners} on {other}");
    }
    Ok(())
}

/// A service that only waits.
fn shell(mut service: Value) -> Value {
    service["image"] = json!("postgres:15");
    service["entrypoint"] = json!(["sh", "-c", "trap 'exit 0' INT; sleep 999 & wait"]);
    service["deploy"] = json!({ "update_config": { "monitor": "0s" } });
    service
}

/// The node and the id of the only running container of `deployment/service`.
fn find(c: &Cluster, target: &str) -> Result<(usize, String)> {
    let (deployment, service) = target.split_once('/').context("a service")?;
    until(&format!("one container of {target}"), TIMEOUT, || {
        let mut found = c.containers(deployment)?;
        found.retain(|(_, container)| container.service == service && container.state == "running");
        let [(node, container)] = &found[..] else { return Ok(None) };
        Ok(Some((*node, container.id.clone())))
    })
}

fn run(c: &Cluster, target: &str, script: &str) -> Result<String> {
    let (node, id) = find(c, target)?;
    let mut exec = c.node(node).host().docker(["exec", &id, "sh", "-ec", script]);
    Ok(output(&mut exec)?.trim().to_owned())
}
