//! Projects with one standby for all their data: real applications, and the cases that are hardest.

pub(in crate::volumes) mod databases;
pub(in crate::volumes) mod files;
pub(in crate::volumes) mod freshness;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use jaco_it::data::sites::{self, AFTER, Keys, Project, Website, standby_keys};
use jaco_it::{Cluster, with_lab};
use jaco_lab::applications::Application;
use jaco_lab::{EngineRelease, LabOptions, ensure_tools};
use serde_json::{Value, json};

use super::{Scale, highest_of, median_of};
use crate::{Figure, Goal, Reporter};

pub(in crate::volumes) const METHOD: &str = "Three hosts run the application's usual compose file, \
    with `standby: {failover: auto, after: 1m}` in the top-level `x-jaco`. A fourth host writes once \
    a second through `entry.address`. To WordPress it uploads a picture of 26 kB. Of ten writes to \
    Gitea, five upload such a picture, four push one, and one creates a repository. After 15 to \
    30 s the host with the data loses its link and its power. The lost time is the age of the \
    oldest lost write at the cut. Afterwards the client fetches the files of each row and creates \
    the lost repositories again, and the checks of the database and of git run. A repository that \
    Gitea was creating at the standby's instant is counted apart.";

/// A row of figures, which has a lab of its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::volumes) enum Case {
    Application(Application),
    Freshness(freshness::Site),
    ManyFiles,
    Apply,
    LargeMariaDb,
}

pub(in crate::volumes) fn measure(
    binary: &Path,
    case: Case,
    scale: Scale,
    reporter: &mut Reporter,
) -> Result<()> {
    let cuts = sites::cuts(scale.rounds)?;
    ensure_tools()?;
    let engine = match case {
        Case::Freshness(site) => site.application().engine()?,
        Case::Application(application) => application.engine()?,
        Case::ManyFiles | Case::Apply | Case::LargeMariaDb => EngineRelease::usual()?,
    };
    let lab = LabOptions::new("bench-sites", 3).with_engines(&[engine; 3]);
    with_lab(binary, lab, 3, |c| match case {
        Case::Freshness(site) => freshness::measure(c, site, scale, reporter),
        Case::Application(application) => lose_application(c, application, cuts, reporter),
        Case::ManyFiles => files::lose_many(c, scale, cuts, reporter),
        Case::Apply => databases::lose_during_apply(c, cuts, reporter),
        Case::LargeMariaDb => databases::lose_large_mariadb(c, scale, reporter),
    })
}

fn lose_application(
    c: &mut Cluster,
    application: Application,
    cuts: u32,
    reporter: &mut Reporter,
) -> Result<()> {
    let name = application.name();
    let mut site = Website::open(c, application, &standby_keys())?;
    let mut lost_times = Vec::new();
    let mut outages = Vec::new();
    let mut without_file = 0;
    let mut half_created = 0;
    for cut in 1..=cuts {
        let cost = site.lose_host(c).with_context(|| format!("cut {cut}"))?;
        eprintln!("{name}, cut {cut}: {cost}");
        lost_times.push(cost.lost_time);
        outages.push(cost.outage);
        without_file += cost.findings.without_file.len();
        half_created += cost.findings.half_created.len();
    }
    let mut figures = Figures { subject: name, reporter };
    figures.count("power cuts", lost_times.len(), Goal::None)?;
    figures.count("rows without their file", without_file, Goal::AtMost(0.0))?;
    if application.is_gitea() {
        figures.count("half created repositories", half_created, Goal::None)?;
    }
    figures.times("lost time", &lost_times, Goal::AtMost(3.0), Goal::AtMost(10.0))?;
    let promise = Goal::AtMost(AFTER.as_secs_f64() + 30.0);
    figures.times("time until the next upload", &outages, Goal::None, promise)
}

/// Returns a project in which each member has the volume of its own name.
fn project_of(services: &Value, members: &'static [&'static str]) -> Result<Project> {
    let volumes = Value::from_iter(members.iter().map(|member| (*member, json!({}))));
    let compose = format!("services: {services}\nvolumes: {volumes}\n");
    Ok(Project { compose, members, keys: Keys::from_environment()?, has_wal: false })
}

/// Returns the keys of the cases that measure no outage, and so need not wait for `after`.
fn manual_keys() -> Value {
    json!({ "standby": "manual" })
}

/// Records figures whose names begin with one subject.
struct Figures<'a> {
    subject: &'a str,
    reporter: &'a mut Reporter,
}

impl Figures<'_> {
    fn count(&mut self, name: &str, count: usize, goal: Goal) -> Result<()> {
        self.record(name, count as f64, "", goal)
    }

    /// Records the median and the longest of `times`.
    fn times(&mut self, name: &str, times: &[Duration], median: Goal, longest: Goal) -> Result<()> {
        self.record(name, median_of(times, Duration::as_secs_f64), "s", median)?;
        let highest = highest_of(times, Duration::as_secs_f64);
        self.record(&format!("longest {name}"), highest, "s", longest)
    }

    fn record(&mut self, name: &str, value: f64, unit: &'static str, goal: Goal) -> Result<()> {
        self.reporter.record(&Figure::new(format!("{}, {name}", self.subject), value, unit, goal))
    }
}
