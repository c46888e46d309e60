//! `cargo xtask bench follow`: the time from a push to its version, the cost of a poll, and large
//! commits.

mod sizes;
mod testbed;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::Result;
use argh::FromArgs;
use jaco_lab::site::{PROBE_IMAGE, output};
use jaco_lab::{Lab, LabOptions, ensure_tools, probe_binary};

use crate::measure::{median, now, sleep, timed};
use crate::{Figure, Goal, Reporter, given_or_release};
use testbed::{INTERVAL_SECONDS, Testbed};

/// Measure a deployment that follows a git branch.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "follow",
    note = "Times a push until it serves, and follows a commit of 100 MB and two that",
    note = "are beyond the limits."
)]
pub(crate) struct Follow {
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    jaco: Option<PathBuf>,
}

const ROUNDS: usize = 3;

const METHOD: &str = "One node asks `git http-backend` over TLS every 10 s. Each push comes right \
    after a poll, which is the worst moment. A push and a manual apply are both timed until the \
    published port answers with the new version; the figures are medians of three. Large commits \
    are timed from `follow resume` to its exit, while the kernel limits the daemon's growth to a \
    total of 150 MB. Memory is the peak RSS, which for the agent includes the mapped pack and not \
    its tmpfs.";

impl Follow {
    pub(crate) fn run(self, write: bool) -> Result<ExitCode> {
        let mut reporter = Reporter::new("follow", self.json, write)?;
        ensure_tools()?;
        let jaco = given_or_release(self.jaco)?;
        let lab = Lab::up(LabOptions::new("bench-follow", 1))?;
        lab.import_probe_everywhere(&probe_binary()?, PROBE_IMAGE)?;
        let outcome = Testbed::start(&jaco, &lab).and_then(|testbed| {
            measure_pushes(&testbed, &mut reporter)?;
            measure_polls(&testbed, &mut reporter)?;
            sizes::measure(&testbed, &mut reporter)
        });
        outcome.and(lab.down())?;
        reporter.finish_section(None, METHOD)?;
        Ok(ExitCode::SUCCESS)
    }
}

fn measure_pushes(testbed: &Testbed, reporter: &mut Reporter) -> Result<()> {
    // An apply right after a rollout is slower, so it gets the same rest as a push.
    let rest = || {
        sleep(Duration::from_secs_f64(INTERVAL_SECONDS));
        Ok(())
    };
    let manual = median_seconds(testbed, "manual", rest, || testbed.apply())?;
    reporter.record(&Figure::new("manual apply to serving", manual, "s", Goal::None))?;
    testbed.follow()?;
    let pushed =
        median_seconds(testbed, "pushed", || testbed.await_poll(), || testbed.repository.push())?;
    reporter.record(&Figure {
        name: "push to serving".into(),
        value: pushed,
        unit: "s",
        peer: Some(("interval + 1.5 manual applies", INTERVAL_SECONDS + 1.5 * manual)),
        goal: Goal::RatioAtMost(1.0),
    })
}

/// Returns the time from `deploy` until a new version serves.
fn median_seconds(
    testbed: &Testbed,
    name: &str,
    prepare: impl Fn() -> Result<()>,
    deploy: impl Fn() -> Result<()>,
) -> Result<f64> {
    let mut samples = Vec::new();
    for round in 0..ROUNDS {
        let version = format!("{name}-{round}");
        testbed.commit(&version)?;
        prepare()?;
        let (time, ()) = timed(|| deploy().and_then(|()| testbed.await_serving(&version)))?;
        samples.push(time.as_secs_f64());
        testbed.await_rollout()?;
    }
    Ok(median(&mut samples))
}

fn measure_polls(testbed: &Testbed, reporter: &mut Reporter) -> Result<()> {
    let unix_time = || anyhow::Ok(now().duration_since(UNIX_EPOCH)?.as_secs_f64());
    testbed.jaco.settle()?;
    let index = testbed.jaco.index()?;
    let since = unix_time()?;
    testbed.await_poll()?;
    testbed.await_poll()?;
    testbed.jaco.settle()?;
    let entries = testbed.jaco.index()? - index;
    let events =
        format!("events --filter event=start --since {since:.3} --until {:.3}", unix_time()?);
    let starts = output(&mut testbed.host.docker(events.split(' ')))?.lines().count();
    for (name, count) in [("raft entries", entries as f64), ("started containers", starts as f64)] {
        let name = format!("{name} of two polls without news");
        reporter.record(&Figure::new(name, count, "", Goal::AtMost(0.0)))?;
    }
    Ok(())
}
