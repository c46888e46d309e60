//! `jaco self-upgrade` and `jaco install` on one host: what is refused, downloads, bad days, and the
//! changelog's step for a release that is too old.

use std::fs;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::install::release::{CRASH, HANG, Publisher};
use jaco_it::install::site::{Site, inventory, is_unchanged, script, shell};
use jaco_it::{Container, Stack, probe};
use jaco_lab::{Host, Lab, LabOptions, Release, until, until_true};
use serde_json::{Value, json};

const CURRENT: &str = concat!("jaco-v", env!("CARGO_PKG_VERSION"), "-linux-amd64");
const NEXT: &str = "jaco-v99.0.0-linux-amd64";
const TIMEOUT: Duration = Duration::from_mins(2);

/// Prints the units, and the capabilities that the running daemon has got from them.
const UNITS_IN_USE: &str = "cat /etc/systemd/system/jaco.service /etc/systemd/system/jaco.socket
    grep CapBnd /proc/$(systemctl show --property MainPID --value jaco)/status";

/// Serves the working directory over TLS behind a redirect, and a proxy that leads there.
const SERVER: &str = r#"
import http.server, select, socket, ssl, threading
class Handler(http.server.SimpleHTTPRequestHandler):
    def do_GET(self):
        if not self.path.startswith("/latest/"):
            return super().do_GET()
        self.send_response(302)
        self.send_header("Location", self.path.removeprefix("/latest"))
        self.end_headers()
    def do_CONNECT(self):
        ends = [self.connection, socket.create_connection(("127.0.0.1", 8443))]
        self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
        while data := (source := select.select(ends, [], [])[0][0]).recv(65536):
            ends[source is ends[0]].sendall(data)
files, proxy = (http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler) for port in (8443, 3128))
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("tls.crt", "tls.key")
files.socket = tls.wrap_socket(files.socket, server_side=True)
threading.Thread(target=files.serve_forever).start()
open("ready", "w")
proxy.serve_forever()
"#;

struct Trial<'a> {
    site: Site<'a>,
    host: &'a Host,
    publisher: Publisher,
}

impl Trial<'_> {
    /// Publishes a tiny archive, whose binary has only the header of one.
    fn tiny(&self, publisher: &Publisher, name: &str, before: &str, after: &str) -> Result<String> {
        let header = format!("head -c 64 {} >jaco; {before}", self.site.jaco.display());
        publisher.publish(name, "/bin/true".as_ref(), &header, after)
    }

    fn fails(&self, command: &str, exit: i32, code: &str, text: &str) -> Result<()> {
        let error = script(self.host, command)?.exits(exit)?.error()?;
        ensure!(error["code"] == code && error.to_string().contains(text), "{command}: {error:#}");
        Ok(())
    }

    /// Checks that the first binary is installed, that its daemon serves, and that nothing is left.
    fn is_as_installed(&self) -> Result<()> {
        let jaco = self.site.jaco.display();
        let left = shell(
            self.host,
            &format!(
                "cmp {jaco} /usr/local/bin/jaco; jaco cluster status >&2
                cmp {jaco} /proc/$(systemctl show --property MainPID --value jaco)/exe
                find /usr/local/bin /etc/jaco /etc/systemd -name '*.undo' -o -name '*.tmp'"
            ),
        )?;
        ensure!(left.is_empty(), "{left}");
        Ok(())
    }

    /// Returns the ID and start time of the only container of `shop`, which must run.
    fn container_start(&self) -> Result<(String, Value)> {
        let engine = self.host.engine();
        let container = Container::of_deployment(&engine, "shop")?.pop().context("no container")?;
        ensure!(container.state == "running", "{container:?}");
        let started_at = engine.inspect(&container.id)?["State"]["StartedAt"].take();
        Ok((container.id, started_at))
    }
}

