//! A follow that loses its leader at each step of a commit, or meets people and random faults.

use super::files;
use crate::phase::Phase;
use crate::plan::{NetworkConditions, Plan};
use crate::queue::{MILLI, Micros, SECOND};
use crate::random::Random;
use crate::requests::{Owner, RequestKind};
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
    world.bootstrap()?;
    world.begin();
    world.command_site(files(&DEPLOYMENT.into(), 0))?;
    world.command_site(change(FollowChange::Add(Box::new(settings()))))?;
    world.step_until("the first check", |world| world.check_follows_settled().is_ok())?;
    world.tell_of_follow(story)?;
    world.step_until("the last check", |world| world.check_follows_settled().is_ok())?;
    world.chaos_ends = world.now;
    world.step_until("convergence", |world| world.phase == Phase::Over)?;
    if world.running_commit() != Some(world.git.head) {
        return Err(format!("{:?} runs, not the head {}", world.running_commit(), world.git.head));
    }
    applied_commits(&world.ledger.newest)
}

impl World {
    fn tell_of_follow(&mut self, story: FollowStory) -> Result<(), String> {
        let fetches = self.git.fetches;
        self.git.head += 1;
        self.step_until("the moment of the story", |world| match story {
            FollowStory::KilledInFetch | FollowStory::Chaos => world.git.fetches > fetches,
            FollowStory::KilledBeforeEntry | FollowStory::Frozen => !world.git.agents.is_empty(),
            FollowStory::KilledAtEntry => world.git.proposals > 0,
            FollowStory::KilledAfterEntry => world.running_commit() == Some(1),
        })?;
        let leader = self.leader().ok_or("there is no leader")?;
        match story {
            FollowStory::Chaos => self.disturb_follow(),
            FollowStory::Frozen => {
                self.pause(leader, 60 * SECOND);
                self.git.head += 1;
                self.step_until("both applies", |world| world.git.proposals >= 2)
            }
            _ => {
                if story == FollowStory::KilledAtEntry {
                    let delay = self.random.below(3) * MILLI;
                    self.run_until(self.now + delay);
                }
                self.kill(leader);
                self.boot_after(leader, 10 * SECOND);
                Ok(())
            }
        }
    }

    fn disturb_follow(&mut self) -> Result<(), String> {
        for round in 0..30 {
            let delay = self.random.below(6 * SECOND);
            self.run_until(self.now + delay);
            self.git.head += self.random.below(2);
            let Some(leader) = self.leader() else { continue };
            match self.random.below(12) {
                0 => self.command_site(files(&DEPLOYMENT.into(), FIRST_FIX + round))?,
                1 => self.command_site(change(FollowChange::Pause))?,
                2..=4 => self.command_site(change(FollowChange::Resume))?,
                5 => self.pause(leader, 5 * SECOND),
                6 => {
                    self.kill(leader);
                    self.boot_later(leader);
                }
                7 => {
                    let process = self.process_mut(leader).ok_or("the leader is gone")?;
                    process.cores.follow.panic_at_next_step();
                }
                _ => {}
            }
        }
        self.command_site(change(FollowChange::Resume))
    }

    /// Sends a person's command, and waits for its response.
    fn command_site(&mut self, command: Command) -> Result<(), String> {
        self.start_request(Owner::Operator, RequestKind::Command(command), None);
        self.step_until("a response", |world| {
            world.requests.open().all(|request| request.owner != Owner::Operator)
        })
    }

    /// Stops at the very event that makes `is_done` true.
    fn step_until(&mut self, what: &str, is_done: impl Fn(&World) -> bool) -> Result<(), String> {
        let end = self.now + STEP_MAX;
        while self.violation.is_none() && !is_done(self) {
            if self.now > end {
                return Err(format!("{what} has not come: {:?}", self.ledger.newest.follows));
            }
            self.run_until(self.now + 1);
        }
        self.violation.clone().map_or(Ok(()), Err)
    }

    fn running_commit(&self) -> Option<u64> {
        self.ledger.newest.current(&DEPLOYMENT.into())?.commit.as_ref()?.parse().ok()
    }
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
