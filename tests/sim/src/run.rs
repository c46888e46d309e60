//! Runs one seed.

use crate::backups::{BACKUP_SEEDS, Backups};
use crate::bug::Bug;
use crate::entry::{ENTRY_SEEDS, EntryScenario, EntryTally};
use crate::moves::{MOVE_SEEDS, MoveTally, Moves};
use crate::networks::{NETWORK_SEEDS, NetworkTally, Networks};
use crate::plan::Plan;
use crate::random::Random;
use crate::rekeys::{REKEY_SEEDS, RekeyTally, Rekeys};
use crate::rescue::{RESCUE_SEEDS, Rescue};
use crate::schedules::{SCHEDULE_SEEDS, Schedules};
use crate::sites::Sites;
use crate::stalls::{STALL_SEEDS, Stalls};
use crate::standbys::{Milestone, STANDBY_SEEDS, Standbys};
use crate::sync::SyncScenario;
use crate::trace::Detail;
use crate::undos::{UndoEvent, Undos};
use crate::unfit::{UNFIT_SEEDS, Unfit};
use crate::work::{WORK_SEEDS, Workload};
use crate::world::World;
use crate::{bootstrap, phase};
use jaco_model::work::{Disruption, WorkKind};
use std::any::Any;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;

/// The result of one seed.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub seed: u64,
    /// Hash of everything that happened: equal for two runs of one seed.
    pub hash: u64,
    /// Number of traced events.
    pub events: u64,
    /// Virtual time in milliseconds.
    pub length_ms: u64,
    /// Entries in the log at the end.
    pub entries: u64,
    /// Operations of clients whose outcome is known, scheduled times with a record, or backups,
    /// restores and moves.
    pub operations: u64,
    /// Nodes that the operator had to rejoin or reset, because too many of their peers were gone.
    pub stranded: u64,
    /// Commands that nodes have listed before they followed a rescue.
    pub listed: u64,
    /// Incidents whose end a channel has received.
    pub ended_incidents: usize,
    /// Backups and restores of volumes that have succeeded.
    pub backups: usize,
    pub restores: usize,
    pub promotions: usize,
    pub upgrades: usize,
    pub rekeys: RekeyTally,
    pub moves: MoveTally,
    pub entry: EntryTally,
    pub networks: NetworkTally,
    pub undos: BTreeSet<UndoEvent>,
    /// In the scenario of stalls, the time from the loss of the host until it was declared down.
    pub down_after_ms: Option<u64>,
    /// The events of the scenarios of standbys, sites and sync, each with its number.
    pub milestones: BTreeMap<Milestone, u64>,
    /// The drains, stops and deletions that were asked for while work of a kind went on.
    pub met: BTreeSet<(Disruption, WorkKind)>,
    pub failure: Option<Failure>,
}

/// An invariant violation or a panic.
#[derive(Clone, Debug)]
pub struct Failure {
    /// Description of the failure.
    pub what: String,
    /// The last lines of the trace, if they were kept.
    pub lines: Vec<String>,
}

