//! `cargo xtask bench volumes`: backups, restores, moves and standbys of a volume, beside Debian's
//! restic, pgBackRest, rsync, Patroni and `pg_receivewal`.

mod agents;
mod files;
mod frequent;
mod ledgers;
mod moves;
mod restic;
mod shop;
mod sparse;
mod standbys;
mod testbed;
mod undo;
mod upgrade;

use std::fs;
use std::num::{NonZeroU32, NonZeroUsize};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use argh::FromArgs;
use jaco_it::data::sites::Keys;
use jaco_lab::Host;
use jaco_lab::applications::Application::{GiteaWithPostgres, GiteaWithSqlite, WordPress};
use serde_json::Value;

use crate::measure::ms;
use crate::{DistBuild, Figure, Goal, PartSpec, Reporter, given_or_release, on_lab, parse_part};
use restic::Restic;
use standbys::Scale;
use standbys::sites::freshness::{self, Site};
use standbys::sites::{self, Case};
use standbys::sync::{self, commits, losses, stalls, waits};
use testbed::{Testbed, mount_xfs};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Part {
    Ext4,
    Xfs,
    Sparse,
    Frequent,
    Move,
    Upgrade,
    Undo,
    UndoBudget,
    Site(Case),
    Sync(sync::Case),
}

/// The parts that one `--part` names.
#[derive(Debug)]
struct Parts(Vec<Part>);

const PARTS: [PartSpec<Part>; 25] = [
    (
        "ext4",
        Part::Ext4,
        "Each GB of a volume is 30 files of 32 MB and 1,000 of 40 kB, about half of which is \
         compressible. The volume, both repositories and both restores are on one disk, and the \
         files are in the page cache. Each figure is one run of a whole command. JACO's backup \
         includes the start of its agents and the reading back of the new packs, and its restore \
         the switch and the restart of the service. restic's restore is followed by a sync, as \
         JACO's is. For the pause, the service changes a quarter of the large files five times a \
         second. It lasts from the request to pause until Docker has answered the one to unpause. \
         Memory is the highest peak resident size of any agent. Local backups are off.",
    ),
    (
        "xfs",
        Part::Xfs,
        "The files of the part `ext4` are on XFS with reflinks, on a loop device. The service \
         changes a quarter of the large files five times a second during one backup.",
    ),
    ("sparse", Part::Sparse, sparse::METHOD),
    ("frequent", Part::Frequent, frequent::METHOD),
    (
        "move",
        Part::Move,
        "PostgreSQL moves between two hosts with one disk, while a client on a third commits 100 \
         times a second and reconnects by name. Each commit changes a random row, and a quarter of \
         each row does not compress. The downtime is the longest time between two commits. The \
         whole move lasts from the command until the client has committed 50 more times after it. \
         After each move, every acknowledged row is looked up and `pg_amcheck` runs. The peer is \
         rsync over SSH, `docker stop`, rsync and `docker run`; unlike JACO, it does not sync the \
         new copy. The figures are medians of five moves. Memory is the highest peak resident \
         size of any agent. Local backups are off.",
    ),
    ("upgrade", Part::Upgrade, upgrade::METHOD),
    ("undo", Part::Undo, undo::METHOD),
    ("undo-budget", Part::UndoBudget, undo::budget::METHOD),
    ("sites-wordpress", Part::Site(Case::Application(WordPress)), sites::METHOD),
    ("sites-gitea-postgres", Part::Site(Case::Application(GiteaWithPostgres)), sites::METHOD),
    ("sites-gitea-sqlite", Part::Site(Case::Application(GiteaWithSqlite)), sites::METHOD),
    ("sites-mediawiki", Part::Site(Case::Freshness(Site::MediaWiki)), freshness::MEDIAWIKI_METHOD),
    ("sites-mongodb", Part::Site(Case::Freshness(Site::MongoDb)), freshness::MONGODB_METHOD),
    ("sites-nextcloud", Part::Site(Case::Freshness(Site::Nextcloud)), freshness::NEXTCLOUD_METHOD),
    (
        "sites-nextcloud-large",
        Part::Site(Case::Freshness(Site::LargeNextcloud)),
        freshness::NEXTCLOUD_METHOD,
    ),
    (
        "sites-immich-unchecked",
        Part::Site(Case::Freshness(Site::UncheckedImmich)),
        freshness::IMMICH_METHOD,
    ),
    ("sites-immich", Part::Site(Case::Freshness(Site::Immich)), freshness::IMMICH_METHOD),
    ("sites-files", Part::Site(Case::ManyFiles), sites::files::METHOD),
    ("sites-apply", Part::Site(Case::Apply), sites::databases::APPLY_METHOD),
    ("sites-mariadb", Part::Site(Case::LargeMariaDb), sites::databases::MARIADB_METHOD),
    ("sync-patroni", Part::Sync(sync::Case::Patroni), losses::METHOD),
    ("sync-commits", Part::Sync(sync::Case::Commits), commits::METHOD),
    ("sync-upgrade", Part::Sync(sync::Case::Upgrade), waits::UPGRADE_METHOD),
    ("sync-faults", Part::Sync(sync::Case::Faults), waits::FAULTS_METHOD),
    ("sync-stalls", Part::Sync(sync::Case::Stalls), stalls::METHOD),
];

