//! Routes from labels: JACO and a real Traefik get the same compose file and the same requests.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Run, Stack, with_cluster, with_libraries};
use jaco_lab::{Host, Program, until_true};
use serde_json::json;

const COMPOSE: &str = include_str!("proxy_labels/compose.yaml");
const TRAEFIK: &str = include_str!("proxy_labels/traefik.yaml");
const NGINX: &str = include_str!("proxy_labels/nginx.conf");
const REQUESTS: &str = include_str!("proxy_labels/requests.txt");

/// One line of `requests.txt`.
struct Row {
    request: &'static str,
    of_traefik: &'static str,
    of_jaco: &'static str,
}

#[test]
#[ignore = "needs micromamba"]
fn requests_get_the_responses_of_traefik_or_are_refused() -> Result<()> {
    with_cluster("proxy-labels", 2, 1, |c| {
        import_image(c)?;
        let stack = Stack::new("labels", json!({}))?;
        fs::write(stack.dir().join("compose.yaml"), COMPOSE)?;
        self_signed(stack.dir())?;
        let (node, old) = (c.node(0), c.node(1).host());

        let asked = node.jaco(&["apply", &stack.path()])?.exits(2)?;
        ensure!(asked.stderr.contains("configuration is not in this compose file"), "{asked:?}");
        node.ok(&["apply", "--yes", &stack.path()])?;
        compare(node.host(), (80, 443), |row| row.of_jaco).context("JACO")?;
        let again = node.jaco(&["apply", &stack.path()])?.exits(0)?;
        ensure!(again.stdout.contains("No changes"), "{again:?}");

        let traefik = Program::traefik()?;
        fs::write(stack.dir().join("traefik.yaml"), TRAEFIK)?;
        let mut compose = old.command(Program::compose()?.path());
        compose.current_dir(stack.dir()).env("DOCKER_HOST", old.docker_host());
        compose.env("SOCKET", old.docker_socket()).env("PROGRAM", traefik.path());
        Run::of(compose.args(["-f", "compose.yaml", "-f", "traefik.yaml", "up", "-d"]))?
            .exits(0)?;
        compare(old, (8080, 8443), |row| row.of_traefik).context("Traefik")
    })
}

fn rows() -> impl Iterator<Item = Row> {
    REQUESTS.lines().filter_map(|line| {
        let (request, responses) = line.split_once(" => ")?;
        let (of_traefik, of_jaco) = responses.split_once(" but ").unwrap_or((responses, responses));
        Some(Row { request: request.trim(), of_traefik, of_jaco })
    })
}

/// Waits until the proxy on `host` reaches every service, and then sends each request once.
fn compare(host: &Host, ports: (u16, u16), expected: fn(&Row) -> &'static str) -> Result<()> {
    for name in ["app", "api", "sso", "secure"] {
        let request = format!("{}://{name}.test/", if name == "secure" { "https" } else { "http" });
        until_true(&request, Duration::from_secs(60), || {
            Ok(send(host, ports, &request)?.starts_with(['2', '3']))
        })?;
    }
    let mut differences = Vec::new();
    for row in rows() {
        // JACO may differ only by keeping a request from the service.
        ensure!(row.of_jaco == row.of_traefik || !row.of_jaco.starts_with('2'), "{}", row.request);
        let response = send(host, ports, row.request)?;
        if response != expected(&row) {
            differences.push(format!("{}: {response}, not {}", row.request, expected(&row)));
        }
    }
    ensure!(differences.is_empty(), "{differences:#?}");
    Ok(())
}

/// Sends a URL with options for curl. Returns the status, the body of a success, the target of a
/// redirect, and the name of a cookie.
fn send(host: &Host, (http, https): (u16, u16), request: &str) -> Result<String> {
    let mut curl = host.command("curl");
    curl.args(["--silent", "--insecure", "--path-as-is", "--noproxy", "*", "--max-time", "10"]);
    curl.args(["--connect-to", &format!(":80:127.0.0.1:{http}")]);
    curl.args(["--connect-to", &format!(":443:127.0.0.1:{https}")]);
    curl.args(["--write-out", "|%{http_code}|%header{location}|%header{set-cookie}"]);
    let output = Run::of(curl.args(request.split(' ')))?.stdout;
    let [cookie, location, status, body] = output.rsplitn(4, '|').collect::<Vec<_>>()[..] else {
        anyhow::bail!("curl printed {output}");
    };
    let cookie = cookie.split('=').next().unwrap_or_default();
    let mut words = vec![status, if status == "200" { body.trim() } else { location }, cookie];
    words.retain(|word| !word.is_empty());
    Ok(words.join(" "))
}

/// Imports nginx as the image `echo`, which exposes two of its three ports.
fn import_image(c: &Cluster) -> Result<()> {
    let mut files = with_libraries(&Program::fetch("nginx", "nginx")?, "nginx")?;
    let texts =
        [("nginx.conf", NGINX), ("var/lib/nginx/.keep", ""), ("etc/group", "nogroup:x:65534:\n")];
    let users = ("etc/passwd", "nobody:x:65534:65534::/:\n");
    files.extend(texts.into_iter().chain([users]).map(|(path, text)| (path.into(), text.into())));
    let config = json!({
        "Cmd": ["/nginx", "-e", "stderr", "-c", "/nginx.conf"],
        "ExposedPorts": { "9000/tcp": {}, "3000/tcp": {} },
    });
    c.lab().import_image_everywhere(&files, &config, "echo")
}

/// Writes the key and certificate of `secure.test` to `secure.pem`.
fn self_signed(directory: &Path) -> Result<()> {
    let options = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - \
                   -subj /CN=secure.test -addext subjectAltName=DNS:secure.test";
    let pem = Run::of(Command::new("openssl").args(options.split(' ')))?.exits(0)?.stdout;
    Ok(fs::write(directory.join("secure.pem"), pem)?)
}
