//! The size of the local backups after many deploys and previews, and the backups that the site keeps.

use std::fs::{self, File};
use std::io::Read;
use std::ops::Range;
use std::path::Path;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use jaco_it::{Node, Stack, list, probe, repeat_during, with_cluster_of};
use jaco_kit::disk_use;
use jaco_lab::ensure_tools;
use serde_json::json;

use super::Scale;
use super::site::{Backup, NAME, Site, volume_of};
use crate::measure::sleep;
use crate::volumes::files::size_below;
use crate::volumes::testbed::SETTLED;
use crate::{Figure, Goal, Reporter};

pub(in crate::volumes) const METHOD: &str = "\
    The site of the part `undo` is deployed 100 times under the same writes, with two images in \
    turn. Beside each four deploys run four previews. Each is applied, gets 50 MB that do not \
    compress, is backed up to `@local`, and is deleted with `down --volumes`. Together they add more \
    than the budget. The daemon's data directory, which has `@local`, is an ext4 of 20 GB, and the \
    budget is a fifth of what `df` shows for it. Docker's volumes are on another disk. The size of \
    `@local` is that of its files, sampled twice a second. At the end, `history` must show the \
    backups of the last three deploys, and `volume backups --check` reads all of the site's.";

/// The previews of one round, which has as many deploys. So both go on until the end.
const SIDE_BY_SIDE: usize = 4;

const PREVIEW_BYTES: usize = 50_000_000;

const DEPLOYS_KEPT: usize = 3;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// The sums over all rounds.
#[derive(Default)]
struct Totals {
    /// The bytes that the backups of the previews have added.
    preview_bytes: u64,
    n_deploys_without_backup: usize,
}

pub(in crate::volumes) fn measure(
    binary: &Path,
    scale: Scale,
    reporter: &mut Reporter,
) -> Result<()> {
    ensure_tools()?;
    with_cluster_of(binary, "bench-budget", 1, 0, |c| {
        let disk = c.node_mut(0).restart_on_small_disk(scale.disk_bytes)?;
        c.form("bench", 1)?;
        let budget = budget_of(disk.path())?;
        let node = c.node(0);
        let store = node.daemon_dir().join("local-backups");
        let mut site = Site::open(c, scale)?;
        site.back_up()?;

        let mut peak = 0;
        let sample = || {
            // A sample fails if the daemon removes a file under it.
            peak = size_below(&store).unwrap_or_default().max(peak);
            sleep(SAMPLE_INTERVAL);
            Ok(())
        };
        let totals = repeat_during(sample, || run_rounds(node, &mut site, scale))?;
        ensure!(totals.preview_bytes > budget, "the previews alone fit into the budget");
        node.ok(&["volume", "backups", &format!("{NAME}/db"), "--target", "@local", "--check"])?;
        let n_lost = count_lost_backups(node)?;
        let size = size_below(&store)?;

        let within_budget = |name: &'static str, bytes: u64| Figure {
            peer: Some(("budget", gigabytes(budget))),
            ..Figure::new(name, gigabytes(bytes), "GB", Goal::RatioAtMost(1.0))
        };
        let none = |name: &'static str, count: usize| {
            Figure::new(name, count as f64, "deploys", Goal::AtMost(0.0))
        };
        [
            Figure::new("added by the previews", gigabytes(totals.preview_bytes), "GB", Goal::None),
            within_budget("@local at the end", size),
            within_budget("@local at its largest", peak.max(size)),
            none("deploys that got no whole backup", totals.n_deploys_without_backup),
            none("of the last three, those without their backup", n_lost),
        ]
        .iter()
        .try_for_each(|figure| reporter.record(figure))
    })
}

/// Returns a fifth of the used and the available bytes.
fn budget_of(disk: &Path) -> Result<u64> {
    let (used, available) = disk_use(&rustix::fs::statvfs(disk)?);
    Ok((used + available) / 5)
}

fn run_rounds(node: &Node, site: &mut Site<'_>, scale: Scale) -> Result<Totals> {
    // Each preview has a repository of its own, so none shares these bytes with another.
    let mut content = vec![0; PREVIEW_BYTES];
    File::open("/dev/urandom")?.read_exact(&mut content)?;
    let mut totals = Totals::default();
    for first in (0..scale.previews).step_by(SIDE_BY_SIDE) {
        let end = scale.previews.min(first + SIDE_BY_SIDE);
        run_round(node, site, first..end, &content, &mut totals)?;
        eprintln!("{end} deploys and previews are done");
    }
    Ok(totals)
}

fn run_round(
    node: &Node,
    site: &mut Site<'_>,
    numbers: Range<usize>,
    content: &[u8],
    totals: &mut Totals,
) -> Result<()> {
    thread::scope(|scope| {
        let start = |number: usize| scope.spawn(move || run_preview(node, number, content));
        let previews = Vec::from_iter(numbers.clone().map(start));
        for _ in numbers {
            let view = site.deploy(Backup::Stored)?;
            if !Backup::Stored.is_outcome(&view) {
                eprintln!("the backup of a deploy is {view}");
                totals.n_deploys_without_backup += 1;
            }
        }
        for preview in previews {
            totals.preview_bytes += preview.join().map_err(|_| anyhow!("a preview panicked"))??;
        }
        Ok(())
    })
}

/// Returns the bytes that its backup has added.
fn run_preview(node: &Node, number: usize, content: &[u8]) -> Result<u64> {
    let name = format!("preview-{number}");
    let app = probe(json!({ "volumes": ["data:/data"] }));
    let stack =
        Stack::new(&name, json!({ "services": { "app": app }, "volumes": { "data": {} } }))?;
    node.ok(&["apply", &stack.path()])?;
    fs::write(volume_of(node, &name, "app")?.join("content"), content)?;
    sleep(SETTLED);
    let operation = node.ok(&["volume", "backup", &format!("{name}/app")])?;
    node.ok(&["--yes", "down", &name, "--volumes"])?;
    operation["backup"]["added"].as_u64().with_context(|| format!("no backup in {operation}"))
}

/// Counts the last deploys of the site whose backup is not stored any more.
fn count_lost_backups(node: &Node) -> Result<usize> {
    let mut revisions = list(&node.ok(&["history", NAME])?)?.clone();
    revisions.sort_by_key(|revision| revision["revision"].as_u64());
    let last = revisions.iter().rev().take(DEPLOYS_KEPT);
    let n_kept = last.filter(|revision| Backup::Stored.is_outcome(&revision["backup"])).count();
    Ok(DEPLOYS_KEPT - n_kept)
}

fn gigabytes(bytes: u64) -> f64 {
    bytes as f64 / 1e9
}