/// Measure backups, restores, moves and standbys of a volume, and the pause of its service.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "volumes",
    note = "Backs up and restores 1 GB beside restic, measures the pause on ext4 and XFS,",
    note = "moves a PostgreSQL beside rsync, and loses hosts with standbys.",
    note = "The part frequent has `backup.every` beside pgBackRest, and needs micromamba.",
    note = "The part upgrade takes PostgreSQL from 13 to 18, and needs micromamba.",
    note = "The part undo has the backup before a deploy, and `rollback --restore-data`.",
    note = "The part undo-budget fills the local backups, and needs 15 GB of disk.",
    note = "The part sites has projects with one standby for all data;",
    note = "it needs micromamba and 20 GB of disk, and CUTS=N sets its power cuts.",
    note = "Its parts for MediaWiki, MongoDB, Nextcloud and Immich cut no power;",
    note = "they sample the age of the standby and the pauses for 90 seconds.",
    note = "The part sync has `standby: sync` beside Patroni and pg_receivewal,",
    note = "and the waits of its commits; sync-stalls alone takes an hour."
)]
pub(crate) struct Volumes {
    /// use 10 GB instead of 1 GB; needs 35 GB of disk, and runs only the parts ext4 and xfs
    #[argh(switch)]
    large: bool,
    /// try the parts frequent, upgrade, undo, undo-budget, sites and sync with little data and
    /// two rounds
    #[argh(switch)]
    quick: bool,
    /// run only this part: ext4, xfs, sparse, frequent, move, upgrade, undo, undo-budget, sites or
    /// sync; or one of sites-wordpress, sites-gitea-postgres, sites-gitea-sqlite, sites-mediawiki,
    /// sites-mongodb, sites-nextcloud, sites-nextcloud-large, sites-immich-unchecked, sites-immich,
    /// sites-files, sites-apply, sites-mariadb, sync-patroni, sync-commits, sync-upgrade,
    /// sync-faults and sync-stalls
    #[argh(option, from_str_fn(part))]
    part: Vec<Parts>,
    /// for the parts of sync: the size of the database
    #[argh(option)]
    megabytes: Option<u64>,
    /// for the parts of sync: the number of power cuts, samples or stalls
    #[argh(option)]
    rounds: Option<NonZeroU32>,
    /// for the parts of sync: the number of losses that run side by side; 1 by default
    #[argh(option, default = "NonZeroUsize::MIN")]
    labs: NonZeroUsize,
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    pub(crate) jaco: Option<PathBuf>,
}

fn part(text: &str) -> Result<Parts, String> {
    if ["sites", "sync"].contains(&text) {
        let members = PARTS.iter().filter(|(name, ..)| name.starts_with(text));
        return Ok(Parts(members.map(|(_, part, _)| *part).collect()));
    }
    Ok(Parts(vec![parse_part(&PARTS, text)?]))
}

