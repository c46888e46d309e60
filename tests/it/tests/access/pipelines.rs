//! The manual's pipelines as they are written, and the everyday commands of each scope over TLS.

use anyhow::{Context, Result, ensure};
use jaco_it::install::release::Publisher;
use jaco_it::{Cluster, Run, Stack, jaco_binary, probe, with_cluster};
use jaco_lab::output;
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const GITHUB: &str = include_str!("../../../../docs/examples/pipelines/github-actions.yml");
const GITLAB: &str = include_str!("../../../../docs/examples/pipelines/gitlab-ci.yml");
const INSTALL_SCRIPT: &str = include_str!("../../../../dist/install-client.sh");

#[test]
fn a_pipeline_updates_a_stack_with_only_a_server_and_a_token() -> Result<()> {
    with_cluster("pipelines", 2, 1, |c| {
        let (node, on_node) = (c.node(0), Stack::new("shop", shop("first"))?);
        fs::create_dir(on_node.dir().join("data"))?;
        fs::write(on_node.dir().join("data/orders"), "kept")?;
        node.apply(&on_node)?;
        let _other = node.deploy("shop-db", json!({ "services": { "db": probe(json!({})) } }))?;

        let token = node.issue_token("shop-ci", &["--scope", "deploy:shop"])?;
        for (name, steps) in [("github", github_steps()), ("gitlab", vec![gitlab_script()])] {
            run_job(c, &token, &Stack::new("checkout", shop(name))?, &steps)?;
            let id = node.container("shop", "web")?.id;
            let format = "{{.Config.Env}} {{range .Mounts}}{{.Source}} {{end}}";
            let found = Run::of(&mut node.host().docker(["inspect", "-f", format, &id]))?.stdout;
            ensure!(found.contains(&format!("JOB={name}")), "{found}");
            ensure!(found.contains(&format!("{}/data ", on_node.path())), "{found}");
        }
        ensure!(fs::read_to_string(on_node.dir().join("data/orders"))? == "kept");
        ensure!(node.ok(&["history", "shop"])?[0]["identity"] == "shop-ci");

        let checkout = Stack::new("checkout", shop("gitlab"))?;
        a_reader_observes(c, &checkout)?;
        a_confined_token_operates(c, &token, &checkout)
    })
}

#[test]
fn a_pipeline_runs_only_the_pinned_install_script() -> Result<()> {
    let release = tempfile::tempdir()?;
    let script = release.path().join("install.sh");
    fs::write(&script, "true")?;
    let pinned = digest_of(&script)?;
    fs::write(&script, "exit 42")?;
    let current = digest_of(&script)?;
    for step in [&github_steps()[0], &gitlab_script()] {
        for (digest, code) in [(pinned.as_str(), 1), ("", 1), (current.as_str(), 42)] {
            let mut shell = Command::new("bash");
            shell.args(["-ec", step]).env("TMPDIR", release.path()).env("INSTALL_SHA256", digest);
            shell.env("JACO_RELEASE_URL", format!("file://{}", release.path().display()));
            Run::of(&mut shell)?.exits(code)?;
        }
    }
    Ok(())
}

fn digest_of(file: &Path) -> Result<String> {
    let line = output(Command::new("sha256sum").arg(file))?;
    Ok(line.split(' ').next().context("no digest")?.to_owned())
}

fn shop(job: &str) -> Value {
    let web = probe(json!({ "environment": { "JOB": job }, "volumes": ["./data:/data"] }));
    json!({ "services": { "web": web } })
}

/// Returns the block of each `run: |`.
fn github_steps() -> Vec<String> {
    let block = |rest: &str| {
        let lines = rest.lines().map_while(|line| line.strip_prefix("          "));
        Vec::from_iter(lines).join("\n")
    };
    GITHUB.split("run: |\n").skip(1).map(block).collect()
}

/// Returns the items of `script`, which GitLab runs in one shell.
fn gitlab_script() -> String {
    let items = GITLAB.lines().skip_while(|line| line.trim() != "script:").skip(1);
    let items = items.map_while(|line| line.strip_prefix("    - "));
    Vec::from_iter(items).join("\n")
}

