//! The WAL receiver's way to its server in the layouts of the official images, on an engine with `userns-remap`.
//!
//! A backup with `capture: postgres` needs a WAL receiver with both kinds of login, and only one host.

use anyhow::{Context, Result};
use jaco_it::{Cluster, with_cluster};
use jaco_lab::ImageFiles;
use serde_json::{Value, json};

/// The user of an image, and the target of its link `/var/run`.
#[derive(Clone, Copy)]
struct Base {
    uid: u32,
    link: &'static str,
}

const DEBIAN: Base = Base { uid: 999, link: "/run" };
const ALPINE: Base = Base { uid: 70, link: "../run" };

const NEWEST_OF_CONDA_FORGE: u8 = 18;

const ENTRYPOINT: &str = r#"set -e
[ -z "$POSTGRES_USER_FILE" ] || POSTGRES_USER=$(cat "$POSTGRES_USER_FILE")
as="setpriv --reuid postgres --regid $OWNER --clear-groups"
chown postgres "$VOLUME" /run/postgresql
$as initdb --no-sync --username="${POSTGRES_USER:-postgres}"
exec $as postgres -k /var/run/postgresql
"#;

#[test]
fn the_wal_receiver_reaches_each_version_in_the_layouts_of_the_official_images() -> Result<()> {
    with_cluster("layouts", 1, 1, |c| {
        let node = c.node(0);
        node.host().remap_users()?;
        node.add_target_in("local", node, &node.host().data_dir().join("target"))?;
        for (version, base, keys) in [
            (13, DEBIAN, json!({})),
            (14, ALPINE, json!({ "environment": { "POSTGRES_USER": "Shop Owner" } })),
            (15, DEBIAN, json!({ "environment": { "POSTGRES_USER_FILE": "/var/run/user" } })),
            (16, ALPINE, json!({ "init": true })),
            (17, DEBIAN, json!({ "userns_mode": "host" })),
            (18, ALPINE, json!({})),
            (19, DEBIAN, json!({})),
        ] {
            let name = format!("pg{version}");
            import(c, &name, version, base)?;
            back_up(c, &name, version, keys).context(name)?;
        }
        Ok(())
    })
}

/// Returns the volume and the data directory.
fn directories(version: u8) -> (&'static str, String) {
    if version >= 18 {
        ("/var/lib/postgresql", format!("/var/lib/postgresql/{version}/docker"))
    } else {
        ("/var/lib/postgresql/data", "/var/lib/postgresql/data".to_owned())
    }
}

fn import(c: &Cluster, name: &str, version: u8, base: Base) -> Result<()> {
    let Base { uid, link } = base;
    let (volume, data) = directories(version);
    let (image, programs) = files_of(version)?;
    let texts = [("entrypoint", ENTRYPOINT), ("run/user", "shop\n"), ("var/.keep", "")];
    let environment = [
        format!("PATH={programs}:/usr/bin:/bin"),
        format!("PGDATA={data}"),
        format!("VOLUME={volume}"),
        format!("OWNER={uid}"),
    ];
    let config = json!({ "Env": environment, "StopSignal": "SIGINT" });
    c.lab().import_image_everywhere(&image.with_texts(&texts), &config, "files:1")?;
    let host = c.node(0).host();
    let script = format!("ln -s {link} /var/run && echo postgres:x:{uid}:{uid}::/: >/etc/passwd");
    host.run_docker(&["run", "--network=none", "--name", name, "files:1", "sh", "-c", &script])?;
    host.run_docker(&["commit", name, &format!("{name}:1")])
}

/// Returns the files, and the directory of the server's programs.
fn files_of(version: u8) -> Result<(ImageFiles, String)> {
    if version > NEWEST_OF_CONDA_FORGE {
        return ImageFiles::experimental_postgres(version);
    }
    let mut image = ImageFiles::program("coreutils", "ln")?;
    let programs = image.add_conda_postgres(version)?;
    Ok((image, programs))
}

fn back_up(c: &Cluster, name: &str, version: u8, mut service: Value) -> Result<()> {
    let is_ready = "pg_isready -h /run/postgresql -U postgres";
    service["image"] = json!(format!("{name}:1"));
    service["pull_policy"] = json!("never");
    service["command"] = json!(["sh", "/entrypoint"]);
    service["read_only"] = json!(true);
    service["tmpfs"] = json!(["/run/postgresql"]);
    service["volumes"] = json!([format!("data:{}", directories(version).0)]);
    service["healthcheck"] = json!({ "test": is_ready, "interval": "1s", "retries": 120 });
    service["x-jaco"] = json!({ "capture": "postgres", "backup": { "to": "local" } });
    let compose = json!({ "services": { "db": service }, "volumes": { "data": {} } });
    c.node(0).deploy(name, compose)?;
    c.node(0).ok(&["volume", "backup", &format!("{name}/db")]).map(drop)
}
