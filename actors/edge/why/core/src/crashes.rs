//! Words the crashes from which a replica has not recovered.

use crate::chain::{BrokenLink, Chain};
use crate::checks::Context;
use crate::facts::Observations;
use crate::{surroundings, unclean_boot};
use jaco_model::entity::{Desired, Replica};
use jaco_model::{Fault, Millis, WallMs};
use jaco_state::{Assessment, RecentCrashes, State};
use jaco_views::{SubjectKind, WhyView};

/// The code of a replica in a crash loop, in `jaco why` and in the rows of replicas.
pub const CRASH_LOOP: &str = "crash_loop";

/// Returns the crashes of a replica that is in a crash loop, whether or not it runs at the moment.
pub(crate) fn crash_loop(cx: Context<'_>, replica: &Replica) -> Option<RecentCrashes> {
    cx.state.recent_crashes(replica, cx.observed.now).filter(RecentCrashes::is_loop)
}

/// Returns the crash loop of a replica as an error, which has the code of its last crash.
pub fn crash_loop_fault(state: &State, replica: &Replica, now: WallMs) -> Option<Fault> {
    let observed = Observations { now, ..Observations::default() };
    let crashes = crash_loop(Context { state, observed: &observed }, replica)?;
    let hint = format!("`jaco why {}` has the details", replica.id);
    let fault = Fault::new(crashes.last.fault.code, sentence(state, &crashes)).with("hint", hint);
    Some(fault.with_service(&replica.service).with("replica", &replica.id))
}

/// Describes the crashes after the name of their replica. The error comes last, because a problem
/// cuts the sentence at the output of a health check.
pub fn describe_crashes(state: &State, crashes: &RecentCrashes) -> String {
    let RecentCrashes { count, last, recovery_time } = crashes;
    let times = match count {
        1 => "once".to_owned(),
        _ => format!("{count} times"),
    };
    let is_replaced =
        state.instances.get(&last.instance).is_none_or(|own| own.desired == Desired::Stop);
    let who = if is_replaced { "its replacement " } else { "" };
    format!(
        "has crashed {times}, and {who}has yet to stay up for {recovery_time}; last at {}: {}",
        last.at, last.fault.message
    )
}

/// Explains the crashes alone, with the troubles of the node that may cause them.
pub(crate) fn explain(
    cx: Context<'_>,
    assessed: &Assessment<'_>,
    crashes: &RecentCrashes,
) -> WhyView {
    let mut chain = Chain::new(SubjectKind::Replica, assessed.replica.id.to_string());
    chain.add("restarts", "state", Err(link(cx.state, crashes)));
    if let Some(instance) = assessed.instance {
        unclean_boot::add(cx, &mut chain, instance);
        surroundings::add(cx, &mut chain, &instance.node);
    }
    chain.end("")
}

pub(crate) fn link(state: &State, crashes: &RecentCrashes) -> BrokenLink {
    let last = &crashes.last;
    let detail = sentence(state, crashes);
    // `--previous` would show the end of a later run, once the container was restarted or replaced.
    let until = last.at.after(Millis::secs(1));
    let logs = format!("`jaco logs {} -n 20 --until {until}` shows its last output", last.instance);
    BrokenLink::new(CRASH_LOOP, detail, last.fault.detail("hint").unwrap_or(&logs))
}

fn sentence(state: &State, crashes: &RecentCrashes) -> String {
    format!("{} {}", crashes.last.instance.replica, describe_crashes(state, crashes))
}
