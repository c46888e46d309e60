//! The files of a filled PostgreSQL, which each round copies.

use std::path::PathBuf;

use anyhow::Result;
use jaco_it::Cluster;
use jaco_it::data::bank::Bank;
use jaco_lab::ledger::{DATA, Database, Ledger};
use jaco_lab::{Lab, LabOptions};

use crate::{Figure, Goal};

const CONTAINER: &str = "template";

pub(super) struct Template {
    /// The files go with the lab.
    lab: Lab,
    database: Database,
    megabytes: u64,
}

impl Template {
    pub(super) fn fill(database: Database, megabytes: u64) -> Result<Template> {
        let lab = Lab::up(LabOptions::new("bench-template", 1))?;
        database.import(&lab)?;
        let template = Template { lab, database, megabytes };
        let host = &template.lab.hosts()[0];
        let mount = format!("--volume={}:{DATA}", template.volume().display());
        let image = database.image();
        host.run_docker(&[
            "run",
            "--detach",
            "--network=none",
            "--name",
            CONTAINER,
            &mount,
            image,
        ])?;
        let server = Ledger::in_container(host, CONTAINER);
        // The server stops cleanly, so it needs no protection from a crash.
        server.query("ALTER SYSTEM SET fsync = off; ALTER SYSTEM SET full_page_writes = off")?;
        server.query("SELECT pg_reload_conf()")?;
        server.fill(megabytes)?;
        server.query("ALTER SYSTEM RESET ALL; SELECT pg_reload_conf()")?;
        host.run_docker(&["stop", "--time=120", CONTAINER])?;
        eprintln!("{megabytes} MB are filled");
        Ok(template)
    }

    pub(super) fn volume(&self) -> PathBuf {
        self.lab.hosts()[0].data_dir().join("volume")
    }

    /// Deploys a copy without a standby, and starts the commits.
    pub(super) fn open(&self, c: &Cluster) -> Result<Bank> {
        let bank = Bank::open_copy(c, self.database, &self.volume())?;
        // Otherwise the copy would be written to the disk during a sample.
        rustix::fs::sync();
        Ok(bank)
    }

    pub(super) fn size(&self) -> Figure {
        Figure::new("size of the database", self.megabytes as f64, "MB", Goal::None)
    }
}
