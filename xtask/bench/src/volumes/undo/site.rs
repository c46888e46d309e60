//! A site with a plain compose file: a PostgreSQL and an application with uploads, under writes.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use jaco_it::data::upgrades::Shop;
use jaco_it::{Cluster, Node, import_script, list, quick_update};
use jaco_lab::applications::StockPostgres;
use jaco_lab::ledger::{Commit, Writer};
use serde_json::{Value, json};

use super::Scale;
use crate::measure::{sleep, timed};
use crate::volumes::files;
use crate::volumes::ledgers::times_between;
use crate::volumes::shop::{SCHEMA, fill, start_writer};
use crate::volumes::testbed::SETTLED;

pub(super) const NAME: &str = "shop";

const POSTGRES: StockPostgres = StockPostgres::Debian15;

/// The deploys alternate between these, because code is new if it differs from the last that has run.
const IMAGES: [&str; 2] = ["uploader:1", "uploader:2"];

/// Adds a file of 50 kB twice a second. It runs in the service, so that it is paused.
const UPLOADER: &str = "\
import os, pathlib, signal, sys, time
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
while True:
    pathlib.Path(f'/uploads/{time.time_ns()}').write_bytes(os.urandom(50_000))
    time.sleep(0.5)
";

/// The upload that an undo must remove.
const LATER_UPLOAD: &str = "later";

/// The backup that a deploy is meant to have.
#[derive(Clone, Copy, Debug)]
pub(super) enum Backup {
    Stored,
    Skipped,
}

impl Backup {
    /// Returns true if this is the `backup` of an apply or a revision. A stored one must have all data.
    pub(super) fn is_outcome(self, view: &Value) -> bool {
        match self {
            Backup::Stored => view["state"] == "stored" && view["left_out"].is_null(),
            Backup::Skipped => view["state"] == "skipped",
        }
    }
}

/// The deployment on the first node, with its client.
pub(super) struct Site<'a> {
    cluster: &'a Cluster,
    shop: Shop,
    writer: Writer,
    /// The index of the image that runs, in [`IMAGES`].
    version: usize,
}

impl<'a> Site<'a> {
    /// Deploys and fills the site, and starts the writes.
    pub(super) fn open(c: &'a Cluster, scale: Scale) -> Result<Site<'a>> {
        POSTGRES.import(c.lab())?;
        for image in IMAGES {
            import_script(c, image, &format!("# {image}\n{UPLOADER}"))?;
        }
        let mut shop = Shop::new(NAME);
        shop.compose["volumes"]["uploads"] = json!({});
        shop.compose["services"]["web"] = json!({
            "image": IMAGES[0],
            "pull_policy": "never",
            "depends_on": ["db"],
            "volumes": ["uploads:/uploads"],
            "deploy": { "update_config": quick_update() },
        });
        shop.open(c, POSTGRES)?;
        shop.sql(c, SCHEMA)?;
        fill(c, &shop, scale.postgres_megabytes)?;
        shop.sql(c, "CHECKPOINT")?;
        let uploads = volume_of(c.node(0), NAME, "web")?;
        files::generate(&uploads, scale.upload_gigabytes)?;
        rustix::fs::syncfs(File::open(uploads)?)?;
        sleep(SETTLED);
        let writer = start_writer(c.node(0).host())?;
        Ok(Site { cluster: c, shop, writer, version: 0 })
    }

    /// Takes a local backup of all its data.
    pub(super) fn back_up(&self) -> Result<()> {
        self.node().ok(&["volume", "backup", &format!("{NAME}/db")]).map(drop)
    }

    /// Gives the application its other image, and returns the `backup` that the apply reports.
    pub(super) fn deploy(&mut self, backup: Backup) -> Result<Value> {
        self.switch_image();
        let flags: &[&str] = match backup {
            Backup::Stored => &["-o", "json"],
            Backup::Skipped => &["-o", "json", "--no-backup"],
        };
        Ok(self.shop.apply(self.cluster, flags)?.exits(0)?.json()?["backup"].take())
    }

    /// Adds rows and an upload, and undoes the last deploy. Returns the time until the old rows are back.
    pub(super) fn write_and_undo(&mut self) -> Result<Duration> {
        let c = self.cluster;
        // The copy counts the new rows, so the original goes on expecting the old ones.
        self.shop.clone().add_rows(c)?;
        let uploads = volume_of(self.node(), NAME, "web")?;
        fs::write(uploads.join(LATER_UPLOAD), "")?;
        self.await_commits()?;
        let (time, ()) = timed(|| {
            self.shop.restore_data(c)?;
            self.shop.check(c, POSTGRES.major())
        })?;
        self.switch_image();
        let restored = volume_of(self.node(), NAME, "web")?;
        ensure!(!restored.join(LATER_UPLOAD).try_exists()?, "the later upload is still there");
        self.await_commits()?;
        Ok(time)
    }

    /// Waits for some more commits of the client, and returns all.
    pub(super) fn await_commits(&self) -> Result<Vec<Commit>> {
        self.writer.await_more()
    }

    pub(super) fn container_ids(&self) -> Result<Vec<String>> {
        Ok(self.node().containers(NAME)?.into_iter().map(|container| container.id).collect())
    }

    /// Returns the length of each pause of these containers, which a deploy may have removed since.
    pub(super) fn pauses(&self, containers: &[String], since: SystemTime) -> Result<Vec<Duration>> {
        let mut pauses = Vec::new();
        for id in containers {
            pauses.extend(times_between(self.node().host(), id, ["pause", "unpause"], since)?);
        }
        Ok(pauses)
    }

    fn switch_image(&mut self) {
        self.version = (self.version + 1) % IMAGES.len();
        self.shop.compose["services"]["web"]["image"] = json!(IMAGES[self.version]);
    }

    fn node(&self) -> &'a Node {
        self.cluster.node(0)
    }
}

/// Returns the directory of the only volume that a service's newest container mounts.
pub(super) fn volume_of(node: &Node, deployment: &str, service: &str) -> Result<PathBuf> {
    let containers = node.containers(deployment)?;
    let newest = containers.iter().rfind(|container| container.service == service);
    let newest = newest.with_context(|| format!("{deployment}/{service} has no container"))?;
    let inspected = node.engine().inspect(&newest.id)?;
    let volume = list(&inspected["Mounts"])?.iter().find_map(|mount| mount["Name"].as_str());
    node.volume_directory(volume.context("no volume")?)
}
