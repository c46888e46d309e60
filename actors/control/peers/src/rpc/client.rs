//! [`Rpc`], which sends a typed request to a peer or to this node's own handler.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use futures_util::future::ready;
use futures_util::{FutureExt, StreamExt, stream};
use jaco_model::{Fault, NodeId};

use crate::rpc::call::{Call, Empty, Items, StreamCall};
use crate::rpc::faults::{decode, decode_items, decode_unnamed, encode};
use crate::rpc::handlers::Handlers;
use crate::transport::{CallError, CallResult, Transport};

/// Calls any node of the cluster from any thread. Clones share their routes.
#[derive(Clone)]
pub struct Rpc {
    routes: Arc<RwLock<Routes>>,
    host_of: Arc<dyn Fn(&NodeId) -> String + Send + Sync>,
}

#[derive(Default)]
struct Routes {
    own: Option<(NodeId, Arc<Handlers>)>,
    transport: Option<Arc<dyn Transport>>,
}

enum Route {
    Own(Arc<Handlers>),
    Peer(Arc<dyn Transport>),
}

impl Rpc {
    /// Creates a client that reaches no node yet. `host_of` names a node in errors.
    pub fn new(host_of: impl Fn(&NodeId) -> String + Send + Sync + 'static) -> Rpc {
        Rpc { routes: Arc::default(), host_of: Arc::new(host_of) }
    }

    /// Creates a client that reaches only peers, and names them by id.
    pub fn over(transport: impl Transport) -> Rpc {
        let rpc = Rpc::new(NodeId::to_string);
        rpc.set_transport(transport);
        rpc
    }

    /// Routes the requests for `me` to its handlers.
    pub fn set_own(&self, me: NodeId, handlers: Arc<Handlers>) {
        self.routes.write().unwrap_or_else(PoisonError::into_inner).own = Some((me, handlers));
    }

    /// Routes the requests for other nodes.
    pub fn set_transport(&self, transport: impl Transport) {
        let mut routes = self.routes.write().unwrap_or_else(PoisonError::into_inner);
        routes.transport = Some(Arc::new(transport));
    }

    /// Calls a node. Dropping the future cancels the call. A call to this node has no timeout.
    ///
    /// # Errors
    /// The handler's error; `node_unreachable`, with `outcome` if the call may have taken effect;
    /// or `version_skew` if one side does not understand the other.
    pub fn call<C: Call>(
        &self,
        node: &NodeId,
        request: C,
    ) -> impl Future<Output = Result<C::Reply, Fault>> + Send + use<C> {
        let host = (self.host_of)(node);
        let reply = self.send_call(node, request);
        async move { decode(&host, reply.await) }
    }

    /// Like [`Self::call`], for a caller that puts the host's name into its own errors.
    pub fn call_unnamed<C: Call>(
        &self,
        node: &NodeId,
        request: C,
    ) -> impl Future<Output = Result<C::Reply, Fault>> + Send + use<C> {
        let reply = self.send_call(node, request);
        async move { decode_unnamed(reply.await) }
    }

    fn send_call<C: Call>(
        &self,
        node: &NodeId,
        request: C,
    ) -> impl Future<Output = CallResult> + Send + use<C> {
        let payload = request.encode();
        match self.route(node) {
            Some(Route::Own(handlers)) => handlers.serve_call(node.clone(), C::METHOD, payload),
            Some(Route::Peer(transport)) => transport.call(node, C::METHOD, payload, C::TIMEOUT),
            None => ready(Err(CallError::Unreachable)).boxed(),
        }
    }

    /// Opens a stream on which only the handler sends.
    pub fn stream<C: StreamCall<Input = Empty>>(
        &self,
        node: &NodeId,
        request: C,
    ) -> Items<C::Output> {
        self.duplex(node, request, stream::empty().boxed())
    }

    /// Opens a stream, sends `input` and returns the handler's items. Dropping those ends both
    /// directions. The errors are those of [`Rpc::call`], and `too_many_requests` at the limit.
    pub fn duplex<C: StreamCall>(
        &self,
        node: &NodeId,
        request: C,
        input: Items<C::Input>,
    ) -> Items<C::Output> {
        let payload = request.encode();
        let input = input.map(encode).boxed();
        let output = match self.route(node) {
            Some(Route::Own(own)) => own.serve_stream(node.clone(), C::METHOD, payload, input),
            Some(Route::Peer(transport)) => transport.stream(node, C::METHOD, payload, input),
            None => CallError::Unreachable.into_stream(),
        };
        decode_items((self.host_of)(node), output)
    }

    fn route(&self, node: &NodeId) -> Option<Route> {
        let routes = self.routes.read().unwrap_or_else(PoisonError::into_inner);
        match &routes.own {
            Some((me, handlers)) if me == node => Some(Route::Own(handlers.clone())),
            _ => routes.transport.clone().map(Route::Peer),
        }
    }
}

impl fmt::Debug for Rpc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rpc").finish_non_exhaustive()
    }
}
