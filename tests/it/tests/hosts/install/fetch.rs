//! The client fetches the archive for each host's processor, and a bad release changes no host.
//!
//! One host only reports arm64, so its archive is chosen and copied, but does not run there.

use std::fs;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::install::release::Publisher;
use jaco_it::install::site::{Site, inventory, is_unchanged, shell};
use jaco_it::{Run, list};
use jaco_lab::{Host, Lab, LabOptions, until_true};

const AMD64: &str = concat!("jaco-v", env!("CARGO_PKG_VERSION"), "-linux-amd64");
const ARM64: &str = concat!("jaco-v", env!("CARGO_PKG_VERSION"), "-linux-arm64");
const OLD: &str = "jaco-v0.6.0-linux-arm64";
const REFUSED: &str = "upgrade_verification_failed";

/// Writes the processor arm64 into the header of a binary.
const TO_ARM: &str = r"printf '\267' | dd of=jaco bs=1 seek=18 conv=notrunc";
const SIGN: &str = "sha256sum *.tar.gz >SHA256SUMS; minisign -S -s ../secret -m SHA256SUMS >&2";

/// The address of [`SERVER`] on the laptop. No other host can reach it.
const MIRROR: &str = "http://127.0.0.1:8080";

/// Serves `/MANNER/PATH` from a directory, also as a proxy with the login `me:hunter2`.
const SERVER: &str = r#"
import http.server, os, sys
class Handler(http.server.SimpleHTTPRequestHandler):
    def do_GET(self):
        path = self.path.removeprefix("http://releases.test")
        if path != self.path and self.headers["Proxy-Authorization"] != "Basic bWU6aHVudGVyMg==":
            return self.send_error(407)
        _, self.manner, self.path = path.split("/", 2)
        if self.manner != "moved":
            return super().do_GET()
        self.send_response(302)
        self.send_header("Location", f"http://localhost:8080/whole/{self.path}?sig=hunter2")
        self.end_headers()
    def copyfile(self, source, target):
        if self.manner == "whole" or "SHA256SUMS" in self.path:
            return super().copyfile(source, target)
        target.write(source.read(100))
        if self.manner == "stalled":
            self.rfile.read()
os.chdir(sys.argv[1])
server = http.server.ThreadingHTTPServer(("127.0.0.1", 8080), Handler)
open("ready", "w")
server.serve_forever()
"#;

struct Trial<'a> {
    site: Site<'a>,
    publisher: Publisher,
    /// The directory of a release for both processors. Its binary for amd64 is not the laptop's.
    release: String,
}

impl Trial<'_> {
    /// Returns the URL at which the mirror serves a directory in this manner.
    fn url(&self, manner: &str, directory: &str) -> String {
        directory.replace(&*self.publisher.dir().to_string_lossy(), &format!("{MIRROR}/{manner}"))
    }

    /// Runs a command with a release address in its environment, and the mirror as its proxy.
    fn jaco(&self, address: &str, line: &str) -> Result<Run> {
        let mut command = self.site.command(line);
        command.env_remove("NO_PROXY").env_remove("no_proxy");
        command.env("HTTP_PROXY", MIRROR.replace("//", "//me:hunter2@"));
        let run = Run::of(command.env("JACO_RELEASE_URL", address))?;
        ensure!(!run.stderr.contains("hunter2"), "{}", run.stderr);
        Ok(run)
    }

    /// Requires an error with this code and text, which leaves all hosts as they were.
    fn refuses(&self, address: &str, line: &str, code: &str, text: &str) -> Result<()> {
        let before = self.site.servers.iter().map(inventory).collect::<Result<Vec<_>>>()?;
        let run = self.jaco(address, line)?;
        let error = run.error()?;
        ensure!(error["code"] == code && error.to_string().contains(text), "{text}: {error:#}");
        let mut hosts = self.site.servers.iter().zip(&before);
        hosts.try_for_each(|(host, before)| is_unchanged(host, before))
    }
}

/// Publishes an archive whose binary has only the header of one. Returns its directory.
fn tiny(publisher: &Publisher, name: &str, before: &str, after: &str) -> Result<String> {
    let before = format!("truncate -s 64 jaco; {before}");
    directory_of(&publisher.publish(name, Path::new("/bin/true"), &before, after)?)
}

fn directory_of(archive: &str) -> Result<String> {
    Ok(archive.rsplit_once('/').context("no directory")?.0.to_owned())
}

/// Makes `uname` on the host print this processor.
pub(crate) fn report_processor(host: &Host, machine: &str) -> Result<()> {
    let script = format!("#!/bin/sh\n/usr/bin/uname \"$@\" | sed s/x86_64/{machine}/\n");
    fs::write(host.path("/usr/local/bin/uname"), script)?;
    shell(host, "chmod +x /usr/local/bin/uname").map(drop)
}

fn a_client_without_address_or_key_says_what_to_do(t: &Trial<'_>) -> Result<()> {
    let line = "cluster init ssh://node-2";
    report_processor(&t.site.servers[1], "armv7l")?;
    t.refuses(&t.release, line, "unsupported", "node-2 has the processor armv7l")?;
    report_processor(&t.site.servers[1], "aarch64")?;
    t.refuses("", line, "unsupported", "--release-url")?;
    t.refuses(&t.release, line, REFUSED, "/etc/jaco/release-keys")?;
    let key = t.publisher.dir().join("minisign.pub");
    let trust = format!("install -D -m 644 {} /etc/jaco/release-keys/test.pub", key.display());
    shell(t.site.laptop.host(), &trust).map(drop)
}

