//! The builds of an apply with BuildKit, on both image stores of Docker.

use anyhow::{Result, ensure};
use jaco_it::deploy::image_builds::{all_run, build};
use jaco_it::{Cluster, IMAGE, Run, Stack, with_engines};
use jaco_lab::{EngineRelease, Program, Server, output};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

/// The node with BuildKit. The other one has the registry.
const BUILDER: usize = 1;

/// A registry with a password. A file `limit-<prefix>` refuses the manifests that begin so.
const REGISTRY_PROXY_CONF: &str = r#"
daemon off; master_process off; pid DIR/pid; events {}
http {
    access_log off;
    client_body_temp_path DIR; proxy_temp_path DIR; fastcgi_temp_path DIR; scgi_temp_path DIR; uwsgi_temp_path DIR;
    default_type application/json;
    server {
        listen 5001;
        auth_basic registry; auth_basic_user_file DIR/users;
        location / { proxy_pass http://127.0.0.1:5000; }
        location ~ /manifests/(sha256|latest) {
            if (-f DIR/limit-$1) { return 429 '{"errors":[{"code":"TOOMANYREQUESTS","message":"later"}]}'; }
            proxy_pass http://127.0.0.1:5000;
        }
    }
}
"#;

/// Acts like a builder in a container, whose image cannot be had without a network.
const DOCKER: &str = r#"#!/bin/sh
case "$*" in
    *--load* | *--help*) ;;
    build*) shift; set -- build --output=type=cacheonly "$@" ;;
esac
exec /usr/bin/docker "$@"
"#;

struct Project<'a> {
    c: &'a Cluster,
    stack: Stack,
    /// Holds the registry proxy's files and [`DOCKER`], and is the caller's `DOCKER_CONFIG`.
    dir: PathBuf,
    registry: String,
}

#[test]
fn what_was_just_built_is_what_runs() -> Result<()> {
    with_engines("builds", &[EngineRelease::Installed, EngineRelease::V28], |c| {
        let host = c.node(0).host();
        let (dir, registry) = (host.data_dir().join("caller"), format!("{}:5001", host.address()));
        Program::link_buildx(&dir)?;
        fs::write(dir.join("docker"), DOCKER)?;
        fs::set_permissions(dir.join("docker"), fs::Permissions::from_mode(0o755))?;
        fs::write(dir.join("users"), "ann:{PLAIN}hush\n")?;
        let conf = REGISTRY_PROXY_CONF.replace("DIR", &dir.display().to_string());
        let _servers = [
            Server::registry(host)?,
            Server::start(host, &Program::fetch("nginx", "nginx")?, &["-c"], &conf, 5001)?,
        ];
        let project = Project { c, stack: Stack::new("shop", json!({}))?, dir, registry };
        project.a_missing_image_is_built_once()?;
        project.bases_come_first()?;
        project.only_new_containers_get_proxies()?;
        project.a_bare_name_is_one_tag()?;
        project.the_registry_does_not_replace_a_build()
    })
}

