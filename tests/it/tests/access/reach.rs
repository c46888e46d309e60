//! The images that a token for one deployment can and cannot get. The ways that need no engine are
//! in `actors/edge/api/src/tests/access/reach.rs`.

use anyhow::{Context, Result, ensure};
use jaco_it::deploy::image_builds::{all_run, build, everywhere};
use jaco_it::{Cluster, Run, Stack, with_cluster};
use jaco_lab::{Program, Server};
use serde_json::{Value, json};
use std::fs::{self, File};

/// Serves the registry to one user.
const PROXY_CONF: &str = r#"
daemon off; master_process off; pid DIR/pid; events {}
http {
    access_log off;
    client_body_temp_path DIR; proxy_temp_path DIR; fastcgi_temp_path DIR; scgi_temp_path DIR; uwsgi_temp_path DIR;
    server {
        listen 5001;
        auth_basic registry; auth_basic_user_file DIR/users;
        location / { proxy_pass http://127.0.0.1:5000; }
    }
}
"#;

struct Setup<'a> {
    c: &'a Cluster,
    /// A token for `shop`.
    token: String,
    registry: String,
}

#[test]
fn a_token_gets_no_image_or_login_of_another_deployment() -> Result<()> {
    with_cluster("reach", 2, 2, |c| {
        let (host, dir) = (c.node(0).host(), c.node(0).host().data_dir());
        let insecure = [format!("{}/32", host.address())];
        host.configure_engine(&json!({ "insecure-registries": insecure }))?;
        c.node(1).host().configure_engine(&json!({ "insecure-registries": insecure }))?;
        fs::write(dir.join("users"), "ann:{PLAIN}secret\n")?;
        let conf = PROXY_CONF.replace("DIR", &dir.display().to_string());
        let _servers = [
            Server::registry(host)?,
            Server::start(host, &Program::fetch("nginx", "nginx")?, &["-c"], &conf, 5001)?,
        ];
        c.healthy(&[0, 1])?;
        let token = c.node(0).issue_token("shop-ci", &["--scope", "deploy:shop"])?;
        let setup = Setup { c, token, registry: format!("{}:5001", host.address()) };

        setup.no_stored_image_and_none_of_an_engine()?;
        setup.a_build_moves_no_name()?;
        setup.a_stored_login_needs_one_apply()
    })
}

impl Setup<'_> {
    fn no_stored_image_and_none_of_an_engine(&self) -> Result<()> {
        let node = self.c.node(0);
        build(self.c, 0, "blog", "blog")?;
        build(self.c, 0, "stray", "stray")?;
        let stored = node.ok(&["image", "push", "blog"])?[0]["digest"].clone();
        let stored = stored.as_str().context("the digest")?;
        node.ok(&["apply", &everywhere("blog", "blog")?.path()])?;
        let stray = node.engine().get("/images/stray/json")?["Id"].clone();
        let by_digest = format!("{}/any@{stored}", self.registry);
        for image in ["blog", stored, &by_digest, "stray", stray.as_str().context("the id")?] {
            let stack = everywhere("shop", image)?;
            node.ok(&["plan", &stack.path()])?;
            for flag in ["--resolve-image=always", "--resolve-image=never"] {
                let code =
                    self.jaco(None, &["apply", &stack.path(), flag])?.exits(1)?.error()?["code"]
                        .clone();
                ensure!(code == "forbidden" || code == "image_pull_failed", "{image}: {code}");
            }
        }
        build(self.c, 0, "blog", "forged")?;
        let push = self.jaco(Some(0), &["image", "push", "blog"])?.exits(1)?;
        ensure!(push.error()?["code"] == "forbidden", "{push:?}");
        Ok(())
    }

    fn a_build_moves_no_name(&self) -> Result<()> {
        let (node, stack) = (self.c.node(0), everywhere("shop", "blog")?);
        let mut compose: Value =
            serde_json::from_slice(&fs::read(stack.dir().join("compose.yaml"))?)?;
        compose["services"]["app"]["build"] = json!(".");
        stack.write(compose)?;
        fs::copy(self.c.probe(), stack.dir().join("probe"))?;
        let named = || {
            let rows = node.ok(&["image", "ls"])?.as_array().cloned().unwrap_or_default();
            let named = rows.into_iter().filter(|image| image["reference"] != "<none>");
            Ok::<_, anyhow::Error>(Vec::from_iter(named.map(|image| image["digest"].clone())))
        };
        let before = named()?;
        for (version, builder) in [("one", 0), ("two", 1)] {
            let dockerfile = format!(
                "FROM scratch\nCOPY probe /\nLABEL file={version}\nENTRYPOINT [\"/probe\"]\n"
            );
            fs::write(stack.dir().join("Dockerfile"), dockerfile)?;
            self.jaco(Some(builder), &["apply", "--build", &stack.path()])?.exits(0)?;
            all_run(self.c, &stack, version)?;
        }
        for builder in [Some(1), None] {
            let again = self.jaco(builder, &["apply", &stack.path()])?.exits(0)?;
            ensure!(
                again.json()?["changed"] == false && !again.stderr.contains("Sending"),
                "{again:?}"
            );
        }
        ensure!(named()? == before, "a name has moved");
        all_run(self.c, &everywhere("blog", "blog")?, "blog")
    }

    fn a_stored_login_needs_one_apply(&self) -> Result<()> {
        let node = self.c.node(0);
        let password = node.host().data_dir().join("password");
        fs::write(&password, "secret")?;
        let mut login =
            node.command(&["registry", "login", &self.registry, "-uann", "--password-stdin"]);
        ensure!(login.stdin(File::open(password)?).status()?.success());
        let refuses = |stack: &Stack| {
            let error = self.jaco(None, &["apply", &stack.path()])?.exits(1)?.error()?;
            ensure!(error["code"] == "forbidden", "{error}");
            ensure!(error.to_string().contains("stored credential for"), "{error}");
            Ok(())
        };
        let first = self.publish("shop:1", "first")?;
        refuses(&first)?;
        node.apply(&first)?;
        let second = self.publish("shop:2", "second")?;
        self.jaco(None, &["apply", &second.path()])?.exits(0)?;
        all_run(self.c, &second, "second")?;
        refuses(&self.publish("wiki:1", "wiki")?)
    }

    /// Pushes a build to the registry, and returns the deployment `shop` with that image.
    fn publish(&self, path: &str, version: &str) -> Result<Stack> {
        let (host, open) = (self.c.node(0).host(), format!("127.0.0.1:5000/{path}"));
        build(self.c, 0, &open, version)?;
        host.run_docker(&["push", &open])?;
        host.run_docker(&["rmi", &open])?;
        everywhere("shop", &format!("{}/{path}", self.registry))
    }

    /// Runs a command with the token. The caller's Docker is that of a node, or none.
    fn jaco(&self, docker: Option<usize>, args: &[&str]) -> Result<Run> {
        let mut command = self.c.node(0).command_with_token(&self.token, args);
        let docker = docker.map(|node| self.c.node(node).host().docker_host());
        command.env("DOCKER_HOST", docker.as_deref().unwrap_or("unix:///nonexistent"));
        // The distribution's client has BuildKit, which a static one lacks.
        Run::of(command.env("PATH", format!("/usr/bin:{}", std::env::var("PATH")?)))
    }
}
