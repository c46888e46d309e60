//! The file in which each test of `cargo xtask test` leaves its CPU time.
//!
//! Without that file, a lab's daemons and engines stay in the control group of its owner.

use std::env;
use std::fs::File;
use std::io::Write;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use crate::cpu_group::CpuGroup;
use crate::hosts::host::Host;
use crate::layout::{HostLayout, LabLayout};

/// The variable with the path of the file.
pub const VARIABLE: &str = "TEST_CPU_LOG";

/// The processes of a test that are counted together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Consumer {
    /// The test with its clients and loads, and the daemons that it has installed on bare hosts.
    Test,
    Daemons,
    Engines,
    Containers,
}

impl Consumer {
    pub const ALL: [Self; 4] = [Self::Test, Self::Daemons, Self::Engines, Self::Containers];

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Test => "test",
            Self::Daemons => "daemons",
            Self::Engines => "engines",
            Self::Containers => "containers",
        }
    }

    /// Each container has 100, and must not make the daemons miss their heartbeats.
    fn weight(self) -> u32 {
        match self {
            Self::Daemons | Self::Engines => 500,
            Self::Test | Self::Containers => 100,
        }
    }

    fn group_below(self, lab_group: &str) -> Result<CpuGroup> {
        CpuGroup::create(&format!("{lab_group}/{}", self.name()))
    }
}

/// Adds a line for the running test.
pub fn record(consumer: Consumer, time: Duration) -> Result<()> {
    let Some(path) = env::var_os(VARIABLE) else { return Ok(()) };
    let test = [env::var("NEXTEST_BINARY_ID")?, env::var("NEXTEST_TEST_NAME")?].join(" ");
    let line = format!("{} {} {test}\n", time.as_millis(), consumer.name());
    Ok(File::options().create(true).append(true).open(path)?.write_all(line.as_bytes())?)
}

/// Returns the test, the consumer and the time of a line.
#[must_use]
pub fn parse(line: &str) -> Option<(&str, Consumer, Duration)> {
    let (millis, rest) = line.split_once(' ')?;
    let (name, test) = rest.split_once(' ')?;
    let consumer = Consumer::ALL.into_iter().find(|consumer| consumer.name() == name)?;
    Some((test, consumer, Duration::from_millis(millis.parse().ok()?)))
}

/// Returns a command with the same arguments and variables, whose time counts for `consumer`.
pub(crate) fn counted(host: &HostLayout, consumer: Consumer, command: Command) -> Result<Command> {
    if env::var_os(VARIABLE).is_none() {
        return Ok(command);
    }
    let group = consumer.group_below(&host.cgroup)?;
    group.set_weight(consumer.weight())?;
    Ok(group.command(&command))
}

/// Returns a command that gets as much of its lab's CPU time as one container.
///
/// A load that sends without waiting for replies needs this. The test has the weight of the whole
/// lab, so on a busy machine the load would send more than the daemons can carry.
pub fn below_the_daemons(host: &Host, load: Command) -> Result<Command> {
    counted(&host.layout, Consumer::Test, load)
}

/// Records the times of a lab of the running test.
pub(crate) fn record_lab(lab: &LabLayout) -> Result<()> {
    if env::var_os(VARIABLE).is_none() {
        return Ok(());
    }
    let mut rest = CpuGroup::create(&lab.cgroup())?.time()?;
    for consumer in [Consumer::Test, Consumer::Daemons, Consumer::Engines] {
        let time = consumer.group_below(&lab.cgroup())?.time()?;
        record(consumer, time)?;
        rest = rest.saturating_sub(time);
    }
    record(Consumer::Containers, rest)
}
