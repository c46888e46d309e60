//! Generated projects keep each mount through a restore, the loss of their host, the undo of a deploy
//! and a deletion, or JACO has named that mount beforehand.
//!
//! The oracle knows nothing of JACO's model. It writes a marker into each mount that the engine lists
//! as writable, and looks for it afterwards. `PROJECTS`, `SEED` and `STEPS` vary the test.

mod markers;
mod projects;
mod undo;

use std::env::{self, VarError};
use std::ops::Range;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use jaco_it::{Cluster, Node, Random, Run, now, with_cluster};
use jaco_lab::until_true;
use markers::{Marker, Mount};
use projects::{Project, Setting};
use serde_json::json;

/// The node with the files of the projects, which is lost; that of their standbys; and the client's.
const HOME: usize = 0;
const HEIR: usize = 1;
const CLIENT: usize = 2;

/// The projects that share a cluster, and so the loss of one host.
const BATCH: u64 = 5;
const PROJECTS_IN_CI: u64 = 3;

const TIMEOUT: Duration = Duration::from_mins(3);

/// The counts of a test, and the mounts that were lost without a word.
#[derive(Default)]
struct Tally {
    n_back: usize,
    n_named: usize,
    silent_losses: Vec<String>,
}

impl Tally {
    fn add(&mut self, other: Tally) {
        self.n_back += other.n_back;
        self.n_named += other.n_named;
        self.silent_losses.extend(other.silent_losses);
    }
}

#[test]
fn each_marker_is_back_or_its_mount_was_named() -> Result<()> {
    let number = |name, default| env::var(name).map_or(Ok(default), |text| text.parse::<u64>());
    let first = number("SEED", 0)?;
    let seeds = first..first + number("PROJECTS", PROJECTS_IN_CI)?;
    match env::var("STEPS").as_deref() {
        Ok("all") | Err(VarError::NotPresent) => {
            try_restores_and_losses(seeds.clone())?;
            undo::try_projects(seeds)
        }
        Ok("undo") => undo::try_projects(seeds),
        _ => bail!("STEPS must be `all` or `undo`"),
    }
}

fn try_restores_and_losses(all: Range<u64>) -> Result<()> {
    let mut tally = Tally::default();
    for start in all.clone().step_by(usize::try_from(BATCH)?) {
        let seeds = start..all.end.min(start + BATCH);
        with_cluster("oracle", 3, 3, |c| try_projects(c, seeds.clone(), &mut tally))
            .with_context(|| format!("the seeds {seeds:?}"))?;
        println!(
            "until seed {}: {} markers back, {} named",
            seeds.end, tally.n_back, tally.n_named
        );
    }
    ensure!(tally.silent_losses.is_empty(), "{}", tally.silent_losses.join("\n"));
    ensure!(tally.n_back > tally.n_named, "JACO names more mounts than it protects");
    Ok(())
}

fn try_projects(c: &mut Cluster, seeds: Range<u64>, tally: &mut Tally) -> Result<()> {
    projects::import_images(c)?;
    let client = c.node(CLIENT);
    client.add_target("offsite", client)?;
    client.ok(&["node", "cordon", client.name()])?;
    client.ok(&["node", "cordon", c.node(HEIR).name()])?;
    let mut projects = Vec::new();
    for seed in seeds {
        projects.push(Project::deploy(c, seed, Setting::Protected, &mut Random::new(seed))?);
    }
    client.ok(&["node", "uncordon", c.node(HEIR).name()])?;

    for project in &projects {
        try_restore(c, project, tally).with_context(|| project.describe())?;
    }
    let mut marked = Vec::new();
    for project in &projects {
        marked.push(markers::write(c.node(HOME), &project.name, "promoted")?);
    }
    let mut forecasts = Vec::new();
    for project in &projects {
        forecasts
            .push(await_forecast(c.node(CLIENT), project).with_context(|| project.describe())?);
    }
    c.lose(HOME)?;
    c.await_down(HOME, CLIENT)?;
    for ((project, written), said) in projects.iter().zip(marked).zip(forecasts) {
        let promoted = c.node(CLIENT).jaco(&["--yes", "promote", &format!("{}/", project.name)])?;
        let said = said + &output(&promoted);
        judge(c.node(HEIR), project, &written, &said, tally)?;
    }
    Ok(())
}

fn try_restore(c: &Cluster, project: &Project, tally: &mut Tally) -> Result<()> {
    let (home, client) = (c.node(HOME), c.node(CLIENT));
    let written = markers::write(home, &project.name, "saved")?;
    let all = format!("{}/", project.name);
    let mut said = output(&client.jaco(&["volume", "backup", &all])?);
    markers::write(home, &project.name, "damaged")?;
    // A refusal excuses no mount that it does not name.
    said += &output(&client.jaco(&["--yes", "volume", "restore", &all])?);
    said += &statements(client, project)?;
    judge(home, project, &written, &said, tally)
}

/// Waits until each standby of the project is newer than the markers, and returns what JACO says then.
fn await_forecast(client: &Node, project: &Project) -> Result<String> {
    let marked_at = now();
    let status = || client.ok(&["status", &project.name]);
    until_true("a standby with the markers", TIMEOUT, || {
        let since_marked = now().duration_since(marked_at)?.as_millis();
        let standbys =
            status()?["deployments"][0]["standbys"].as_array().cloned().unwrap_or_default();
        let is_newer = |standby: &serde_json::Value| {
            standby["age_ms"].as_u64().is_some_and(|age| u128::from(age) < since_marked)
        };
        Ok(standbys.iter().all(is_newer))
    })
    .with_context(|| format!("{:#}", status().unwrap_or(json!(null))))?;
    statements(client, project)
}

/// Returns the lines of `status` and `doctor` about a project. The warnings of an apply do not count,
/// because whoever relies on a standby may never have seen them.
fn statements(client: &Node, project: &Project) -> Result<String> {
    let status = output(&client.jaco(&["status", &project.name])?);
    let doctor = output(&client.jaco(&["doctor"])?);
    let own = doctor.lines().filter(|line| line.contains(&project.name));
    Ok(Vec::from_iter(status.lines().chain(own)).join("\n") + "\n")
}

fn output(run: &Run) -> String {
    format!("{}{}", run.stdout, run.stderr)
}

/// Looks for the markers on `node`, and counts each mount.
fn judge(
    node: &Node,
    project: &Project,
    written: &[Marker],
    said: &str,
    tally: &mut Tally,
) -> Result<()> {
    // The mounts share one wait, because a project that does not start lacks all of them.
    let began = now();
    for Marker { mount, text: marker } in written {
        let Mount { service, target, .. } = mount;
        let is_named =
            ["of", "in"].iter().any(|word| said.contains(&format!("{target} {word} {service}")));
        // A service with data that JACO has named may wait for its host for ever.
        let time_left = TIMEOUT.saturating_sub(now().duration_since(began)?);
        let patience = if is_named { Duration::ZERO } else { time_left };
        let found = markers::read(node, &project.name, mount, patience);
        if found.as_deref().is_ok_and(|found| found == marker.as_str()) {
            tally.n_back += 1;
        } else if is_named {
            tally.n_named += 1;
        } else {
            let loss = format!("{target} of {service} has {found:?} instead of {marker:?}");
            println!("{loss} in {}", project.describe());
            tally
                .silent_losses
                .push(format!("{loss}\n{}\nJACO has said:\n{said}", project.describe()));
        }
    }
    Ok(())
}
