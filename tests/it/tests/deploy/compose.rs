//! Realistic compose projects: files, secrets, existing data and Swarm templates.

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Run, Stack, import_stock_images, pause, with_cluster};
use jaco_lab::{output, until, until_true};
use serde_json::{Value, json};
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpStream, UdpSocket};
use std::process::Command;
use std::time::Duration;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/examples/visits");
const PASSWORD: &str = "correct-horse-battery";
const TIMEOUT: Duration = Duration::from_secs(90);

#[test]
fn projects_run_with_their_files_secrets_and_data() -> Result<()> {
    with_cluster("compose", 3, 3, |c| {
        import_stock_images(c)?;
        std::thread::scope(|scope| {
            let c = &*c;
            let parts = [
                versions_roll_and_come_back,
                data_stays_where_it_is,
                templates_and_defaults_are_dockers,
                services_see_their_clients,
            ];
            parts
                .map(|part| scope.spawn(move || part(c)))
                .into_iter()
                .try_for_each(|part| part.join().expect("no panic"))
        })?;
        the_example_outlives_a_host(c)
    })
}

fn the_example_outlives_a_host(c: &mut Cluster) -> Result<()> {
    let apply = ["apply", EXAMPLE, "--env", &format!("DB_PASSWORD={PASSWORD}")];
    output(c.node(0).command(&apply).arg("--build"))?;
    let db = c.nodes_running("visits", "db")?[0];
    all_work(c, db)?;
    for text in [PASSWORD, "travelled with the apply"] {
        let directories = c.nodes().iter().map(jaco_it::Node::daemon_dir);
        Run::of(
            Command::new("grep")
                .args(["-rl", "--exclude-dir=mounts", "--exclude-dir=secrets", text])
                .args(directories),
        )?
        .exits(1)?;
    }
    // Lose the node that received the apply, unless it runs the database.
    let lost = usize::from(db == 0);
    c.lose(lost)?;
    all_work(c, db)?;
    ensure!(c.node(db).ok(&apply)?["changed"] == false);
    c.bring_back(lost)?;
    c.healthy(&[0, 1, 2])?;

    // Simulate a reboot, which clears the tmpfs with the secrets. The database keeps its address.
    let old = c.node(db).container("visits", "db")?.id;
    let mounts = c.node(db).engine().inspect(&old)?["Mounts"].take();
    let secret = mounts
        .as_array()
        .into_iter()
        .flatten()
        .find(|mount| mount["Destination"] == "/run/secrets/db_password");
    let secret = secret.and_then(|mount| mount["Source"].as_str()).context("the secret's file")?;
    output(c.node(db).host().command("rm").arg(secret))?;
    c.node(db).ok(&["restart", "--in-place", "visits/db"])?;
    ensure!(c.node(db).container("visits", "db")?.id == old);
    all_work(c, db)?;
    c.node(db).ok(&["delete", "visits", "--purge", "--yes"]).map(drop)
}

/// Waits until three workers have written new rows, then requests the site.
fn all_work(c: &Cluster, db: usize) -> Result<()> {
    let id = c.node(db).container("visits", "db")?.id;
    let sql = |query: &str| {
        Run::of(
            &mut c.node(db).host().docker(["exec", &id, "psql", "-U", "postgres", "-Atc", query]),
        )?
        .exits(0)
    };
    sql("TRUNCATE visits")?;
    until_true("three workers", TIMEOUT, || {
        pause(Duration::from_millis(500));
        Ok(sql("SELECT count(DISTINCT worker) FROM visits")?.stdout.trim() == "3")
    })?;
    c.node(db).ok(&["wait", "visits"])?;
    ensure!(c.node(db).get("http://127.0.0.1:8088/")?.contains("travelled"));
    Ok(())
}

