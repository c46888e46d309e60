//! Passes the bytes of a session between the client and the node of the container.

use super::attach::until_placed;
use super::choice::is_leaving;
use super::{Admitted, Subject};
use crate::access::authenticate::token_ended;
use crate::server::backend::ByteStream;
use crate::server::hangup::hangup;
use crate::server::response::Respond;
use crate::server::states::States;
use crate::server::stream::description_header;
use actix_web::web::{Bytes, Payload};
use actix_web::{HttpMessage, HttpRequest, HttpResponse};
use futures_util::stream::{self, LocalBoxStream, StreamExt};
use jaco_endpoints::frame::{Control, FRAME_MAX, Frame};
use jaco_endpoints::reply::Session;
use jaco_endpoints::{Route, bad_request};
use jaco_kit::task;
use jaco_link::{CLIENT_SILENCE_MAX, unless_silent};
use jaco_model::entity::{Desired, Instance};
use jaco_model::{ErrorCode, Fault};
use jaco_reports::explain_stop;
use jaco_sessions::Work;
use std::future::{pending, ready};
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::timeout;

/// The silence after which the node counts as lost. A client waits longer, and so learns the cause.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// The time for a client whose token has ended to read why.
const FAREWELL: Duration = Duration::from_secs(5);
/// Pieces that wait in each direction. With more, their sender waits.
const QUEUED: usize = 4;

