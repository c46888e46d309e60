//! Busy sites under a steady load: the age of their standby, and what it costs to keep it fresh.

mod agents;
mod pauses;

use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Result, ensure};
use jaco_it::Cluster;
use jaco_it::data::sites::{Keys, TIMEOUT, Website, await_writes, container_of, standby_keys};
use jaco_lab::applications::Application;
use jaco_lab::ledger::Commit;
use jaco_lab::until_every;

use super::Figures;
use crate::measure::{now, sleep, stopwatch};
use crate::volumes::standbys::{Scale, highest_of, median_of};
use crate::{Figure, Goal, Reporter};
use agents::{AgentWatch, Usage};
use pauses::PauseWatch;

/// Appends what all these parts have in common to the description of one site.
macro_rules! method {
    ($site:literal) => {
        concat!(
            $site,
            " Three hosts run the project with only `standby: {failover: auto, after: 1m}` and \
             `backup: false` in the top-level `x-jaco`, and a fourth writes through \
             `entry.address`. Once the standby is current and the load has run for 10 s, the age \
             in `/v1/status` is sampled four times a second for 90 s. A pause lasts from Docker's \
             first event `pause` until its last `unpause`. The CPU time and the reads are those \
             of all agents on the source in these 90 s. The memory is the highest peak resident \
             size of any of them, which includes the first copy."
        )
    };
}

pub(in crate::volumes) const MEDIAWIKI_METHOD: &str = method!(
    "MediaWiki has a MySQL 9 with its default settings, which include the binary log. It gets a \
     picture of 26 kB every 3 s."
);

pub(in crate::volumes) const MONGODB_METHOD: &str = method!(
    "A small server inserts 7 documents of 1 kB a second into a MongoDB 8 with its default \
     settings, and waits for the journal."
);

pub(in crate::volumes) const NEXTCLOUD_METHOD: &str = method!(
    "A small server with PostgreSQL and Redis gets a picture of 26 kB each second, of which a \
     worker makes a preview. Their volume also has a log that grows by 50 lines a second, and \
     30,000 files of about 2 kB, 20 to a directory. The large site has 300,000, and its pauses are \
     compared with those of `sites-nextcloud` if that part is in the same run."
);

pub(in crate::volumes) const IMMICH_METHOD: &str = method!(
    "A small server with PostgreSQL and Redis gets a picture of 26 kB each second, of which a \
     worker makes a preview. Their volume also has a file of 100 MB that grows by 50 lines a \
     second. On Docker 28, all four services have a healthcheck with `interval: 5m`, and are \
     healthy before they get the standby. The unchecked site has no healthchecks, and is the peer \
     of the other if it is in the same run."
);

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// The load before the first sample, in which the standby gets what followed its first copy.
const WARM_UP: Duration = Duration::from_secs(10);

/// The ratio up to which two ages count as the same. A few long intervals move the longest one.
const SAME_AGE: f64 = 1.5;

/// An application, or a variant of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::volumes) enum Site {
    MediaWiki,
    MongoDb,
    Nextcloud,
    /// With ten times the files.
    LargeNextcloud,
    Immich,
    /// Without the healthchecks.
    UncheckedImmich,
}

/// The observations during the steady load.
struct Samples {
    ages: Vec<Duration>,
    pauses: Vec<Duration>,
    writes: usize,
    usage: Usage,
}

impl Site {
    pub(super) fn application(self) -> Application {
        match self {
            Site::MediaWiki => Application::MediaWiki,
            Site::MongoDb => Application::MongoDb,
            Site::Nextcloud | Site::LargeNextcloud => Application::LikeNextcloud,
            Site::Immich | Site::UncheckedImmich => Application::LikeImmich,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Site::LargeNextcloud => "large nextcloud",
            Site::UncheckedImmich => "unchecked immich",
            Site::MediaWiki | Site::MongoDb | Site::Nextcloud | Site::Immich => {
                self.application().name()
            }
        }
    }

    fn compose(self, scale: Scale) -> Result<String> {
        let usual = self.application().compose()?;
        let (setting, usual_value, value) = match self {
            Site::MediaWiki | Site::MongoDb => return Ok(usual),
            Site::Nextcloud => ("FILES", 30_000, scale.nextcloud_files),
            Site::LargeNextcloud => ("FILES", 30_000, 10 * scale.nextcloud_files),
            Site::Immich | Site::UncheckedImmich => ("LOG_MEGABYTES", 100, scale.immich_megabytes),
        };
        let usual_line = format!("{setting}: {usual_value}\n");
        ensure!(usual.contains(&usual_line), "the compose file lacks {usual_line}");
        let compose = usual.replace(&usual_line, &format!("{setting}: {value}\n"));
        if self != Site::UncheckedImmich {
            return Ok(compose);
        }
        Ok(compose.split_inclusive('\n').filter(|line| !line.contains("healthcheck:")).collect())
    }
}

