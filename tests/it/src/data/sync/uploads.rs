//! A site with `standby: sync` at the top level, whose application stores uploads beside its database.

use anyhow::{Result, ensure};
use jaco_lab::ledger::{Commit, Database};
use serde_json::json;

use super::THIRD;
use crate::data::bank::{Bank, Storage};
use crate::{Cluster, Node};

/// `ledger_site.py` stores an upload with each entry whose number is a multiple of this.
pub const UPLOAD_EVERY: u64 = 50;

/// Gives the database an application with uploads, and keeps both off the clients' node.
pub fn open_site(c: &Cluster) -> Result<Bank> {
    let mut bank = Bank::open(c, Database::Postgres, Storage::Volume, 2)?;
    let constraint = format!("node.hostname != {}", c.node(THIRD).name());
    let mut web = Database::Postgres.client("");
    web["command"] = json!(["python3", "/ledger_site.py", "db", "/uploads"]);
    web["volumes"] = json!(["uploads:/uploads"]);
    web["deploy"]["placement"]["constraints"] = json!([constraint]);
    web["x-jaco"] = json!({ "routes": [{ "domain": "shop.test", "port": 8000, "tls": "off" }] });
    bank.compose["services"]["web"] = web;
    bank.compose["volumes"]["uploads"] = json!({});
    bank.compose["x-jaco"] = json!({ "standby": "sync" });
    bank.apply(c)?;
    Ok(bank)
}

/// Checks the uploads of these commits. The name and the content of one are the number of its entry.
pub fn has_uploads(node: &Node, bank: &Bank, uploads: &[Commit]) -> Result<()> {
    let web = node.container(bank.name(), "web")?.id;
    for Commit { number, .. } in uploads {
        let path = format!("/uploads/{number}");
        let content = node.host().exec_between_pauses(&web, &["cat", &path])?;
        ensure!(content == number.to_string(), "{path} has {content:?}");
    }
    Ok(())
}
