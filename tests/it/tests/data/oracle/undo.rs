//! The steps that need no target and no key: a deploy, its undo, the undo of that, and a deletion
//! that is taken back.
//!
//! The projects share one host, and several run side by side.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::thread;

use anyhow::{Context, Result, anyhow, ensure};
use jaco_it::{Cluster, Node, Random, Run, list, with_cluster};
use jaco_lab::until_true;
use serde_json::Value;

use super::markers::{self, Marker};
use super::projects::{self, Project, Setting};
use super::{HOME, TIMEOUT, Tally, judge, output};

/// A project spends most of its time waiting, so this many keep two cores busy.
const SIDE_BY_SIDE: usize = 6;

/// One of this many projects has its files outside its directory, where local backups leave them out.
const OUTSIDE_EVERY: u64 = 8;

/// No further project begins once this many have had an error, because each may wait for a timeout.
const ERRORS_MAX: usize = 10;

/// Precedes the command that `rollback --restore-data` prints for its own undo.
const WAY_BACK: &str = "to return to it: jaco ";

/// The moment at which markers are looked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    Undo,
    Redo,
    Refusal,
    Recovery,
}

/// The results of some projects.
#[derive(Default)]
struct Findings {
    tallies: BTreeMap<Step, Tally>,
    refusals: Vec<String>,
    errors: Vec<String>,
}

impl Findings {
    fn tally(&mut self, step: Step) -> &mut Tally {
        self.tallies.entry(step).or_default()
    }

    fn add(&mut self, other: Findings) {
        for (step, tally) in other.tallies {
            self.tally(step).add(tally);
        }
        self.refusals.extend(other.refusals);
        self.errors.extend(other.errors);
    }

    fn check(mut self, n_projects: usize) -> Result<()> {
        let n_refused = self.refusals.len();
        println!("{n_refused} of {n_projects} undos were refused\n{}", self.refusals.concat());
        let mut failures = self.errors.clone();
        for (step, Tally { n_back, n_named, silent_losses }) in &self.tallies {
            println!("{step:?}: {n_back} markers back, {n_named} named");
            failures.extend(silent_losses.iter().map(|loss| format!("{step:?}: {loss}")));
        }
        ensure!(failures.is_empty(), "{}", failures.join("\n"));
        ensure!(2 * n_refused <= n_projects, "JACO refuses most undos");
        let undone = self.tally(Step::Undo);
        ensure!(undone.n_back > undone.n_named, "JACO names more mounts than it takes back");
        Ok(())
    }
}

pub(super) fn try_projects(seeds: Range<u64>) -> Result<()> {
    with_cluster("oracle-undo", 1, 1, |c| {
        projects::import_images(c)?;
        try_side_by_side(c, &seeds)?.check(seeds.clone().count())
    })
}

fn try_side_by_side(c: &Cluster, seeds: &Range<u64>) -> Result<Findings> {
    let next_seed = AtomicU64::new(seeds.start);
    let n_errors = AtomicUsize::new(0);
    let work = || {
        let mut findings = Findings::default();
        loop {
            let seed = next_seed.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end || n_errors.load(Ordering::Relaxed) >= ERRORS_MAX {
                return findings;
            }
            if let Err(error) = try_project(c, seed, &mut findings) {
                findings.errors.push(format!("the seed {seed}: {error:#}"));
                n_errors.fetch_add(1, Ordering::Relaxed);
            }
        }
    };
    thread::scope(|scope| {
        let mut all = Findings::default();
        for worker in Vec::from_iter((0..SIDE_BY_SIDE).map(|_| scope.spawn(work))) {
            all.add(worker.join().map_err(|_| anyhow!("a project panicked"))?);
        }
        Ok(all)
    })
}

fn try_project(c: &Cluster, seed: u64, findings: &mut Findings) -> Result<()> {
    let random = &mut Random::new(seed);
    let is_outside = (seed + 1).is_multiple_of(OUTSIDE_EVERY);
    let setting = if is_outside { Setting::PlainWithOutsideFiles } else { Setting::Plain };
    let mut project = Project::deploy(c, seed, setting, random)?;
    try_undo(c, &mut project, random, findings).with_context(|| project.describe())?;
    try_deletion(c, &mut project, findings).with_context(|| project.describe())?;
    // The containers and networks of all projects together would slow the host down.
    c.node(HOME).jaco(&["--yes", "delete", &project.name, "--purge", "--detach"])?.exits(0)?;
    Ok(())
}

