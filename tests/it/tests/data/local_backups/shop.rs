//! The deployment `shop`: two services with a volume each, and an application that mounts none.
//!
//! A test writes the data itself, through the containers' own mounts, in the place of a migration.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Container, Node, Stack, checked, probe};
use jaco_lab::{Host, ImageFiles, until};
use serde_json::{Value, json};

use super::TIMEOUT;

pub(super) const DB: &str = "shop/db";

/// The program with which a run prints a file.
pub(super) const CAT: &str = "/usr/bin/cat";

/// A file in a container of a service.
#[derive(Clone, Copy, Debug)]
pub(super) struct ServiceFile {
    pub(super) service: &'static str,
    pub(super) path: &'static str,
}

pub(super) const ROWS: ServiceFile = ServiceFile { service: "db", path: "data/rows" };
pub(super) const PICTURE: ServiceFile = ServiceFile { service: "files", path: "uploads/picture" };

/// It is a part of the image.
pub(super) const VERSION: ServiceFile = ServiceFile { service: "app", path: "version" };

/// Only a shop with [`Shop::add_password`] has it.
pub(super) const PASSWORD: ServiceFile =
    ServiceFile { service: "db", path: "run/secrets/password" };

/// The project. A test may edit its compose file before an apply.
pub(super) struct Shop {
    stack: Stack,
    pub(super) compose: Value,
}

impl Shop {
    /// Imports version 1 of the image, which all services have at first.
    pub(super) fn new(c: &Cluster) -> Result<Shop> {
        let image = import_image(c, "1")?;
        let needs = json!({
            "db": { "condition": "service_healthy" },
            "files": { "condition": "service_started" },
        });
        let services = json!({
            "db": checked(json!({ "image": image, "volumes": ["data:/data"] })),
            "files": probe(json!({ "image": image, "volumes": ["uploads:/uploads"] })),
            "app": probe(json!({ "image": image, "depends_on": needs })),
        });
        let compose = json!({ "services": services, "volumes": { "data": {}, "uploads": {} } });
        Ok(Shop { stack: Stack::new("shop", compose.clone())?, compose })
    }

    /// Gives the database a secret that the cluster stores.
    pub(super) fn add_password(&mut self) {
        self.compose["services"]["db"]["secrets"] = json!(["password"]);
        self.compose["secrets"] = json!({ "password": { "external": true } });
    }

    pub(super) fn store_password(&self, node: &Node, value: &str) -> Result<()> {
        let file = tempfile::NamedTempFile::new_in(self.stack.dir())?;
        fs::write(&file, value)?;
        let path = file.path().display().to_string();
        node.ok(&["secret", "create", "password", &path, "--deployment", "shop"]).map(drop)
    }

    pub(super) fn pin(&mut self, service: &str, node: &Node) {
        self.compose["services"][service]["deploy"]["placement"] = node.placement();
    }

    /// Gives the application another image, for the next apply.
    pub(super) fn set_version(&mut self, c: &Cluster, version: &str) -> Result<()> {
        self.compose["services"]["app"]["image"] = json!(import_image(c, version)?);
        Ok(())
    }

    /// Writes the compose file, and returns its directory as an argument.
    pub(super) fn save(&self) -> Result<String> {
        self.stack.write(self.compose.clone())?;
        Ok(self.stack.path())
    }

    pub(super) fn apply(&self, node: &Node) -> Result<Value> {
        node.ok(&["apply", &self.save()?])
    }
}

/// Imports the probe with [`CAT`] and [`VERSION`] on every host, and returns the image's name.
pub(super) fn import_image(c: &Cluster, version: &str) -> Result<String> {
    let mut files = ImageFiles::program("coreutils", "cat")?;
    files.add(Path::new("probe"), c.probe())?;
    let image = format!("shop:{version}");
    c.lab().import_files_everywhere(&files.with_texts(&[(VERSION.path, version)]), &image)?;
    Ok(image)
}

impl ServiceFile {
    /// Returns its path in each running container of the service, as the machine sees it.
    pub(super) fn locate(self, hosts: &[Host]) -> Result<Vec<PathBuf>> {
        let mut paths = Vec::new();
        for engine in hosts.iter().map(Host::engine) {
            for container in Container::of_deployment(&engine, "shop")? {
                if container.service != self.service || container.state != "running" {
                    continue;
                }
                // It may have been removed since the listing.
                let Ok(inspected) = engine.inspect(&container.id) else { continue };
                paths
                    .push(format!("/proc/{}/root/{}", inspected["State"]["Pid"], self.path).into());
            }
        }
        Ok(paths)
    }

    /// Waits until exactly one container of the service runs, and returns the path in that one.
    pub(super) fn find(self, c: &Cluster) -> Result<PathBuf> {
        until(&format!("one container of {}", self.service), TIMEOUT, || {
            let mut paths = self.locate(c.lab().hosts())?;
            Ok(if paths.len() == 1 { paths.pop() } else { None })
        })
    }

    pub(super) fn write(self, c: &Cluster, text: &str) -> Result<()> {
        fs::write(self.find(c)?, text).context(self.path)
    }

    pub(super) fn has(self, c: &Cluster, expected: &str) -> Result<()> {
        let found = fs::read_to_string(self.find(c)?).context(self.path)?;
        ensure!(found == expected, "{} has {found:?} instead of {expected:?}", self.path);
        Ok(())
    }

    pub(super) fn is_missing(self, c: &Cluster) -> Result<()> {
        ensure!(!self.find(c)?.try_exists()?, "{} exists", self.path);
        Ok(())
    }
}

/// Writes one text to both volumes.
pub(super) fn write_data(c: &Cluster, text: &str) -> Result<()> {
    ROWS.write(c, text)?;
    PICTURE.write(c, text)
}

pub(super) fn has_data(c: &Cluster, text: &str) -> Result<()> {
    ROWS.has(c, text)?;
    PICTURE.has(c, text)
}

/// Checks that `cp --at` finds these rows in a backup.
pub(super) fn backup_has_rows(node: &Node, id: &str, expected: &str) -> Result<()> {
    let copied = node.jaco(&["cp", "--at", id, "shop/db:/data/rows", "/dev/stdout"])?.exits(0)?;
    ensure!(copied.stdout == expected, "the backup lacks {expected:?}: {copied:?}");
    Ok(())
}