fn bad_releases_change_nothing(t: &Trial<'_>) -> Result<()> {
    let ours = |name, before, after| t.tiny(&t.publisher, name, before, after);
    let stranger = Publisher::new()?;
    let renamed =
        "mv $ARCHIVE jaco-v99.1.0-linux-amd64.tar.gz; ARCHIVE=jaco-v99.1.0-linux-amd64.tar.gz";
    let resigned = format!(
        "{renamed}; sha256sum $ARCHIVE >SHA256SUMS; minisign -S -s ../secret -m SHA256SUMS"
    );
    let to_arm = r"printf '\267' | dd of=jaco bs=1 seek=18 conv=notrunc";
    let before = inventory(t.host)?;
    for (file, text) in [
        (t.tiny(&stranger, NEXT, "", "")?, "key that is not trusted"),
        (ours(NEXT, "", "echo >>SHA256SUMS")?, "changed after it was signed"),
        (ours(NEXT, "", "rm SHA256SUMS.minisig")?, "SHA256SUMS.minisig"),
        (ours(NEXT, "", "echo >>$ARCHIVE")?, "digest"),
        (ours(NEXT, "", "truncate -s -1 $ARCHIVE")?, "digest"),
        (ours(NEXT, "", "truncate -s 257M $ARCHIVE")?, "larger than 256 MiB"),
        (ours(NEXT, "", renamed)?, "not listed"),
        (ours(NEXT, "", &resigned)?, "it contains jaco-v99.0.0"),
        (ours("jaco-v99.0.0-linux-arm64", to_arm, "")?, "linux-amd64"),
        (ours(NEXT, to_arm, "")?, "not a Linux binary for x86_64"),
        (ours("jaco-v0.5.9-linux-amd64", "", "")?, "--allow-downgrade"),
        (ours(NEXT, "touch extra", "")?, "/extra"),
        (ours(NEXT, "ln -sf /etc/passwd LICENSE", "")?, "/LICENSE"),
        (ours(NEXT, "rm jaco.1", "")?, "lacks jaco.1"),
        (format!("{} --sha256 00", ours(NEXT, "", "")?), "digest"),
        ("/bin/true".to_owned(), "--sha256"),
    ] {
        let command = format!("jaco -o json self-upgrade --file {file}");
        t.fails(&command, 1, "upgrade_verification_failed", text)?;
    }
    let broken = format!("jaco -o json self-upgrade --file {}", ours(NEXT, "", "")?);
    t.fails(&broken, 4, "upgrade_failed", "nothing was changed")?;
    shell(t.host, "chmod g+w /etc/jaco/release-keys")?;
    t.fails(&broken, 1, "upgrade_verification_failed", "key that is not trusted")?;
    shell(t.host, "chmod g-w /etc/jaco/release-keys")?;
    is_unchanged(t.host, &before)
}

fn a_release_is_downloaded_through_a_proxy(t: &Trial<'_>) -> Result<()> {
    let (dir, archive) = (t.publisher.dir(), t.tiny(&t.publisher, NEXT, "", "")?);
    let (shown, cd) = (dir.display(), format!("cd {}", dir.display()));
    shell(
        t.host,
        &format!(
            "{cd}; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout tls.key \
            -out tls.crt -subj /CN=releases -addext basicConstraints=CA:FALSE \
            -addext subjectAltName=DNS:releases.test"
        ),
    )?;
    fs::write(dir.join("server.py"), SERVER)?;
    let mut server = t.host.command("sh");
    server.args(["-c", &format!("{cd}; exec python3 server.py")]).stderr(Stdio::null());
    let mut server = server.spawn()?;
    let url = archive.replace(&shown.to_string(), "https://releases.test/latest");
    let get = format!(
        "env -u NO_PROXY -u no_proxy HTTPS_PROXY=http://127.0.0.1:3128 \
        jaco -o json self-upgrade --dry-run --url {url}"
    );
    let trusting = format!("SSL_CERT_FILE={shown}/tls.crt {get}");
    let outcome = (|| {
        until_true("the server", TIMEOUT, || Ok(dir.join("ready").is_file()))?;
        t.fails(&get, 1, "unreachable", "cannot download")?;
        t.fails(&format!("{trusting}x"), 1, "unreachable", "404")?;
        script(t.host, &trusting)?.exits(0)?.json()
    })();
    server.kill().and_then(|()| server.wait())?;
    ensure!(outcome?["to"] == "v99.0.0");
    Ok(())
}

fn a_daemon_that_hangs_is_replaced_although_the_terminal_is_lost(t: &Trial<'_>) -> Result<()> {
    let hanging = t.publisher.with_daemon(&t.site.jaco, HANG)?;
    let (out, jaco) = (t.publisher.dir().join("out"), t.site.jaco.display());
    let (out, undo) = (out.display(), "/usr/local/bin/jaco.undo");
    let run = script(
        t.host,
        &format!(
            "jaco -o json self-upgrade {hanging} & upgrade=$!
            while kill -0 $upgrade && ! test -e {undo}; do sleep 0.05; done
            kill -HUP $upgrade $(pgrep -P $upgrade); {jaco} install 2>{out} || wait $upgrade"
        ),
    )?
    .exits(4)?;
    ensure!(run.json()?["rolled_back"] == true && run.error()?["details"]["gate"] == "progress");
    ensure!(shell(t.host, &format!("cat {out}"))?.contains("another installation"));
    t.is_as_installed()
}

