//! `jaco cluster recover`: rescues a cluster that has lost its majority.

use crate::connect::client::Client;
use crate::output::prompt::{has_terminal, require_yes};
use crate::output::{Table, eprint_line, list, notice, show};
use crate::verbs::cluster::node::join;
use crate::wait::{Pace, Waiter};
use crate::{Failure, Globals, Outcome, host};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{RecoverRequest, RecoveryView};
use jaco_endpoints::{DiscardLog, GetCluster, RecoverCluster};
use jaco_model::{ErrorCode, Fault, Millis};

/// rescue a cluster that has lost its majority for good
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "recover")]
pub(super) struct Recover {
    /// only find out which surviving node has the newest state; this is the default
    #[argh(switch)]
    inspect: bool,
    /// continue the cluster from this node, as its only voter; NAME is the name of the cluster
    #[argh(option, arg_name = "NAME")]
    confirm: Option<String>,
    /// with --confirm, use this node even if another one has a newer state
    #[argh(switch)]
    force: bool,
    /// on a node that reports epoch_conflict, give up the changes that it lists and join the
    /// rescued cluster
    #[argh(switch)]
    discard: bool,
}

const RESTART_TIMEOUT: Millis = Millis::secs(120);
const PACE: Pace = Pace::every_ms(200);

pub(super) fn run(globals: &Globals, client: &Client, verb: Recover) -> Outcome {
    let Recover { inspect, confirm, force, discard } = verb;
    if [inspect, confirm.is_some(), discard].iter().filter(|is_chosen| **is_chosen).count() > 1 {
        return Err(Failure::usage("--inspect, --confirm and --discard are mutually exclusive"));
    } else if force && confirm.is_none() {
        return Err(Failure::usage("--force needs --confirm"));
    } else if discard {
        return discard_log(globals, client);
    }
    let first = client.call_once(RecoverCluster { body: RecoverRequest::default() });
    let is_stopped = first.as_ref().is_err_and(|failure| failure.is(ErrorCode::Unreachable));
    let view =
        if is_stopped { host::current().recover(&RecoverRequest::default()) } else { first }?;
    if confirm.is_none() {
        let best = &view.best;
        let name = &view.name;
        let next = format!(
            "First try `jaco cluster status` on the absent hosts: they may still have a leader.\n\
             If the absent hosts are off for good, run on {best}:\n  jaco cluster recover --confirm {name}\n"
        );
        show(globals, &view, || text(globals, &view) + &next);
        return Ok(());
    }
    notice(globals, text(globals, &view).trim_end());
    // The node refuses any other request, and says why.
    if confirm.as_ref() == Some(&view.name) && (force || view.best == view.host) {
        ask(
            globals,
            "Nothing prevents two clusters while a lost host runs and cannot reach this one. \
                      Are the absent hosts off?",
        )?;
    }
    let body = RecoverRequest { confirm, force };
    let view = if is_stopped {
        host::current().recover(&body)
    } else {
        client.call_once(RecoverCluster { body })
    }?;
    if !is_stopped {
        wait_for_epoch(client, view.epoch)?;
    }
    show(globals, &view, || {
        let host = &view.host;
        let epoch = view.epoch;
        let start = if is_stopped {
            "Start the daemon within 15 minutes: systemctl start jaco\n"
        } else {
            ""
        };
        let remove = view.absent.iter().map(|absent| format!("jaco node remove --force {absent}"));
        let remove =
            list("Nodes that return follow by themselves. For those that will not", remove);
        let take_over = "No backup is stored in these targets until this cluster takes them over";
        let take_over = list(take_over, &view.take_over);
        format!("{host} continues the cluster in epoch {epoch}.\n{start}{take_over}{remove}")
    });
    Ok(())
}

fn discard_log(globals: &Globals, client: &Client) -> Outcome {
    let state = client.call_once(GetCluster {}).map(drop);
    let conflict = state.as_ref().err().and_then(Failure::fault);
    let Some(conflict) = conflict.filter(|fault| fault.code == ErrorCode::EpochConflict) else {
        state?;
        let message = "this node is in no conflict with a rescue, so there is nothing to discard";
        return Err(Fault::new(ErrorCode::Conflict, message).into());
    };
    let commands = conflict.lost_commands().unwrap_or_default().lines();
    eprint_line(
        format!("{}\n{}", conflict.message, list("Commands to give up", commands)).trim_end(),
    );
    ask(globals, "Give up this node's log, and follow the rescued cluster?")?;
    join::finish(globals, client.call(DiscardLog {})?, RESTART_TIMEOUT)
}

fn ask(globals: &Globals, question: &str) -> Outcome {
    if globals.yes {
        return Ok(());
    }
    if !has_terminal() {
        return Err(Failure::usage(format!("{question} Without a terminal, --yes confirms that")));
    }
    require_yes(question).inspect_err(|_| eprint_line("Nothing was changed."))
}

fn wait_for_epoch(client: &Client, epoch: u64) -> Outcome {
    let rescued = Waiter::new(PACE, RESTART_TIMEOUT).until(client, || {
        let cluster = join::cluster_once_served(client)?;
        Ok(cluster.filter(|cluster| cluster.epoch == Some(epoch) && cluster.leader.is_some()))
    })?;
    if rescued.is_some() {
        return Ok(());
    }
    let message = "the rescue takes effect when the daemon starts again, which it has not yet";
    Err(Fault::new(ErrorCode::WaitTimeout, message).with("hint", "systemctl restart jaco").into())
}

fn text(globals: &Globals, view: &RecoveryView) -> String {
    let table = Table::of(&view.survivors)
        .column("SURVIVOR", |survivor| &survivor.host)
        .column("EPOCH", |survivor| survivor.epoch)
        .column("TERM", |survivor| survivor.term)
        .column("LAST_TERM", |survivor| survivor.last_term)
        .column("LAST_INDEX", |survivor| survivor.last_index)
        .column("COMMIT", |survivor| survivor.commit)
        .column("STATE_HASH", |survivor| survivor.state_hash.get(..12).unwrap_or_default())
        .column("AGE", |survivor| {
            crate::time::format_elapsed(&survivor.changed_at, crate::time::now())
        })
        .piped_only(&["TERM", "LAST_TERM", "COMMIT"])
        .rename("LAST_INDEX", "LAST_CHANGE");
    [
        format!("{}Best log: {}\n", table.fit(globals.width()), view.best),
        list("Absent", &view.absent),
        list("Up, but with an old JACO or a closed peer port", &view.undescribed),
        list(&format!("Commands that a rescue on {} commits", view.host), &view.uncommitted),
        list("Content that no survivor holds", &view.lost_content),
        list("Deployments to apply again", &view.apply_again),
    ]
    .concat()
}
