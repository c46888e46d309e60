//! A git server and the agents of follows. Commit N has the service `web` with the image N.
//!
//! Each commit also moves every tag of the registry.

mod stories;

pub(crate) use stories::settings;
pub use stories::{FollowStory, play_follow_story};

use crate::client::apply;
use crate::decisions;
use crate::event::{Attempt, Event, HostId, Incarnation, RequestKey};
use crate::host::Caller;
use crate::queue::{MILLI, Micros, SECOND};
use crate::world::World;
use jaco_api_core::follows::changes_nothing;
use jaco_follow_core::{Effect, Input};
use jaco_image_follow_core::FoundTag;
use jaco_kit_core::OpId;
use jaco_model::command::{Command, Envelope, FollowCheck, FollowFinding, FollowedCommit};
use jaco_model::entity::Follow;
use jaco_model::{DeploymentName, ErrorCode, Fault, RequestId, WallMs};
use jaco_wiring::Delivery;

/// One branch, and the work of all daemons on it.
#[derive(Debug, Default)]
pub(crate) struct Git {
    pub(crate) head: u64,
    fetches: u64,
    /// The applies that agents have proposed.
    proposals: u64,
    agents: Vec<Agent>,
}

#[derive(Debug)]
struct Agent {
    daemon: Incarnation,
    op: OpId,
    check: FollowCheck,
    ends: Micros,
}

impl Git {
    /// Returns the digest of the head's image.
    pub(crate) fn digest(&self) -> String {
        format!("sha256:commit-{}", self.head)
    }
}

pub(crate) fn follow_effect(world: &mut World, daemon: Incarnation, effect: Effect) {
    match effect {
        Effect::Poll { op, .. } => send_head(world, daemon, op),
        Effect::Fetch { op, .. } => {
            world.git.fetches += 1;
            send_head(world, daemon, op);
        }
        Effect::Check { op, check, .. } => {
            let ends = world.now + world.random.between(SECOND, 6 * SECOND);
            world.git.agents.push(Agent { daemon, op, check, ends });
        }
        // A released agent goes on, so that only the state machine keeps its apply out.
        Effect::Release(_) | Effect::ReleaseAll | Effect::Publish(_) | Effect::Report(_) => {}
    }
}

fn send_head(world: &mut World, daemon: Incarnation, op: OpId) {
    let answer = Delivery::Follow(Input::Answered { op, head: Ok(world.git.head.to_string()) });
    let delay = world.random.between(10 * MILLI, SECOND);
    world.after(delay, Event::Deliver(daemon, Box::new(answer)));
}

pub(crate) fn send_digest(world: &mut World, daemon: Incarnation, op: OpId) {
    // No simulated service with data follows its image.
    let found = FoundTag { digest: world.git.digest(), ..FoundTag::default() };
    let answer = jaco_image_follow_core::Input::LookedUp { op, result: Ok(found) };
    let delay = world.random.between(10 * MILLI, SECOND);
    world.after(delay, Event::Deliver(daemon, Box::new(Delivery::ImageFollow(answer))));
}

/// Lets the agents end whose time has come.
pub(crate) fn advance_follows(world: &mut World) {
    for agent in std::mem::take(&mut world.git.agents) {
        let host = agent.daemon.host;
        if agent.ends > world.now || world.host(host).paused_until.is_some() {
            world.git.agents.push(agent);
        } else if world.alive_mut(agent.daemon).is_some() {
            let finding = check_commit(world, host, agent.check);
            world.deliver(host, Delivery::Follow(Input::Checked { op: agent.op, finding }));
        }
    }
}

fn check_commit(world: &mut World, host: HostId, check: FollowCheck) -> Option<FollowFinding> {
    let FollowCheck { follow, basis, commit } = check;
    let name = &follow.deployment;
    let now = world.clock(host);
    let at = WallMs(now.wall.0);
    let state = world.host(host).running()?.published.clone()?;
    let mut request = match decisions::decide_command(
        world,
        state.clone(),
        at,
        files(name, commit.parse().ok()?),
    ) {
        Ok(Command::Apply(request)) => request,
        Ok(_) => unreachable!("an apply stays an apply"),
        Err(fault) => return Some(FollowFinding::of_error(&fault, None)),
    };
    if follow.hold.is_some() {
        if changes_nothing(state.current(name)?, &request) {
            return Some(FollowFinding::Matches { result: commit, unfollowed: Vec::new() });
        }
        return Some(FollowFinding::Differs(Fault::new(ErrorCode::RevisionConflict, "image")));
    }
    request.followed =
        Some(FollowedCommit { basis, result: commit.clone(), commit, unfollowed: Vec::new() });
    let envelope = Envelope {
        request_id: RequestId(world.random.id()),
        identity: Follow::identity_of(name),
        ..Envelope::offline(at, Command::Apply(request))
    };
    world.git.proposals += 1;
    let process = world.process_mut(host)?;
    // No request has this key, so the response is dropped.
    let call = process.call_id(Caller::Client(Attempt { request: RequestKey(0), number: 0 }));
    let steps = process.member.submit(now, call, &envelope);
    world.run_steps(host, now, steps);
    None
}

/// Fails unless each follow that may act has an outcome for the head.
pub(crate) fn check_follows_settled(world: &World) -> Result<(), String> {
    let head = Some(world.git.head.to_string());
    for (name, follow) in &world.ledger.newest.follows {
        if follow.pause.is_none() && (follow.due.is_some() || follow.head != head) {
            return Err(format!("the follow of {name} is at {:?}, not {head:?}", follow.head));
        }
    }
    Ok(())
}

fn files(name: &DeploymentName, image: u64) -> Command {
    Command::Apply(Box::new(apply(name, 0, image, 2, None)))
}
