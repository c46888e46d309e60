//! An application is backed up under load, and each backup has its rows and files from one instant.
//! `upgrade` does this with WordPress.

use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use jaco_it::data::sites::{Website, await_writes, jaco, standby_keys, with_three_nodes};
use jaco_it::{Cluster, jaco_binary, now};
use jaco_lab::applications::Application;
use jaco_lab::ledger::Commit;
use serde_json::{Value, json};

const BACKUPS: usize = 2;

#[test]
fn gitea_with_postgres_is_restored_whole() -> Result<()> {
    back_up_and_restore(Application::GiteaWithPostgres)
}

#[test]
fn gitea_with_sqlite_is_restored_whole() -> Result<()> {
    back_up_and_restore(Application::GiteaWithSqlite)
}

fn back_up_and_restore(application: Application) -> Result<()> {
    with_three_nodes(&jaco_binary()?, &format!("restore-{}", application.name()), |c| {
        let site = Website::open(c, application, &add_target(c)?)?;
        let writer = site.user.write()?;
        let mut backups = Vec::new();
        for _ in 0..BACKUPS {
            await_writes(&writer, now())?;
            backups.push(Backup::take(c, &site)?);
        }
        let writes = await_writes(&writer, now())?;
        drop(writer);
        for (index, backup) in backups.iter().enumerate() {
            backup.restore(c, &site, &writes).with_context(|| format!("backup {}", index + 1))?;
        }
        await_writes(&site.user.write()?, now()).context("after the restores")?;
        site.project.await_standbys(c).context("after the restores")
    })
}

/// Adds a target on the last node, and returns the keys of a standby and of backups to that target.
pub(crate) fn add_target(c: &Cluster) -> Result<Value> {
    let store = c.node(2);
    store.add_target_in("offsite", store, &store.host().data_dir().join("target"))?;
    let mut keys = standby_keys();
    keys["backup"] = json!({ "to": "offsite", "schedule": "0 3 29 2 *", "keep": { "last": 9 } });
    Ok(keys)
}

/// One backup of each data group of a site.
pub(crate) struct Backup {
    /// Each group with the id of its backup.
    ids: Vec<(String, String)>,
    began: SystemTime,
    ended: SystemTime,
}

impl Backup {
    pub(crate) fn take(c: &Cluster, site: &Website) -> Result<Backup> {
        let began = now();
        let mut ids = Vec::new();
        for group in site.project.groups() {
            let printed = jaco(c, &["volume", "backup", &group])?.exits(0)?.json()?;
            // The command prints a list for a deployment.
            let operation = printed.get(0).unwrap_or(&printed);
            let id = operation["backup"]["id"].as_str();
            ids.push((group, id.with_context(|| format!("no id in {operation:#}"))?.to_owned()));
        }
        Ok(Backup { ids, began, ended: now() })
    }

    /// Checks that the backup is listed, and that its restore leaves the `writes` up to its time.
    pub(crate) fn restore(&self, c: &Cluster, site: &Website, writes: &[Commit]) -> Result<()> {
        for (group, id) in &self.ids {
            let listed = jaco(c, &["volume", "backups", group])?.exits(0)?.stdout;
            ensure!(listed.contains(id.as_str()), "{id} is not listed for {group}: {listed}");
            jaco(c, &["volume", "restore", group, "--at", id])?.exits(0)?;
        }
        let findings = site.audit(c, writes, self.began)?;
        findings.check_files()?;
        let restored = writes.len() - findings.lost.len();
        // One more write may have been stored but not yet acknowledged.
        let most = Commit::before(writes, self.ended).len() + 1;
        ensure!(restored <= most, "the site has {restored} writes, but its backup at most {most}");
        Ok(())
    }
}
