//! `jaco port-forward`: local TCP ports that lead to a replica.
//!
//! One session carries all connections to one instance. When that instance leaves, its session
//! keeps those connections, and new ones wait in the listeners' queues for the next session.

mod listeners;

use crate::connect::client::{Client, Duplex};
use crate::connect::ssh::printable;
use crate::connect::stdio::QUEUED;
use crate::output::show_item;
use crate::wait::{Pace, Waiter, passing};
use crate::{Failure, Globals, Outcome, eprint_line, notice, project};
use argh::{ArgsInfo, FromArgs};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use jaco_endpoints::frame::{Control, Frame};
use jaco_endpoints::{ForwardPorts, ForwardRequest, SessionQuery};
use jaco_link::{CONNECTIONS_MAX, Multiplexer};
use jaco_model::ErrorCode;
use listeners::{Listeners, Mapping};
use serde_json::json;
use std::cell::RefCell;
use std::net::IpAddr;
use std::time::Duration;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::sleep;

const PACE: Pace = Pace::every_ms(250);
/// After this time without a ready replica, a running one will do.
const AWAIT_READY: Duration = Duration::from_secs(30);

/// reach a port of a service from your machine
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "port-forward")]
pub(crate) struct PortForward {
    /// the local address to listen on (default: 127.0.0.1 and ::1)
    #[argh(option, arg_name = "IP")]
    address: Option<IpAddr>,
    /// use the replica with this number, counted from 0 (default: the first ready one)
    #[argh(option, arg_name = "N")]
    index: Option<u32>,
    /// a service such as web or shop/web, or a replica such as shop-web-0
    #[argh(positional, arg_name = "TARGET")]
    target: String,
    /// one or more of PORT, LOCAL:PORT, or :PORT to use any free local port
    #[argh(positional, arg_name = "PORT")]
    ports: Vec<Mapping>,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &PortForward) -> Outcome {
    if verb.ports.is_empty() {
        return Err(Failure::usage("name a port, as in `jaco port-forward db 5432`"));
    }
    let target = project::target(globals, client, Some(&verb.target))?;
    let query = SessionQuery { target, index: verb.index, ..SessionQuery::default() };
    client.until_interrupted(forward(globals, client, verb, query)).unwrap_or(Ok(()))
}

async fn forward(
    globals: &Globals,
    client: &Client,
    verb: &PortForward,
    mut query: SessionQuery,
) -> Outcome {
    let listeners = Listeners::bind(verb.address, &verb.ports).await?;
    let mut session =
        client.duplex(ForwardPorts { query: query.clone(), body: ForwardRequest {} }).await?;
    let replica = session.opened.replica.clone();
    for (local, remote) in listeners.mappings() {
        let line = || format!("Forwarding {local} to {replica}:{remote}\n");
        show_item(globals, &json!({ "local": local, "remote": remote, "replica": replica }), line);
    }
    if session.opened.has_own_data && query.target != session.opened.instance {
        query = SessionQuery { target: replica, ..SessionQuery::default() };
    }
    let mut sessions = FuturesUnordered::new();
    loop {
        let (retire, retired) = oneshot::channel();
        sessions.push(serve(globals, session, &listeners, retire));
        let next = async {
            // A session that ends early drops the sender.
            let _ = retired.await;
            reopen(globals, client, &query).await
        };
        let mut next = std::pin::pin!(next);
        session = loop {
            tokio::select! {
                next = &mut next => break next?,
                Some(ended) = sessions.next() => report(ended)?,
            }
        };
        let opened = &session.opened;
        notice(globals, &format!("Forwarding to {} on {}", opened.instance, opened.host));
    }
}

/// Waits for the next instance.
pub(crate) async fn reopen<'a>(
    globals: &Globals,
    client: &'a Client,
    query: &SessionQuery,
) -> Result<Duplex<'a>, Failure> {
    let mut waiter = Waiter::without_deadline(PACE);
    let mut told = String::new();
    loop {
        waiter.pause().await;
        let query = SessionQuery { ready: waiter.waited().std() < AWAIT_READY, ..query.clone() };
        let failure = match client.duplex(ForwardPorts { query, body: ForwardRequest {} }).await {
            Ok(session) => return Ok(session),
            Err(failure) => failure,
        };
        let Some(cause) = passing_cause(&failure) else { return Err(failure) };
        if cause != told {
            notice(globals, &format!("Waiting: {cause}"));
            told = cause;
        }
    }
}

fn report(ended: Outcome) -> Outcome {
    ended.or_else(|failure| {
        let Some(cause) = passing_cause(&failure) else { return Err(failure) };
        eprint_line(&format!("warning: {cause}; open connections are reset"));
        Ok(())
    })
}

/// Returns the message of a failure, unless it is one that waiting does not mend.
fn passing_cause(failure: &Failure) -> Option<String> {
    let fault = failure.fault()?;
    // An unknown name has one as a detail; a replica that does not run has none.
    let is_absent = fault.code == ErrorCode::NotFound && fault.name().is_none();
    let passes = passing(failure).is_some()
        || matches!(fault.code, ErrorCode::Canceled | ErrorCode::Stopped);
    (is_absent || passes).then(|| printable(&fault.message))
}

/// Accepts connections until the instance leaves, then drops `retire` and lets them end.
async fn serve(
    globals: &Globals,
    session: Duplex<'_>,
    listeners: &Listeners,
    retire: oneshot::Sender<()>,
) -> Outcome {
    let (input, frames) = mpsc::channel(QUEUED);
    let leaving = Notify::new();
    let channels = RefCell::new(Multiplexer::new(input.clone()));
    let receive = async |frame| {
        match &frame {
            Frame::Control(Control::Leaving) => leaving.notify_one(),
            Frame::Control(Control::Notice { message }) => notice(globals, &printable(message)),
            Frame::Control(Control::Reset { reason: Some(reason), .. }) => {
                eprint_line(&format!("warning: {}", printable(reason)));
            }
            _ => {}
        }
        channels.borrow().deliver(frame);
        Ok(())
    };
    let accept = async {
        let mut connections = JoinSet::new();
        for number in 0..u32::MAX {
            let (socket, port) = tokio::select! {
                biased;
                () = leaving.notified() => break,
                accepted = listeners.accept() => accepted,
            };
            while connections.try_join_next().is_some() {}
            let Some(channel) = channels.borrow_mut().open(number) else {
                eprint_line(&format!(
                    "warning: a forward has at most {CONNECTIONS_MAX} connections"
                ));
                continue;
            };
            // The session reports its own end.
            let _ = input.send(Control::Connect { channel: number, port }.into()).await;
            connections.spawn(channel.relay(socket));
        }
        drop(retire);
        connections.join_all().await;
        // The last frames have yet to reach the container.
        sleep(Duration::from_secs(5)).await;
    };
    tokio::select! {
        ended = session.run(frames, receive) => ended.map(drop),
        () = accept => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::Fault;

    #[test]
    fn a_response_that_cannot_be_decoded_is_final() {
        let fault = Fault::new(ErrorCode::Internal, "failed");
        assert!(passing_cause(&fault.clone().into()).is_some());
        assert_eq!(passing_cause(&fault.with_undecodable_response().into()), None);
    }
}
