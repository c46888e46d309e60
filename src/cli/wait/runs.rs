//! Waits for runs, and explains their results.

use crate::connect::client::Client;
use crate::output::{notice, one_line};
use crate::wait::failed_revision::add_log_tail_of;
use crate::wait::{self, Pace, Waiter};
use crate::{Failure, Format, Globals};
use jaco_endpoints::GetRun;
use jaco_endpoints::view::{RunState, RunView};
use jaco_model::{ErrorCode, Fault, Millis};

/// The pause between two polls grows, because a run is placed in milliseconds and may take hours.
const PACE: Pace = Pace::growing_ms(4, 500);

/// Returns true if `word` has the form of a run's id, such as `shop-web.run7`.
pub(crate) fn is_id(word: &str) -> bool {
    word.rsplit_once(".run").is_some_and(|(_, number)| number.parse::<u64>().is_ok())
}

/// Updates `run` until it has ended or `is_reached` holds, and prints each new reason for the wait.
pub(crate) async fn watch(
    globals: &Globals,
    client: &Client,
    run: &mut RunView,
    is_reached: fn(&RunView) -> bool,
) -> Result<(), Failure> {
    let mut shown = None;
    let print_reason = |run: &RunView| {
        if let Some(reason) = &run.message
            && run.message != shown
            && globals.output == Format::Table
        {
            notice(globals, &format!("{} is {}: {}", run.run, run.state, one_line(reason)));
            shown = Some(reason.clone());
        }
    };
    poll(client, run, is_reached, print_reason).await
}

/// Updates `run` until it has ended or `is_reached` holds, and passes each other view to `observe`.
async fn poll(
    client: &Client,
    run: &mut RunView,
    is_reached: fn(&RunView) -> bool,
    mut observe: impl FnMut(&RunView),
) -> Result<(), Failure> {
    let mut waiter = Waiter::without_deadline(PACE);
    while !run.ended && !is_reached(run) {
        observe(run);
        waiter.pause().await;
        let outcome = client.request(GetRun { id: run.run.clone() }).await;
        if let Some(current) = waiter.answer(outcome)? {
            *run = current;
        }
    }
    Ok(())
}

/// Waits until a run that is being stopped has ended, or its node is lost. A limit of 0 waits
/// forever.
pub(crate) fn await_end(client: &Client, run: &mut RunView, limit: Millis) -> Result<(), Failure> {
    let is_lost = |run: &RunView| run.state == RunState::Unknown;
    let wait = async {
        let ended = wait::within(limit, poll(client, run, is_lost, |_| {})).await;
        ended.unwrap_or_else(|| Err(fault(run).into()))
    };
    client.until_interrupted(wait).unwrap_or(Err(wait::canceled()))
}

/// Waits for the end of `run`, and returns the reason if it has not succeeded within `limit`. A
/// limit of 0 waits forever. Ctrl-C ends the wait, but not the run, and so does an obstacle that only
/// a user can remove.
pub(crate) fn await_success(
    globals: &Globals,
    client: &Client,
    run: &mut RunView,
    limit: Millis,
) -> Result<Option<Fault>, Failure> {
    let way_on = format!("The run continues; follow it with: jaco wait job/{}", run.run);
    let wait = async {
        let is_blocked = |run: &RunView| run.remedy.is_some();
        wait::within(limit, watch(globals, client, run, is_blocked)).await.unwrap_or(Ok(()))?;
        if run.state == RunState::Succeeded {
            return Ok(None);
        }
        let mut fault = fault(run);
        if run.ended && run.started_at.is_some() {
            add_log_tail_of(client, run.run.clone(), &mut fault.details).await;
        }
        Ok(Some(fault))
    };
    wait::or_leave(client, wait, &way_on)
}

/// Returns the error for a run that has not succeeded, or not yet.
pub(crate) fn fault(run: &RunView) -> Fault {
    let RunView { run: id, state, .. } = run;
    let reason = run.message.as_ref().map(|message| format!(": {message}")).unwrap_or_default();
    if let Some(remedy) = &run.remedy {
        let next =
            format!("`jaco wait job/{id}` then follows it, and `jaco job cancel {id}` ends it");
        return Fault::new(ErrorCode::Conflict, format!("run {id} cannot start{reason}"))
            .with("hint", remedy)
            .with("next", next);
    }
    if !run.ended {
        let next =
            format!("`jaco wait job/{id}` waits longer, and `jaco job cancel {id}` stops it");
        return Fault::new(ErrorCode::WaitTimeout, format!("run {id} is still {state}{reason}"))
            .with("next", next);
    }
    let code = ErrorCode::ALL.iter().find(|code| run.code.as_deref() == Some(code.as_str()));
    let code = code.copied().unwrap_or(ErrorCode::ContainerExited);
    let result =
        if *state == RunState::Failed { "failed".to_owned() } else { format!("ended as {state}") };
    let next = if run.started_at.is_some() {
        format!("`jaco job logs {id}` shows its whole output")
    } else {
        format!("`jaco why {}/{}` shows the state of its service", run.deployment, run.service)
    };
    let mut fault = Fault::new(code, format!("run {id} has {result}{reason}")).with("next", next);
    if let Some(host) = &run.host {
        fault = fault.with_host(host);
    }
    match run.exit_code {
        Some(exit_code) => fault.with("exit_code", exit_code.to_string()),
        None => fault,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_ends_with_its_number() {
        for (word, is) in
            [("shop-web.run7", true), ("web", false), ("web.runner", false), ("a.run7.g1", false)]
        {
            assert_eq!(is_id(word), is, "{word}");
        }
    }

    #[test]
    fn a_failed_run_exits_with_1_and_a_running_one_with_3() {
        let running =
            RunView { run: "a-b.run7".into(), state: "running".into(), ..Default::default() };
        assert_eq!(fault(&running).code.exit_code(), 3);
        let failed = fault(&RunView {
            state: "failed".into(),
            ended: true,
            started_at: Some("1970-01-01T00:00:10Z".into()),
            exit_code: Some(143),
            code: Some("deadline_exceeded".into()),
            message: Some("it took over 5m".into()),
            ..running
        });
        assert_eq!((failed.code, failed.code.exit_code()), (ErrorCode::DeadlineExceeded, 1));
        assert_eq!(failed.message, "run a-b.run7 has failed: it took over 5m");
        assert_eq!(failed.detail("next"), Some("`jaco job logs a-b.run7` shows its whole output"));
        assert_eq!(failed.detail("exit_code"), Some("143"));
    }
}
