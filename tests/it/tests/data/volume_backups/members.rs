//! The members of a project keep their own commands, and are restored alone or together.

use std::fs;

use anyhow::{Result, ensure};
use jaco_it::{Cluster, Runbook, with_cluster};

use super::backups;

const LINE: &str = "x-jaco: {backup: {to: offsite}}";

/// `before` fails while `/data/refuse` exists. Both services have the same paths.
const SERVICES: &str = r#"
services:
  db: &member
    image: postgres:15
    command: [sh, -c, "while sleep 1; do :; done"]
    stop_grace_period: 1s
    volumes: ["rows:/data"]
    x-jaco:
      backup:
        before: [sh, -c, "echo before >> /data/hooks; test ! -e /data/refuse"]
        after: [sh, -c, "echo after >> /data/hooks"]
        dump: {command: [cat, /data/value], name: value}
  web:
    <<: *member
    volumes: ["uploads:/data"]
    depends_on: [db]
volumes: {rows: {}, uploads: {}}
"#;

#[test]
fn members_keep_their_commands_and_their_backups() -> Result<()> {
    with_cluster("members", 1, 1, |c| {
        c.lab().import_postgres()?;
        c.node(0).add_target("offsite", c.node(0))?;
        let mut shop = Shop { cluster: c, manual: Runbook::new()? };
        shop.apply(&format!("{SERVICES}{LINE}"))?;
        shop.write("old")?;
        let made = shop.cluster.node(0).ok(&["volume", "backup", "shop"])?;
        ensure!(made[0]["group"] == "shop/@project", "{made:#}");
        shop.prints("jaco volume restore web --dump --output -", "web-old")?;

        // `web` has its turn before `db` fails, and is owed its `after` hook.
        shop.run("jaco exec db sh -c ': > /data/refuse'")?;
        shop.run("! jaco volume backup shop/")?;
        shop.prints("jaco exec web cat /data/hooks", "before after before after")?;

        shop.write("new")?;
        let web = shop.cluster.node(0).container("shop", "web")?.id;
        let restored = shop.run("jaco volume restore shop/db --yes")?;
        ensure!(restored.contains("To undo it: jaco promote shop/db --copy 0"), "{restored}");
        shop.has("db-old web-new")?;
        ensure!(shop.cluster.node(0).container("shop", "web")?.id == web, "web was replaced");
        // This leaves a second copy 0.
        shop.run("jaco volume restore shop/web --yes")?;
        shop.run("jaco promote shop/db --copy 0 --yes")?;
        shop.has("db-new web-old")?;
        shop.write("new")?;
        shop.run("jaco volume restore shop/ --yes")?;
        shop.has("db-old web-old")?;

        shop.run("jaco stop shop/db --yes && jaco volume backup shop/ && jaco start shop/db")?;
        let last = backups(shop.cluster.node(0), "shop/@project")?.pop().unwrap_or_default();
        ensure!(last["dump"] == "web/value", "{last:#}");

        shop.apply(&SERVICES.replace("backup:", "backup:\n        to: offsite"))?;
        shop.write("alone")?;
        shop.run("jaco volume backup shop/db")?;
        ensure!(backups(shop.cluster.node(0), "shop/db")?.len() == 3, "a backup is not listed");
        shop.write("new")?;
        shop.run("jaco volume restore shop/ --yes")?;
        shop.has("db-alone web-old")
    })
}

pub(crate) struct Shop<'a> {
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) manual: Runbook,
}

impl Shop<'_> {
    pub(crate) fn run(&mut self, script: &str) -> Result<String> {
        Ok(self.manual.shell(self.cluster, 0, script)?.exits(0)?.stdout)
    }

    pub(crate) fn apply(&mut self, compose: &str) -> Result<()> {
        fs::write(self.manual.dir().join("compose.yaml"), format!("name: shop{compose}"))?;
        self.run("jaco apply --yes").map(drop)
    }

    fn write(&mut self, value: &str) -> Result<()> {
        for service in ["db", "web"] {
            self.run(&format!("jaco exec {service} sh -c 'echo {service}-{value} > /data/value'"))?;
        }
        Ok(())
    }

    fn has(&mut self, values: &str) -> Result<()> {
        self.prints("jaco exec db cat /data/value && jaco exec web cat /data/value", values)
    }

    pub(crate) fn prints(&mut self, script: &str, words: &str) -> Result<()> {
        let printed = self.run(script)?;
        ensure!(printed.split_whitespace().eq(words.split(' ')), "`{script}` prints {printed}");
        Ok(())
    }
}
