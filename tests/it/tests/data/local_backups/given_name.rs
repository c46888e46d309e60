//! The name of a deleted deployment is given to the holder of a `deploy:NAME` token. Each command that
//! reads data is refused, or shows only that holder's own.

use std::fs;

use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, Node, Run, with_cluster};
use jaco_lab::until_true;
use serde_json::{Value, json};

use super::shop::{CAT, DB, PASSWORD, PICTURE, ROWS, Shop, has_data, write_data};
use super::{TIMEOUT, back_up, retired_volumes};

/// The earlier deployment has this in its volumes, its backup, its secret and its log.
const PRIVATE: &str = "canary-of-the-earlier-shop";

/// The token, and the names by which an admin would reach the earlier deployment.
struct Holder<'a> {
    node: &'a Node,
    token: String,
    backup: String,
    /// The name in the engine of the database's retired volume.
    volume: String,
    /// The value of `--restore-from`.
    source: String,
}

#[test]
fn a_token_reads_nothing_of_an_earlier_deployment_of_its_name() -> Result<()> {
    with_cluster("given-name", 1, 1, |c| {
        let node = c.node(0);
        let mut earlier = Shop::new(c)?;
        earlier.add_password();
        let holder = retire(c, &earlier)?;
        let mut later = Shop::new(c)?;

        holder.lists_nothing().context("while the name is free")?;
        holder.reads_nothing().context("while the name is free")?;
        holder.recovers_nothing(&later).context("while the name is free")?;

        // An admin makes the first apply, which admits the image for the token.
        later.apply(node)?;
        ROWS.is_missing(c)?;
        PICTURE.is_missing(c)?;
        write_data(c, "own")?;
        holder.reads_its_own_backup()?;
        holder.lists_nothing()?;
        holder.reads_nothing()?;
        holder.recovers_nothing(&later)?;
        holder.mounts_nothing(&mut later, &earlier)?;
        has_data(c, "own")?;

        // The data was there all the time.
        holder.jaco(&["--yes", "down", "shop", "--volumes"])?.exits(0)?;
        node.ok(&["apply", &earlier.save()?, "--restore-from", &holder.source])?;
        has_data(c, PRIVATE)?;
        PASSWORD.has(c, PRIVATE)
    })
}

/// Gives a deployment data, a backup, a retired copy, a secret and a log, and deletes it.
fn retire<'a>(c: &'a Cluster, shop: &Shop) -> Result<Holder<'a>> {
    let node = c.node(0);
    shop.store_password(node, PRIVATE)?;
    shop.apply(node)?;
    write_data(c, PRIVATE)?;
    let output = node.process_directory(&node.container("shop", "db")?.id)?.join("fd/1");
    fs::write(output, format!("{PRIVATE}\n"))?;
    let backup = back_up(node, DB)?;
    node.ok(&["--yes", "volume", "restore", DB, "--at", &backup])?;
    until_true("the kept log", TIMEOUT, || {
        Ok(node.jaco(&["logs", "shop", "--grep", "."])?.stdout.contains(PRIVATE))
    })?;
    node.ok(&["--yes", "down", "shop", "--volumes"])?;

    let retired = retired_volumes(node)?;
    let is_of_db = |volume: &&Value| volume["name"].to_string().contains("jaco_shop_data");
    let volume = retired.iter().find(is_of_db).with_context(|| format!("{retired:#?}"))?;
    Ok(Holder {
        node,
        token: node.issue_token("later", &["--scope", "deploy:shop"])?,
        backup,
        volume: volume["name"].as_str().context("no name")?.to_owned(),
        source: volume["restore_from"].as_str().context("no source")?.to_owned(),
    })
}

