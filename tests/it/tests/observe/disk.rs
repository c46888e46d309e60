//! `jaco why disk` and its page, on real engines and on disks that are full. The commands that it
//! offers are run as they are printed.

use std::fs::{self, File};
use std::io::Read;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{
    IMAGE, Node, Run, jaco_binary, list, probe, with_classic_store, with_cluster, with_engines,
};
use jaco_lab::{Browser, EngineRelease, SmallDisk, Ui, until, until_true};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_mins(2);
const MB: u64 = 1_000_000;

#[test]
fn the_culprits_of_a_full_disk_are_named_and_freed() -> Result<()> {
    // The next test has the containerd store, whose figure for an image includes shared layers.
    with_classic_store(&jaco_binary()?, "disk", 1, 1, |c| {
        let disk = c.node(0).host().small_engine_disk(300 * MB)?;
        c.node(0).host().import_probe(c.probe(), IMAGE)?;
        c.node_mut(0).configure("node_status_interval: 5s")?;
        c.healthy(&[0])?;
        let node = c.node(0);
        node.deploy("blog", compose())?;
        fill_shop(node)?;
        let view = lists_the_culprits(node)?;
        let small = list(&view["file_systems"])?.iter().find(|disk| disk["mount_point"] != "/");
        let unexplained = small.and_then(|disk| disk["unexplained_bytes"].as_u64());
        ensure!(unexplained.is_some_and(|bytes| bytes < MB), "{view:#}");
        // The layer of its base would stay, so it does not count.
        node.host().build_image("built:1", "unused:1", "blob", &noise(2)?)?;
        has_size(&measure(node)?, "image", "built:1", 2)?;
        a_token_sees_only_its_own(node)?;
        on_a_full_disk(node, &disk).context("a full disk")?;

        node.host().stop_engine()?;
        let view = measure(node)?;
        has_size(&view, "volume", "jaco_shop_data", 40)?;
        ensure!(view["not_measured"].to_string().contains("Docker does not answer"), "{view:#}");
        node.host().start_engine()
    })
}

#[test]
fn the_disk_view_has_the_containerd_store_and_the_copies_of_volumes() -> Result<()> {
    with_engines("disk-containerd", &[EngineRelease::V28], |c| {
        let node = c.node(0);
        let settings = json!({ "features": { "containerd-snapshotter": true }, "storage-driver": "overlayfs" });
        node.host().configure_engine(&settings)?;
        node.host().import_probe(c.probe(), IMAGE)?;
        c.healthy(&[0])?;
        fill_shop(node)?;
        let view = lists_the_culprits(node)?;
        let rest = item(&view, "docker", &node.host().containerd_dir().to_string_lossy())?;
        ensure!(rest["bytes"].as_u64() < Some(60 * MB), "the layer counts twice: {view:#}");
        frees(node, &view, "image", "unused:1")?;
        frees(node, &view, "container", "shop-web-0.g1")?;

        node.add_target("store", node)?;
        let mut backed_up = compose();
        backed_up["services"]["web"]["x-jaco"] = json!({ "backup": { "to": "store" } });
        node.deploy("shop", backed_up)?;
        node.ok(&["volume", "backup", "shop/web"])?;
        node.ok(&["--yes", "volume", "restore", "shop/web"])?;
        let view = measure(node)?;
        has_size(&view, "backups", "store", 40)?;
        has_size(&view, "copy", "jaco_shop_data (copy 0)", 40)?;
        ensure!(item(&view, "volume", "jaco_shop_data")?["free"].is_null(), "{view:#}");
        frees(node, &view, "copy", "jaco_shop_data (copy 0)")?;
        has_size(&measure(node)?, "volume", "jaco_shop_data", 40)
    })
}