/// Ends with the new image and its data, whether or not JACO refuses.
fn try_undo(
    c: &Cluster,
    project: &mut Project,
    random: &mut Random,
    findings: &mut Findings,
) -> Result<()> {
    let node = c.node(HOME);
    let earlier = markers::write(node, &project.name, "earlier")?;
    let deployed = project.deploy_new_image(c, random)?;
    let later = markers::write(node, &project.name, "later")?;
    let said = warnings(&deployed) + &local_backup_status(node, project)?;

    let before = Footprint::of(node, project)?;
    let undone = node.jaco(&["--yes", "rollback", &project.name, "--restore-data"])?;
    let printed = output(&undone);
    if undone.code != Some(0) {
        let after = Footprint::of(node, project)?;
        ensure!(after == before, "a refusal has turned {before:?} into {after:?}:\n{printed}");
        findings.refusals.push(format!("{}: {printed}", project.name));
        return judge(node, project, &later, "", findings.tally(Step::Refusal));
    }
    judge(node, project, &earlier, &(said + &warnings(&undone)), findings.tally(Step::Undo))?;

    let way_back = printed.lines().find_map(|line| line.split_once(WAY_BACK));
    let (_, command) = way_back.with_context(|| format!("no way back in:\n{printed}"))?;
    let mut args = vec!["--yes"];
    args.extend(command.split_whitespace());
    node.jaco(&args)?.exits(0)?;
    judge(node, project, &later, "", findings.tally(Step::Redo))
}

/// No statement of JACO excuses a mount here.
fn try_deletion(c: &Cluster, project: &mut Project, findings: &mut Findings) -> Result<()> {
    let node = c.node(HOME);
    let written = markers::write(node, &project.name, "deleted")?;
    let deleted = node.jaco(&["--yes", "down", &project.name, "--volumes"])?.exits(0)?;
    await_removal(&written)?;
    // A project without volumes may leave nothing to bring back, and is then applied as usual.
    let is_retired = deleted.stdout.contains("--restore-from @local");
    let flags: &[&str] = if is_retired { &["--restore-from", "@local"] } else { &[] };
    project.apply(c, flags)?.exits(0)?;
    let (declared, undeclared): (Vec<_>, Vec<_>) =
        written.into_iter().partition(|marker| project.declares(&marker.mount));
    judge(node, project, &declared, "", findings.tally(Step::Recovery))?;
    if undeclared.is_empty() {
        return Ok(());
    }
    // An anonymous volume that an undo has restored stays mounted under code that does not declare it.
    // A new deployment mounts only what it declares, and must have those files once it does.
    for marker in &undeclared {
        project.declare_anonymous(&marker.mount);
    }
    project.apply(c, &[])?.exits(0)?;
    judge(node, project, &undeclared, "", findings.tally(Step::Recovery))
}

/// Waits until the volumes are gone from their places. Their markers would otherwise prove nothing.
fn await_removal(written: &[Marker]) -> Result<()> {
    for Marker { mount, .. } in written.iter().filter(|marker| marker.mount.is_volume) {
        let what = format!("the removal of {}", mount.file.display());
        until_true(&what, TIMEOUT, || Ok(!mount.file.try_exists()?))?;
    }
    Ok(())
}

/// Returns the warnings and notices of a command. Its other lines may name the mounts that it does
/// take back, which must not excuse them.
fn warnings(run: &Run) -> String {
    let is_warning = |line: &&str| line.starts_with("warning:") || line.starts_with("notice:");
    String::from_iter(run.stderr.lines().filter(is_warning).flat_map(|line| [line, "\n"]))
}

/// Returns only that section of `status`. The others are about the loss of the host.
fn local_backup_status(node: &Node, project: &Project) -> Result<String> {
    let status = node.jaco(&["status", &project.name])?.stdout;
    let mut sections = status.split("\n\n");
    let section = sections.find(|section| section.starts_with("Local backups:"));
    Ok(format!("{}\n", section.unwrap_or_default()))
}

/// The facts that a refusal must leave as they are, besides the markers.
#[derive(Debug, PartialEq, Eq)]
struct Footprint {
    newest_revision: Option<u64>,
    /// The start of each running container, by its id.
    starts: BTreeMap<String, Value>,
}

impl Footprint {
    fn of(node: &Node, project: &Project) -> Result<Footprint> {
        let history = node.ok(&["history", &project.name])?;
        let revisions = list(&history)?.iter().filter_map(|row| row["revision"].as_u64());
        let mut starts = BTreeMap::new();
        for container in markers::running(node, &project.name)? {
            let inspected = node.engine().inspect(&container.id)?;
            starts.insert(container.id, inspected["State"]["StartedAt"].clone());
        }
        Ok(Footprint { newest_revision: revisions.max(), starts })
    }
}
