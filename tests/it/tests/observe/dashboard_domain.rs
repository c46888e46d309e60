//! The dashboard under a domain: every node serves it with an ACME certificate, behind a log-in.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Run, Stack, probe, with_cluster};
use jaco_lab::{Browser as Chromium, Pebble, PebbleOptions, until, until_true};
use serde_json::{Value, json};

const DOMAIN: &str = "jaco.test";
const TIMEOUT: Duration = Duration::from_mins(1);

/// curl as a browser: it trusts Pebble, and keeps its cookies.
struct Browser(PathBuf);

impl Browser {
    fn command(&self, node: &Node, path: &str, args: &[&str]) -> Command {
        let mut command = node.host().command("curl");
        let (root, jar) = (self.0.join("root.pem"), self.0.join("cookies"));
        command.args(["--silent", "--max-time", "60", "--header", "X-Jaco-Dashboard: 1"]);
        command.arg("--cacert").arg(root).arg("--cookie").arg(&jar).arg("--cookie-jar").arg(jar);
        command.args(["--resolve", &format!("{DOMAIN}:443:127.0.0.1")]);
        command.args(args).arg(format!("https://{DOMAIN}{path}"));
        command
    }

    /// Returns the status and the body. The status is 0 if the handshake fails.
    fn send(&self, node: &Node, path: &str, args: &[&str]) -> Result<(u16, String)> {
        let run = Run::of(self.command(node, path, args).args(["--write-out", "\n%{http_code}"]))?;
        let (body, status) = run.stdout.rsplit_once('\n').context("curl printed nothing")?;
        Ok((status.parse()?, body.to_owned()))
    }

    fn expect(&self, node: &Node, path: &str, args: &[&str], status: u16) -> Result<String> {
        let (got, body) = self.send(node, path, args)?;
        ensure!(got == status, "{got} for {path} through {}: {body}", node.name());
        Ok(body)
    }

    fn wait_for_page(&self, c: &Cluster, status: u16) -> Result<()> {
        c.nodes().iter().try_for_each(|node| {
            until_true(&format!("{status} through {}", node.name()), TIMEOUT, || {
                Ok(self.send(node, "/", &[])?.0 == status)
            })
        })
    }

    fn log_in(&self, node: &Node, token: &str, status: u16) -> Result<String> {
        self.expect(node, "/login", &["--json", &json!({ "token": token }).to_string()], status)
    }
}

/// Returns the status and the `Location` of a request over plain HTTP.
fn plain(node: &Node) -> Result<String> {
    let mut command = node.host().command("curl");
    command.args(["--silent", "--output", "/dev/null", "--header", &format!("Host: {DOMAIN}")]);
    command.args(["--write-out", "%{http_code} %{redirect_url}", "http://127.0.0.1/"]);
    Ok(Run::of(&mut command)?.stdout)
}

fn stack(name: &str, domain: &str) -> Result<Stack> {
    let routes = json!([{ "domain": domain, "port": 8080, "tls": "off" }]);
    let web = probe(json!({ "x-jaco": { "routes": routes } }));
    Stack::new(name, json!({ "services": { "web": web } }))
}

#[test]
fn every_node_serves_the_page_to_those_who_log_in() -> Result<()> {
    with_cluster("dashboard-domain", 2, 0, |c| {
        let pebble = form_with_acme(c)?;
        let (shop, blog) = (stack("shop", "shop.test")?, stack("blog", "blog.test")?);
        c.node(0).apply(&shop)?;
        c.node(0).apply(&blog)?;
        let browser = Browser(shop.dir().to_owned());
        fs::write(shop.dir().join("root.pem"), pebble.issuing_root()?)?;

        refused(c.node(0), &["cluster", "set", "dashboard.domain=shop.test"], "shop")?;
        c.node(1).ok(&["cluster", "set", &format!("dashboard.domain={DOMAIN}")])?;
        browser.wait_for_page(c, 200)?;
        refused(c.node(1), &["apply", &stack("other", DOMAIN)?.path()], "the dashboard")?;
        ensure!(plain(c.node(0))? == format!("308 https://{DOMAIN}/"));
        let certificates = c.node(1).ok(&["get", "certs"])?;
        ensure!(certificates[0]["domain"] == DOMAIN, "{certificates:#}");
        for subject in ["route", "cert"] {
            let why = c.node(1).ok(&["why", subject, DOMAIN])?;
            ensure!(why["ok"] == true && why.to_string().contains("the dashboard"), "{why:#}");
        }

        an_admin_only_reads(c, &browser)?;
        a_token_sees_its_deployment_until_it_is_revoked(c, &browser)?;

        c.node(0).ok(&["cluster", "set", "dashboard.enabled=false"])?;
        browser.wait_for_page(c, 503)?;
        c.node(0).ok(&["cluster", "set", "dashboard.enabled-"])?;
        browser.wait_for_page(c, 200)?;
        c.node_mut(1).daemon().restart()?;
        browser.wait_for_page(c, 200)?;
        c.healthy(&[0, 1])?;
        c.node(0).ok(&["cluster", "set", "dashboard.domain-"])?;
        browser.wait_for_page(c, 0)?;
        ensure!(plain(c.node(1))? == "404 ");
        ensure!(pebble.log()?.matches("Added order").count() == 1, "{}", pebble.log()?);
        Ok(())
    })
}

