//! `follow_image` against a real registry behind a proxy that counts its requests.
//!
//! A schedule has at most one time a minute, so most look-ups are caused by `follow resume`.

use anyhow::{Context, Result, ensure};
use jaco_it::deploy::image_builds::{build, publish, push};
use jaco_it::{Cluster, Node, Run, Stack, probe, with_cluster};
use jaco_lab::{Program, Server, output, until, until_true};
use serde_json::{Value, json};
use std::fs;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_mins(2);

/// Port 5001 wants a password, and answers 429 while the file `spent` exists. The engine takes port
/// 5002 for another registry.
const PROXY_CONF: &str = r#"
daemon off; master_process off; pid DIR/pid; events {}
http {
    log_format short '$time_iso8601 $server_port $status $uri';
    access_log DIR/access.log short;
    client_body_temp_path DIR; proxy_temp_path DIR; fastcgi_temp_path DIR; scgi_temp_path DIR; uwsgi_temp_path DIR;
    default_type application/json;
    server {
        listen 127.0.0.1:5001;
        auth_basic registry; auth_basic_user_file DIR/users;
        location = /v2/ { proxy_pass http://127.0.0.1:5000; }
        location / {
            if (-f DIR/spent) { return 429 '{"errors":[{"code":"TOOMANYREQUESTS","message":"later"}]}'; }
            proxy_pass http://127.0.0.1:5000;
        }
    }
    server { listen 127.0.0.1:5002; location / { proxy_pass http://127.0.0.1:5000; } }
}
"#;
/// The login `ada:secret`, as `docker login` stores it.
const DOCKER_CONFIG: &str = r#"{"auths": {"127.0.0.1:5001": {"auth": "YWRhOnNlY3JldA=="}}}"#;

/// The image that `shop` updates, and of which `blog` only wants to be told.
const APP: &str = "127.0.0.1:5001/app:1";
const APP_LOOKUP: &str = "5001 200 /v2/app/manifests/1";
/// An image that one deployment follows on the same schedule. Its look-ups measure the others.
const WIKI: &str = "127.0.0.1:5002/wiki:1";
const WIKI_LOOKUP: &str = "5002 200 /v2/wiki/manifests/1";

#[test]
fn a_moved_tag_is_rolled_out_after_a_backup() -> Result<()> {
    with_cluster("tags", 1, 1, |c| {
        let host = c.node(0).host();
        fs::write(host.data_dir().join("users"), "ada:{PLAIN}secret\n")?;
        fs::write(host.data_dir().join("config.json"), DOCKER_CONFIG)?;
        let conf = PROXY_CONF.replace("DIR", &host.data_dir().display().to_string());
        let _servers = [
            Server::registry(host)?,
            Server::start(host, &Program::fetch("nginx", "nginx")?, &["-c"], &conf, 5001)?,
        ];
        let unused = leave_unused_images(c)?;
        deploy(c)?;
        a_moved_tag_updates_or_notifies(c)?;
        a_crashing_digest_is_rolled_back(c.node(0))?;
        the_schedule_shares_lookups_and_repeats_no_crash(c)?;
        a_failed_backup_updates_nothing(c)?;
        a_rate_limit_ends_all_requests(c.node(0))?;
        only_unused_pulls_are_removed(c.node(0), &unused)
    })
}

#[test]
fn only_a_new_image_of_the_own_platform_replaces_a_container() -> Result<()> {
    with_cluster("index", 1, 1, |c| {
        let node = c.node(0);
        let _registry = Server::registry(node.host())?;
        for version in ["one", "two"] {
            publish(c, &format!("app:{version}"), version)?;
        }
        publish_index(node, "one", "one")?;
        let app = service("127.0.0.1:5000/app:1", json!({ "follow_image": true }));
        apply(node, "shop", json!({ "services": { "web": app, "db": app } }))?.exits(0)?;
        for (own, n_updates) in [("one", 0), ("two", 1)] {
            publish_index(node, own, "two")?;
            resume(node, "shop")?.exits(0)?;
            ensure!(count_updates(node, "shop")? == n_updates, "with the image {own}");
            await_version(node, own)?;
        }
        Ok(())
    })
}

/// Makes `app:1` an index of two tags: `own` for the node's architecture, and `other` for another.
fn publish_index(node: &Node, own: &str, other: &str) -> Result<()> {
    // The classic image store pushes the first type, and the containerd store the second.
    let accept = "Accept: application/vnd.docker.distribution.manifest.v2+json, \
                  application/vnd.oci.image.manifest.v1+json";
    let index_type = "application/vnd.docker.distribution.manifest.list.v2+json";
    let request = |tag: &str, options: &[&str]| -> Result<String> {
        let mut curl = node.host().command("curl");
        curl.args(["--fail", "--silent", "--noproxy", "*"]).args(options);
        curl.arg(format!("http://127.0.0.1:5000/v2/app/manifests/{tag}"));
        Ok(output(&mut curl)?.to_lowercase())
    };
    let own_arch = node.engine().get("/version")?["Arch"].clone();
    let mut manifests = Vec::new();
    for (tag, arch) in [(own, own_arch), (other, json!("s390x"))] {
        let head = request(tag, &["--head", "--header", accept])?;
        let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name));
        manifests.push(json!({
            "mediaType": header("content-type: ").context("no type")?,
            "digest": header("docker-content-digest: ").context("no digest")?,
            "size": header("content-length: ").context("no size")?.parse::<u64>()?,
            "platform": { "os": "linux", "architecture": arch },
        }));
    }
    let index = json!({ "schemaVersion": 2, "mediaType": index_type, "manifests": manifests });
    let header = format!("Content-Type: {index_type}");
    request("1", &["--request", "PUT", "--header", &header, "--data", &index.to_string()]).map(drop)
}

/// Deploys and deletes four images, and returns their ids. Only the last is JACO's alone.
fn leave_unused_images(c: &Cluster) -> Result<Vec<String>> {
    let node = c.node(0);
    let names = ["a-own", "b-tagged", "c-used", "d-unused"];
    let image = |name: &str| format!("127.0.0.1:5002/{name}");
    let mut services = json!({});
    for name in names {
        publish(c, name, name)?;
        services[name] = service(&image(name), json!({}));
    }
    node.host().run_docker(&["pull", &image(names[0])])?;
    apply(node, "old", json!({ "services": services }))?.exits(0)?;
    let id = |name: &&str| {
        let container = node.engine().inspect(&node.container("old", name)?.id)?;
        Ok(container["Image"].as_str().context("no image")?.to_owned())
    };
    let ids = names.iter().map(id).collect::<Result<Vec<_>>>()?;
    node.host().run_docker(&["pull", &image(names[1])])?;
    node.host().run_docker(&["create", &ids[2]])?;
    node.ok(&["delete", "old", "--yes"])?;
    Ok(ids)
}

fn deploy(c: &Cluster) -> Result<()> {
    let node = c.node(0);
    node.add_target("local", node)?;
    publish(c, "app:1", "one")?;
    publish(c, "wiki:1", "wiki")?;
    let follow =
        |notify: bool| json!({ "follow_image": { "schedule": "@every 1m", "notify": notify } });

    build(c, 0, "127.0.0.1:5002/built", "built")?;
    let built = json!({ "services": { "web": service("127.0.0.1:5002/built", follow(false)) } });
    let error = apply(node, "built", built)?.exits(1)?.error()?;
    ensure!(error["code"] == "validation_failed", "{error:#}");

    let mut db = service(APP, json!({ "backup": { "to": "local" } }));
    db["volumes"] = json!(["data:/data"]);
    let services = json!({ "web": service(APP, follow(false)), "db": db });
    apply(node, "shop", json!({ "services": services, "volumes": { "data": {} } }))?.exits(0)?;
    for (name, image, notify) in [("blog", APP, true), ("wiki", WIKI, false)] {
        apply(node, name, json!({ "services": { "web": service(image, follow(notify)) } }))?
            .exits(0)?;
    }
    Ok(())
}

fn a_moved_tag_updates_or_notifies(c: &Cluster) -> Result<()> {
    let node = c.node(0);
    publish(c, "app:1", "two")?;
    for deployment in ["shop", "blog"] {
        resume(node, deployment)?.exits(0)?;
    }
    await_version(node, "two")?;
    ensure!(count_updates(node, "shop")? == 1 && count_updates(node, "blog")? == 0);
    let backups = node.ok(&["volume", "backups", "shop/db"])?;
    let mut all = backups["backups"].as_array().context("no backups")?.iter();
    let is_from_before =
        |backup: &Value| backup["revision"] == 1 && backup["kept"][0] == "requested";
    ensure!(all.any(is_from_before), "{backups:#}");
    has_problem(node, "image_outdated", "blog/web")
}

fn a_crashing_digest_is_rolled_back(node: &Node) -> Result<()> {
    let project = tempfile::tempdir()?;
    let dockerfile = format!("FROM {}\nCMD [\"no-such-verb\"]\n", jaco_it::IMAGE);
    fs::write(project.path().join("Dockerfile"), dockerfile)?;
    let tag = "127.0.0.1:5000/app:1";
    node.host().run_docker(&["build", "--tag", tag, &project.path().display().to_string()])?;
    push(node, tag)?;
    let error = resume(node, "shop")?.error()?;
    ensure!(error["code"] == "rolled_back", "{error:#}");
    await_version(node, "two")?;
    has_problem(node, "follow_stuck", "shop")
}

/// At the next minute, `wiki` is updated, and one look-up serves `shop` and `blog`.
fn the_schedule_shares_lookups_and_repeats_no_crash(c: &Cluster) -> Result<()> {
    let node = c.node(0);
    let checked_at = await_state(node, "shop", "failed")?["checked_at"].clone();
    let start = requests(node)?.len();
    publish(c, "wiki:1", "new-wiki")?;
    until_true("a scheduled update", TIMEOUT, || Ok(count_updates(node, "wiki")? == 1))?;
    await_state(node, "wiki", "current")?;
    let log = requests(node)?.split_off(start);
    let last = log.lines().rfind(|line| line.ends_with(WIKI_LOOKUP)).context("no look-up")?;
    let minute = &last[.."2026-01-01T00:00".len()];
    let count = |lookup: &str| {
        log.lines().filter(|line| line.starts_with(minute) && line.ends_with(lookup)).count()
    };
    ensure!(count(APP_LOOKUP) == count(WIKI_LOOKUP), "{log}");
    ensure!(await_state(node, "shop", "failed")?["checked_at"] != checked_at);
    ensure!(count_updates(node, "shop")? == 2);
    Ok(())
}

fn a_failed_backup_updates_nothing(c: &Cluster) -> Result<()> {
    let node = c.node(0);
    let [target, away] = ["/srv/backups", "/srv/away"].map(|path| node.host().path(path));
    fs::rename(&target, &away)?;
    publish(c, "app:1", "three")?;
    ensure!(resume(node, "shop")?.error()?["code"] == "backup_failed");
    let row = await_state(node, "shop", "retrying")?;
    ensure!(row["reason"]["code"] == "backup_failed" && row["running"] != row["head"], "{row:#}");
    fs::rename(&away, &target)?;
    resume(node, "shop")?.exits(0)?;
    await_version(node, "three")
}

fn a_rate_limit_ends_all_requests(node: &Node) -> Result<()> {
    let spent = node.host().data_dir().join("spent");
    fs::write(&spent, "")?;
    let is_limited = |deployment: &str| {
        let error = resume(node, deployment)?.error()?;
        ensure!(error["details"]["reason"] == "rate_limited", "{error:#}");
        Ok(())
    };
    is_limited("shop")?;
    fs::remove_file(spent)?;
    let start = requests(node)?.len();
    is_limited("shop")?;
    is_limited("blog")?;
    resume(node, "wiki")?.exits(0)?;
    let log = requests(node)?.split_off(start);
    ensure!(log.contains(WIKI_LOOKUP) && !log.contains(" 5001 "), "{log}");
    Ok(())
}

/// The node takes its images in the order of their names, so it has judged all when the last is gone.
fn only_unused_pulls_are_removed(node: &Node, ids: &[String]) -> Result<()> {
    let (unused, wanted) = ids.split_last().context("no images")?;
    let images = until("the removal of the unused image", TIMEOUT, || {
        let images = node.engine().get("/images/json")?.to_string();
        Ok((!images.contains(unused)).then_some(images))
    })?;
    ensure!(wanted.iter().all(|id| images.contains(id)), "{wanted:?} in {images}");
    ensure!(images.contains(r#""file":"two""#), "a rollback lacks its image: {images}");
    Ok(())
}

fn service(image: &str, options: Value) -> Value {
    let mut service = probe(json!({ "image": image, "pull_policy": null, "network_mode": "none" }));
    service["x-jaco"] = options;
    service
}

fn apply(node: &Node, name: &str, compose: Value) -> Result<Run> {
    let stack = Stack::new(name, compose)?;
    let mut command = node.command(&["-o", "json", "apply", &stack.path()]);
    Run::of(command.env("DOCKER_CONFIG", node.host().data_dir()))
}

fn requests(node: &Node) -> Result<String> {
    Ok(fs::read_to_string(node.host().data_dir().join("access.log"))?)
}

fn count_updates(node: &Node, deployment: &str) -> Result<usize> {
    Ok(node.jaco(&["history", deployment])?.exits(0)?.stdout.matches("follow:").count())
}

fn resume(node: &Node, deployment: &str) -> Result<Run> {
    node.json(&["follow", "resume", deployment, "--timeout", "2m"])
}

/// Returns the deployment's row of `follow ls` once it has this state.
fn await_state(node: &Node, deployment: &str, state: &str) -> Result<Value> {
    let mut rows = Value::Null;
    let found = until(&format!("{deployment} to be {state}"), TIMEOUT, || {
        rows = node.api().get("/v1/follows")?;
        let mut all = rows.as_array().context("no list")?.iter();
        Ok(all.find(|row| row["deployment"] == deployment && row["state"] == state).cloned())
    });
    found.with_context(|| format!("{rows:#}"))
}

fn await_version(node: &Node, version: &str) -> Result<()> {
    let runs = |service: &str| {
        let container =
            node.container("shop", service).and_then(|only| node.engine().inspect(&only.id));
        container.is_ok_and(|found| {
            found["State"]["Running"] == true && found["Config"]["Labels"]["file"] == version
        })
    };
    until_true(&format!("shop to run {version}"), TIMEOUT, || Ok(runs("web") && runs("db")))
}

fn has_problem(node: &Node, kind: &str, subject: &str) -> Result<()> {
    let problems = node.problems(kind)?;
    ensure!(problems.iter().any(|problem| problem["subject"] == subject), "{kind}: {problems:#?}");
    Ok(())
}