impl Project<'_> {
    /// `worker` has no `build`, and runs the image of `app`.
    fn a_missing_image_is_built_once(&self) -> Result<()> {
        let write = |version: &str| {
            let build = json!({ "dockerfile_inline": dockerfile(version) });
            let mut compose = compose(json!({ "build": build }));
            compose["services"]["worker"] = json!({ "image": "shop-app", "scale": 0 });
            self.stack.write(compose)
        };
        write("first")?;
        let path = self.stack.path();
        for preview in [&["plan", &path][..], &["apply", "--dry-run", &path]] {
            let shown = output(&mut self.command(preview)?)?;
            ensure!(shown.contains("Would build:\n  shop-app\n"), "{shown}");
        }
        let refused = Run::of(&mut self.command(&["apply", "--no-build", &path])?)?.exits(1)?;
        ensure!(refused.stderr.contains("--no-build forbids building it"), "{refused:?}");
        let mut without_docker = self.command(&["apply", &path])?;
        let refused =
            Run::of(without_docker.env("DOCKER_HOST", "unix:///nonexistent"))?.exits(1)?;
        ensure!(refused.stderr.contains("building it needs Docker"), "{refused:?}");
        let builder = self.c.node(BUILDER).host();
        ensure!(builder.run_docker(&["image", "inspect", "shop-app"]).is_err(), "it was built");

        self.apply(&[])?;
        all_run(self.c, &self.stack, "first")?;
        write("second")?;
        self.apply(&[])?;
        all_run(self.c, &self.stack, "first")
    }

    /// The names sort against the order of the builds. The label of the first reaches `app`.
    fn bases_come_first(&self) -> Result<()> {
        let secrets = "RUN --mount=type=secret,id=a,required --mount=type=secret,id=b,required \
                       [\"/probe\", \"--help\"]";
        let mut compose = compose(json!({
            "build": { "dockerfile_inline": "FROM shop-base", "network": "none" },
        }));
        compose["services"]["base"] = json!({ "scale": 0, "build": {
            "dockerfile_inline": format!("FROM os\n{secrets}"),
            "additional_contexts": { "os": "service:system" },
            "secrets": ["a", { "source": "token", "target": "b" }],
            "network": "none",
        }});
        compose["secrets"] = json!({ "a": { "file": "a,b" }, "token": { "environment": "TOKEN" } });
        fs::write(self.stack.dir().join("a,b"), "hush")?;
        fs::write(self.stack.dir().join(".env"), "TOKEN=hush\n")?;
        for version in ["one", "two"] {
            let build = json!({ "dockerfile_inline": dockerfile(version) });
            compose["services"]["system"] = json!({ "profiles": ["build"], "build": build });
            self.stack.write(compose.clone())?;
            self.apply(&["--build", "--pull", "missing"])?;
            all_run(self.c, &self.stack, version)?;
        }
        Ok(())
    }

    fn only_new_containers_get_proxies(&self) -> Result<()> {
        let proxy = "http://ann:hush@proxy.example.com";
        let config = json!({ "proxies": { "default": { "httpsProxy": proxy } } });
        fs::write(self.dir.join("config.json"), config.to_string())?;
        ensure!(self.apply(&[])?["changed"] == false);
        self.apply(&["--force-recreate"])?;
        all_run(self.c, &self.stack, "two")?;
        let node = self.c.node(0);
        let container = node.engine().inspect(&node.container("shop", "app")?.id)?;
        let variables = container["Config"]["Env"].to_string();
        ensure!(variables.contains(&format!("https_proxy={proxy}")), "{variables}");
        fs::remove_file(self.dir.join("config.json"))?;
        ensure!(self.apply(&[])?["changed"] == false);
        Ok(())
    }

    fn a_bare_name_is_one_tag(&self) -> Result<()> {
        let builder = self.c.node(BUILDER).host();
        builder.run_docker(&["tag", IMAGE, "tool:1"])?;
        let push = ["image", "push", "tool", "--docker-host", &builder.docker_host()];
        self.c.node(0).jaco(&push)?.exits(1)?;
        ensure!(!self.c.node(0).ok(&["image", "ls"])?.to_string().contains("tool"));
        Ok(())
    }

    /// The containerd store gives a build a digest, as if it came from the registry.
    fn the_registry_does_not_replace_a_build(&self) -> Result<()> {
        let (c, builder) = (self.c, self.c.node(BUILDER).host());
        c.node(0).host().configure_engine(&json!({ "insecure-registries": [self.registry] }))?;
        builder.configure_engine(&json!({
            "features": { "containerd-snapshotter": true },
            "storage-driver": "overlayfs",
            "insecure-registries": [self.registry],
        }))?;
        builder.import_probe(c.probe(), IMAGE)?;
        build(c, 0, "127.0.0.1:5000/app", "published")?;
        c.node(0).host().run_docker(&["push", "127.0.0.1:5000/app"])?;
        c.healthy(&[0, 1])?;
        let image = format!("{}/app", self.registry);
        let build = json!({ "dockerfile_inline": dockerfile("built") });
        let app = json!({ "image": image, "build": build, "platform": std::env::consts::ARCH });
        self.stack.write(compose(app))?;
        self.apply(&[])?;
        all_run(c, &self.stack, "published")?;

        fs::write(self.dir.join("limit-latest"), "")?;
        self.apply(&["--build"])?;
        all_run(c, &self.stack, "built")?;
        fs::rename(self.dir.join("limit-latest"), self.dir.join("limit-sha256"))?;
        for flags in [&["--build"][..], &[]] {
            let again = self.apply(flags)?;
            ensure!(again["changed"] == false, "{flags:?}: {again}");
        }
        Ok(())
    }

    fn apply(&self, flags: &[&str]) -> Result<Value> {
        let args = ["-o", "json", "apply", &self.stack.path(), "--timeout", "60s"];
        let run = Run::of(self.command(&args)?.args(flags))?.exits(0)?;
        ensure!(!run.stdout.contains("hush") && !run.stderr.contains("hush"), "{run:?}");
        run.json()
    }

    /// Returns `jaco` on the builder, with the caller's `docker` and logins.
    fn command(&self, args: &[&str]) -> Result<Command> {
        let mut command = self.c.node(BUILDER).command(args);
        let path = format!("{}:{}", self.dir.display(), std::env::var("PATH")?);
        // The Base64 of `ann:hush`.
        let logins = json!({ "auths": { &self.registry: { "auth": "YW5uOmh1c2g=" } } });
        command.env("PATH", path).env("DOCKER_CONFIG", &self.dir);
        command.env("DOCKER_AUTH_CONFIG", logins.to_string());
        Ok(command)
    }
}

fn dockerfile(version: &str) -> String {
    format!("FROM {IMAGE}\nLABEL file={version}\n")
}

/// Returns a project whose service `app` runs on every node.
fn compose(mut app: Value) -> Value {
    let at_once = json!({ "monitor": "0s", "parallelism": 0 });
    app["deploy"] = json!({ "mode": "global", "update_config": at_once });
    app["network_mode"] = json!("none");
    json!({ "services": { "app": app } })
}
