//! From a release and bare hosts to a site with HTTPS, in five commands.
//!
//! `cargo xtask test --install` makes the release, unless `JACO_TEST_PACKAGES` names a finished one.

mod fetch;
mod laptop;
mod name_lookup;
mod world;

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use jaco_it::install::release::{LAB_URL, PACKAGES_VARIABLE};
use jaco_it::install::site::{Site, inventory, is_unchanged, script};
use jaco_it::{IMAGE, Run, unix_ms};
use jaco_lab::{Host, Lab, LabOptions, until_every};
use serde_json::json;

use crate::laptop::BareLaptop;
use crate::world::{DOMAIN, World};

const GUIDE: &str = include_str!("../../../../../docs/guide/getting-started.md");

/// The guide's placeholder for the address of a release.
const GUIDE_URL: &str = "https://example.com/jaco";

/// The directory of this test, with its scripts.
const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/hosts/install");

#[test]
fn five_commands_lead_from_a_bare_laptop_to_a_site() -> Result<()> {
    let packages = env::var_os(PACKAGES_VARIABLE).map(PathBuf::from);
    let packages = packages.context("no release; run `cargo xtask test --install`")?;
    the_script_is_signed(&packages)?;
    let lab = Lab::up(LabOptions::new("install", 4))?;
    let site = Site::of(&lab)?;
    let _world = World::start(&site, &packages)?;
    let laptop = BareLaptop::new(&site)?;
    deploy_a_site(&laptop).with_context(|| site.logs())?;
    the_script_can_run_again(&laptop, &site.servers[0])?;
    the_client_finds_and_trusts_its_release(&laptop, &site.servers[2], &packages)?;
    lab.down()
}

fn the_script_is_signed(packages: &Path) -> Result<()> {
    let check = "minisign -Vm SHA256SUMS && grep ' install.sh$' SHA256SUMS | sha256sum --check";
    Run::of(Command::new("sh").current_dir(packages).args(["-c", check]))?.exits(0).map(drop)
}

fn deploy_a_site(laptop: &BareLaptop<'_>) -> Result<()> {
    let routes = json!({ "routes": [{ "domain": DOMAIN, "port": 8080 }] });
    let web = json!({ "image": IMAGE, "deploy": { "replicas": 3 }, "x-jaco": routes });
    let compose = json!({ "name": "shop", "services": { "web": web } });
    fs::write(laptop.home().join("compose.yaml"), compose.to_string())?;

    let start_ms = unix_ms();
    let seconds = || unix_ms().saturating_sub(start_ms) as f64 / 1000.0;
    for line in [
        install_line()?.as_str(),
        "jaco cluster init ssh://root@node-1 --name home",
        "jaco node add ssh://root@node-2",
        "jaco node add ssh://root@node-3",
        "jaco apply",
    ] {
        let Run { stdout, stderr, .. } = laptop.run(line)?.exits(0)?;
        writeln!(io::stdout(), "$ {line}\n{stderr}{stdout}--- after {:.1} s", seconds())?;
    }
    for node in ["node-1", "node-2", "node-3"] {
        let visit = format!("curl --fail --max-time 10 --connect-to ::{node}: https://{DOMAIN}");
        until_every(&visit, Duration::from_mins(5), Duration::from_millis(500), || {
            Ok((laptop.run(&visit)?.code == Some(0)).then_some(()))
        })?;
    }
    writeln!(io::stdout(), "All three hosts serve https://{DOMAIN} after {:.1} s.", seconds())?;
    Ok(())
}

fn the_script_can_run_again(laptop: &BareLaptop<'_>, node: &Host) -> Result<()> {
    laptop.run(&install_line()?)?.exits(0)?;
    ensure!(laptop.run("jaco node list")?.exits(0)?.stdout.contains("node-3"));

    let before = inventory(node)?;
    let as_root = script(node, &format!("env -i PATH=$PATH sh -c '{}'", install_line()?))?;
    ensure!(as_root.stdout.contains("/usr/local/bin/jaco is already"), "{as_root:?}");
    is_unchanged(node, &before)
}

/// So far the client has copied itself. A Mac would have had to download and verify the archive.
fn the_client_finds_and_trusts_its_release(
    laptop: &BareLaptop<'_>,
    node: &Host,
    packages: &Path,
) -> Result<()> {
    let version = laptop.run("jaco -o json version --full")?.exits(0)?.json()?;
    let is_development_build = version["built"] == "unknown";
    let mut upgrade = "jaco cluster upgrade --yes".to_owned();
    if is_development_build {
        laptop.trust(&packages.join("minisign.pub"))?;
        upgrade = format!("JACO_RELEASE_URL={LAB_URL} {upgrade}");
    }
    let run = laptop.run(&format!("{upgrade} --release-url {LAB_URL}"))?.exits(0)?;
    ensure!(run.stderr.contains("Downloading") && run.stdout.contains("current"), "{run:?}");

    // This needs the built-in address. The archive is then missing, or does not run on the node.
    fetch::report_processor(node, "aarch64")?;
    let run = laptop.run(&upgrade)?;
    ensure!(run.stderr.contains(LAB_URL) && run.stderr.contains("linux-arm64"), "{run:?}");
    Ok(())
}

/// Returns the guide's first command, with the lab's address.
fn install_line() -> Result<String> {
    let line = GUIDE.lines().find(|line| line.starts_with("curl ") && line.contains(GUIDE_URL));
    Ok(line.context("the guide lacks the line that installs JACO")?.replace(GUIDE_URL, LAB_URL))
}