/// The request after its first line.
struct Rest(LocalBoxStream<'static, Bytes>);

/// Reads the body of a session's request, and keeps its frames for the response.
pub(crate) async fn read_first_line(
    payload: Payload,
    http: &HttpRequest,
) -> Result<Vec<u8>, Fault> {
    // To the node, a cut request and a finished one are the same: only a frame ends data.
    let mut pieces = payload.scan((), |(), piece| ready(piece.ok())).fuse().boxed_local();
    let mut line = Vec::new();
    while let Some(mut piece) = pieces.next().await {
        let end = piece.iter().position(|byte| *byte == b'\n');
        line.extend_from_slice(&piece.split_to(end.map_or(piece.len(), |at| at + 1)));
        if line.len() > FRAME_MAX {
            return Err(bad_request("body", &"the command is too long"));
        } else if end.is_some() {
            let rest = Some(piece).filter(|piece| !piece.is_empty());
            pieces = stream::iter(rest).chain(pieces).boxed_local();
            break;
        }
    }
    http.extensions_mut().insert(Rest(pieces));
    Ok(line)
}

impl Respond for Session {
    type Output = Admitted;

    fn respond(admitted: Admitted, route: Route, http: &HttpRequest) -> HttpResponse {
        let header = description_header(&admitted.opened);
        let rest = http.extensions_mut().remove::<Rest>();
        let mut input = rest.map_or_else(|| stream::empty().boxed_local(), |Rest(input)| input);
        let (output, frames) = channel(QUEUED);
        let token_ended = token_ended(http);
        let hangup = hangup(http);
        // A task of its own ends the session also while the client reads nothing.
        task::spawn_local(task::isolated("session-relay", async move {
            let session = async {
                let ended = relay(admitted, &mut input, &output).await;
                finish(ended, &mut input, &output).await;
            };
            let fault = tokio::select! {
                biased;
                fault = token_ended => fault,
                () = hangup => return,
                () = output.closed() => return,
                () = session => return,
            };
            let _ = timeout(FAREWELL, finish(Err(fault), &mut input, &output)).await;
        }));
        let frames = received(frames).map(|frame| Ok::<_, !>(Bytes::from(frame)));
        HttpResponse::Ok().content_type(route.media_type).insert_header(header).streaming(frames)
    }
}

/// Runs until the node has sent its last frame.
async fn relay(
    Admitted { api, subject, work, .. }: Admitted,
    input: &mut LocalBoxStream<'static, Bytes>,
    output: &Sender<Vec<u8>>,
) -> Result<(), Fault> {
    // A client that has seen no response sends its request again, so nothing may run before that.
    let first = unless_silent(CLIENT_SILENCE_MAX, input.next()).await.flatten();
    let first = first.ok_or_else(|| bad_request("body", &"no frame follows the first line"))?;
    let (to_node, pieces) = channel::<Vec<u8>>(QUEUED);
    let pieces = received(pieces).map(Ok).boxed();
    let upstream = async move {
        let mut input = stream::iter([first]).chain(input);
        while let Some(piece) = input.next().await
            && to_node.send(piece.into()).await.is_ok()
        {}
        drop(to_node);
        pending().await
    };
    let is_attached = matches!(subject, Subject::Run(_));
    let instance = match subject {
        Subject::Instance(instance) => instance,
        Subject::Copy(copy) => {
            let host = jaco_state::host_of(&api.states.unfiltered(), &copy.node);
            let frames = api.backend.copy_session(*copy, work, pieces);
            return tokio::select! {
                ended = downstream(frames, output, &host) => ended,
                never = upstream => never,
            };
        }
        Subject::Run(id) => until_placed(api.states.clone(), &id, output)
            .await
            .map_err(|fault| fault.before_start())?,
    };
    let host = jaco_state::host_of(&api.states.unfiltered(), &instance.node);
    let is_forward = matches!(work, Work::ForwardPorts);
    let frames = api.backend.session(&instance, work, pieces);
    let announce = async {
        // An attached run has no container yet, and no successor.
        if !is_attached {
            until_leaving(api.states.clone(), &instance).await;
            // The node tells the other sessions, when it ends them.
            if is_forward && let Some(message) = explain_retirement(&api.states, &instance) {
                let _ = output.send(Frame::from(Control::Notice { message }).to_bytes()).await;
            }
            let _ = output.send(Frame::from(Control::Leaving).to_bytes()).await;
        }
        pending().await
    };
    tokio::select! {
        ended = downstream(frames, output, &host) => ended,
        never = upstream => never,
        never = announce => never,
    }
}

async fn downstream(
    mut frames: ByteStream,
    output: &Sender<Vec<u8>>,
    host: &str,
) -> Result<(), Fault> {
    let lost =
        |how: &str| Fault::new(ErrorCode::NodeUnreachable, format!("{host} {how}")).with_host(host);
    let mut has_begun = false;
    loop {
        match unless_silent(SILENCE_MAX, frames.next())
            .await
            .ok_or_else(|| lost("has stopped answering"))?
        {
            Some(Ok(frame)) => {
                has_begun = true;
                _ = output.send(frame).await;
            }
            Some(Err(fault)) if fault.has_unknown_outcome() || fault.is_before_start() => {
                return Err(lost("or its daemon was lost"));
            }
            Some(Err(fault)) if has_begun => return Err(fault),
            Some(Err(fault)) => return Err(fault.before_start()),
            None => return Ok(()),
        }
    }
}

/// Reports a failure, and leaves the close to the client: closing a socket with unread input would
/// discard its unsent output.
async fn finish(
    ended: Result<(), Fault>,
    input: &mut LocalBoxStream<'static, Bytes>,
    output: &Sender<Vec<u8>>,
) {
    let report = async {
        if let Err(error) = ended {
            let _ = output.send(Frame::from(Control::Failed { error }).to_bytes()).await;
        }
    };
    let drain = async {
        while let Some(Some(_)) = unless_silent(CLIENT_SILENCE_MAX, input.next()).await {}
    };
    tokio::join!(report, drain);
}

async fn until_leaving(mut states: States, entered: &Instance) {
    // A session is bound to one container, and the states between two may never be reported.
    let stays = |instance: &Instance| {
        !is_leaving(instance) && instance.status.container_id == entered.status.container_id
    };
    while states.take_current().instances.get(&entered.id).is_some_and(|instance| stays(instance)) {
        if states.changed().await.is_none() {
            return;
        }
    }
}

/// Returns `None` for an instance that stays, such as one that has crashed.
fn explain_retirement(states: &States, entered: &Instance) -> Option<String> {
    let state = states.unfiltered();
    let current = state.instances.get(&entered.id);
    if current.is_some_and(|instance| instance.desired == Desired::Run) {
        return None;
    }
    Some(explain_stop(&state, &entered.id))
}

fn received<T: Send>(mut queue: Receiver<T>) -> impl futures_util::Stream<Item = T> + Send {
    stream::poll_fn(move |context| queue.poll_recv(context))
}