#[test]
fn a_short_disk_loses_removed_images_before_kept_logs() -> Result<()> {
    with_cluster("disk-order", 1, 0, |c| {
        let disk = c.node_mut(0).restart_on_small_disk(1_400 * MB)?;
        let node = c.node(0);
        node.init("prod")?;
        c.healthy(&[0])?;
        node.deploy("shop", compose())?;
        // Compressed, this is more than a shortage spares.
        print(node, 30)?;
        node.ok(&["restart", "shop"])?;
        // A search compresses the log at once.
        node.jaco(&["logs", "shop/web", "--grep", "no such line"])?;
        let kept = item(&measure(node)?, "kept_logs", "shop")?["bytes"].as_u64().context("size")?;
        ensure!(kept > 12 * MB, "only {kept} bytes of logs");

        import_unused_image(node, 60)?;
        node.ok(&["image", "push", "unused:1"])?;
        let content = disk.path().join("content").display().to_string();
        let view = measure(node)?;
        run_command(node, item(&view, "store", &content)?)?;

        // The reserve is 12 % of about 1,330 MB, so the image is enough to restore it.
        leave_free(&disk, 120 * MB)?;
        let why = node.ok(&["why", "node", node.name()])?;
        ensure!(why["summary"].to_string().contains("refuses builds"), "{why:#}");
        until_true("the removal of the image", TIMEOUT, || {
            Ok(item(&measure(node)?, "store", &content)?["bytes"].as_u64() < Some(MB))
        })?;
        ensure!(item(&measure(node)?, "kept_logs", "shop")?["bytes"] == kept, "logs were dropped");

        disk.fill()?;
        until_true("the defect", TIMEOUT, || {
            let status = node.jaco(&["status"])?;
            Ok((status.stdout + &status.stderr).contains("jaco why disk"))
        })?;
        let view = measure(node)?;
        ensure!(view["file_systems"][0]["warning"].to_string().contains("full"), "{view:#}");
        item(&view, "kept_logs", "shop").map(drop)
    })
}

fn compose() -> Value {
    let logging = json!({ "options": { "max-size": "100m" } });
    let web = probe(json!({ "volumes": ["data:/data", "/anonymous"], "logging": logging }));
    json!({ "services": { "web": web }, "volumes": { "data": {} } })
}

/// Gives `shop` 80 MB in its own layer, 40 MB in its volume and 20 MB of log, beside an unused image.
fn fill_shop(node: &Node) -> Result<()> {
    node.deploy("shop", compose())?;
    let root = node.root_of("shop", "web")?;
    fs::write(root.join("cache"), noise(80)?)?;
    fs::write(root.join("data/uploads"), noise(40)?)?;
    fs::write(root.join("anonymous/marker"), "kept")?;
    print(node, 20)?;
    import_unused_image(node, 5)
}

fn import_unused_image(node: &Node, megabytes: u64) -> Result<()> {
    let file = node.host().data_dir().join("noise");
    fs::write(&file, noise(megabytes)?)?;
    node.host().import_probe(&file, "unused:1")
}

/// Writes random letters to the log of `shop`.
fn print(node: &Node, megabytes: u64) -> Result<()> {
    let mut text = Vec::from_iter(noise(megabytes)?.iter().map(|byte| b'a' + byte % 26));
    text.iter_mut().skip(9_999).step_by(10_000).for_each(|byte| *byte = b'\n');
    let process = node.process_directory(&node.container("shop", "web")?.id)?;
    Ok(fs::write(process.join("fd/1"), text)?)
}

fn noise(megabytes: u64) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open("/dev/urandom")?.take(megabytes * MB).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Unlike [`SmallDisk::fill_but`], this never leaves less.
fn leave_free(disk: &SmallDisk, bytes: u64) -> Result<()> {
    let script =
        format!("fallocate -l $(($(df -B1 --output=avail . | tail -1) - {bytes})) reserved");
    let mut shell = Command::new("sh");
    Run::of(shell.args(["-c", &script]).current_dir(disk.path()))?.exits(0).map(drop)
}

fn measure(node: &Node) -> Result<Value> {
    node.ok(&["why", "disk", node.name()])
}

fn items(view: &Value) -> impl Iterator<Item = &Value> {
    let file_systems = view["file_systems"].as_array().into_iter().flatten();
    file_systems.flat_map(|file_system| file_system["items"].as_array().into_iter().flatten())
}

