//! Runs Chromium and `jaco ui`, and installs the npm packages that test and check the dashboard.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};

use crate::clients::dialogue::Dialogue;
use crate::hosts::host::Host;
use crate::packages::debian_suite::{cache_key, once};
use crate::packages::tools::ensure_programs;
use crate::run::run;

const TOOLS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../actors/edge/dashboard/tools");

/// Chromium depends on no font, and draws no text without one.
const CHROMIUM: [(&str, &str); 2] = [
    ("chromium", "chromium"),
    ("/usr/share/fonts/truetype/dejavu/DejaVuSans.ttf", "fonts-dejavu-core"),
];

/// Chromium, driven by a module of `actors/edge/dashboard/tools/browser`.
#[derive(Debug)]
pub struct Browser(Dialogue);

impl Browser {
    /// Starts the browser in the network of `host`, which should run no containers: Chromium aborts
    /// its requests when an interface appears.
    pub fn start(host: &Host, module: &str) -> Result<Browser> {
        let mut node = Command::new("nsenter");
        node.arg(format!("--net={}", host.layout.net_namespace().display()));
        node.arg("node").arg(ensure_browser()?.join("browser/main.js")).arg(module);
        Dialogue::start(&mut node).map(Browser)
    }

    /// Calls a function of the module with an array of arguments, and returns its result.
    pub fn call(&mut self, function: &str, args: impl Into<Value>) -> Result<Value> {
        self.0.send(&json!([function, args.into()]).to_string())?;
        let mut reply = self.0.receive()?;
        if let Some(error) = reply["error"].as_str() {
            bail!("{function} in the browser: {error}");
        }
        Ok(reply["value"].take())
    }
}

/// A running `jaco ui`.
#[derive(Debug)]
pub struct Ui(Dialogue);

impl Ui {
    /// Adds the verb to a command for `jaco`, and starts it.
    pub fn start(jaco: &mut Command) -> Result<Ui> {
        Dialogue::start(jaco.args(["ui", "--no-open"]).env("JACO_OUTPUT", "json")).map(Ui)
    }

    /// Returns an address with an unused key.
    pub fn address(&mut self) -> Result<String> {
        let printed = self.0.receive().context("jaco ui")?;
        // Enter prints the next one.
        self.0.send("")?;
        Ok(printed["url"].as_str().context("jaco ui printed no address")?.to_owned())
    }
}

/// Returns the directory of the dashboard's tools, after installing the locked packages if they are
/// missing. Node.js is not installed, because no Debian has a release that is new enough.
pub fn dashboard_tools() -> Result<PathBuf> {
    let tools = Path::new(TOOLS).canonicalize().context(TOOLS)?;
    let lock = fs::read_to_string(tools.join("package-lock.json")).context("package-lock.json")?;
    let stamp = format!(".lock-{}", cache_key(&lock));
    let modules = tools.join("node_modules");
    let install = |staging: &Path| {
        let mut npm = Command::new("npm");
        run(npm.args(["ci", "--no-audit", "--no-fund"]).current_dir(&tools))
            .context("cannot install the dashboard's tools, which need Node.js 26 or newer")?;
        // npm installs in place, and `once` moves the finished directory back.
        fs::rename(&modules, staging)?;
        Ok(fs::write(staging.join(&stamp), "")?)
    };
    once(&modules, "the dashboard's tools from npm", || modules.join(&stamp).is_file(), install)?;
    Ok(tools)
}

/// Installs Chromium and the [`dashboard_tools`] if they are missing.
pub(crate) fn ensure_browser() -> Result<PathBuf> {
    ensure_programs(&CHROMIUM).context(
        "the dashboard's test needs `chromium` in PATH; Ubuntu has it only as a snap, \
         so run `snap install chromium` there",
    )?;
    dashboard_tools()
}