fn the_way_back_outlasts_an_installation_that_was_killed(t: &Trial<'_>) -> Result<()> {
    let file = |code| -> Result<String> {
        let flags = t.publisher.with_daemon(&t.site.jaco, code)?;
        Ok(flags.split(' ').nth(1).context("no file")?.to_owned())
    };
    let (hanging, crashing) = (file(HANG)?, file(CRASH)?);
    shell(
        t.host,
        &format!(
            "{hanging} install & install=$!
            while kill -0 $install && ! pgrep -P $install -f restart; do sleep 0.02; done
            kill -KILL $install; cmp {hanging} /usr/local/bin/jaco"
        ),
    )?;
    let runs = format!("cmp {hanging} /proc/$(systemctl show --property MainPID --value jaco)/exe");
    until("the new daemon", TIMEOUT, || Ok(shell(t.host, &runs).ok()))?;
    t.fails(&format!("{crashing} -o json install"), 4, "upgrade_failed", "runs again")?;
    t.is_as_installed()
}

fn a_signed_release_replaces_the_daemon_once(t: &Trial<'_>) -> Result<()> {
    let archive = t.publisher.publish(CURRENT, &t.site.jaco, "echo >>jaco", "")?;
    let upgrade = || script(t.host, &format!("jaco -o json self-upgrade --file {archive}"));
    let (done, version) = (upgrade()?.exits(0)?.json()?, concat!("v", env!("CARGO_PKG_VERSION")));
    ensure!(
        done == json!({ "from": version, "to": version, "rolled_back": false, "started": true })
    );
    let before = inventory(t.host)?;
    upgrade()?.exits(0)?;
    is_unchanged(t.host, &before)?;
    shell(t.host, "jaco.prev install")?;
    t.is_as_installed()
}

/// The unit of that release lacks capabilities. `fresh` is a host that has never had another version.
fn the_first_release_is_replaced_only_by_hand(t: &Trial<'_>, fresh: &Host) -> Result<()> {
    let old = t.publisher.dir().join("old");
    fs::copy(Release::V0_1.binary()?, &old)?;
    let (old, new) = (old.display(), t.site.jaco.display());
    shell(t.host, &format!("{old} install; jaco cluster init"))?;
    let stack = Stack::new("shop", json!({ "services": { "web": probe(json!({})) } }))?;
    let apply = || script(t.host, &format!("jaco -o json apply {}", stack.path()))?.exits(0);
    until("the release to run a service", TIMEOUT, || Ok(apply().ok()))?;
    let container = t.container_start()?;

    let install = format!("{new} -o json install");
    t.fails(&install, 1, "version_skew", "--no-start")?;
    shell(t.host, &format!("cmp {old} /usr/local/bin/jaco"))?;

    let done = script(t.host, &format!("{install} --no-start"))?.exits(0)?.json()?;
    ensure!(done["warnings"].to_string().contains("systemctl restart jaco"), "{done:#}");
    // The installed file is now of this version, and only the process shows the release.
    t.fails(&install, 1, "version_skew", Release::V0_1.version)?;
    shell(
        t.host,
        &format!("cmp {old} /proc/$(systemctl show --property MainPID --value jaco)/exe"),
    )?;

    shell(t.host, "systemctl restart jaco")?;
    until_true("the raise to the floor", TIMEOUT, || {
        let view = script(t.host, "jaco -o json cluster status")?.json().unwrap_or_default();
        Ok(view["features"]["level"] == Release::LAST.level)
    })?;
    t.is_as_installed()?;
    let units = shell(t.host, UNITS_IN_USE)?;
    ensure!(units == shell(fresh, UNITS_IN_USE)?, "the daemon runs with {units}");
    let applied = apply()?.json()?;
    ensure!(applied["changed"] == false, "{applied:#}");
    ensure!(t.container_start()? == container, "the container was restarted or replaced");
    Ok(())
}

#[test]
fn only_a_verified_and_working_release_stays_and_release_0_1_is_replaced_by_hand() -> Result<()> {
    let lab = Lab::up(LabOptions::new("self-upgrade", 3))?;
    let site = Site::of(&lab)?;
    let t = Trial { host: &site.servers[0], site, publisher: Publisher::new()? };
    let (jaco, keys) = (t.site.jaco.display(), t.publisher.dir().display());
    shell(
        t.host,
        &format!(
            "{jaco} install; jaco cluster init
            install -D -m 644 {keys}/minisign.pub /etc/jaco/release-keys/test.pub"
        ),
    )?;
    let steps = [
        a_release_is_downloaded_through_a_proxy,
        a_daemon_that_hangs_is_replaced_although_the_terminal_is_lost,
        the_way_back_outlasts_an_installation_that_was_killed,
        bad_releases_change_nothing,
        a_signed_release_replaces_the_daemon_once,
    ];
    steps.iter().try_for_each(|step| step(&t)).with_context(|| t.site.logs())?;

    let servers = t.site.servers;
    let t = Trial { host: &servers[1], ..t };
    the_first_release_is_replaced_only_by_hand(&t, &servers[0]).with_context(|| t.site.logs())?;
    lab.down()
}