impl Volumes {
    pub(crate) fn run(self, recorded: Option<DistBuild>) -> Result<ExitCode> {
        let (suite, gigabytes) =
            if self.large { ("volumes, 10 GB", 10) } else { ("volumes, 1 GB", 1) };
        ensure!(!(self.quick && recorded.is_some()), "the figures of --quick cannot be recorded");
        let has_other_keys = Keys::from_environment()? != Keys::Project;
        ensure!(
            !(has_other_keys && recorded.is_some()),
            "the figures of KEYS=services cannot be recorded"
        );
        let selected = Vec::from_iter(self.part.into_iter().flat_map(|parts| parts.0));
        let scale = if self.quick { Scale::QUICK } else { Scale::FULL };
        let undo_scale = if self.quick { undo::Scale::QUICK } else { undo::Scale::FULL };
        let jaco = given_or_release(self.jaco)?;
        let sync_options = sync::Options {
            binary: &jaco,
            scale,
            megabytes: self.megabytes,
            rounds: self.rounds.map(NonZeroU32::get),
            labs: self.labs.get(),
        };
        Reporter::new(suite, self.json, recorded)?.measure(
            &PARTS,
            &selected,
            |part, reporter| {
                let has_own_size = matches!(
                    part,
                    Part::Sparse | Part::Undo | Part::UndoBudget | Part::Site(_) | Part::Sync(_)
                );
                reporter.suite = if has_own_size { "volumes" } else { suite };
                match part {
                    Part::Ext4 => on_one_host(&jaco, |host| {
                        on_ext4(&Testbed::start(&jaco, host, gigabytes)?, reporter)
                    }),
                    Part::Xfs => on_one_host(&jaco, |host| {
                        if !mount_xfs(host, 2 * gigabytes + 1)? {
                            eprintln!("xfs: left out, because this kernel cannot mount it");
                            return Ok(());
                        }
                        on_xfs(&Testbed::start(&jaco, host, gigabytes)?, reporter)
                    }),
                    _ if self.large => {
                        eprintln!("left out, because --large is only for ext4 and xfs");
                        Ok(())
                    }
                    Part::Sparse => {
                        on_one_host(&jaco, |host| sparse::measure(&jaco, host, reporter))
                    }
                    Part::Frequent => frequent::measure(&jaco, scale, reporter),
                    Part::Move => moves::measure(&jaco, reporter),
                    Part::Upgrade => upgrade::measure(&jaco, scale, reporter),
                    Part::Undo => undo::measure(&jaco, undo_scale, reporter),
                    Part::UndoBudget => undo::budget::measure(&jaco, undo_scale, reporter),
                    Part::Site(case) => sites::measure(&jaco, case, scale, reporter),
                    Part::Sync(case) => sync::measure(case, sync_options, reporter),
                }
            },
        )?;
        Ok(ExitCode::SUCCESS)
    }
}

fn on_one_host(jaco: &Path, measure: impl FnOnce(&Host) -> Result<()>) -> Result<()> {
    on_lab("bench-volumes", Some(jaco.to_owned()), 1, |_, hosts| {
        measure(hosts.first().context("no host")?)
    })
}

fn on_ext4(testbed: &Testbed, reporter: &mut Reporter) -> Result<()> {
    let scratch = testbed.host.data_dir().join("restic");
    let (restic, volume) = (Restic::init(&scratch)?, testbed.volume()?);
    let against = |name: &'static str, value: f64, unit, peer: f64, ratio| Figure {
        peer: Some(("restic", peer)),
        ..Figure::new(name, value, unit, Goal::RatioAtMost(ratio))
    };
    let mut backup_mib: f64 = 0.0;
    for name in ["first backup", "unchanged backup"] {
        let (peer, ours) = (restic.back_up(&volume)?, testbed.back_up()?);
        reporter.record(&against(name, ours.time.as_secs_f64(), "s", peer.as_secs_f64(), 1.2))?;
        backup_mib = backup_mib.max(ours.agent_mib);
    }
    let megabytes = |path: PathBuf| files::size_below(&path).map(|bytes| bytes as f64 / 1e6);
    let (ours, peer) = (megabytes(testbed.target())?, megabytes(restic.repository())?);
    reporter.record(&against("repository", ours, "MB", peer, 1.1))?;
    let peer_restore = restic.restore()?;
    fs::remove_dir_all(scratch)?;

    let busy = testbed.back_up_busy()?;
    let read = files::plain_read(&volume)?;
    let pause = Figure::new("pause", paused_ms(&busy.view)?, "ms", Goal::RatioAtMost(1.5));
    reporter
        .record(&Figure { peer: Some(("plain read of the touched files", ms(read))), ..pause })?;
    reporter.record(&memory("agent's memory, backup", backup_mib.max(busy.agent_mib)))?;

    let restore = testbed.restore()?;
    let restored = testbed.volume()?;
    let is_whole = files::size_below(&restored)? == files::size_below(&volume)?;
    ensure!(restored != volume && is_whole, "the service has no whole new copy");
    let seconds = restore.time.as_secs_f64();
    reporter.record(&against("restore", seconds, "s", peer_restore.as_secs_f64(), 1.2))?;
    reporter.record(&memory("agent's memory, restore", restore.agent_mib))
}

fn on_xfs(testbed: &Testbed, reporter: &mut Reporter) -> Result<()> {
    let paused = paused_ms(&testbed.back_up_busy()?.view)?;
    reporter.record(&Figure::new("pause with reflinks", paused, "ms", Goal::AtMost(500.0)))
}

fn memory(name: &'static str, mib: f64) -> Figure {
    Figure::new(name, mib, "MiB", Goal::AtMost(256.0))
}

fn paused_ms(operation: &Value) -> Result<f64> {
    operation["backup"]["paused_ms"].as_f64().with_context(|| format!("no pause in {operation}"))
}
