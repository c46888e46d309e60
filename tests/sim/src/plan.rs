//! The scenario drawn from a seed: cluster size, network conditions and fault rates.
//!
//! Each seed enables only a subset of the faults (swarm testing), because a frequent fault can mask
//! bugs that need its absence.

use crate::bug::Bug;
use crate::queue::{MILLI, Micros, SECOND};
use crate::random::Random;
use jaco_model::level;
use jaco_raft_core::SnapshotPolicy;
use std::time::Duration;

/// Every kind of fault and change from outside.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// kill -9 of one daemon.
    Crash,
    /// kill -9 of all daemons at once.
    CrashAll,
    /// A planned stop: leadership is handed over first.
    Stop,
    /// SIGSTOP of one daemon.
    Pause,
    /// A machine is suspended, which also stops its monotonic clock.
    Suspend,
    /// A partition into two groups.
    Halves,
    /// One host is cut off, in one or both directions.
    Isolate,
    /// A one-way partition between two groups.
    OneWay,
    /// Two groups that share one host.
    Bridge,
    /// All partitions end.
    HealNetwork,
    /// One disk is full for a while.
    DiskFull,
    /// One sync fails.
    SyncFails,
    /// One disk is slow for a while.
    SlowDisk,
    /// A wall clock is stepped.
    ClockJump,
    /// A data directory is lost, and the host joins again under a new raft id.
    Wipe,
    /// A new host joins.
    Join,
    /// A member is removed.
    Remove,
    /// An engine restarts.
    EngineRestart,
    /// An engine hangs.
    EngineHang,
    /// A container exits.
    ContainerEnds,
    /// Another process deletes the firewall table.
    FlushFirewall,
    /// Another process deletes the WireGuard interface.
    DropTunnel,
    /// One host is cut off for longer than a lease lasts.
    Outage,
    /// A node is drained or uncordoned.
    Drain,
    /// The next processes on one host end as soon as they have started.
    CrashLoop,
    /// An engine stops or hangs for longer than its replicas wait for it.
    EngineOutage,
    /// A host restarts with its engine.
    Reboot,
    /// `docker pause`.
    ContainerPause,
    /// kill -9 of one daemon, which stays down for longer than a lease lasts.
    DaemonOutage,
    /// Some cores of one daemon panic, and are rebuilt.
    CorePanic,
}

/// All faults, with their weights when enabled.
pub(crate) const FAULTS: [(Fault, u64); 30] = [
    (Fault::Crash, 10),
    (Fault::CrashAll, 2),
    (Fault::Stop, 3),
    (Fault::Pause, 7),
    (Fault::Suspend, 2),
    (Fault::Halves, 5),
    (Fault::Isolate, 7),
    (Fault::OneWay, 4),
    (Fault::Bridge, 3),
    (Fault::HealNetwork, 8),
    (Fault::DiskFull, 2),
    (Fault::SyncFails, 2),
    (Fault::SlowDisk, 3),
    (Fault::ClockJump, 2),
    (Fault::Wipe, 5),
    (Fault::Join, 6),
    (Fault::Remove, 4),
    (Fault::EngineRestart, 4),
    (Fault::EngineHang, 2),
    (Fault::ContainerEnds, 3),
    (Fault::FlushFirewall, 4),
    (Fault::DropTunnel, 2),
    (Fault::Outage, 6),
    (Fault::Drain, 3),
    (Fault::CrashLoop, 2),
    (Fault::EngineOutage, 4),
    (Fault::Reboot, 3),
    (Fault::ContainerPause, 3),
    (Fault::DaemonOutage, 2),
    (Fault::CorePanic, 8),
];

/// Delay, loss and duplication of messages.
#[derive(Clone, Debug)]
pub(crate) struct NetworkConditions {
    pub(crate) delay: (Micros, Micros),
    /// Per mille of messages delayed by up to `slow_delay`.
    pub(crate) slow: u64,
    pub(crate) slow_delay: Micros,
    /// Per mille of messages lost.
    pub(crate) loss: u64,
    /// Per mille of messages duplicated.
    pub(crate) twice: u64,
}

impl NetworkConditions {
    /// Returns the conditions outside the chaos phase.
    pub(crate) fn healthy() -> NetworkConditions {
        NetworkConditions { delay: (200, 2 * MILLI), slow: 0, slow_delay: 0, loss: 0, twice: 0 }
    }

    fn draw(random: &mut Random) -> NetworkConditions {
        let mut network = NetworkConditions::healthy();
        match random.below(4) {
            0 => {}
            1 => network.delay = (200, 20 * MILLI),
            2 => (network.slow, network.slow_delay) = (30, 300 * MILLI),
            _ => {
                network.delay = (MILLI, 60 * MILLI);
                (network.slow, network.slow_delay) = (10, 2 * SECOND);
            }
        }
        network.loss = [0, 0, 5, 30, 120][random.weighted(&[2, 1, 2, 2, 1])];
        network.twice = [0, 10, 80][random.weighted(&[1, 1, 1])];
        network
    }
}

