//! A follow that loses its leader at each step of a commit, or meets people and random faults.

use super::{check_follows_settled, files};
use crate::bootstrap;
use crate::phase::{self, Phase};
use crate::plan::{NetworkConditions, Plan};
use crate::queue::{MILLI, Micros, SECOND};
use crate::random::Random;
use crate::requests::{Owner, RequestKind, start_request};
use crate::shell::AnyShell;
use crate::trace::Detail;
use crate::world::{FOREVER, World};
use jaco_model::access::Rights;
use jaco_model::command::{Command, FollowChange};
use jaco_model::entity::{AuditType, Follow, FollowProject, FollowSettings, FollowSource};
use jaco_state::State;

const DEPLOYMENT: &str = "site";
/// The time in which each step of a story must happen.
const STEP_MAX: Micros = 120 * SECOND;
/// The images of a person's applies begin here, so that no commit has one of them.
const FIRST_FIX: u64 = 1_000;

/// The fate of the leader that has found a new commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowStory {
    KilledInFetch,
    KilledBeforeEntry,
    /// Its entry is proposed, and may or may not have reached the others.
    KilledAtEntry,
    KilledAfterEntry,
    /// It freezes in the check, and wakes when its successor has applied a newer commit.
    Frozen,
    /// Pushes, a person's commands and failures come at random.
    Chaos,
}

/// Plays a story on three nodes until they have converged. Returns the commits of the revisions
/// that the follow has made, or the violated invariant.
pub fn play_follow_story(story: FollowStory, seed: u64) -> Result<Vec<u64>, String> {
    let mut random = Random::new(seed);
    let plan = Plan {
        chaos: FOREVER,
        first_fault: FOREVER,
        network: NetworkConditions::healthy(),
        clients: 0,
        engine_faults: 0,
        ..Plan::draw(&mut random, None).with_plain_cluster(3)
    };
    let mut world = World::new(plan, random, Detail::Hash);
    bootstrap::bootstrap(&mut world)?;
    phase::begin(&mut world);
    command_site(&mut world, files(&DEPLOYMENT.into(), 0))?;
    command_site(&mut world, change(FollowChange::Add(Box::new(settings()))))?;
    step_until(&mut world, "the first check", |world| check_follows_settled(world).is_ok())?;
    tell_of_follow(&mut world, story)?;
    step_until(&mut world, "the last check", |world| check_follows_settled(world).is_ok())?;
    world.chaos_ends = world.now;
    step_until(&mut world, "convergence", |world| world.phase == Phase::Over)?;
    if running_commit(&world) != Some(world.git.head) {
        return Err(format!("{:?} runs, not the head {}", running_commit(&world), world.git.head));
    }
    applied_commits(&world.ledger.newest)
}

fn tell_of_follow(world: &mut World, story: FollowStory) -> Result<(), String> {
    let fetches = world.git.fetches;
    world.git.head += 1;
    step_until(world, "the moment of the story", |world| match story {
        FollowStory::KilledInFetch | FollowStory::Chaos => world.git.fetches > fetches,
        FollowStory::KilledBeforeEntry | FollowStory::Frozen => !world.git.agents.is_empty(),
        FollowStory::KilledAtEntry => world.git.proposals > 0,
        FollowStory::KilledAfterEntry => running_commit(world) == Some(1),
    })?;
    let leader = world.leader().ok_or("there is no leader")?;
    match story {
        FollowStory::Chaos => disturb_follow(world),
        FollowStory::Frozen => {
            world.pause(leader, 60 * SECOND);
            world.git.head += 1;
            step_until(world, "both applies", |world| world.git.proposals >= 2)
        }
        _ => {
            if story == FollowStory::KilledAtEntry {
                let delay = world.random.below(3) * MILLI;
                world.run_until(world.now + delay);
            }
            world.kill(leader);
            world.boot_after(leader, 10 * SECOND);
            Ok(())
        }
    }
}

fn disturb_follow(world: &mut World) -> Result<(), String> {
    for round in 0..30 {
        let delay = world.random.below(6 * SECOND);
        world.run_until(world.now + delay);
        world.git.head += world.random.below(2);
        let Some(leader) = world.leader() else { continue };
        match world.random.below(12) {
            0 => command_site(world, files(&DEPLOYMENT.into(), FIRST_FIX + round))?,
            1 => command_site(world, change(FollowChange::Pause))?,
            2..=4 => command_site(world, change(FollowChange::Resume))?,
            5 => world.pause(leader, 5 * SECOND),
            6 => {
                world.kill(leader);
                world.boot_later(leader);
            }
            7 => {
                let process = world.process_mut(leader).ok_or("the leader is gone")?;
                process.cores.follow.panic_at_next_step();
            }
            _ => {}
        }
    }
    command_site(world, change(FollowChange::Resume))
}

/// Sends a person's command, and waits for its response.
fn command_site(world: &mut World, command: Command) -> Result<(), String> {
    start_request(world, Owner::Operator, RequestKind::Command(command), None);
    step_until(world, "a response", |world| {
        world.requests.open().all(|request| request.owner != Owner::Operator)
    })
}

/// Stops at the very event that makes `is_done` true.
fn step_until(
    world: &mut World,
    what: &str,
    is_done: impl Fn(&World) -> bool,
) -> Result<(), String> {
    let end = world.now + STEP_MAX;
    while world.violation.is_none() && !is_done(world) {
        if world.now > end {
            return Err(format!("{what} has not come: {:?}", world.ledger.newest.follows));
        }
        world.run_until(world.now + 1);
    }
    world.violation.clone().map_or(Ok(()), Err)
}

fn running_commit(world: &World) -> Option<u64> {
    world.ledger.newest.current(&DEPLOYMENT.into())?.commit.as_ref()?.parse().ok()
}

/// Reads the follow's revisions from the audit log, and checks their order.
fn applied_commits(state: &State) -> Result<Vec<u64>, String> {
    let mut commits: Vec<u64> = Vec::new();
    let mut may_apply = false;
    let mut may_repeat = false;
    for event in state.audit.values().map(|line| &line.event) {
        if event.payload.get("deployment").is_none_or(|name| name != DEPLOYMENT) {
            continue;
        }
        let commit = event.payload.get("commit").and_then(|commit| commit.parse::<u64>().ok());
        match (&event.kind, commit) {
            (AuditType::Apply, Some(commit)) => {
                if commits
                    .last()
                    .is_some_and(|last| commit < *last || (commit == *last && !may_repeat))
                {
                    return Err(format!("invariant 307: commit {commit} follows {commits:?}"));
                }
                if !may_apply {
                    return Err(format!("invariant 308: commit {commit} has overruled a person"));
                }
                commits.push(commit);
                may_repeat = false;
            }
            (AuditType::Apply | AuditType::FollowPause, None) => may_apply = false,
            (AuditType::FollowAdd | AuditType::FollowResume, _) => {
                may_apply = true;
                may_repeat = true;
            }
            _ => {}
        }
    }
    Ok(commits)
}

fn change(change: FollowChange) -> Command {
    Command::ChangeFollow { deployment: DEPLOYMENT.into(), change }
}

pub(crate) fn settings() -> FollowSettings {
    let url = "https://git.test/site".to_owned();
    FollowSettings {
        source: FollowSource {
            url,
            branch: "main".to_owned(),
            login: "login".into(),
            host_key: None,
        },
        project: FollowProject::default(),
        values: "values".into(),
        every: Follow::EVERY_MIN,
        rights: Rights::local(),
    }
}
