//! The table of suites. A test that no other suite takes is in `extended` (ADR 0078).

use anyhow::ensure;
use jaco_lab::EngineRelease;

use super::selection::{Filter, Scope};
use crate::kernel::Guest;

/// Tests that are asked for by one name.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Suite {
    pub(super) name: &'static str,
    pub(super) about: &'static str,
    pub(super) parts: &'static [Part],
}

impl Suite {
    /// Fails if the suite would ignore the filter, and run whole.
    pub(super) fn check_filter(&self, filter: &Filter) -> anyhow::Result<()> {
        let name = self.name;
        let has_packages = self.parts.iter().any(|part| matches!(part, Part::Tests(_)));
        ensure!(
            has_packages || filter.packages.is_empty(),
            "--{name} has no packages; leave out -p"
        );
        let is_one_test = matches!(self.parts, [Part::Api | Part::Plug]);
        ensure!(
            !is_one_test || filter.words.is_empty(),
            "--{name} is one test; leave out the filter"
        );
        Ok(())
    }

    /// Returns the Docker Engine of its labs. Only the README's command has the installed one, which
    /// keeps the oldest supported release tested, and needs no download from another Debian suite.
    pub(super) fn engine(&self, filter: &Filter) -> EngineRelease {
        if *self == DEFAULT && filter.is_empty() {
            EngineRelease::Installed
        } else {
            EngineRelease::Current
        }
    }
}

/// A piece of a suite that passes or fails as one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Tests(Scope),
    Api,
    Plug,
    Guest(Guest),
}

pub(super) const DEFAULT: Suite = Suite {
    name: "default",
    about: "the tests of a plain `cargo test`, and four labs",
    parts: &[Part::Tests(Scope::Default)],
};

/// A rollout, a lost host, a restore, and `sync` with uploads. None runs an earlier release, whose
/// build would double a newcomer's wait.
pub(super) const DEFAULT_LABS: [&str; 4] = [
    "start_first_never_drops_below_the_wanted_number",
    "a_database_survives_its_host",
    "postgresql_is_restored_in_every_way",
    "a_site_in_sync_keeps_its_commits_and_copied_uploads",
];

pub(super) const EXTENDED: Suite = Suite {
    name: "extended",
    about: "the further drivers, labs and seeds that CI runs for each change",
    parts: &[Part::Tests(Scope::Extended)],
};

pub(super) const RELEASES: Suite = Suite {
    name: "releases",
    about: "the tests of compatibility in the three suites above; builds the missing releases",
    parts: &[Part::Tests(Scope::Releases)],
};

/// It is not in [`SUITES`], because it has no tests of its own: `--changed` chooses them.
pub(super) const CHANGED: Suite = Suite {
    name: "changed",
    about: "the slow labs for the changed files",
    parts: &[Part::Tests(Scope::Any)],
};

/// In the order in which `--all` runs them.
pub(super) static SUITES: [Suite; 20] = [
    DEFAULT,
    EXTENDED,
    Suite {
        name: "slow",
        about: "the labs and seeds in tests/slow.txt",
        parts: &[Part::Tests(Scope::Slow)],
    },
    RELEASES,
    Suite {
        name: "gitea",
        about: "fetches from a real forge; needs micromamba",
        parts: &[Part::Tests(Scope::Targets(&["gitea"]))],
    },
    Suite {
        name: "install",
        about: "a release's script, three hosts and a site; Docker's installation on Debian",
        parts: &[Part::Tests(Scope::Targets(&["install", "install_docker"]))],
    },
    Suite {
        name: "entry",
        about: "the entry with two nodes, a command, names, an upgrade and a removal",
        parts: &[Part::Tests(Scope::Targets(&["hard_entry"]))],
    },
    Suite {
        name: "networks",
        about: "sites on broken networks, over a VPN and with a distant host",
        parts: &[Part::Tests(Scope::Targets(&["network_faults"]))],
    },
    Suite {
        name: "engines",
        about: "networks and upgrades with Docker Engine 26.1 and 28.5",
        parts: &[Part::Tests(Scope::Targets(&["engines"]))],
    },
    Suite {
        name: "s3",
        about: "backups to SeaweedFS, MinIO and sshd, and their outages; needs micromamba",
        parts: &[Part::Tests(Scope::Targets(&["s3", "remote_targets"]))],
    },
    Suite {
        name: "api",
        about: "the OpenAPI document, and generated requests to a node",
        parts: &[Part::Api],
    },
    Suite {
        name: "plug",
        about: "a host loses its power under a site with a database, 12 times",
        parts: &[Part::Plug],
    },
    Suite {
        name: "points",
        about: "50 backups of databases under load, each restored with restic",
        parts: &[Part::Tests(Scope::Targets(&["points"]))],
    },
    Suite {
        name: "recipes",
        about: "the manual's recipes on databases that have data; needs micromamba",
        parts: &[Part::Tests(Scope::Targets(&["recipes"]))],
    },
    Suite {
        name: "moves",
        about: "moves of databases of 1 GB, and moves under faults; needs 10 GB of disk",
        parts: &[Part::Tests(Scope::Targets(&["hard_moves"]))],
    },
    Suite {
        name: "standby",
        about: "standbys under load and under faults; needs micromamba and 10 GB of disk",
        parts: &[
            Part::Tests(Scope::Targets(&["hard_standbys", "standby_databases"])),
            Part::Guest(Guest::PowerCut),
        ],
    },
    Suite {
        name: "sync",
        about: "PostgreSQL with `standby: sync` under faults; needs micromamba",
        parts: &[Part::Tests(Scope::Targets(&["hard_sync"])), Part::Guest(Guest::PowerCutInSync)],
    },
    Suite {
        name: "sites",
        about: "real applications under lost hosts, restores and planned work; needs micromamba",
        parts: &[Part::Tests(Scope::Targets(&["sites"]))],
    },
    Suite {
        name: "upgrades",
        about: "new major versions of PostgreSQL, with refusals and faults; needs micromamba",
        parts: &[Part::Tests(Scope::Targets(&["upgrades"]))],
    },
    Suite {
        name: "kernel",
        about: "guests with Debian's kernel, systemd, the deb, LUKS, SELinux and ZFS",
        parts: &[
            Part::Guest(Guest::Drivers),
            Part::Guest(Guest::Systemd),
            Part::Guest(Guest::Stops),
            Part::Guest(Guest::Deb),
            Part::Guest(Guest::Luks),
            Part::Guest(Guest::AppArmor),
            Part::Guest(Guest::SeLinux),
            Part::Guest(Guest::FileSystems),
            Part::Guest(Guest::PowerCut),
            Part::Guest(Guest::PowerCutInSync),
            Part::Guest(Guest::Reboots),
        ],
    },
];

pub(super) fn find(name: &str) -> Result<&'static Suite, String> {
    SUITES.iter().find(|suite| suite.name == name).ok_or_else(|| {
        let names = Vec::from_iter(SUITES.iter().map(|suite| suite.name));
        format!("the suites are {}", names.join(", "))
    })
}

/// Returns the suite that names a test target.
pub(super) fn of_target(target: &str) -> Option<&'static Suite> {
    let has_target =
        |part: &Part| matches!(part, Part::Tests(Scope::Targets(names)) if names.contains(&target));
    SUITES.iter().find(|suite| suite.parts.iter().any(has_target))
}