/// Runs each step in a shell of its own, on the host that is not a node.
fn run_job(c: &Cluster, token: &str, checkout: &Stack, steps: &[String]) -> Result<()> {
    let publisher = Publisher::new()?;
    let release = publish(&publisher)?;
    let home = tempfile::tempdir()?;
    let path = format!("{}:{}", home.path().display(), std::env::var("PATH")?);
    for step in steps {
        let mut shell = c.node(1).host().command("bash");
        shell.args(["-eo", "pipefail", "-c", &format!("cd \"$0\"\n{step}"), &checkout.path()]);
        shell.env_clear().env("PATH", &path);
        // The host shares /usr/local/bin with this machine.
        shell.envs(["HOME", "JACO_INSTALL_DIR", "TMPDIR"].map(|name| (name, home.path())));
        shell.env("JACO_RELEASE_URL", format!("file://{}", release.display()));
        shell.env("INSTALL_SHA256", digest_of(&release.join("install.sh"))?);
        shell.env("JACO_SERVER", c.join_address(0)).env("JACO_TOKEN", token);
        output(&mut shell)?;
    }
    Ok(())
}

/// Returns the directory of a release. Its `jaco` only calls today's, which is slow to compress.
fn publish(publisher: &Publisher) -> Result<PathBuf> {
    let binary = jaco_binary()?;
    let version = Run::of(Command::new(&binary).arg("--version"))?.stdout.trim().to_owned();
    let wrapper = publisher.dir().join("wrapper");
    fs::write(&wrapper, format!("#!/bin/sh\nexec '{}' \"$@\"\n", binary.display()))?;
    let archive = publisher.publish(&format!("jaco-{version}-linux-amd64"), &wrapper, "", "")?;
    let release = Path::new(&archive).parent().context("an archive has a directory")?;
    let digests = fs::read_to_string(release.join("SHA256SUMS"))?;
    let script = INSTALL_SCRIPT.replace("@VERSION@", &version).replace("@DIGESTS@", &digests);
    fs::write(release.join("install.sh"), script)?;
    Ok(release.to_owned())
}

fn a_reader_observes(c: &Cluster, checkout: &Stack) -> Result<()> {
    let token = c.node(0).issue_token("viewer", &["--scope", "read"])?;
    let jaco = |line: &str| c.node(0).with_token(&token, &Vec::from_iter(line.split(' ')));
    let validate = format!("validate {}", checkout.path());
    for line in ["status", "ps", "get deployment shop", "why shop-web-0", "audit", &validate] {
        let run = jaco(line)?.exits(0)?;
        ensure!(!run.stdout.contains("gitlab"), "{line} shows a variable: {}", run.stdout);
    }
    ensure!(!jaco("doctor")?.stdout.contains("scope"));
    for line in ["diff shop@1", "restart shop", "get deployment shop --reveal"] {
        ensure!(jaco(line)?.error()?["code"] == "forbidden", "{line}");
    }
    Ok(())
}

fn a_confined_token_operates(c: &Cluster, token: &str, checkout: &Stack) -> Result<()> {
    let jaco = |line: &str| c.node(0).with_token(token, &Vec::from_iter(line.split(' ')));
    let file = checkout.dir().join("compose.yaml").display().to_string();
    let report = jaco("doctor")?.exits(0)?.json()?;
    let alerts = &report["production"]["advice"][1];
    ensure!(alerts["topic"] == "alerts" && alerts["result"] == "not_checked", "{report:#}");
    for line in [
        &format!("diff {} --name shop --exit-code", checkout.path()),
        "status",
        "ps",
        "logs shop",
        "why shop-web-0",
        "get deployment shop",
        "audit",
        "doctor",
        &format!("secret create key {file} --deployment shop"),
        &format!("secret rotate key {file} --deployment shop"),
        "secret rm key --deployment shop --yes",
        "rollback shop --yes",
        "restart shop",
        "scale shop/web=0",
        "wait shop",
        "delete shop --yes",
    ] {
        let run = jaco(line)?.exits(0).context(line.to_owned())?;
        ensure!(!run.stdout.contains("shop-db"), "{line}: {}", run.stdout);
    }
    ensure!(jaco("scale shop-db/db=0")?.error()?["code"] == "forbidden");
    c.node(0).container("shop-db", "db").map(drop)
}
