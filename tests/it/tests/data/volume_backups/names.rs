//! No name of an image or a path decides what a project's backup and standby have.

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use anyhow::{Result, ensure};
use jaco_it::{Runbook, with_cluster};
use jaco_lab::{output, until, until_true};
use serde_json::json;

use super::TIMEOUT;
use super::members::Shop;

/// The only data of `db` is the `VOLUME` of its image.
const PROJECT: &str = r#"
x-jaco: {standby: manual, backup: {to: offsite}}
services:
  db: &idle
    image: postgres:15
    command: [sh, -c, "while sleep 1; do :; done"]
    stop_grace_period: 1s
  web:
    <<: *idle
    volumes: ["/srv/hidden/site:/var/www/example.com"]
  tool:
    <<: *idle
    volumes: ["/srv/hidden/app.db:/app.db", "/srv/hidden/Toolfile:/Toolfile"]
"#;

/// The file with a marker in each service of the project's group.
const MARKERS: [(&str, &str); 4] = [
    ("db", "/var/lib/postgresql/data/marker"),
    ("web", "/var/www/example.com/marker"),
    ("tool", "/app.db"),
    ("tool", "/Toolfile"),
];

#[test]
fn a_renamed_image_a_directory_with_a_dot_and_single_files_keep_their_data() -> Result<()> {
    with_cluster("names", 2, 2, |c| {
        c.lab().import_postgres()?;
        for node in c.nodes() {
            node.host().run_docker(&["tag", "postgres:15", "mirror/postgres:15"])?;
        }
        // The daemon may not look into this directory, so the engine has to tell the types.
        let hidden = c.node(0).host().path("/srv/hidden");
        DirBuilder::new().mode(0o700).create(&hidden)?;
        fs::create_dir(hidden.join("site"))?;
        fs::write(hidden.join("site/index.html"), "hello")?;
        fs::write(hidden.join("app.db"), "SQLite format 3\0")?;
        fs::write(hidden.join("Toolfile"), "rules")?;
        c.node(0).add_target("offsite", c.node(0))?;

        let mut shop = Shop { cluster: c, manual: Runbook::new()? };
        shop.apply(PROJECT)?;
        let said = shop.run("jaco plan 2>&1")?;
        ensure!(!said.contains("stays out"), "{said}");
        until_true("the advice about the journal", TIMEOUT, || {
            let advice = shop.run("jaco doctor 2>&1 || true")?;
            Ok(advice.contains("the journal of /app.db in tool"))
        })?;
        // A copy from the service's own container would void a pause.
        let node = shop.cluster.node(0);
        let of_tool = format!("--filter=container={}", node.container("shop", "tool")?.id);
        let args = ["events", "--since=1h", "--until=0s", "--filter=event=archive-path", &of_tool];
        let copies = output(&mut node.host().docker(args))?;
        ensure!(copies.is_empty(), "{copies}");
        let db = shop.cluster.node(0).container("shop", "db")?.id;
        shop.apply(&PROJECT.replace("postgres:15", "mirror/postgres:15"))?;
        ensure!(shop.cluster.node(0).container("shop", "db")?.id == db, "db was replaced");

        mark(&mut shop, "saved")?;
        shop.run("jaco volume backup shop/db")?;
        mark(&mut shop, "damaged")?;
        shop.run("for service in db web tool; do jaco volume restore shop/$service --yes; done")?;
        has_markers(&mut shop, "saved")?;
        a_single_file_of_a_retired_copy_is_cloned(&mut shop)?;
        mark(&mut shop, "damaged")?;
        shop.run("jaco volume restore shop/ --overwrite --yes")?;
        has_markers(&mut shop, "saved")?;

        a_replaced_file_is_named_and_not_moved(&mut shop, &hidden.join("Toolfile"))?;

        mark(&mut shop, "promoted")?;
        until("a promotion", TIMEOUT, || Ok(shop.run("jaco promote shop/db --yes").ok()))?;
        for (service, _) in MARKERS {
            shop.cluster.node(1).container("shop", service)?;
        }
        has_markers(&mut shop, "promoted")?;
        let said = shop.run("jaco down --yes 2>&1")?;
        ensure!(said.contains("the data of /srv/hidden/site is on node-2 now"), "{said}");
        Ok(())
    })
}

fn a_single_file_of_a_retired_copy_is_cloned(shop: &mut Shop<'_>) -> Result<()> {
    let run = "jaco run --copy 0 shop/tool sh -c";
    shop.prints(&format!("{run} 'echo changed > /app.db; cat /app.db'"), "changed")?;
    shop.prints(&format!("{run} 'cat /app.db'"), "damaged")?;
    shop.prints(&format!("{run} 'cat /Toolfile'"), "damaged")
}

fn a_replaced_file_is_named_and_not_moved(shop: &mut Shop<'_>, file: &Path) -> Result<()> {
    replace(file)?;
    let await_advice = |shop: &mut Shop<'_>, is_wanted| {
        until_true("the advice about the replaced file to change", TIMEOUT, || {
            let advice = shop.run("jaco doctor 2>&1 || true")?;
            let is_named = advice.contains("/Toolfile of tool, because it has been replaced");
            Ok(is_named == is_wanted)
        })
    };
    await_advice(shop, true)?;
    let refusal = shop.run("! jaco move shop/ --to node-2 --yes 2>&1")?;
    ensure!(refusal.contains("tool still writes to the old one"), "{refusal}");
    shop.run("jaco restart tool")?;
    await_advice(shop, false)
}

#[test]
fn a_replaced_file_is_named_although_a_redis_has_no_shell() -> Result<()> {
    with_cluster("no-shell", 1, 1, |c| {
        let files = [("redis-server".to_owned(), fs::read(c.probe())?)];
        let config = json!({ "Entrypoint": ["/redis-server"] });
        c.lab().import_image_everywhere(&files, &config, "bare-redis:1")?;
        let node = c.node(0);
        node.add_target("offsite", node)?;
        let file = node.host().path("/srv/users.acl");
        fs::write(&file, "installed")?;
        let cache = json!({ "image": "bare-redis:1", "volumes": ["/srv/users.acl:/users.acl"] });
        let keys = json!({ "backup": { "to": "offsite" } });
        node.deploy("shop", json!({ "x-jaco": keys, "services": { "cache": cache } }))?;

        replace(&file)?;
        until_true("the advice about the replaced file", TIMEOUT, || {
            let advice = node.jaco(&["doctor"])?.stdout;
            Ok(advice.contains("/users.acl of cache, because it has been replaced"))
        })
    })
}

/// Replaces a file as `sed -i` does. A container keeps the old one until its restart.
fn replace(file: &Path) -> Result<()> {
    let draft = file.with_extension("new");
    fs::write(&draft, "edited")?;
    Ok(fs::rename(draft, file)?)
}

fn mark(shop: &mut Shop<'_>, value: &str) -> Result<()> {
    for (service, file) in MARKERS {
        shop.run(&format!("jaco exec {service} sh -c 'echo {value} > {file}'"))?;
    }
    Ok(())
}

fn has_markers(shop: &mut Shop<'_>, value: &str) -> Result<()> {
    for (service, file) in MARKERS {
        shop.prints(&format!("jaco exec {service} cat {file}"), value)?;
    }
    Ok(())
}
