//! Files, builds and images from a machine that is not a node.

use anyhow::{Context, Result, ensure};
use jaco_it::deploy::image_builds::{build, everywhere};
use jaco_it::{Cluster, Run, Stack, jaco_binary, probe, with_cluster, with_cluster_of};
use jaco_lab::{Laptop, Release, output, until};
use serde_json::{Value, json};
use std::fs::{self, File, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const LAPTOP: usize = 2;
const OVER_SSH: [&str; 2] = ["--server", "ssh://node-1"];
/// The size of the large file. It fills several batches.
const LARGE: u64 = 20 << 20;
/// Loads `app` for s390x, with its files in the directory `$1`. An old engine cannot build one.
const LOAD_FOREIGN_IMAGE: &str = r#"cd "$1"
echo '{"architecture":"s390x","os":"linux","config":{},"rootfs":{"type":"layers"}}' >config.json
echo '[{"Config":"config.json","RepoTags":["app:latest"],"Layers":[]}]' >manifest.json
tar c config.json manifest.json | docker load"#;

#[test]
fn a_project_travels_from_a_laptop() -> Result<()> {
    with_cluster("laptop", 3, 2, |c| {
        let laptop = connect_laptop(c)?;
        let shop = checkout(0, 0o644)?;
        c.node(0).apply(&shop)?;
        another_checkout_changes_nothing(&laptop)?;
        only_new_chunks_are_sent(c, &laptop)?;
        images_come_from_the_laptop(c, &laptop)
    })
}

#[test]
fn a_daemon_of_release_0_9_takes_uploads_that_outlast_its_upgrade() -> Result<()> {
    with_cluster_of(&Release::LAST.binary()?, "laptop-9", 3, 1, |c| {
        let laptop = connect_laptop(c)?;
        let shop = checkout(0, 0o644)?;
        the_last_release_takes_uploads(c, &shop)?;
        let containers = c.start_times("shop")?;
        c.node_mut(0).daemon().restart_as(&jaco_binary()?)?;
        c.healthy(&[0])?;
        another_checkout_changes_nothing(&laptop)?;
        ensure!(c.start_times("shop")? == containers, "a container was replaced");
        Ok(())
    })
}

fn connect_laptop(c: &Cluster) -> Result<Laptop> {
    c.node(0).host().serve_ssh(&jaco_binary()?)?;
    Laptop::new(c.node(LAPTOP).host(), &[c.node(0).host()])
}

/// Returns a project with uploads and with data in place, as one user has checked it out.
fn checkout(owner: u32, mode: u32) -> Result<Stack> {
    let volumes = ["./conf:/conf:ro", "./data:/data"];
    let app = probe(json!({ "network_mode": "none", "volumes": volumes }));
    let stack = Stack::new("shop", json!({ "services": { "app": app } }))?;
    let (directory, file) =
        (stack.dir().join("conf"), stack.dir().join("conf").join("a".repeat(120)));
    fs::create_dir(&directory).and(fs::write(&file, "text"))?;
    fs::set_permissions(&file, Permissions::from_mode(mode))?;
    symlink("missing", directory.join("link"))?;
    [directory, file].iter().try_for_each(|path| chown(path, Some(owner), Some(owner)))?;
    Ok(stack)
}

fn the_last_release_takes_uploads(c: &Cluster, shop: &Stack) -> Result<()> {
    c.node(0).apply(shop)?;
    let jaco = |args: &[&str]| {
        let mut command = c.node(0).host().command(jaco_binary()?);
        command.env("DOCKER_HOST", c.node(LAPTOP).host().docker_host());
        json_of(command.arg("--socket").arg(c.node(0).socket()), args)
    };
    ensure!(jaco(&["apply", &shop.path()])?["changed"] == false, "the archive has other bytes");
    build(c, LAPTOP, "early", "one")?;
    jaco(&["image", "push", "early"]).map(drop)
}

fn another_checkout_changes_nothing(laptop: &Laptop) -> Result<()> {
    let shop = checkout(1_000, 0o664)?;
    let mut without_docker = laptop.command(jaco_binary()?);
    without_docker.env("DOCKER_HOST", "unix:///nonexistent").args(OVER_SSH);
    ensure!(json_of(&mut without_docker, &["apply", &shop.path()])?["changed"] == false);
    ensure!(jaco(laptop, &["diff", &shop.path()])?["differs"] == false);
    fs::write(shop.dir().join("conf/new"), "")?;
    ensure!(jaco(laptop, &["diff", &shop.path()])?["differs"] == true);
    Ok(())
}

fn only_new_chunks_are_sent(c: &Cluster, laptop: &Laptop) -> Result<()> {
    let stack = Stack::new("large", json!({}))?;
    let file = stack.dir().join("large");
    let volumes = [format!("{}:/large:ro", file.display())];
    let app = probe(json!({ "network_mode": "none", "volumes": volumes }));
    stack.write(json!({ "services": { "app": app } }))?;
    let counter = format!("/sys/class/net/{}/statistics/rx_bytes", laptop.host().veth());
    let sent = || Ok::<u64, anyhow::Error>(fs::read_to_string(&counter)?.trim().parse()?);
    for (added, most) in [(LARGE, 2 * LARGE), (100, LARGE / 4)] {
        let mut random = File::open("/dev/urandom")?.take(added);
        io::copy(&mut random, &mut File::options().create(true).append(true).open(&file)?)?;
        let (before, logins) = (sent()?, c.node(0).host().ssh_logins()?);
        jaco(laptop, &["apply", &stack.path()])?;
        let (bytes, logins) = (sent()? - before, c.node(0).host().ssh_logins()? - logins);
        ensure!((added..most).contains(&bytes) && logins <= 3, "{bytes} bytes, {logins} logins");
    }
    let newest =
        c.containers("large")?.into_iter().max_by_key(|(_, container)| container.generation);
    let (node, container) = newest.context("a container")?;
    let inspected = c.node(node).engine().inspect(&container.id)?;
    let mounts = inspected["Mounts"].as_array().context("its mounts")?;
    let mount =
        mounts.iter().find(|mount| mount["Destination"] == "/large").context("the mount")?;
    let copy = Path::new(mount["Source"].as_str().context("its source")?);
    ensure!(copy != file && fs::read(copy)? == fs::read(&file)?, "{mount}");
    Ok(())
}

fn images_come_from_the_laptop(c: &Cluster, laptop: &Laptop) -> Result<()> {
    let stack = everywhere("app", "app")?;
    let runs = |flags: &[&str], version: &str| {
        jaco(laptop, &[&["apply", &stack.path()], flags].concat())?;
        (0..2).try_for_each(|node| {
            // The previous container may still be stopping.
            let only = || Ok(c.node(node).container("app", "app").ok());
            let id = until("one container", Duration::from_secs(60), only)?.id;
            let found = c.node(node).engine().inspect(&id)?["Config"]["Labels"]["file"].take();
            ensure!(found == version, "node {node} runs {found}, not {version}");
            Ok(())
        })
    };
    build(c, LAPTOP, "app", "pushed")?;
    let pushed = jaco(laptop, &["image", "push", "app"])?;
    ensure!(pushed[0]["nodes"] == json!(["node-1", "node-2"]), "{pushed}");
    c.node(0).host().run_docker(&["image", "inspect", "app"])?;
    laptop.host().run_docker(&["rmi", "app"])?;
    runs(&[], "pushed")?;
    build(c, LAPTOP, "app", "named")?;
    runs(&[], "named")?;

    let archive = stack.dir().join("loaded.tar").display().to_string();
    build(c, LAPTOP, "loaded", "loaded")?;
    laptop.host().run_docker(&["save", "--output", &archive, "loaded"])?;
    ensure!(jaco(laptop, &["image", "load", "-i", &archive])?[0]["reference"] == "loaded:latest");

    // An image for another processor is rejected, and `--build` makes one for the nodes.
    output(laptop.command("sh").args(["-ec", LOAD_FOREIGN_IMAGE, "sh", &stack.path()]))?;
    let error = format!("{:#}", runs(&[], "foreign").err().context("it was applied")?);
    ensure!(error.contains("app is built for s390x") && error.contains("--build"), "{error}");
    let dockerfile = format!("FROM {}\nLABEL file=built\n", jaco_it::IMAGE);
    fs::write(stack.dir().join("Dockerfile"), dockerfile)?;
    let mut compose: Value = serde_json::from_slice(&fs::read(stack.dir().join("compose.yaml"))?)?;
    compose["services"]["app"]["build"] = json!(".");
    stack.write(compose)?;
    runs(&["--build"], "built")
}

fn jaco(laptop: &Laptop, args: &[&str]) -> Result<Value> {
    json_of(laptop.command(jaco_binary()?).args(OVER_SSH), args)
}

fn json_of(command: &mut Command, args: &[&str]) -> Result<Value> {
    Run::of(command.args(["-o", "json"]).args(args))?.exits(0)?.json()
}