/// The whole scenario.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) bug: Option<Bug>,
    /// Machines, members or not.
    pub(crate) hosts: usize,
    /// Number of members in the initial snapshot.
    pub(crate) founders: usize,
    /// Spare hosts join one after another before the faults begin.
    pub(crate) grows_first: bool,
    /// Duration of the chaos phase.
    pub(crate) chaos: Micros,
    /// Time from the start of the chaos phase to its first fault.
    pub(crate) first_fault: Micros,
    /// Mean time between two faults.
    pub(crate) fault_every: Micros,
    /// Weights of [`FAULTS`].
    pub(crate) faults: Vec<u64>,
    pub(crate) network: NetworkConditions,
    /// Range of the write latency.
    pub(crate) disk: (Micros, Micros),
    pub(crate) clients: usize,
    /// True if every second client only reads, at a high rate.
    pub(crate) has_readers: bool,
    /// Pause of a client between two requests.
    pub(crate) think: (Micros, Micros),
    pub(crate) snapshots: SnapshotPolicy,
    pub(crate) tick: Duration,
    /// Maximum clock drift in parts per million.
    pub(crate) drift: u64,
    /// Per mille of engine and kernel operations that fail.
    pub(crate) engine_faults: u64,
    /// Per mille of firewall operations that are slow.
    pub(crate) slow_kernel: u64,
    /// Run time of the one-shot.
    pub(crate) one_shot_ms: u64,
    /// The cluster's feature level: the floor or the newest.
    pub(crate) level: u32,
    /// Cluster time is a year ahead from the beginning.
    pub(crate) runs_ahead: bool,
    /// There is a deployment whose replicas never become ready.
    pub(crate) has_hopeless: bool,
    /// The database's host is lost around the first start of its container.
    pub(crate) loses_data_host: bool,
}

impl Plan {
    pub(crate) fn draw(random: &mut Random, bug: Option<Bug>) -> Plan {
        let starts_alone = random.chance(150);
        let founders =
            if starts_alone { 1 } else { [1, 2, 3, 4, 5, 7][random.weighted(&[2, 1, 7, 1, 4, 1])] };
        let spares =
            [0, 1, 2, 3][random.weighted(&[3, 3, 2, 1])].max(if founders == 1 { 2 } else { 0 });
        let hosts = (founders + spares).min(7);
        let rare = random.chance(200);
        let every_entries = if rare { 5_000 } else { random.between(8, 150) };
        let plan = Plan {
            bug,
            hosts,
            founders,
            grows_first: random.chance(500),
            chaos: random.between(15, 40) * SECOND,
            first_fault: SECOND,
            fault_every: random.between(400, 4_000) * MILLI,
            faults: FAULTS.map(|(_, weight)| if random.chance(600) { weight } else { 0 }).into(),
            network: NetworkConditions::draw(random),
            disk: [(100, MILLI), (500, 12 * MILLI), (MILLI, 60 * MILLI)]
                [random.weighted(&[2, 2, 1])],
            has_readers: random.chance(500),
            clients: [1, 2, 3, 5][random.weighted(&[1, 2, 3, 1])],
            think: [(MILLI, 50 * MILLI), (50 * MILLI, 800 * MILLI)][random.weighted(&[1, 3])],
            snapshots: SnapshotPolicy {
                every_entries,
                log_bytes_min: 64 << 20,
                interval_min: Duration::from_millis(random.between(200, 3_000)),
                interval_min_for_peers: Duration::from_millis(random.between(50, 1_000)),
                trailing_entries: random.between(0, every_entries),
                ..SnapshotPolicy::default()
            },
            tick: Duration::from_millis(100),
            drift: [0, 100, 10_000][random.weighted(&[1, 1, 1])],
            engine_faults: [0, 0, 20][random.weighted(&[1, 1, 1])],
            slow_kernel: 100,
            one_shot_ms: random.between(200, 12_000),
            level: level::NEWEST,
            runs_ahead: false,
            has_hopeless: false,
            loses_data_host: false,
        };
        let plan = if starts_alone || random.chance(500) { plan.at_released_level() } else { plan };
        let plan = Plan {
            runs_ahead: random.chance(150),
            has_hopeless: random.chance(400),
            loses_data_host: random.chance(300),
            ..plan
        };
        match bug {
            Some(bug) => bug.favour(plan),
            None => plan,
        }
    }

    /// Keeps the cluster at the level of the latest release, as on the day after an upgrade.
    pub(crate) fn at_released_level(self) -> Plan {
        Plan { level: level::FLOOR, ..self }
    }

    /// Gives a scenario a cluster of `founders` at the newest level, without the special cases that
    /// a plan may have drawn.
    pub(crate) fn with_plain_cluster(self, founders: usize) -> Plan {
        Plan {
            hosts: founders,
            founders,
            grows_first: false,
            level: level::NEWEST,
            runs_ahead: false,
            has_hopeless: false,
            loses_data_host: false,
            ..self
        }
    }
}
