//! A deployment with a route, a volume and stored content, which no upgrade may change.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use jaco_it::deploy::shop;
use jaco_it::{
    ALL, Cluster, Container, Load, Run, Stack, jaco_binary, probe, resident, seldom_checked,
};
use jaco_lab::{Release, until_true};
use serde_json::{Value, json};

use super::{TIMEOUT, run};

/// The deployment `shop`, as a release has applied it.
pub(super) struct Trial {
    stack: Stack,
    compose: Value,
    /// The deployment has stored content and an init container.
    has_content: bool,
    /// The command lines with which [`Trial::nothing_changes`] applies it.
    clients: Vec<PathBuf>,
    containers: Vec<(usize, Container, Value)>,
}

impl Trial {
    pub(super) fn begin(c: &Cluster, release: Release, clients: Vec<PathBuf>) -> Result<Trial> {
        let mut web = resident(json!({ "deploy": { "replicas": 3 } }));
        web["x-jaco"]["routes"] = json!([{ "domain": "shop.test", "port": 8080, "tls": "off" }]);
        let store = resident(seldom_checked(json!({ "volumes": ["data:/data"] })));
        let services = json!({ "web": web, "store": store });
        let mut compose = json!({ "services": services, "volumes": { "data": {} } });
        let stack = Stack::new("shop", json!({}))?;
        let has_content = release != Release::V0_1;
        if has_content {
            shop::add_content(c, &stack, &mut compose)?;
            compose["services"]["init"] = probe(json!({ "command": ["job", "1", "0"] }));
            compose["services"]["store"]["depends_on"] =
                json!({ "init": { "condition": "service_completed_successfully" } });
        }
        c.node(0).redeploy(&stack, compose.clone())?;
        Load::until_served(c.node(0).host(), TIMEOUT)?;
        for node in c.nodes() {
            node.healthy_containers("shop")?;
        }
        Ok(Trial { stack, compose, has_content, clients, containers: c.start_times("shop")? })
    }

    /// Checks that an apply by each command line through any node changes nothing, that no
    /// container was replaced or restarted, and that all content is readable.
    pub(super) fn nothing_changes(&self, c: &Cluster) -> Result<()> {
        for (node, client) in
            ALL.iter().flat_map(|node| self.clients.iter().map(move |client| (*node, client)))
        {
            let applied = run(c, node, client, &["apply", &self.stack.path()])?;
            ensure!(applied["changed"] == false, "{client:?} on node {node} applied {applied:#}");
        }
        let now = c.start_times("shop")?;
        ensure!(now == self.containers, "{:#?} became {now:#?}", self.containers);
        self.logs_and_new_content_cross_nodes(c)?;
        self.content_is_readable(c)
    }

    /// Each node reads the logs of all others, and hands them content, whatever their versions.
    fn logs_and_new_content_cross_nodes(&self, c: &Cluster) -> Result<()> {
        for node in c.nodes() {
            let own = node.json(&["logs", "shop"])?;
            // With a tail, the client also asks for the kept logs.
            let tail = node.json(&["logs", "shop", "--tail", "3"])?;
            let mut with_context = node.host().command(jaco_binary()?);
            with_context.env("JACO_SOCKET", node.socket());
            with_context.args(["-o", "json", "logs", "shop", "--grep", ".", "-C", "1"]);
            for read in [own, tail, Run::of(&mut with_context)?] {
                let logs = read.exits(0)?.stdout;
                for (_, container, _) in &self.containers {
                    let field = format!("\"{}\"", container.replica);
                    ensure!(logs.contains(&field), "{} reads no {field}: {logs}", node.name());
                }
            }
        }
        if !self.has_content {
            return Ok(());
        }
        for from in c.nodes() {
            let name = format!("{}-at-{}", from.name(), from.raft_index()?);
            let file = tempfile::NamedTempFile::new_in(self.stack.dir())?;
            fs::write(&file, &name)?;
            from.ok(&["config", "create", &name, &file.path().display().to_string()])?;
            for to in c.nodes() {
                until_true(&format!("{name} on {}", to.name()), TIMEOUT, || {
                    Ok(to.jaco(&["config", "cat", &name])?.stdout == name)
                })?;
            }
        }
        Ok(())
    }

    fn content_is_readable(&self, c: &Cluster) -> Result<()> {
        if !self.has_content {
            return Ok(());
        }
        for node in c.nodes() {
            shop::check_content(node)?;
        }
        Ok(())
    }

    /// Replaces the service that waits for the init container. All other containers stay.
    pub(super) fn a_new_revision_repeats_no_init_container(&self, c: &Cluster) -> Result<()> {
        if !self.has_content {
            return Ok(());
        }
        let mut compose = self.compose.clone();
        compose["services"]["store"]["environment"] = json!({ "VERSION": "2" });
        let applied = c.node(0).redeploy(&self.stack, compose)?;
        ensure!(applied["changed"] == true, "{applied:#}");
        let [before, now] = [self.containers.clone(), c.start_times("shop")?].map(|mut all| {
            all.retain(|(_, container, _)| container.service != "store");
            all
        });
        let has_init = now
            .iter()
            .any(|(_, container, _)| container.service == "init" && container.state == "exited");
        ensure!(has_init && now == before, "{before:#?} became {now:#?}");
        Ok(())
    }

    /// Removes the containers and the image from every engine, so that only the store has it.
    pub(super) fn stored_content_starts_a_replica(&self, c: &Cluster) -> Result<()> {
        if !self.has_content {
            return Ok(());
        }
        let web = self
            .containers
            .iter()
            .find(|(_, container, _)| container.service == "web")
            .context("no web")?;
        let image = c.node(web.0).engine().inspect(&web.1.id)?["Image"].take();
        c.node(0).ok(&["scale", "shop/web=0"])?;
        until_true("no replica", TIMEOUT, || {
            let containers = c.containers("shop")?;
            Ok(containers.iter().all(|(_, container)| container.service != "web"))
        })?;
        for node in c.nodes() {
            node.host().run_docker(&["rmi", "--force", image.as_str().context("no image")?])?;
        }
        c.node(0).ok(&["scale", "shop/web=3"])?;
        c.node(0).ok(&["wait", "shop"])?;
        ensure!(c.nodes_running("shop", "web")?.len() == 3);
        self.content_is_readable(c)
    }
}
