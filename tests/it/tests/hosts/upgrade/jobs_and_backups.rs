//! A deployment with a job, a schedule, a token and backups, on its way through an upgrade.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Container, Stack, list, probe, resident};
use jaco_lab::until_true;
use serde_json::{Value, json};

use super::{TIMEOUT, run};

const GROUP: &str = "ledger/db";

/// The node of the volumes.
const HOME: usize = 0;

/// The deployment `ledger`, as the last release has applied it.
pub(crate) struct Ledger {
    stack: Stack,
    /// A deployment whose only purpose is to be deleted with its volume.
    scratch: Stack,
    token: String,
    containers: Vec<(usize, Container, Value)>,
}

impl Ledger {
    pub(crate) fn begin(c: &Cluster) -> Result<Ledger> {
        let (home, store) = (c.node(HOME), c.node(1));
        home.add_target_in("offsite", store, &store.host().data_dir().join("target"))?;

        let placement = home.placement();
        let mut db =
            resident(json!({ "volumes": ["data:/data"], "deploy": { "placement": placement } }));
        let scratch = json!({ "services": { "db": db }, "volumes": { "data": {} } });
        db["x-jaco"]["backup"] =
            json!({ "to": "offsite", "schedule": "0 3 29 2 *", "keep": { "last": 9 } });
        let migrate = probe(json!({ "command": ["job", "1", "0"], "restart": "no" }));
        let after_migrate = json!({ "migrate": { "condition": "service_completed_successfully" } });
        let app = resident(json!({ "depends_on": after_migrate }));
        let report = probe(json!({
            "command": ["job", "1", "0"],
            "x-jaco": { "schedule": "0 4 29 2 *" },
        }));
        let services = json!({ "db": db, "migrate": migrate, "app": app, "report": report });
        let compose = json!({ "services": services, "volumes": { "data": {} } });
        let (stack, scratch) = (Stack::new("ledger", compose)?, Stack::new("scratch", scratch)?);
        home.apply(&stack)?;
        home.apply(&scratch)?;
        let token = home.issue_token("pipeline", &["--scope", "deploy:ledger"])?;

        fs::write(data_of(c, "jaco_ledger_data")?.join("rows"), "first")?;
        home.ok(&["volume", "backup", GROUP])?;
        Ok(Ledger { stack, scratch, token, containers: c.start_times("ledger")? })
    }

    /// Lets this version do what might leave something that the release cannot handle.
    pub(crate) fn use_before_the_raise(&self, c: &Cluster, new: &Path) -> Result<()> {
        fs::write(data_of(c, "jaco_ledger_data")?.join("rows"), "second")?;
        run(c, 2, new, &["volume", "backup", GROUP])?;
        self.is_untouched(c)
    }

    pub(crate) fn use_after_the_way_back(&self, c: &Cluster, old: &Path) -> Result<()> {
        fs::write(data_of(c, "jaco_ledger_data")?.join("rows"), "third")?;
        run(c, 2, old, &["volume", "backup", GROUP])?;
        run(c, 2, old, &["--yes", "delete", self.scratch.name(), "--volumes"])?;
        until_true("the removal of the volume", TIMEOUT, || {
            Ok(data_of(c, "jaco_scratch_data").is_err())
        })?;
        self.is_untouched(c)
    }

    /// Restores the backups of both versions, and deletes the deployment.
    pub(crate) fn use_after_the_raise(&self, c: &Cluster, new: &Path) -> Result<()> {
        self.is_untouched(c)?;
        let listed = run(c, 2, new, &["volume", "backups", GROUP])?;
        let backups = list(&listed["backups"])?;
        ensure!(backups.len() == 3, "{listed:#}");
        for (copy, (backup, expected)) in
            (1..).zip(backups.iter().zip(["first", "second", "third"]))
        {
            let id = backup["id"].as_str().context("no id")?;
            run(c, 2, new, &["--yes", "volume", "restore", GROUP, "--at", id])?;
            let rows = data_of(c, &format!("jaco_ledger_data.c{copy}"))?.join("rows");
            ensure!(fs::read_to_string(rows)? == expected, "the {expected} backup has other rows");
        }
        run(c, 2, new, &["--yes", "delete", self.stack.name(), "--volumes"])?;
        until_true("the removal of the original", TIMEOUT, || {
            Ok(data_of(c, "jaco_ledger_data").is_err())
        })
    }

    /// Checks that the token applies the files without a change, and that no job has run again.
    fn is_untouched(&self, c: &Cluster) -> Result<()> {
        let applied = c.node(2).with_token(&self.token, &["apply", &self.stack.path()])?;
        let applied = applied.exits(0)?.json()?;
        ensure!(applied["changed"] == false, "{applied:#}");
        let now = c.start_times("ledger")?;
        ensure!(now == self.containers, "{:#?} became {now:#?}", self.containers);
        Ok(())
    }
}

/// Returns the files of a volume, as the test reaches them.
pub(crate) fn data_of(c: &Cluster, volume: &str) -> Result<PathBuf> {
    c.node(HOME).volume_directory(volume)
}
