//! Backups of four programs under load. Debian's restic restores each, and the programs start from
//! it and pass their own checks. `cargo xtask test --points` runs it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use jaco_it::{Cluster, Node, Run, quick_update, with_cluster};
use jaco_lab::{Host, ImageFiles, Program, until_true};
use serde_json::{Value, json};

const POINTS: usize = 50;

const IMAGE: &str = "points:dev";

/// Timeout for a program to create its data.
const READY_TIMEOUT: Duration = Duration::from_mins(2);

/// The name of each service and its volume, and the interpreter and text of its script.
const PROGRAMS: [(&str, &str, &str); 4] = [
    ("postgres", "sh", include_str!("postgres.sh")),
    ("mariadb", "sh", include_str!("mariadb.sh")),
    ("sqlite", "python3", include_str!("sqlite.py")),
    ("mapped", "python3", include_str!("mapped.py")),
];

#[test]
fn programs_start_from_each_point() -> Result<()> {
    let points =
        std::env::var("POINTS").map_or(Ok(POINTS), |count| count.parse()).context("POINTS")?;
    with_cluster("points", 1, 1, |c| {
        import_image(c)?;
        let (node, host) = (c.node(0), c.node(0).host());
        let restic = add_target(node)?;
        start(node)?;
        thread::scope(|scope| {
            // One point is checked while the next is taken.
            let (taken, to_check) = mpsc::sync_channel(1);
            let checker = scope.spawn(|| check_all(host, &restic, to_check));
            for _ in 0..points {
                let operation = node.ok(&["volume", "backup", "bank/postgres"])?;
                if taken.send(operation["backup"].clone()).is_err() {
                    break;
                }
            }
            drop(taken);
            checker.join().map_err(|_| anyhow!("the check panicked"))?
        })?;
        let listed = restic.run(&["snapshots", "--json"])?.json()?;
        ensure!(listed.as_array().map(Vec::len) == Some(points), "{listed:#}");
        restic.run(&["check", "--read-data"]).map(drop)
    })
}

fn import_image(c: &Cluster) -> Result<()> {
    let mut files = ImageFiles::python()?;
    let mut path = files.add_postgres()?;
    for (package, name) in [
        ("coreutils", "rm"),
        ("mariadb-server", "mariadbd"),
        ("mariadb-server", "mariadb"),
        // Python's module needs its library.
        ("sqlite3", "sqlite3"),
    ] {
        files.add_program(package, name)?;
    }
    path += ":/usr/sbin:/usr/bin:/bin";
    let mut texts = PROGRAMS.map(|(name, _, script)| (name, script)).to_vec();
    texts.push(("usr/share/zoneinfo/.keep", ""));
    let config = json!({ "Env": [format!("PATH={path}")], "StopSignal": "SIGKILL" });
    c.lab().import_image_everywhere(&files.with_texts(&texts), &config, IMAGE)
}

/// Debian's restic, and the repository of the group.
struct Restic {
    program: Program,
    repository: PathBuf,
    password: String,
}

impl Restic {
    fn run(&self, args: &[&str]) -> Result<Run> {
        let mut restic = self.program.command();
        restic.env("RESTIC_REPOSITORY", &self.repository).env("RESTIC_PASSWORD", &self.password);
        Run::of(restic.args(["--no-cache", "--no-lock"]).args(args))?.exits(0)
    }
}

fn add_target(node: &Node) -> Result<Restic> {
    let directory = node.host().path("/srv/backups");
    fs::create_dir(&directory)?;
    let url = format!("dir://{}/srv/backups", node.name());
    let target = node.ok(&["volume", "target", "add", "local", &url])?;
    Ok(Restic {
        program: Program::fetch("restic", "restic")?,
        repository: directory.join("bank/postgres"),
        password: target["password"].as_str().context("no password")?.to_owned(),
    })
}

/// Starts the programs. A common volume makes them one data group.
fn start(node: &Node) -> Result<()> {
    let mut compose = json!({ "volumes": { "common": {} } });
    for (name, interpreter, _) in PROGRAMS {
        compose["volumes"][name] = json!({});
        compose["services"][name] = json!({
            "image": IMAGE,
            "pull_policy": "never",
            "command": [interpreter, format!("/{name}"), "load", format!("/volumes/{name}")],
            "volumes": [format!("{name}:/volumes/{name}"), "common:/common"],
            "tmpfs": ["/tmp:mode=1777"],
            "deploy": { "update_config": quick_update() },
        });
    }
    // No scheduled backup comes between, and none is forgotten.
    let backup = json!({ "to": "local", "schedule": "0 0 29 2 *", "keep": { "last": 1000 } });
    compose["services"]["postgres"]["x-jaco"] = json!({ "backup": backup });
    node.deploy("bank", compose)?;
    PROGRAMS.iter().try_for_each(|(name, ..)| {
        let id = node.container("bank", name)?.id;
        let log = || Run::of(&mut node.host().docker(["logs", &id]));
        until_true(name, READY_TIMEOUT, || Ok(log()?.stdout.contains("ready")))
            .with_context(|| log().map_or_else(|error| error.to_string(), |log| log.stderr))
    })
}

fn check_all(host: &Host, restic: &Restic, backups: mpsc::Receiver<Value>) -> Result<()> {
    let directory = host.data_dir().join("point");
    let mut earlier = vec![0; PROGRAMS.len()];
    for (number, backup) in (1..).zip(backups) {
        let id = backup["id"].as_str().with_context(|| format!("no id in {backup}"))?;
        restic.run(&["restore", id, "--target", &directory.display().to_string()])?;
        let progress = check(host, &directory).with_context(|| format!("point {number}"))?;
        println!("point {number}: paused for {} ms, progress {progress:?}", backup["paused_ms"]);
        // Files of an earlier point would pass their checks too.
        let is_newer = progress.iter().zip(&earlier).all(|(now, earlier)| now > earlier);
        ensure!(is_newer, "point {number} has {progress:?} after {earlier:?}");
        earlier = progress;
        fs::remove_dir_all(&directory)?;
    }
    Ok(())
}

/// Starts all programs on a restored point, and returns the number that each check prints.
fn check(host: &Host, point: &Path) -> Result<Vec<u64>> {
    let checks = PROGRAMS.map(|(name, with, _)| format!("{with} /{name} check /volumes/{name}"));
    let mut docker = host.docker(["run", "--rm", "--network=none", "--tmpfs=/tmp:mode=1777"]);
    for (name, ..) in PROGRAMS {
        docker.arg(format!("--volume={}/volumes/{name}:/volumes/{name}", point.display()));
    }
    let run = Run::of(docker.args([IMAGE, "sh", "-exc", &checks.join("\n")]))?.exits(0)?;
    let progress = Vec::from_iter(run.stdout.lines().filter_map(|line| line.parse().ok()));
    ensure!(progress.len() == PROGRAMS.len(), "sums differ:\n{}{}", run.stdout, run.stderr);
    Ok(progress)
}