fn item<'a>(view: &'a Value, kind: &str, name: &str) -> Result<&'a Value> {
    let found = items(view).find(|item| item["kind"] == kind && item["name"] == name);
    found.with_context(|| format!("no {kind} {name} in {view:#}"))
}

fn has_size(view: &Value, kind: &str, name: &str, megabytes: u64) -> Result<()> {
    let item = item(view, kind, name)?;
    let measured = item["bytes"].as_u64().context("no size")? / MB;
    ensure!(measured.abs_diff(megabytes) <= 1 && item["incomplete"].is_null(), "{item:#}");
    Ok(())
}

fn lists_the_culprits(node: &Node) -> Result<Value> {
    let view = measure(node)?;
    has_size(&view, "container", "shop-web-0.g1", 80)?;
    has_size(&view, "volume", "jaco_shop_data", 40)?;
    has_size(&view, "log", "shop-web-0.g1", 20)?;
    ensure!(item(&view, "image", "unused:1")?["bytes"].as_u64() >= Some(5 * MB), "{view:#}");
    ensure!(view["not_measured"] == json!([]), "{view:#}");
    let commands = Vec::from_iter(items(&view).filter_map(|item| item["free"]["command"].as_str()));
    ensure!(
        !commands.iter().any(|command| command.contains(IMAGE) || command.contains("volume")),
        "{view:#}"
    );
    Ok(view)
}

fn run_command(node: &Node, item: &Value) -> Result<()> {
    let command = item["free"]["command"].as_str().with_context(|| format!("{item:#}"))?;
    let mut shell = node.bash(&format!("jaco() {{ $JACO --yes \"$@\"; }}; {command}"))?;
    Run::of(shell.env("DOCKER_HOST", node.host().docker_host()))?.exits(0).map(drop)
}

/// Runs the command of an item, and waits until the item is gone or small.
fn frees(node: &Node, view: &Value, kind: &str, name: &str) -> Result<()> {
    run_command(node, item(view, kind, name)?)?;
    until_true(&format!("the end of {kind} {name}"), TIMEOUT, || {
        let view = measure(node)?;
        Ok(item(&view, kind, name).ok().is_none_or(|item| item["bytes"].as_u64() < Some(MB)))
    })
}

fn a_token_sees_only_its_own(node: &Node) -> Result<()> {
    let token = node.issue_token("blogger", &["--scope", "deploy:blog"])?;
    let view = node.with_token(&token, &["why", "disk", node.name()])?.exits(0)?.json()?;
    item(&view, "volume", "jaco_blog_data")?;
    ensure!(items(&view).all(|item| item["deployment"] == "blog"), "{view:#}");
    ensure!(!view.to_string().contains("shop"), "{view:#}");
    Ok(())
}

fn on_a_full_disk(node: &Node, disk: &SmallDisk) -> Result<()> {
    // The filler is outside of all that Docker lists, so it counts as the rest of its directory.
    disk.fill()?;
    let problem = until("the problem", TIMEOUT, || Ok(node.problems("disk_full")?.pop()))?;
    ensure!(problem["command"] == "jaco why disk node-1", "{problem:#}");
    let text = node.jaco(&["why", "disk", "node-1"])?.exits(0)?.stdout;
    ensure!(
        text.contains("100 % full") && text.contains("$ docker rm --force shop-web-0"),
        "{text}"
    );

    let mut ui = Ui::start(&mut node.command(&[]))?;
    let mut browser = Browser::start(node.host(), "disk.js")?;
    let kinds = ["docker", "container", "volume"];
    browser.call("leadsToTheCulprit", json!([ui.address()?, kinds, "docker rm --force"]))?;

    frees(node, &measure(node)?, "container", "shop-web-0.g1")?;
    until_true("a new container", TIMEOUT, || {
        Ok(node.containers("shop")?.iter().any(|container| container.state == "running"))
    })?;
    let marker = node.root_of("shop", "web")?.join("anonymous/marker");
    fs::read(marker).context("the new container has another anonymous volume")?;
    has_size(&measure(node)?, "volume", "jaco_shop_data", 40)
}
