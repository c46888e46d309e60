//! The streams between the node that admits a session and the node of its container.

use crate::attach::{self, Progress};
use crate::backup::Extract;
use crate::kept_copy::{self, OpenCopy};
use crate::list::ListSessions;
use crate::session::{Daemon, ExplainStop, Sessions};
use crate::{copy, exec, forward};
use futures_util::{StreamExt, TryStreamExt};
use jaco_endpoints::{AttachRequest, CopyRequest, ExecRequest};
use jaco_images::Images;
use jaco_model::access::Rights;
use jaco_model::entity::Instance;
use jaco_model::work::SessionKind;
use jaco_model::{DeploymentName, InstanceId};
use jaco_peers::rpc::{Handlers, Items, Method, Raw, Rpc, StreamCall};
use jaco_runtime::DriverHandle;
use serde::{Deserialize, Serialize};
use std::future::ready;
use std::sync::Arc;

/// The purpose of a session that has been admitted.
#[derive(Clone, Debug)]
pub enum Work {
    /// With the rights of the caller.
    Exec(ExecRequest, Rights),
    /// Starts a run that waits for its client. It need not have a container yet.
    Attach(AttachRequest),
    Copy(CopyRequest),
    ForwardPorts,
}

/// The request of a session's stream.
#[derive(Debug, Serialize, Deserialize)]
struct Call<R> {
    container: Container,
    request: R,
}

/// The container of a session.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Container {
    /// The engine's id.
    pub(crate) id: String,
    pub(crate) instance: InstanceId,
    pub(crate) deployment: DeploymentName,
}

/// Declares the streams. The caller's items are pieces of frames, and the handler's whole frames.
macro_rules! streams {
    ($($request:ty => $method:ident,)+) => {$(
        impl StreamCall for Call<$request> {
            const METHOD: Method = Method::$method;
            type Input = Raw;
            type Output = Raw;
        }
    )+};
}

streams! {
    exec::Command => Exec,
    AttachRequest => Attach,
    CopyRequest => Copy,
    forward::Ports => ForwardPort,
}

/// Opens a session with an instance on any node.
pub fn open(rpc: &Rpc, instance: &Instance, work: Work, input: Items<Vec<u8>>) -> Items<Vec<u8>> {
    let container = Container {
        id: instance.status.container_id.clone().unwrap_or_else(|| instance.id.to_string()),
        instance: instance.id.clone(),
        deployment: instance.deployment.clone(),
    };
    let node = &instance.node;
    let input = input.map_ok(Raw).boxed();
    let output = match work {
        Work::Exec(request, rights) => {
            let request = exec::Command::new(request, &rights);
            rpc.duplex(node, Call { container, request }, input)
        }
        Work::Attach(request) => rpc.duplex(node, Call { container, request }, input),
        Work::Copy(request) => rpc.duplex(node, Call { container, request }, input),
        Work::ForwardPorts => {
            rpc.duplex(node, Call { container, request: forward::Ports {} }, input)
        }
    };
    output.map_ok(|Raw(frame)| frame).boxed()
}

impl Sessions {
    /// Adds the handlers of all sessions.
    pub fn register(
        &self,
        handlers: &mut Handlers,
        driver: &DriverHandle,
        images: &Arc<Images>,
        progress: Progress,
        explain_stop: ExplainStop,
        extract: Extract,
    ) {
        let daemon = Daemon { driver: driver.clone(), explain_stop };
        handlers.stream(
            (self.clone(), daemon.clone(), progress),
            |(all, daemon, progress), _, call: Call<AttachRequest>, input| {
                let progress = progress(call.container.instance.clone());
                all.start(daemon, call.container, None, input, |session, input| {
                    attach::run(session, input, call.request, progress)
                })
            },
        );
        let of_copies = (self.clone(), daemon.clone(), extract);
        let context = (self.clone(), daemon, images.clone());
        handlers.stream(
            context.clone(),
            |(all, daemon, images), _, call: Call<exec::Command>, input| {
                let kind = call.request.kind();
                all.start(daemon, call.container, Some(kind), input, |session, input| {
                    exec::run(session, input, call.request, images)
                })
            },
        );
        handlers.stream(context.clone(), |(all, daemon, _), _, call: Call<CopyRequest>, input| {
            all.start(daemon, call.container, Some(SessionKind::Copy), input, |session, input| {
                copy::run(session, input, call.request)
            })
        });
        handlers.stream(of_copies, |(all, daemon, extract), _, call: OpenCopy, input| {
            let container = call.container();
            all.start(daemon, container, None, input, |session, input| {
                kept_copy::run(session, input, call, extract)
            })
        });
        handlers.stream(context, |(all, daemon, _), _, call: Call<forward::Ports>, input| {
            all.start(daemon, call.container, Some(SessionKind::PortForward), input, forward::run)
        });
        handlers.call(self.list.clone(), |list, _, _: ListSessions| ready(Ok(list.all())));
    }
}
