//! The API over TLS on three nodes: tokens work everywhere, end everywhere, and are stored nowhere.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Run, Stack, probe, unix_ms, with_cluster};
use jaco_lab::{output, until};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_mins(1);

#[test]
fn tokens_work_and_end_on_every_node() -> Result<()> {
    with_cluster("tokens", 3, 0, |c| {
        for node in 0..3 {
            c.node_mut(node)
                .daemon()
                .restart_with(&[("JACO_LOG", "debug"), ("JACO_API_LISTEN", "127.0.0.1:7443")])?;
        }
        let created = c.node(0).ok(&["cluster", "init", "--no-systemd-enable"])?;
        let admin = created["operator_token"].as_str().context("no token")?;
        c.node(0).wait_until_ready()?;
        c.join(1, 0)?;
        c.join(2, 0)?;
        c.healthy(&[0, 1, 2])?;
        let me = c.node(1).with_token(admin, &["whoami"])?.exits(0)?.json()?;
        ensure!(
            me == json!({ "identity": "bootstrap", "scopes": ["admin"], "allows_privileged": false })
        );

        let issue = ["token", "issue", "--name", "ci", "--scope", "deploy:shop"];
        let issued = c.node(2).with_token(admin, &issue)?.exits(0)?.json()?;
        let ci = issued["token"].as_str().context("no token")?;
        let mut printed = deploy_as(c.node(1), ci)?;
        ensure!(code(&c.node(0).with_token(ci, &issue)?)? == "forbidden");
        call_with_curl(c.node(0), ci)?;
        printed += &revoke_during_streams(c, admin, ci)?;

        let brief = c.node(0).issue_token("brief", &["--scope", "read", "--expires", "3s"])?;
        ensure!(code(&c.node(1).with_token(&brief, &["audit", "-f"])?)? == "token_expired");
        let listed = c.node(2).ok(&["token", "list"])?;
        let row = &listed[2];
        ensure!(row["issued_by"] == "bootstrap" && row["last_used_at"].is_string(), "{listed:#}");
        printed += &format!("{listed}{}", c.node(0).ok(&["audit"])?);
        [admin, ci, &brief].iter().try_for_each(|token| is_nowhere(c, token, &printed))
    })
}

#[test]
fn a_host_with_only_a_public_address_listens_only_if_asked() -> Result<()> {
    const PUBLIC: &str = "203.0.113.5";
    with_cluster("public", 1, 0, |c| {
        let host = c.node(0).host().clone();
        let run = |line: &str| Run::of(host.command("sh").args(["-ec", line]))?.exits(0);
        run(&format!(
            "link=$(ip -o address show to {} | cut -d' ' -f2)
             ip address flush dev $link; ip address add {PUBLIC}/24 dev $link",
            host.address()
        ))?;
        let created = c.node(0).ok(&["cluster", "init", "--no-systemd-enable"])?;
        let token = created["operator_token"].as_str().context("no token")?;
        let listening = || Ok::<_, anyhow::Error>(run("ss -Hltn")?.stdout);
        ensure!(created["server"].is_null() && !listening()?.contains(":700"), "{}", listening()?);

        c.node_mut(0).daemon().restart_with(&[("JACO_API_LISTEN", "0.0.0.0:7000")])?;
        let node = c.node(0);
        node.wait_until_ready()?;
        let ca = node.with_token(token, &["--server", PUBLIC, "ca", "show"])?.exits(0)?.json()?;
        ensure!(
            ca["server"] == format!("{PUBLIC}:7000") && ca["ca_digest"] == created["ca_digest"]
        );
        ensure!(!listening()?.contains(":7001"), "{}", listening()?);
        ensure!(node.fails(1, &["node", "issue-join-token"])?["code"] == "unsupported");
        // The certificate is renewed, because it lacks the new address.
        let mut curl = host.command("curl");
        curl.args(["-fsS", "--noproxy", "*", "--cacert"])
            .arg(node.daemon_dir().join("node/ca.crt"));
        curl.arg(format!("https://{PUBLIC}:7000/healthz"));
        until("a certificate for the address", TIMEOUT, || Ok(Run::of(&mut curl)?.exits(0).ok()))
            .map(drop)
    })
}

#[test]
fn a_node_without_a_leader_answers_tokens_only_for_diagnosis() -> Result<()> {
    with_cluster("leaderless", 2, 2, |c| {
        let token = c.node(0).issue_token("viewer", &["--scope", "read"])?;
        c.node(1).with_token(&token, &["ps"])?.exits(0)?;
        c.node_mut(0).daemon().stop()?;
        let refusal = until("the refusal of a token", TIMEOUT, || {
            Ok(c.node(1).with_token(&token, &["ps"])?.exits(1).ok())
        })?;
        ensure!(refusal.stderr.contains("missed a revocation"), "{refusal:?}");
        c.node(1).with_token(&token, &["status"])?.exits(0).map(drop)
    })
}

fn code(run: &Run) -> Result<Value> {
    Ok(run.clone().exits(1)?.error()?["code"].clone())
}