thread_local! {
    /// Message of this thread's last panic.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs one seed.
pub fn run(seed: u64, bug: Option<Bug>, detail: Detail) -> Outcome {
    keep_panics_quiet();
    inject_core_bug(bug);
    let mut world = match world(seed, bug, detail) {
        Ok(world) => world,
        Err(what) => return failed(seed, what),
    };
    let ended = catch_unwind(AssertUnwindSafe(|| world.run()));
    if let Err(panic) = ended {
        let message = PANIC.with(|message| message.borrow_mut().take());
        let what = message.unwrap_or_else(|| panic_message(panic.as_ref()));
        world.violate(format!("panic: {what}"));
    }
    let ended_incidents = world.alerts.n_ended();
    let succeeded =
        world.backups.as_ref().map(|scenario| (scenario.backups.len(), scenario.restores.len()));
    let (backups, restores) = succeeded.unwrap_or_default();
    let World { trace, violation, now, ledger, clients, stranded, rescue, schedules, .. } = world;
    let (begins, n_recorded) =
        schedules.map_or((0, 0), |scenario| (scenario.begins, scenario.n_recorded()));
    let n_acknowledged = rescue.as_ref().map_or(0, |rescue| rescue.acknowledged.len());
    let moves = world.moves.map(|scenario| scenario.tally).unwrap_or_default();
    let n_data_operations = backups + restores + moves.succeeded.len();
    let (hash, events) = (trace.hash(), trace.count());
    let lines = trace.into_lines();
    let of_sites = world.sites.map(|scenario| scenario.milestones);
    let of_sync = world.sync.map(|scenario| scenario.milestones);
    let milestones = world.standbys.map(|scenario| scenario.milestones).or(of_sites).or(of_sync);
    Outcome {
        seed,
        hash,
        events,
        length_ms: (now - begins) / 1_000,
        entries: ledger.newest.applied_index,
        operations: (clients.history.len() + n_acknowledged + n_recorded + n_data_operations)
            as u64,
        listed: rescue.map_or(0, |rescue| rescue.listed.len() as u64),
        stranded,
        ended_incidents,
        backups,
        restores,
        promotions: world.backups.as_ref().map_or(0, |scenario| scenario.promotions.len()),
        upgrades: world.backups.as_ref().map_or(0, |scenario| scenario.upgrades.len()),
        moves,
        rekeys: world.rekeys.map(|scenario| scenario.finish(&ledger.newest)).unwrap_or_default(),
        entry: world.entry.map(|scenario| scenario.tally).unwrap_or_default(),
        networks: world.networks.map(|scenario| scenario.tally).unwrap_or_default(),
        undos: world.undos.map(|scenario| scenario.events).unwrap_or_default(),
        down_after_ms: world.stalls.and_then(|scenario| Some(scenario.down_after? / 1_000)),
        milestones: milestones.unwrap_or_default(),
        met: world.work.map(|workload| workload.met).unwrap_or_default(),
        failure: violation.map(|what| Failure { what, lines }),
    }
}

/// Runs one seed twice and fails if the traces differ.
pub fn run_twice(seed: u64, bug: Option<Bug>) -> Outcome {
    let (first, second) = (run(seed, bug, Detail::Hash), run(seed, bug, Detail::Hash));
    if first.hash == second.hash || first.failure.is_some() {
        return first;
    }
    let what = format!("two runs differ: {:x} and {:x}", first.hash, second.hash);
    Outcome { failure: Some(Failure { what, lines: Vec::new() }), ..first }
}

fn failed(seed: u64, what: String) -> Outcome {
    let failure = Some(Failure { what, lines: Vec::new() });
    Outcome {
        seed,
        hash: 0,
        events: 0,
        length_ms: 0,
        entries: 0,
        operations: 0,
        stranded: 0,
        listed: 0,
        ended_incidents: 0,
        backups: 0,
        restores: 0,
        promotions: 0,
        upgrades: 0,
        rekeys: RekeyTally::default(),
        moves: MoveTally::default(),
        entry: EntryTally::default(),
        networks: NetworkTally::default(),
        undos: BTreeSet::new(),
        down_after_ms: None,
        milestones: BTreeMap::new(),
        met: BTreeSet::new(),
        failure,
    }
}

fn world(seed: u64, bug: Option<Bug>, detail: Detail) -> Result<World, String> {
    let mut random = Random::new(seed);
    let plan = Plan::draw(&mut random.fork(), bug);
    let rescue = (RESCUE_SEEDS..SCHEDULE_SEEDS).contains(&seed).then(|| Rescue::new(&mut random));
    let plan = if rescue.is_some() { plan.with_rescue(&mut random) } else { plan };
    let has_backups = BACKUP_SEEDS.contains(&seed) || bug.is_some_and(Bug::is_of_backups);
    let backups = has_backups.then(|| Backups::new(bug, &mut random));
    let plan = plan.with_backups(backups.as_ref(), &mut random);
    let unfit = UNFIT_SEEDS.contains(&seed).then(|| Unfit::new(seed, &mut random));
    let plan = if unfit.is_some() { plan.with_unfit_host(&mut random) } else { plan };
    let has_work = WORK_SEEDS.contains(&seed) || bug.is_some_and(Bug::is_of_work);
    let work = has_work.then(|| Workload::with_operator(&mut random));
    let plan = if has_work { plan.with_work(&mut random) } else { plan };
    let has_moves = MOVE_SEEDS.contains(&seed) || bug == Some(Bug::NoLastPass);
    let moves = has_moves.then(|| Moves::new(&mut random));
    let plan = if has_moves { plan.with_moves(&mut random) } else { plan };
    let rescues_moves = has_moves && seed.is_multiple_of(8);
    let rescue = if rescues_moves { Some(Rescue::without_fork(&mut random)) } else { rescue };
    let plan = if rescues_moves { plan.until_rescue() } else { plan };
    let has_standbys = STANDBY_SEEDS.contains(&seed) || bug.is_some_and(Bug::is_of_standbys);
    let standbys = has_standbys.then(|| Standbys::new(seed, bug, &mut random));
    let plan = plan.with_standbys(standbys.as_ref(), &mut random);
    let sync = SyncScenario::draw(seed, bug, &mut random);
    let plan = plan.with_sync(sync.as_ref(), &mut random);
    let rescues_standbys = standbys.as_ref().is_some_and(Standbys::has_rescue)
        || sync.as_ref().is_some_and(SyncScenario::has_rescue);
    let rescue = if rescues_standbys { Some(Rescue::on_demand(&mut random)) } else { rescue };
    let has_entry = ENTRY_SEEDS.contains(&seed) || bug.is_some_and(Bug::is_of_entry);
    let entry = has_entry.then(|| EntryScenario::draw(bug, &mut random));
    let plan = if has_entry { plan.with_entry(&mut random) } else { plan };
    let has_rekeys = REKEY_SEEDS.contains(&seed) || bug == Some(Bug::EarlyRekey);
    let rekeys = has_rekeys.then(|| Rekeys::new(&mut random));
    let plan = if has_rekeys { plan.with_rekeys(&mut random) } else { plan };
    let has_networks = NETWORK_SEEDS.contains(&seed) || bug.is_some_and(Bug::is_of_networks);
    let networks = has_networks.then(|| Networks::draw(seed, bug, &mut random));
    let plan = plan.with_networks(networks.as_ref());
    let sites = Sites::draw(seed, bug, &mut random);
    let plan = plan.with_sites(sites.as_ref(), &mut random);
    let has_stalls = STALL_SEEDS.contains(&seed) || bug == Some(Bug::NeverSilent);
    let stalls = has_stalls.then(|| Stalls::new(seed, &mut random));
    let plan = plan.with_stalls(stalls.as_ref());
    let undos = Undos::draw(seed, bug, &mut random);
    let plan = plan.with_undos(undos.as_ref(), &mut random);
    // These scenarios use commands of the newest level.
    let has_rows = sites.is_some() || sync.is_some() || undos.is_some();
    let has_data = has_backups || has_work || has_moves || has_standbys || has_rows;
    let is_newest =
        has_data || has_entry || has_rekeys || has_networks || has_stalls || unfit.is_some();
    let has_schedules = seed >= SCHEDULE_SEEDS && !is_newest || bug == Some(Bug::ForgottenStarts);
    let schedules = has_schedules.then(|| Schedules::new(&mut random));
    let plan = if has_schedules { plan.with_schedules(&mut random) } else { plan };
    let is_upgrading = seed.is_multiple_of(4) && bug.is_none() && !is_newest;
    let plan = if is_upgrading { plan.at_released_level() } else { plan };
    let world = World {
        now: schedules.as_ref().map_or(0, |scenario| scenario.begins),
        rescue,
        schedules,
        backups,
        unfit,
        work,
        moves,
        standbys,
        sites,
        sync,
        entry,
        rekeys,
        networks,
        stalls,
        undos,
        ..World::new(plan, random, detail)
    };
    start(world, seed)
}

fn start(mut world: World, seed: u64) -> Result<World, String> {
    trace_scenario(&mut world, seed);
    bootstrap::bootstrap(&mut world)?;
    phase::begin(&mut world);
    Ok(world)
}

fn trace_scenario(world: &mut World, seed: u64) {
    world.trace.note(0, &[seed], || format!("{:?}", world.plan));
    if let Some(scenario) = &world.standbys {
        world.trace.note(0, &[], || scenario.describe());
    }
    if let Some(scenario) = &world.sites {
        world.trace.note(0, &[], || scenario.describe());
    }
    if let Some(scenario) = &world.sync {
        world.trace.note(0, &[], || scenario.describe());
    }
    if let Some(scenario) = &world.undos {
        world.trace.note(0, &[], || scenario.describe());
    }
    if let Some(scenario) = &world.entry {
        world.trace.note(0, &[], || format!("{scenario:?}"));
    }
    if let Some(scenario) = &world.networks {
        world.trace.note(0, &[], || format!("{scenario:?}"));
    }
    if let Some(scenario) = &world.stalls {
        world.trace.note(0, &[], || format!("{scenario:?}"));
    }
}

fn inject_core_bug(bug: Option<Bug>) {
    jaco_standby::inject_bug(if let Some(Bug::Standby(bug)) = bug { Some(bug) } else { None });
    jaco_state::inject_bug(match bug {
        Some(Bug::TokenTwice) => Some(jaco_state::InjectedBug::ReusableJoinToken),
        Some(Bug::ForgetfulApply) => Some(jaco_state::InjectedBug::NoDeduplication),
        Some(Bug::TwoWriters) => Some(jaco_state::InjectedBug::DataAlwaysShared),
        Some(Bug::CompletedServers) => Some(jaco_state::InjectedBug::CompletedServers),
        Some(Bug::AlwaysInProgress) => Some(jaco_state::InjectedBug::AlwaysInProgress),
        Some(Bug::AlwaysHealthy) => Some(jaco_state::InjectedBug::AlwaysHealthy),
        Some(Bug::UnrecordedData) => Some(jaco_state::InjectedBug::DataAlwaysRecorded),
        Some(Bug::ForgottenStarts) => Some(jaco_state::InjectedBug::ForgottenStarts),
        Some(Bug::SimultaneousHolds) => Some(jaco_state::InjectedBug::SimultaneousHolds),
        Some(Bug::LostInstancesKept) => Some(jaco_state::InjectedBug::LostInstancesKept),
        Some(Bug::DrainedBesideRuns) => Some(jaco_state::InjectedBug::DrainedBesideRuns),
        Some(Bug::StoppedBesideSchedules) => Some(jaco_state::InjectedBug::StoppedBesideSchedules),
        Some(Bug::UnnumberedReports) => Some(jaco_state::InjectedBug::SyncReportWithoutNumber),
        Some(Bug::EarlyCloneExpiry) => Some(jaco_state::InjectedBug::EarlyCloneExpiry),
        Some(Bug::SwitchWithoutRecord) => Some(jaco_state::InjectedBug::SwitchIgnoresSyncRecord),
        Some(Bug::LateBackupReport) => Some(jaco_state::InjectedBug::LateBackupReport),
        Some(Bug::UnlockedCode) => Some(jaco_state::InjectedBug::UnlockedCode),
        _ => None,
    });
}

/// Installs a hook that saves panic messages, so that they are reported like violations.
fn keep_panics_quiet() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            let is_ours = info.location().is_some_and(|at| !at.file().contains("/tests/"));
            PANIC.with(|message| *message.borrow_mut() = Some(info.to_string()));
            if !is_ours {
                usual(info);
            }
        }));
    });
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message").to_owned()
}