fn a_host_that_reports_arm64_gets_that_archive(t: &Trial<'_>) -> Result<()> {
    let line = "cluster init ssh://node-2";
    let copied = format!("{ARM64}.tar.gz does not run on node-2");
    let moved = t.url("moved", &t.release);
    for address in [&t.release, &moved, &moved.replace(MIRROR, "http://releases.test")] {
        t.refuses(address, line, "upgrade_failed", &copied)?;
    }
    let with_file = format!("{line} --file {}/{ARM64}.tar.gz", t.release);
    t.refuses("", &with_file, "upgrade_failed", &copied)?;

    let command = format!("{} {line} --release-url {moved}", t.site.jaco.display());
    let mut terminal = t.site.laptop.command("script");
    let shown = Run::of(terminal.env("TERM", "xterm").args(["-qec", &command, "/dev/null"]))?;
    ensure!(shown.stdout.contains("[====================] "), "{}", shown.stdout);
    Ok(())
}

fn a_bad_release_changes_no_host(t: &Trial<'_>) -> Result<()> {
    let line = "cluster init ssh://node-2";
    let damaged = |after| tiny(&t.publisher, ARM64, TO_ARM, after);
    let renamed = format!("mv $ARCHIVE {ARM64}.tar.gz; {SIGN}");
    let stranger = "minisign -G -W -p pub -s key >&2; minisign -S -s key -m SHA256SUMS >&2";
    for (directory, code, text) in [
        (damaged(stranger)?, REFUSED, "key that is not trusted"),
        (damaged("echo >>SHA256SUMS")?, REFUSED, "changed after it was signed"),
        (damaged("echo '<html>' >SHA256SUMS.minisig")?, REFUSED, "not a minisign signature"),
        (damaged("truncate -s -1 $ARCHIVE")?, REFUSED, "digest"),
        (damaged("rm SHA256SUMS.minisig")?, "unreachable", "minisig: the server answers 404"),
        (damaged("rm $ARCHIVE")?, "unreachable", "arm64.tar.gz: the server answers 404"),
        (tiny(&t.publisher, OLD, TO_ARM, "")?, REFUSED, "it is v0.6.0, but this jaco is"),
        (tiny(&t.publisher, OLD, TO_ARM, &renamed)?, REFUSED, "it contains jaco-v0.6.0"),
        (tiny(&t.publisher, AMD64, "", "")?, REFUSED, "it has no jaco-"),
        (tiny(&t.publisher, ARM64, "", "")?, REFUSED, "not a Linux binary for aarch64"),
    ] {
        t.refuses(&t.url("whole", &directory), line, code, text)?;
    }
    t.refuses(&damaged("rm $ARCHIVE")?, line, "not_found", ARM64)?;
    t.refuses(&t.url("cut", &t.release), line, "unreachable", "cut 3 times, last after 100 B")?;
    t.refuses(&t.url("stalled", &t.release), line, "unreachable", "tar.gz: nothing arrived")
}

fn the_address_is_needed_only_for_another_processor(t: &Trial<'_>) -> Result<()> {
    t.jaco("/absent", "cluster init ssh://node-1")?.exits(0)?;
    t.refuses(&t.url("cut", &t.release), "node add ssh://node-2", "unreachable", "was cut")?;
    report_processor(&t.site.servers[1], "x86_64")?;
    t.jaco("/absent", &format!("node add ssh://node-2 --release-url {}", t.release))?.exits(0)?;
    Ok(())
}

fn an_upgrade_needs_the_archives_of_all_nodes_and_fetches_each_once(t: &Trial<'_>) -> Result<()> {
    let line = format!("cluster upgrade -y --release-url {}", t.url("moved", &t.release));
    report_processor(&t.site.servers[1], "aarch64")?;
    fs::remove_file(format!("{}/{ARM64}.tar.gz", t.release))?;
    t.refuses("", &line, "unreachable", ARM64)?;

    report_processor(&t.site.servers[1], "x86_64")?;
    let run = t.jaco("", &line)?.exits(0)?;
    ensure!(run.stderr.matches("Downloading").count() == 1, "{}", run.stderr);
    let report = run.json()?;
    let states = Vec::from_iter(list(&report["nodes"])?.iter().map(|node| &node["state"]));
    ensure!(states == ["current", "upgraded"], "{report:#}");
    Ok(())
}

#[test]
fn each_host_gets_its_signed_archive_or_stays_unchanged() -> Result<()> {
    let lab = Lab::up(LabOptions::new("fetch", 3))?;
    let site = Site::of(&lab)?;
    let publisher = Publisher::new()?;
    let add_arm = format!("cp {}/*.tar.gz .; {SIGN}", tiny(&publisher, ARM64, TO_ARM, "")?);
    let release = directory_of(&publisher.publish(AMD64, &site.jaco, "echo >>jaco", &add_arm)?)?;
    let t = Trial { site, publisher, release };
    let steps = [
        a_client_without_address_or_key_says_what_to_do,
        a_host_that_reports_arm64_gets_that_archive,
        a_bad_release_changes_no_host,
        the_address_is_needed_only_for_another_processor,
        an_upgrade_needs_the_archives_of_all_nodes_and_fetches_each_once,
    ];
    let mut python = t.site.laptop.command("python3");
    python.args(["-c", SERVER]).arg(t.publisher.dir());
    let mut server = python.stderr(Stdio::null()).spawn()?;
    let ready = t.publisher.dir().join("ready");
    let outcome = until_true("the mirror", Duration::from_secs(120), || Ok(ready.is_file()))
        .and_then(|()| steps.iter().try_for_each(|step| step(&t)));
    server.kill().and_then(|()| server.wait())?;
    outcome.with_context(|| t.site.logs())?;
    lab.down()
}