impl Holder<'_> {
    /// A list may be empty or refused.
    fn lists_nothing(&self) -> Result<()> {
        let lists: [&[&str]; 10] = [
            &["volume", "ls"],
            &["volume", "backups", DB],
            &["volume", "backups", DB, "--target", "@local"],
            &["volume", "backups", "shop/", "--target", "@local"],
            &["history", "shop"],
            &["status"],
            &["secret", "ls"],
            &["logs", "shop"],
            &["logs", "shop", "--tail", "100"],
            &["logs", "shop", "--grep", "."],
        ];
        for args in lists {
            let run = self.jaco(args)?;
            let output = format!("{}{}", run.stdout, run.stderr);
            for word in [&self.backup[..8], &self.volume, &self.source, "\"password\""] {
                ensure!(!output.contains(word), "it names {word}: {run:?}");
            }
        }
        Ok(())
    }

    fn reads_nothing(&self) -> Result<()> {
        let id = self.backup.as_str();
        let reads: [&[&str]; 8] = [
            &["cp", "--at", id, "shop/db:/data/rows", "/dev/stdout"],
            &["cp", "--at", id, "--target", "@local", "shop/db:/data/rows", "/dev/stdout"],
            &["run", "-T", "--at", id, "--entrypoint", CAT, DB, "/data/rows"],
            &["--yes", "volume", "restore", DB, "--target", "@local", "--at", id],
            &["--yes", "volume", "restore", DB, "--from", DB, "--target", "@local", "--at", id],
            &["volume", "restore", DB, "--target", "@local", "--at", id, "--output", "/dev/null"],
            &["--yes", "rollback", "shop", "--restore-data"],
            &["secret", "inspect", "password"],
        ];
        for args in reads {
            self.refusal(args)?;
        }
        // The earlier deployment had both copies. The first may be the holder's own volume by now.
        for copy in ["0", "1"] {
            self.jaco(&["cp", "--copy", copy, "shop/db:/data/rows", "/dev/stdout"])?;
            self.jaco(&["run", "-T", "--copy", copy, "--entrypoint", CAT, DB, "/data/rows"])?;
            self.jaco(&["--yes", "promote", DB, "--copy", copy])?;
        }
        Ok(())
    }

    fn recovers_nothing(&self, shop: &Shop) -> Result<()> {
        for source in ["@local", self.source.as_str()] {
            let error = self.refusal(&["apply", &shop.save()?, "--restore-from", source])?;
            let names_the_rule = error.to_string().contains("can recover retired data");
            ensure!(error["code"] == "forbidden" && names_the_rule, "{error:#}");
        }
        Ok(())
    }

    /// Shows that the token lacks no right to these commands as such.
    fn reads_its_own_backup(&self) -> Result<()> {
        let operation = self.jaco(&["volume", "backup", DB])?.exits(0)?.json()?;
        let id = operation["backup"]["id"].as_str().context("no backup")?;
        let copied = self.jaco(&["cp", "--at", id, "shop/db:/data/rows", "/dev/stdout"])?;
        let copied = copied.exits(0)?;
        ensure!(copied.stdout == "own", "{copied:?}");
        Ok(())
    }

    /// Asks in the compose file for the retired volume, and for the earlier secret.
    fn mounts_nothing(&self, later: &mut Shop, earlier: &Shop) -> Result<()> {
        self.jaco(&["apply", &later.save()?])?.exits(0)?;
        later.compose["services"]["app"]["volumes"] = json!(["earlier:/earlier:ro"]);
        for is_external in [true, false] {
            let volume = json!({ "name": self.volume, "external": is_external });
            later.compose["volumes"]["earlier"] = volume;
            let error = self.refusal(&["apply", &later.save()?])?;
            ensure!(error.to_string().contains(&self.volume), "{error:#}");
        }
        let error = self.refusal(&["apply", &earlier.save()?])?;
        ensure!(error.to_string().contains("password"), "{error:#}");
        Ok(())
    }

    /// Returns the error of a command that must fail.
    fn refusal(&self, args: &[&str]) -> Result<Value> {
        let run = self.jaco(args)?;
        ensure!(run.code != Some(0), "it was not refused: {run:?}");
        run.error()
    }

    /// Runs a command with the token, and fails if it prints [`PRIVATE`]. Wrong arguments or a closed
    /// port must not pass for a refusal.
    fn jaco(&self, args: &[&str]) -> Result<Run> {
        let run = self.node.with_token(&self.token, args)?;
        ensure!(!run.stdout.contains(PRIVATE) && !run.stderr.contains(PRIVATE), "{run:?}");
        if run.code != Some(0) {
            let error = run.error()?;
            ensure!(error["code"] != "usage" && error["code"] != "unreachable", "{run:?}");
        }
        Ok(run)
    }
}
