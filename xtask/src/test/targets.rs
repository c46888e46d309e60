//! The cargo targets of the workspace, with their tests and what those need.

use std::path::Path;

use anyhow::{Context, Result};
use jaco_it::list;
use serde_json::Value;

use super::names;
use crate::workspace::metadata_of_members;

/// A library, a program or a directory of tests. Each makes one test binary.
#[derive(Debug, Clone)]
pub(super) struct Target {
    pub(super) package: String,
    pub(super) name: String,
    pub(super) kind: Kind,
    /// False with `test = false` in its manifest.
    pub(super) is_default: bool,
    /// True if its tests may use the probe and the installed tools.
    pub(super) needs_lab: bool,
    pub(super) tests: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Library,
    Program,
    Test,
}

impl Target {
    /// Returns the targets that have a test.
    pub(super) fn all() -> Result<Vec<Target>> {
        let mut targets = Vec::new();
        for package in list(&metadata_of_members()?["packages"])? {
            for target in list(&package["targets"])? {
                targets.extend(Target::read(package, target)?);
            }
        }
        targets.retain(|target| !target.tests.is_empty());
        Ok(targets)
    }

    fn read(package: &Value, target: &Value) -> Result<Option<Target>> {
        let text = |value: &Value| value.as_str().map(str::to_owned).context("cargo metadata");
        let kind = match target["kind"][0].as_str() {
            Some("lib") => Kind::Library,
            Some("bin") => Kind::Program,
            Some("test") => Kind::Test,
            _ => return Ok(None),
        };
        let mut linked = list(&package["dependencies"])?.iter().chain([package]);
        Ok(Some(Target {
            package: text(&package["name"])?,
            name: text(&target["name"])?,
            kind,
            is_default: target["test"] == true,
            needs_lab: linked.any(|linked| linked["name"] == "jaco-lab"),
            tests: names::of_target(Path::new(&text(&target["src_path"])?))?,
        }))
    }

    /// Returns true if its tests run the whole product, which cargo's graph does not show.
    pub(super) fn needs_jaco(&self) -> bool {
        self.package == "jaco-it" && self.kind == Kind::Test
    }

    /// Returns true if its tests install from the files of a release.
    pub(super) fn needs_packages(&self) -> bool {
        self.needs_jaco() && self.name == "install"
    }

    pub(super) fn cargo_flags(&self) -> [String; 2] {
        let target = match self.kind {
            Kind::Library => "--lib".to_owned(),
            Kind::Program => format!("--bin={}", self.name),
            Kind::Test => format!("--test={}", self.name),
        };
        [format!("--package={}", self.package), target]
    }
}

#[cfg(test)]
impl Target {
    pub(super) fn sample(package: &str, kind: Kind, name: &str, tests: &[&str]) -> Target {
        Target {
            package: package.to_owned(),
            name: name.to_owned(),
            kind,
            is_default: true,
            needs_lab: false,
            tests: tests.iter().map(|test| (*test).to_owned()).collect(),
        }
    }
}