/// Returns the verbose output.
fn deploy_as(node: &Node, token: &str) -> Result<String> {
    let stack = Stack::new("shop", json!({ "services": { "web": probe(json!({})) } }))?;
    // A token for one deployment takes no image from a node's engine, and labs have no registry.
    node.apply(&stack)?;
    let scaled = node.with_token(token, &["-v", "scale", "shop/web=2"])?.exits(0)?;
    let audit = node.ok(&["audit", "--type", "scale"])?;
    ensure!(audit[0]["identity"] == "ci", "{audit:#}");
    let history = node.ok(&["history", "shop"])?;
    let first = history.as_array().and_then(|all| all.last()).context("no history")?;
    ensure!(first["identity"] == "local" && first["os_user"].is_string(), "{history:#}");
    Ok(scaled.stdout + &scaled.stderr)
}

fn call_with_curl(node: &Node, token: &str) -> Result<()> {
    let curl = |token: &str, flags: &[&str], url: &str| -> Result<String> {
        let mut curl = node.host().command("curl");
        curl.args(["-sS", "--noproxy", "*", "--path-as-is", "-w", " %{http_code}", "--cacert"]);
        curl.arg(node.daemon_dir().join("node/ca.crt")).args(flags).arg(url);
        if !token.is_empty() {
            curl.args(["--oauth2-bearer", token]);
        }
        output(&mut curl)
    };
    let (main, wrong) = (format!("https://{}:7000", node.host().address()), "0".repeat(64));
    for (token, url, wanted) in [
        (token, format!("{main}/v1/whoami"), r#""identity":"ci""#),
        (token, "https://127.0.0.1:7443/v1/whoami".to_owned(), r#""identity":"ci""#),
        ("", format!("{main}/healthz"), "ok\n 200"),
        ("", format!("{main}/v1/version"), " 200"),
        ("", format!("{main}/v1/cluster"), r#""initialized":true"#),
        ("", format!("{main}/metrics"), r#""reason":"missing""#),
        (&wrong, format!("{main}/v1/status"), r#""reason":"unknown""#),
        (token, format!("{main}/v1/replicas?newer=1"), r#""field":"newer""#),
    ] {
        let reply = curl(token, &[], &url)?;
        ensure!(reply.contains(wanted), "{url}: {reply}");
    }
    for path in ["/v1/tokens", "//v1/tokens", "/v1/tokens/", "/V1/Tokens", "/v1/%74okens"]
        .into_iter()
        .chain(["/healthz/../v1/tokens", "/v1/version%2f..%2ftokens", "/v1/tokens?/healthz"])
    {
        for token in ["", token] {
            let reply = curl(token, &[], &format!("{main}{path}"))?;
            ensure!(
                [" 401", " 403", " 404"].iter().any(|status| reply.ends_with(status)),
                "{path}: {reply}"
            );
        }
    }
    // The body never arrives, so only a server that does not wait for it can answer.
    let short = ["-m", "20", "-H", "Content-Length: 1000000", "-d", "{"];
    ensure!(curl(&wrong, &short, &format!("{main}/v1/deployments"))?.ends_with(" 401"));
    let metrics =
        curl(&node.issue_token("scraper", &["--scope", "read"])?, &[], &format!("{main}/metrics"))?;
    ensure!(metrics.contains(r#"jaco_auth_failures_total{reason="unknown"} 2"#), "{metrics}");
    Ok(())
}

/// Returns the errors of the streams.
fn revoke_during_streams(c: &Cluster, admin: &str, token: &str) -> Result<String> {
    let mut streams: Vec<Child> = Vec::new();
    for node in c.nodes() {
        for args in [&["logs", "-f", "shop"][..], &["status", "-w"], &["audit", "-f"]] {
            let mut command = node.command_with_token(token, args);
            let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
            let stdout = child.stdout.as_mut().context("no stdout")?;
            ensure!(
                BufReader::new(stdout).read_line(&mut String::new())? > 0,
                "{args:?} is silent"
            );
            streams.push(child);
        }
    }
    c.node(1).with_token(admin, &["token", "revoke", "ci"])?.exits(0)?;
    let (revoked, mut errors) = (unix_ms(), String::new());
    for mut stream in streams {
        let status = until("the end of a stream", TIMEOUT, || Ok(stream.try_wait()?))?;
        let mut error = String::new();
        stream.stderr.take().context("no stderr")?.read_to_string(&mut error)?;
        ensure!(status.code() == Some(1) && error.contains("token_revoked"), "{status}: {error}");
        errors += &error;
    }
    println!("all streams had ended {} ms after the revocation", unix_ms() - revoked);
    for node in c.nodes() {
        ensure!(code(&node.with_token(token, &["ps"])?)? == "token_revoked");
    }
    Ok(errors)
}

/// Searches the outputs, the daemons' logs and their data directories for the token's secret.
fn is_nowhere(c: &Cluster, token: &str, printed: &str) -> Result<()> {
    let (_, secret) = token.rsplit_once('-').context("no secret")?;
    ensure!(!printed.contains(secret), "{printed}");
    for node in c.nodes() {
        let log = fs::read_to_string(node.process().log())?;
        ensure!(log.contains("token_issue") && !log.contains(secret), "the log of {}", node.name());
        let grep = |text: &str| {
            Run::of(node.host().command("grep").args(["-rlaF", text]).arg(node.daemon_dir()))
        };
        grep("issue_token")?.exits(0)?;
        let found = grep(secret)?.stdout;
        ensure!(found.is_empty(), "{found}");
    }
    Ok(())
}
