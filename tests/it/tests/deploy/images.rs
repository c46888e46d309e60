//! Images without a registry, and from a private one with namespaces, a mirror and a rate limit.

use anyhow::{Context, Result, ensure};
use jaco_it::deploy::image_builds::{
    all_run, build, build_base, build_large, everywhere, only_changed_layers_are_loaded,
    only_changed_layers_are_read,
};
use jaco_it::{Cluster, Run, Stack, jaco_binary, probe, with_classic_store, with_cluster};
use jaco_lab::{Program, Server, output, until_true};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

/// Port 5001 has a namespace for each user; 5002 is a mirror of Docker Hub.
const REGISTRY_PROXY_CONF: &str = r#"
daemon off; master_process off; pid DIR/pid; events {}
http {
    access_log DIR/access.log;
    client_body_temp_path DIR; proxy_temp_path DIR; fastcgi_temp_path DIR; scgi_temp_path DIR; uwsgi_temp_path DIR;
    default_type application/json;
    server {
        listen 5001;
        auth_basic registry; auth_basic_user_file DIR/users;
        location = /v2/ { proxy_pass http://127.0.0.1:5000; }
        location / {
            if (-f DIR/spent) { return 429 '{"errors":[{"code":"TOOMANYREQUESTS","message":"later"}]}'; }
            set $asked $remote_user$uri;
            # A request without a user must get the challenge, because the containerd store asks for no other.
            if ($asked !~* "^(/|(\w+)/v2/\2/)") { return 403 '{"errors":[{"code":"DENIED","message":"not yours"}]}'; }
            proxy_pass http://127.0.0.1:5000;
        }
    }
    server { listen 5002; location / { proxy_pass http://127.0.0.1:5000; } }
}
"#;
/// Makes an amd64 engine report 386. The TCP port only signals that nginx has started.
const ENGINE_PROXY_CONF: &str = r#"
daemon off; master_process off; pid DIR/pid; events {}
http {
    access_log off;
    client_body_temp_path DIR; proxy_temp_path DIR; fastcgi_temp_path DIR; scgi_temp_path DIR; uwsgi_temp_path DIR;
    proxy_http_version 1.1; proxy_buffering off; proxy_read_timeout 1h; client_max_body_size 0;
    upstream engine { server unix:SOCKET; }
    server {
        listen unix:SOCKET.386;
        location / { proxy_pass http://engine; }
        location ~ /version$ {
            proxy_pass http://engine;
            sub_filter '"Arch":"amd64"' '"Arch":"386"'; sub_filter_types *; sub_filter_once off;
        }
    }
    server { listen 127.0.0.1:5003; return 204; }
}
"#;
const USERS: &str = "red:{PLAIN}red-secret\nblue:{PLAIN}blue-secret\nAWS:{PLAIN}aws-secret\n";

struct Setup<'a> {
    c: &'a Cluster,
    /// Holds the registry proxy's files and serves as the caller's `DOCKER_CONFIG`.
    dir: PathBuf,
    registry: String,
}

#[test]
fn every_node_gets_its_image() -> Result<()> {
    with_cluster("images", 3, 3, |c| {
        let host = c.node(0).host();
        let setup = Setup {
            c,
            dir: host.data_dir().to_owned(),
            registry: format!("{}:5001", host.address()),
        };
        let settings = json!({ "insecure-registries": [format!("{}/32", host.address())], "registry-mirrors": [format!("http://{}:5002", host.address())] });
        c.nodes().iter().try_for_each(|node| node.host().configure_engine(&settings))?;
        fs::write(setup.dir.join("users"), USERS)?;
        let proxy_conf = REGISTRY_PROXY_CONF.replace("DIR", &setup.dir.display().to_string());
        let _servers = [
            Server::registry(host)?,
            Server::start(host, &Program::fetch("nginx", "nginx")?, &["-c"], &proxy_conf, 5001)?,
        ];
        c.healthy(&[0, 1, 2])?;

        setup.builds_travel()?;
        setup.archives_are_stored_and_pruned()?;
        build_base(c, 0, "base")?;
        only_changed_layers_are_loaded(c, 0, "base")?;
        setup.the_mirror_is_asked_once()?;
        setup.an_image_outlives_its_token()?;
        let red = setup.credentials_keep_to_their_scope()?;
        setup.a_pin_survives_a_moved_tag_and_a_rate_limit(&red)?;
        let directories = c.nodes().iter().map(jaco_it::Node::daemon_dir);
        Run::of(Command::new("grep").args(["-rlE", "(red|blue|aws)-secret"]).args(directories))?
            .exits(1)?;
        each_node_runs_the_build_of_its_architecture(c)
    })
}

#[test]
fn a_new_image_is_saved_and_its_next_version_is_pushed() -> Result<()> {
    with_classic_store(&jaco_binary()?, "saved", 2, 2, |c| {
        only_changed_layers_are_read(c, 0, 0)?;
        let stack = everywhere("new", "new")?;
        build_large(c, 0, "new")?;
        c.node(0).ok(&["apply", &stack.path(), "--timeout", "120s"])?;
        all_run(c, &stack, "noise")
    })
}

impl Setup<'_> {
    fn builds_travel(&self) -> Result<()> {
        let (c, stack) = (self.c, everywhere("built", "built")?);
        build(c, 0, "built", "one")?;
        c.node(0).ok(&["plan", &stack.path()])?;
        ensure!(c.node(0).ok(&["image", "ls"])? == json!([]), "a plan stores nothing");
        self.apply(&stack)?.exits(0)?;
        all_run(c, &stack, "one")?;

        // The caller's engine is not the node's, which still has the older build under this name.
        build(c, 2, "built", "two")?;
        let sent = Run::of(
            c.node(0)
                .command(&["apply", &stack.path()])
                .env("DOCKER_HOST", c.node(2).host().docker_host()),
        )?
        .exits(0)?;
        ensure!(sent.stderr.contains("Sending built"), "{sent:?}");
        all_run(c, &stack, "two")?;
        ensure!(
            self.apply(&stack)?.exits(0)?.json()?["changed"] == false,
            "the older build came back"
        );
        ensure!(
            c.node(0).ok(&["image", "prune", "--all-unused", "--yes"])?["removed"] == json!([])
        );
        c.node(0).ok(&["delete", "built", "--yes"]).map(drop)
    }

    fn archives_are_stored_and_pruned(&self) -> Result<()> {
        let (c, node) = (self.c, self.c.node(1));
        let file = self.dir.join("saved.tar").display().to_string();
        fs::write(&file, "no archive")?;
        ensure!(node.fails(1, &["image", "load", "-i", &file])?["code"] == "validation_failed");
        build(c, 0, "team/saved:1", "saved")?;
        c.node(0).host().run_docker(&["save", "-o", &file, "team/saved:1"])?;
        let loaded = node.ok(&["image", "load", "-i", &file])?;
        ensure!(
            loaded[0]["reference"] == "team/saved:1" && loaded[0]["nodes"][1].is_string(),
            "{loaded}"
        );
        c.node(2).ok(&["plan", &everywhere("saved", "team/saved:1")?.path()])?;

        ensure!(node.fails(1, &["image", "push", "built"])?["code"] == "not_found");
        node.ok(&["image", "push", "built", "--docker-host", &c.node(2).host().docker_host()])?;
        ensure!(
            column(&node.ok(&["image", "ls"])?, "reference")
                == ["<none>", "built:latest", "team/saved:1"]
        );
        node.ok(&["image", "prune", "--yes"])?;
        node.ok(&["image", "rm", "team/saved:1"])?;
        ensure!(column(&node.ok(&["image", "ls"])?, "reference") == ["built:latest"]);
        ensure!(!c.node(2).engine().get("/images/json")?.to_string().contains("jaco-cache"));
        Ok(())
    }

    fn the_mirror_is_asked_once(&self) -> Result<()> {
        self.publish("library/official", "mirrored")?;
        let stack = everywhere("mirrored", "official")?;
        self.apply(&stack)?.exits(0)?;
        all_run(self.c, &stack, "mirrored")?;
        let before = self.requests()?;
        ensure!(
            self.apply(&stack)?.exits(0)?.json()?["changed"] == false && self.requests()? == before
        );
        Ok(())
    }

    fn an_image_outlives_its_token(&self) -> Result<()> {
        let stack = everywhere("token", &self.publish("aws/app", "token")?)?;
        let helper = self.dir.join("docker-credential-lab");
        fs::write(
            &helper,
            "#!/bin/sh\nread server\necho '{\"Username\": \"AWS\", \"Secret\": \"aws-secret\"}'\n",
        )?;
        fs::set_permissions(helper, fs::Permissions::from_mode(0o755))?;
        self.configure(&json!({ "credHelpers": { &self.registry: "lab" } }))?;
        self.apply(&stack)?.exits(0)?;
        fs::write(self.dir.join("users"), USERS.replace("aws-secret", "expired"))?;
        self.lose_image(&stack, &[0, 1, 2])?;
        all_run(self.c, &stack, "token")?;
        self.c.node(0).ok(&["delete", "token", "--yes"]).map(drop)
    }

    fn credentials_keep_to_their_scope(&self) -> Result<Stack> {
        let (image, registry) = (self.publish("red/app", "red")?, self.registry.as_str());
        let (red, blue) =
            (everywhere("red", &image)?, everywhere("blue", &self.publish("blue/app", "blue")?)?);
        let apply_error =
            |stack: &Stack| Ok::<_, anyhow::Error>(self.apply(stack)?.exits(1)?.stderr);
        let stale = json!({ "auths": { registry: { "username": "red", "password": "old" } } });
        self.configure(&stale)?;
        ensure!(apply_error(&red)?.contains("refused user red"), "{}", apply_error(&red)?);
        let directory = self.dir.display().to_string();
        self.c.node(0).host().run_docker(&[
            "--config",
            &directory,
            "login",
            "-ured",
            "-pred-secret",
            registry,
        ])?;
        ensure!(apply_error(&everywhere("red", &format!("{image}:typo"))?)?.contains("not_found"));

        let login = |password: &str| {
            let file = self.dir.join("password");
            fs::write(&file, password)?;
            let args = [
                "registry",
                "login",
                &format!("http://{registry}/blue/"),
                "-u",
                "blue",
                "--password-stdin",
            ];
            self.c.node(0).command(&args).stdin(File::open(file)?).status()
        };
        ensure!(login("wrong")?.code() == Some(1) && login("blue-secret\n")?.success());
        for stack in [&red, &blue] {
            self.apply(stack)?.exits(0)?;
            all_run(self.c, stack, stack.name())?;
        }
        ensure!(
            !self
                .requests()?
                .lines()
                .any(|request| request.contains(" red ") && request.contains("/v2/blue/")),
            "the longest prefix is first"
        );
        self.configure(&stale)?;
        self.apply(&red)?.exits(0)?;
        ensure!(apply_error(&everywhere("other", &image)?)?.contains("refused user red"));
        let listed = self.c.node(0).ok(&["registry", "ls"])?;
        ensure!(
            column(&listed, "username") == ["blue", "red"]
                && column(&listed, "deployment") == ["red"],
            "{listed}"
        );
        self.c.node(0).ok(&["registry", "logout", &format!("{registry}/blue")])?;
        apply_error(&blue).map(|_| red)
    }

    fn a_pin_survives_a_moved_tag_and_a_rate_limit(&self, red: &Stack) -> Result<()> {
        self.publish("red/app", "moved")?;
        self.lose_image(red, &[0, 1, 2])?;
        all_run(self.c, red, "red")?;

        fs::write(self.dir.join("spent"), "")?;
        self.configure(&json!({}))?;
        let again = self.apply(red)?.exits(0)?.json()?;
        ensure!(
            again["changed"] == false && again["warnings"].to_string().contains("keeping"),
            "{again}"
        );
        let before = self.requests()?;
        self.lose_image(red, &[2])?;
        all_run(self.c, red, "red")?;
        ensure!(self.requests()? == before, "another node sends it");
        Ok(())
    }

    /// Pushes a build and removes it from the engine. Returns its name behind the registry proxy.
    fn publish(&self, path: &str, version: &str) -> Result<String> {
        let (host, open) = (self.c.node(0).host(), format!("127.0.0.1:5000/{path}"));
        build(self.c, 0, &open, version)?;
        host.run_docker(&["push", &open])?;
        host.run_docker(&["rmi", &open])?;
        Ok(format!("{}/{path}", self.registry))
    }

    /// Removes the container and its image from the given nodes while their daemons are paused.
    fn lose_image(&self, stack: &Stack, nodes: &[usize]) -> Result<()> {
        let nodes = || nodes.iter().map(|node| self.c.node(*node));
        for node in nodes() {
            let id = node.container(stack.name(), "app")?.id;
            let container = node.engine().inspect(&id)?;
            node.process().pause()?;
            node.host().run_docker(&["rm", "--force", &id])?;
            node.host().run_docker(&[
                "rmi",
                "--force",
                container["Image"].as_str().context("its image")?,
            ])?;
        }
        nodes().try_for_each(|node| node.process().resume())
    }

    fn configure(&self, config: &Value) -> Result<()> {
        Ok(fs::write(self.dir.join("config.json"), config.to_string())?)
    }

    fn apply(&self, stack: &Stack) -> Result<Run> {
        let mut command =
            self.c.node(0).command(&["-o", "json", "apply", &stack.path(), "--timeout", "60s"]);
        let path = format!("{}:{}", std::env::var("PATH")?, self.dir.display());
        Run::of(command.env("DOCKER_CONFIG", &self.dir).env("PATH", path))
    }

    fn requests(&self) -> Result<String> {
        Ok(fs::read_to_string(self.dir.join("access.log"))?)
    }
}

fn each_node_runs_the_build_of_its_architecture(c: &mut Cluster) -> Result<()> {
    let _proxy = report_386(c, 1)?;
    let at_once = json!({ "monitor": "0s", "parallelism": 0 });
    let deploy = json!({ "mode": "global", "update_config": at_once, "rollback_config": at_once });
    let app = probe(
        json!({ "image": null, "pull_policy": null, "build": ".", "network_mode": "none", "deploy": deploy }),
    );
    let stack = Stack::new("mixed", json!({ "services": { "app": app } }))?;
    fs::copy(c.probe(), stack.dir().join("probe"))?;
    let runs = |version: &str| {
        all_run(c, &stack, version)?;
        for (node, arch) in c.nodes().iter().zip(["amd64", "386", "amd64"]) {
            let container = node.engine().inspect(&node.container("mixed", "app")?.id)?;
            let id = container["Image"].as_str().context("its image")?;
            let image = node.engine().get(&format!("/images/{id}/json"))?;
            ensure!(image["Architecture"] == arch, "{}: {image}", node.name());
        }
        Ok(())
    };

    // A current client needs a plugin for BuildKit.
    let config = tempfile::tempdir()?;
    Program::link_buildx(config.path())?;

    // The first builds are uploaded from another engine, and the second are in the node's own.
    for (version, builder) in [("one", 2), ("two", 0)] {
        let dockerfile =
            format!("FROM scratch\nCOPY probe /\nLABEL file={version}\nENTRYPOINT [\"/probe\"]\n");
        fs::write(stack.dir().join("Dockerfile"), dockerfile)?;
        let mut apply = c.node(0).command(&["apply", "--build", &stack.path(), "--timeout", "60s"]);
        // The distribution's client has BuildKit, which a static one lacks.
        apply
            .env("PATH", format!("/usr/bin:{}", std::env::var("PATH")?))
            .env("DOCKER_CONFIG", config.path())
            .env("DOCKER_BUILDKIT", "1");
        output(apply.env("DOCKER_HOST", c.node(builder).host().docker_host()))?;
        runs(version)?;
    }
    let plan = c.node(0).ok(&["plan", &stack.path()])?;
    ensure!(plan["from_revision"] == plan["to_revision"], "{plan}");
    c.node(0).ok(&["image", "prune", "--all-unused", "--yes"])?;
    c.node(0).ok(&["rollback", "mixed", "--timeout", "60s"])?;
    runs("one")?;
    ensure!(c.node(0).ok(&["apply", &stack.path()])?["changed"] == false, "it was rolled back");
    c.node(0).ok(&["apply", &stack.path(), "--pull", "always", "--timeout", "60s"])?;
    runs("two")
}

/// Restarts a node's daemon behind the proxy of [`ENGINE_PROXY_CONF`].
fn report_386(c: &mut Cluster, node: usize) -> Result<Server> {
    let host = c.node(node).host().clone();
    let conf = ENGINE_PROXY_CONF
        .replace("DIR", &host.data_dir().display().to_string())
        .replace("SOCKET", &host.docker_socket().display().to_string());
    let proxy = Server::start(&host, &Program::fetch("nginx", "nginx")?, &["-c"], &conf, 5003)?;
    c.node_mut(node)
        .daemon()
        .restart_with(&[("JACO_DOCKER_HOST", &format!("{}.386", host.docker_host()))])?;
    until_true("the new architecture", Duration::from_secs(60), || {
        let view = c.node(0).view()?;
        Ok(jaco_it::row_of(&view, host.name())["platform"]["arch"] == "386")
    })?;
    c.healthy(&[0, 1, 2]).map(|_| proxy)
}

fn column<'a>(rows: &'a Value, field: &str) -> Vec<&'a str> {
    rows.as_array().into_iter().flatten().filter_map(|row| row[field].as_str()).collect()
}