/// `actors/edge/dashboard/tools/browser/login.js` looks at the page.
#[test]
fn a_token_logs_in_on_a_desktop_and_a_phone() -> Result<()> {
    with_cluster("dashboard-login", 2, 0, |c| {
        let pebble = form_with_acme(c)?;
        let (shop, blog) = (stack("shop", "shop.test")?, stack("blog", "blog.test")?);
        c.node(0).apply(&shop)?;
        c.node(0).apply(&blog)?;
        c.node(0).ok(&["cluster", "set", &format!("dashboard.domain={DOMAIN}")])?;
        fs::write(shop.dir().join("root.pem"), pebble.issuing_root()?)?;
        Browser(shop.dir().to_owned()).wait_for_page(c, 200)?;

        let token = c.node(0).issue_token("shop-team", &["--scope", "deploy:shop"])?;
        let mut chromium = Chromium::start(c.node(0).host(), "login.js")?;
        chromium.call("open", json!([format!("https://{DOMAIN}/#/deployments/shop")]))?;
        chromium.call("refusesAWrongToken", json!([]))?;
        chromium.call("logsIn", json!([token]))?;
        chromium.call("logsOut", json!([]))?;
        chromium.call("logsIn", json!([token]))?;
        c.node(1).ok(&["token", "revoke", "shop-team", "--yes"])?;
        chromium.call("asksForAnotherToken", json!([])).map(drop)
    })
}

fn form_with_acme(c: &mut Cluster) -> Result<Pebble> {
    let pebble = Pebble::start(c.node(0).host(), &PebbleOptions::default())?;
    pebble.names().resolve(DOMAIN, &[c.node(1).host().address()])?;
    for node in 0..2 {
        let daemon = c.node_mut(node).daemon();
        pebble.env().iter().for_each(|(name, value)| daemon.set_env(name, value));
        daemon.set_env("JACO_INGRESS_ACCESS_LOG", "all");
        daemon.restart()?;
    }
    c.form("home", 2)?;
    Ok(pebble)
}

fn refused(node: &Node, args: &[&str], owner: &str) -> Result<()> {
    let Run { stderr, .. } = node.jaco(args)?.exits(1)?;
    ensure!(stderr.contains("host_claimed") && stderr.contains(owner), "{stderr}");
    Ok(())
}

fn an_admin_only_reads(c: &mut Cluster, browser: &Browser) -> Result<()> {
    let node = c.node(0);
    let body = browser.expect(node, "/v1/overview", &[], 401)?;
    ensure!(body.contains(r#""login":"token""#), "{body}");
    browser.log_in(node, &"0".repeat(64), 401)?;
    let token = node.issue_token("admin", &["--scope", "admin"])?;
    browser.log_in(node, &token, 200)?;
    let routes = browser.expect(c.node(1), "/v1/routes", &[], 200)?;
    ensure!(routes.contains(DOMAIN), "{routes}");
    browser.expect(node, "/v1/deployments/shop", &["--request", "DELETE"], 403)?;
    browser.expect(node, "/v1/tokens", &[], 403)?;
    browser.expect(node, "/v1/overview", &["--header", "Origin: https://shop.test"], 403)?;
    let cookies = fs::read_to_string(browser.0.join("cookies"))?;
    browser.expect(node, "/logout", &["--request", "POST"], 200)?;
    browser.expect(node, "/v1/overview", &[], 401)?;

    let secret = token.rsplit('-').next().context("no secret")?;
    let mac = cookies.trim_end().rsplit('.').next().context("no cookie")?;
    let log = until("the access log", TIMEOUT, || {
        let log = fs::read_to_string(c.node_mut(0).daemon().log())?;
        Ok(log.contains("/logout").then_some(log))
    })?;
    ensure!(!log.contains(secret) && !log.contains(mac) && !cookies.contains(secret));
    Ok(())
}

fn a_token_sees_its_deployment_until_it_is_revoked(c: &Cluster, browser: &Browser) -> Result<()> {
    let token = c.node(0).issue_token("shop-team", &["--scope", "deploy:shop"])?;
    browser.log_in(c.node(1), &token, 200)?;
    let mut watch = browser.command(c.node(0), "/v1/overview?watch=true", &["--no-buffer"]);
    let mut curl = watch.stdout(Stdio::piped()).spawn()?;
    let mut lines = BufReader::new(curl.stdout.take().context("no pipe")?);
    let (mut first, mut rest) = (String::new(), String::new());
    // The first line must arrive while the stream is open.
    lines.read_line(&mut first)?;
    c.node(1).ok(&["token", "revoke", "shop-team", "--yes"])?;
    lines.read_to_string(&mut rest)?;
    ensure!(curl.wait()?.success() && rest.contains("token_revoked"), "{first}{rest}");
    let overview: Value = serde_json::from_str(&first)?;
    ensure!(
        overview["deployments"][0]["status"]["name"] == "shop" && !first.contains("blog"),
        "{first}"
    );
    c.nodes().iter().try_for_each(|node| browser.expect(node, "/v1/overview", &[], 401).map(drop))
}
