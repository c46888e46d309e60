//! The cargo targets of the workspace, with their tests and what those need.

use std::path::Path;

use anyhow::{Context, Result};
use jaco_it::list;
use serde_json::Value;

use super::names::{self, TestFunction};
use super::suites::{self, Suite};
use crate::workspace::metadata_of_members;

/// A library, a program or a directory of tests. Each makes one test binary.
#[derive(Debug, Clone)]
pub(super) struct Target {
    pub(super) package: String,
    pub(super) name: String,
    pub(super) kind: Kind,
    /// True if a plain `cargo test` runs it: its package is a default member, and its manifest does
    /// not say `test = false`.
    pub(super) is_portable: bool,
    pub(super) tests: Vec<TestFunction>,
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
        let metadata = metadata_of_members()?;
        let default_members = list(&metadata["workspace_default_members"])?;
        for package in list(&metadata["packages"])? {
            for target in list(&package["targets"])? {
                targets.extend(Target::read(package, target, default_members)?);
            }
        }
        targets.retain(|target| !target.tests.is_empty());
        Ok(targets)
    }

    fn read(package: &Value, target: &Value, default_members: &[Value]) -> Result<Option<Target>> {
        let text = |value: &Value| value.as_str().map(str::to_owned).context("cargo metadata");
        let kind = match target["kind"][0].as_str() {
            Some("lib") => Kind::Library,
            Some("bin") => Kind::Program,
            Some("test") => Kind::Test,
            _ => return Ok(None),
        };
        Ok(Some(Target {
            package: text(&package["name"])?,
            name: text(&target["name"])?,
            kind,
            is_portable: default_members.contains(&package["id"]) && target["test"] == true,
            tests: names::of_target(Path::new(&text(&target["src_path"])?))?,
        }))
    }

    /// Returns the suite that names this target. CI runs all other targets.
    pub(super) fn own_suite(&self) -> Option<&'static Suite> {
        if self.kind != Kind::Test {
            return None;
        }
        suites::of_target(&self.name)
    }

    /// Returns true if a plain `cargo test` runs this one of its tests.
    pub(super) fn has_portable(&self, test: &TestFunction) -> bool {
        self.is_portable && test.ignore_reason.is_none()
    }

    /// Returns true if this one of its tests may use root, the probe and the installed tools.
    pub(super) fn needs_lab_for(&self, test: &TestFunction) -> bool {
        // The simulator needs nothing but time.
        !self.has_portable(test) && self.package != "jaco-sim"
    }

    /// Returns true if its tests run the whole product, which cargo's graph does not show.
    pub(super) fn needs_jaco(&self) -> bool {
        self.package == "jaco-it" && self.kind == Kind::Test
    }

    /// Returns true if its tests install from the files of a release.
    pub(super) fn needs_packages(&self) -> bool {
        self.needs_jaco() && self.name == "install"
    }

    /// Returns the name of its binary in nextest.
    pub(super) fn binary_id(&self) -> String {
        let Target { package, name, .. } = self;
        match self.kind {
            Kind::Library => package.clone(),
            Kind::Program => format!("{package}::bin/{name}"),
            Kind::Test => format!("{package}::{name}"),
        }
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
        let function = |name: &&str| TestFunction {
            name: (*name).to_owned(),
            file: name.into(),
            ignore_reason: None,
        };
        Target {
            package: package.to_owned(),
            name: name.to_owned(),
            kind,
            is_portable: kind == Kind::Library,
            tests: tests.iter().map(function).collect(),
        }
    }
}