pub(super) fn measure(
    c: &Cluster,
    site: Site,
    scale: Scale,
    reporter: &mut Reporter,
) -> Result<()> {
    let website = open(c, site, scale)?;
    let samples = sample(c, &website, scale.steady_load)?;
    eprintln!("{}: pauses {:.0?}", site.name(), samples.pauses);
    let mut figures = Figures { subject: site.name(), reporter };
    figures.count("writes", samples.writes, Goal::None)?;
    record_ages(&mut figures, site, &samples.ages)?;
    record_pauses(&mut figures, site, &samples.pauses)?;
    figures.record("agent's memory", samples.usage.peak_mb, "MB", Goal::AtMost(300.0))?;
    figures.record("agent's CPU", 100.0 * samples.usage.cores, "% of a core", Goal::None)?;
    figures.record("agent's reads", samples.usage.read_mb_per_second, "MB/s", Goal::None)
}

/// Installs the site before it gets its standby, whose first copy then has all the files.
fn open(c: &Cluster, site: Site, scale: Scale) -> Result<Website> {
    let mut website = Website::prepare(c, site.application(), Keys::from_environment()?)?;
    website.project.compose = site.compose(scale)?;
    website.project.apply_together(c)?;
    website.install(c)?;
    for service in website.project.members {
        await_healthcheck(c, service)?;
    }
    // The pauses and the agent of a local backup would count as the standby's.
    let mut keys = standby_keys();
    keys["backup"] = false.into();
    website.project.apply(c, &keys)?;
    // A standby that lags is what this measures, so any age will do.
    website.project.await_first_copies(c)?;
    Ok(website)
}

/// Waits until Docker calls a service healthy, if it has a healthcheck. An apply may end earlier.
fn await_healthcheck(c: &Cluster, service: &str) -> Result<()> {
    let (node, container) = container_of(c, service)?;
    until_every("Docker's first healthcheck", TIMEOUT, SAMPLE_INTERVAL, || {
        let inspected = c.node(node).engine().inspect(&container)?;
        let health = &inspected["State"]["Health"];
        Ok((health.is_null() || health["Status"] == "healthy").then_some(()))
    })
}

fn sample(c: &Cluster, website: &Website, length: Duration) -> Result<Samples> {
    let (source, _) = container_of(c, website.project.members[0])?;
    let host = c.node(source).host();
    let writer = website.user.write()?;
    sleep(WARM_UP);
    await_writes(&writer, UNIX_EPOCH)?;

    let began_at = now();
    let pauses = PauseWatch::start(host, began_at, length)?;
    let mut agents = AgentWatch::start(host);
    let elapsed = stopwatch();
    let mut ages = Vec::new();
    while elapsed() < length {
        ages.push(website.project.standby_age(c)?);
        agents.poll();
        sleep(SAMPLE_INTERVAL);
    }
    let usage = agents.usage(elapsed())?;
    let commits = writer.commits();
    let writes = commits.len() - Commit::before(&commits, began_at).len();
    // The standby of a site that has stopped working would be fresh at no cost.
    await_writes(&writer, now())?;
    Ok(Samples { ages, pauses: pauses.finish()?, writes, usage })
}

fn record_ages(figures: &mut Figures<'_>, site: Site, ages: &[Duration]) -> Result<()> {
    let name = "age of the standby";
    match site {
        Site::MediaWiki | Site::MongoDb => {
            figures.times(name, ages, Goal::AtMost(5.0), Goal::AtMost(30.0))
        }
        Site::Nextcloud => figures.times(name, ages, Goal::None, Goal::AtMost(15.0)),
        Site::LargeNextcloud | Site::UncheckedImmich => {
            figures.times(name, ages, Goal::None, Goal::None)
        }
        Site::Immich => record_beside(figures, name, ages, Site::UncheckedImmich, SAME_AGE),
    }
}

fn record_pauses(figures: &mut Figures<'_>, site: Site, pauses: &[Duration]) -> Result<()> {
    figures.count("pauses", pauses.len(), Goal::None)?;
    let lengths = if pauses.is_empty() { &[Duration::ZERO] } else { pauses };
    match site {
        Site::Nextcloud => figures.times("pause", lengths, Goal::None, Goal::AtMost(0.3)),
        Site::LargeNextcloud => record_beside(figures, "pause", lengths, Site::Nextcloud, 2.0),
        Site::MediaWiki | Site::MongoDb | Site::Immich | Site::UncheckedImmich => {
            figures.times("pause", lengths, Goal::None, Goal::None)
        }
    }
}

/// Like [`Figures::times`]. If this run has measured `peer`, the goal is a ratio to its figures.
fn record_beside(
    figures: &mut Figures<'_>,
    name: &str,
    times: &[Duration],
    peer: Site,
    ratio: f64,
) -> Result<()> {
    let median = (name.to_owned(), median_of(times, Duration::as_secs_f64));
    let longest = (format!("longest {name}"), highest_of(times, Duration::as_secs_f64));
    for (name, value) in [median, longest] {
        let mut figure =
            Figure::new(format!("{}, {name}", figures.subject), value, "s", Goal::None);
        let peer_value = figures.reporter.value_of(&format!("{}, {name}", peer.name()));
        if let Some(peer_value) = peer_value.filter(|value| *value > 0.0) {
            figure.peer = Some((peer.name(), peer_value));
            figure.goal = Goal::RatioAtMost(ratio);
        }
        figures.reporter.record(&figure)?;
    }
    Ok(())
}
