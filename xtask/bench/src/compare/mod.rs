//! `cargo xtask bench compare`: whole stacks on JACO, Docker Swarm and Docker Compose.
//!
//! ADR 0058 has the method, and the choices that favour one side.

pub(crate) mod client;
mod phases;
mod stack;
mod system;
mod trial;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use argh::FromArgs;
use jaco_lab::ensure_tools;

use self::stack::Stack;
use self::system::Kind;
use crate::{DistBuild, Figure, PartSpec, Reporter};

/// Run sample stacks on JACO, Docker Swarm and Docker Compose.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "compare")]
pub(crate) struct Compare {
    /// also write the figures to this file
    #[argh(option)]
    json: Option<PathBuf>,
    /// measure only this stack: site, app or services; may be given several times
    #[argh(option, from_str_fn(part))]
    part: Vec<Stack>,
    /// a jaco binary to measure instead of a fresh release
    #[argh(option)]
    pub(crate) jaco: Option<PathBuf>,
}

/// Appends the method that all stacks share to the description of one.
macro_rules! method {
    ($stack:literal) => {
        concat!(
            $stack,
            " JACO and Swarm have three hosts, and Compose has one. The peers' front is HAProxy, \
             and Swarm's heartbeat is 1 s instead of 5 s when a host is lost. During the edit and \
             the loss, a client sends 100 requests a second. Each figure is from one trial; \
             [ADR 0058](../adr/0058-comparison.md) has the method and what favours whom."
        )
    };
}

const PARTS: [PartSpec<Stack>; 3] = [
    (
        "site",
        Stack::Site,
        method!("Three replicas of nginx serve a page. Only JACO has `prefer_local`."),
    ),
    (
        "app",
        Stack::App,
        method!(
            "Two Python servers queue orders in PostgreSQL for a worker. Only JACO backs the \
             database up before the edit, and its time includes that."
        ),
    ),
    ("services", Stack::Services, method!("30 services have a replica each, and one is edited.")),
];

fn part(text: &str) -> Result<Stack, String> {
    crate::parse_part(&PARTS, text)
}

impl Compare {
    pub(crate) fn run(self, recorded: Option<DistBuild>) -> Result<ExitCode> {
        ensure_tools()?;
        let jaco = crate::given_or_release(self.jaco)?;
        let reporter = Reporter::new("compare", self.json, recorded)?;
        reporter.measure(&PARTS, &self.part, |stack, reporter| {
            let run = |kind: Kind| trial::run(stack, kind, &jaco).context(kind.name());
            let ours = run(Kind::Jaco)?;
            let peers = [Kind::Swarm, Kind::Compose].map(|kind| Ok((kind.name(), run(kind)?)));
            let peers = peers.into_iter().collect::<Result<Vec<_>>>()?;
            beside_peers(&ours, &peers).iter().try_for_each(|figure| reporter.record(figure))
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Returns each of JACO's figures once for each peer that has a figure of that name, and
/// alone if none has.
pub(crate) fn beside_peers(ours: &[Figure], peers: &[(&'static str, Vec<Figure>)]) -> Vec<Figure> {
    let mut rows = Vec::new();
    for figure in ours {
        let before = rows.len();
        for (peer, figures) in peers {
            let theirs = figures.iter().find(|theirs| theirs.name == figure.name);
            rows.extend(
                theirs.map(|theirs| Figure { peer: Some((*peer, theirs.value)), ..figure.clone() }),
            );
        }
        if rows.len() == before {
            rows.push(figure.clone());
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Goal;

    #[test]
    fn a_figure_has_a_row_for_each_peer_that_measured_it() {
        let figure = |name: &'static str, value| Figure::new(name, value, "s", Goal::None);
        let peers = [
            ("swarm", vec![figure("loss", 4.0), figure("start", 3.0)]),
            ("compose", vec![figure("start", 5.0)]),
        ];
        let ours = [figure("start", 1.0), figure("loss", 2.0), figure("tunnels", 3.0)];
        let rows = beside_peers(&ours, &peers);
        let rows: Vec<_> = rows.iter().map(|row| (&*row.name, row.value, row.peer)).collect();
        let expected = [
            ("start", 1.0, Some(("swarm", 3.0))),
            ("start", 1.0, Some(("compose", 5.0))),
            ("loss", 2.0, Some(("swarm", 4.0))),
            ("tunnels", 3.0, None),
        ];
        assert_eq!(rows, expected);
    }
}