fn versions_roll_and_come_back(c: &Cluster) -> Result<()> {
    let secret = json!({ "source": "token", "uid": "70", "gid": "71", "mode": "0400" });
    let stack = Stack::new(
        "files",
        json!({
            "services": {
                "app": shell(json!({ "volumes": ["./conf:/conf:ro"], "secrets": [secret], "read_only": true })),
                "other": shell(json!({ "configs": ["motd"] })),
            },
            "secrets": { "token": { "external": true, "name": "api-token" } },
            "configs": { "motd": { "external": true } },
        }),
    )?;
    let file = stack.dir().join("conf/value");
    fs::create_dir(stack.dir().join("conf"))?;
    fs::write(&file, "one")?;
    let (path, value) = (stack.path(), file.display().to_string());
    ensure!(c.node(0).fails(1, &["apply", &path])?["code"] == "unknown_secret");
    c.node(1).ok(&["secret", "create", "api-token", &value])?;
    c.node(1).ok(&["config", "create", "motd", &value, "--deployment", "files"])?;
    c.node(0).ok(&["apply", &path])?;
    ensure!(c.node(2).jaco(&["config", "cat", "motd", "--deployment", "files"])?.stdout == "one");
    prints(
        c,
        "files/app",
        "cd /run/secrets; stat -c '%u:%g %a' token; stat -fc %T token; echo -n kept >$PGDATA/f",
        "70:71 400\ntmpfs",
    )?;
    let other = find(c, "files/other")?;
    let sees =
        |expected| prints(c, "files/app", "cat /conf/value /run/secrets/token $PGDATA/f", expected);

    fs::write(&file, "two")?;
    ensure!(c.node(0).ok(&["plan", &path])?.to_string().contains(r#""reasons":["./conf"]"#));
    c.node(0).ok(&["apply", &path])?;
    sees("twoonekept")?;
    ensure!(c.node(2).ok(&["secret", "rotate", "api-token", &value])?["version"] == 2);
    sees("twotwokept")?;
    c.node(2).ok(&["rollback", "files", "--to", "1"])?;
    sees("onetwokept")?;
    ensure!(find(c, "files/other")? == other, "it mounts nothing that changed");

    ensure!(c.node(0).fails(1, &["secret", "rm", "api-token", "--yes"])?["code"] == "in_use");
    c.node(0).ok(&["delete", "files", "--yes"])?;
    c.node(0).ok(&["secret", "rm", "api-token", "--yes"])?;
    ensure!(c.node(0).ok(&["config", "ls"])?[0]["name"] == "motd");
    c.node(0).ok(&["delete", "files", "--purge", "--yes"])?;
    ensure!(c.node(0).ok(&["config", "ls"])? == json!([]));
    until_true("the anonymous volume to go", TIMEOUT, || {
        Ok(!c.node(other.0).engine().get("/volumes")?.to_string().contains("jaco_files-"))
    })
}

fn data_stays_where_it_is(c: &Cluster) -> Result<()> {
    let old = [
        "run",
        "--rm",
        "--network=none",
        "-v",
        "legacy_db:/db",
        "postgres:15",
        "sh",
        "-c",
        "echo rows >/db/f",
    ];
    output(&mut c.node(2).host().docker(old))?;
    let compose = json!({
        "services": { "db": shell(json!({ "volumes": ["db:/db"] })), "app": shell(json!({ "volumes": ["./données:/data"] })) },
        "volumes": { "db": null },
    });
    let root = tempfile::tempdir()?;
    let [first, second] =
        ["one/legacy", "two/legacy"].map(|path| root.path().join(path).display().to_string());
    for directory in [&first, &second] {
        fs::create_dir_all(directory)?;
        fs::write(format!("{directory}/compose.yaml"), compose.to_string())?;
    }
    ensure!(c.node(1).fails(1, &["apply", &first])?.to_string().contains("legacy_db on node-3"));
    c.node(1).ok(&["apply", &first, "--adopt-volumes"])?;
    prints(c, "legacy/db", "cat /db/f", "rows")?;
    prints(c, "legacy/app", "echo -n upload >/data/f", "")?;
    ensure!(
        find(c, "legacy/app")?.0 == 1
            && fs::read_to_string(format!("{first}/données/f"))? == "upload"
    );

    ensure!(c.node(0).fails(1, &["apply", &second])?.to_string().contains("was last applied from"));
    let again = c.node(0).ok(&["apply", &second, "--yes"])?;
    ensure!(
        again["changed"] == false
            && again["warnings"].to_string().contains("keeps ./données of node-2"),
        "{again}"
    );
    c.node(0).ok(&["delete", "legacy", "--yes"]).map(drop)
}

fn templates_and_defaults_are_dockers(c: &Cluster) -> Result<()> {
    c.node(0).ok(&["network", "create", "closed", "--internal"])?;
    let _stack = c.node(0).deploy(
        "swarm",
        json!({
            "services": {
                "app": shell(json!({
                    "hostname": "{{.Node.Hostname}}-{{ .Task.Slot }}",
                    "environment": { "PEERS": "tasks.{{.Service.Name}} {{.Other}}" },
                    "tmpfs": "/t:uid=70,mode=0700",
                    "volumes": ["own:/own"],
                    "networks": ["closed"],
                })),
                "once": { "image": "postgres:15", "entrypoint": [], "command": "sleep 0" },
                "server": shell(json!({ "deploy": null })),
            },
            "volumes": { "own": { "name": "{{.Service.Name}}-{{.Task.Slot}}" } },
            "networks": { "closed": { "external": true } },
        }),
    )?;
    let node = c.node(find(c, "swarm/app")?.0);
    prints(
        c,
        "swarm/app",
        "echo $HOSTNAME $PEERS $(stat -c %u:%a /t)",
        &format!("{}-1 tasks.app {{{{.Other}}}} 70:700", node.name()),
    )?;
    node.engine().get("/volumes/swarm_app-1")?;
    let listed = node.ok(&["network", "ls"])?;
    ensure!(
        listed[0]["internal"] == true && listed[0]["deployments"] == json!(["swarm"]),
        "{listed}"
    );
    ensure!(node.fails(1, &["network", "rm", "closed", "--yes"])?["code"] == "in_use");

    // Both services exit with 0, but only the one that was stopped from outside is restarted.
    let (host, server) = find(c, "swarm/server")?;
    c.node(host).host().run_docker(&["stop", &server])?;
    until("the server to run again", TIMEOUT, || Ok(find(c, "swarm/server").ok()))?;
    let once = node.replica("swarm-once-0")?.context("the replica")?;
    ensure!(once["state"] == "completed", "{once}");
    node.ok(&["delete", "swarm", "--volumes", "--yes"])?;
    node.ok(&["network", "rm", "closed", "--yes"]).map(drop)
}

/// Each service has one replica, so two of the three nodes forward through the mesh.
fn services_see_their_clients(c: &Cluster) -> Result<()> {
    let config = "events {} http { access_log off; server { return 200 $$remote_addr; } }";
    let configs = json!([{ "source": "nginx", "target": "/etc/nginx/nginx.conf" }]);
    let echo = |port, caps: &[&str]| {
        jaco_it::probe(
            json!({ "environment": ["PROBE_UDP_PORT=9002"], "ports": [format!("{port}:9002/udp")], "cap_add": caps }),
        )
    };
    let stack = Stack::new(
        "clients",
        json!({
            "services": {
                "web": { "image": "nginx:stable", "ports": ["9301:80"], "configs": configs, "networks": ["front", "back"] },
                "echo": echo(9302, &[]),
                "vpn": echo(9303, &["NET_ADMIN"]),
            },
            "configs": { "nginx": { "content": config } },
            "networks": { "front": null, "back": { "internal": true } },
        }),
    )?;
    ensure!(c.node(0).apply(&stack)?["warnings"].to_string().contains("clients of port 9303"));
    for node in c.nodes() {
        let (mut tcp, mut page) =
            (TcpStream::connect((node.host().address(), 9301))?, String::new());
        let me = tcp.local_addr()?.ip().to_string();
        tcp.write_all(b"GET / HTTP/1.0\r\n\r\n")?;
        tcp.read_to_string(&mut page)?;
        ensure!(page.ends_with(&me), "{me} through {}: {page}", node.name());
        // The long one is cut into fragments on its way.
        for (port, length) in [(9302, 8), (9302, 4_000), (9303, 8)] {
            let (udp, mut answer) = (UdpSocket::bind((me.as_str(), 0))?, [0; 16]);
            udp.set_read_timeout(Some(Duration::from_secs(10)))?;
            udp.send_to(
                format!("{:length$}", "who am I").as_bytes(),
                (node.host().address(), port),
            )?;
            let count = udp
                .recv(&mut answer)
                .with_context(|| format!("{length} bytes to {}:{port}", node.name()))?;
            ensure!(
                (answer[..count] == *me.as_bytes()) == (port == 9302),
                "{}:{port}",
                node.name()
            );
        }
    }
    c.node(0).ok(&["delete", "clients", "--yes"]).map(drop)
}

/// A service that only waits. Its image declares a volume at `$PGDATA`.
fn shell(mut service: Value) -> Value {
    service["image"] = json!("postgres:15");
    service["command"] = json!(["sh", "-c", "trap 'exit 0' INT; sleep 999 & wait"]);
    if service.get("deploy").is_none() {
        service["deploy"] =
            json!({ "update_config": { "monitor": "0s" }, "rollback_config": { "monitor": "0s" } });
    }
    service
}

/// The node and the id of the running container of `deployment/service`.
fn find(c: &Cluster, target: &str) -> Result<(usize, String)> {
    let (deployment, service) = target.split_once('/').context("a service")?;
    let found = c
        .containers(deployment)?
        .into_iter()
        .find(|(_, container)| container.service == service && container.state == "running");
    found
        .map(|(node, container)| (node, container.id))
        .with_context(|| format!("{target} does not run"))
}

fn prints(c: &Cluster, target: &str, script: &str, expected: &str) -> Result<()> {
    let (node, id) = find(c, target)?;
    let run =
        Run::of(&mut c.node(node).host().docker(["exec", &id, "sh", "-ec", script]))?.exits(0)?;
    ensure!(run.stdout.trim() == expected, "{target}: expected {expected}: {run:?}");
    Ok(())
}
