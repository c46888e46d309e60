//! Judges whether somebody is told when no node is left to send an alert.

use jaco_endpoints::view::Advice;
use jaco_endpoints::view::AdviceTopic::Heartbeat;
use jaco_state::State;

const SET_COMMAND: &str = "jaco cluster set 'heartbeat=URL'";

pub(super) fn advise(state: &State) -> Advice {
    if state.is_partial() {
        return Advice::not_checked(Heartbeat, "This token may not see the heartbeat.");
    }
    let Some(setting) = state.heartbeat() else { return no_heartbeat(state) };
    if state.is_paused() {
        let message = "The cluster is paused, so it does not call the URL of its heartbeat.";
        let instruction = "Resume the cluster once the one that it replaces is off";
        return Advice::to_do(Heartbeat, message).step(instruction, ["jaco cluster resume"]);
    }
    match &setting.failure {
        Some(cause) => {
            let message = format!("The last call of the heartbeat has failed: {cause}.");
            Advice::to_do(Heartbeat, message).step("If the URL is wrong, replace it", [SET_COMMAND])
        }
        None => Advice::fine(Heartbeat, "The cluster calls the URL of its heartbeat each minute."),
    }
}

/// Several hosts report each other's death, so for them it is only a notice.
fn no_heartbeat(state: &State) -> Advice {
    let advice = if state.nodes.len() == 1 {
        Advice::to_do(Heartbeat, "There is no heartbeat, so nobody is told when the host is down.")
    } else {
        Advice::notice(Heartbeat, "There is no heartbeat, so no alert comes if all hosts are down.")
    };
    let instruction =
        "Create a check at Healthchecks or a push monitor in Uptime Kuma, and set its URL";
    advice.step(instruction, [SET_COMMAND])
}
