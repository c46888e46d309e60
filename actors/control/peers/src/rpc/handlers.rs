//! [`Handlers`], the table that maps each method to its handler.

use std::collections::BTreeMap;
use std::fmt;

use futures_util::future::{BoxFuture, ready};
use futures_util::{FutureExt, StreamExt};
use jaco_model::{ErrorCode, Fault, NodeId};
use jaco_wire::peer::Method;
use tokio::runtime::Handle;

use crate::rpc::call::{Call, DecodeError, Items, StreamCall};
use crate::rpc::faults::{decode_items, encode};
use crate::transport::{ByteStream, CallError, CallResult};

type Reply = BoxFuture<'static, CallResult>;
type CallHandler = dyn Fn(NodeId, Vec<u8>) -> Result<Reply, DecodeError> + Send + Sync;
type StreamHandler =
    dyn Fn(NodeId, Vec<u8>, ByteStream) -> Result<ByteStream, DecodeError> + Send + Sync;
type FindRuntime = dyn Fn() -> Option<Handle> + Send + Sync;

/// The handlers of one node. Each gets its context, the authenticated caller and the request.
///
/// A handler runs on a thread of the transport and must not block. It is dropped if its caller leaves.
#[derive(Default)]
pub struct Handlers {
    calls: BTreeMap<Method, Vec<Box<CallHandler>>>,
    streams: BTreeMap<Method, Box<StreamHandler>>,
    runtimes: BTreeMap<Method, Box<FindRuntime>>,
}

impl Handlers {
    /// Adds the handler of a call. Calls that share a method, as those of content and images do,
    /// must each be a JSON object with one field of its own.
    pub fn call<X, C, F>(
        &mut self,
        context: X,
        handler: impl Fn(X, NodeId, C) -> F + Send + Sync + 'static,
    ) where
        X: Clone + Send + Sync + 'static,
        C: Call,
        F: Future<Output = Result<C::Reply, Fault>> + Send + 'static,
    {
        self.calls.entry(C::METHOD).or_default().push(Box::new(move |from, payload| {
            Ok(handler(context.clone(), from, C::decode(payload)?).map(encode).boxed())
        }));
    }

    /// Adds the handler of a stream, which also gets the caller's items.
    pub fn stream<X: Clone + Send + Sync + 'static, C: StreamCall>(
        &mut self,
        context: X,
        handler: impl Fn(X, NodeId, C, Items<C::Input>) -> Items<C::Output> + Send + Sync + 'static,
    ) {
        let erased = move |from: NodeId, payload, input| {
            let input = decode_items(from.to_string(), input);
            Ok(handler(context.clone(), from, C::decode(payload)?, input).map(encode).boxed())
        };
        self.streams.insert(C::METHOD, Box::new(erased));
    }

    /// Has the connections of a stream served by the event loop that uses its items, whether this
    /// node calls or is called. An item then wakes one thread, and waits for no other stream.
    pub fn run_stream_on<C: StreamCall>(
        &mut self,
        runtime: impl Fn() -> Option<Handle> + Send + Sync + 'static,
    ) {
        self.runtimes.insert(C::METHOD, Box::new(runtime));
    }

    pub fn stream_runtime(&self, method: Method) -> Option<Handle> {
        self.runtimes.get(&method)?()
    }

    /// Runs the first handler of the method that decodes the request.
    pub fn serve_call(&self, from: NodeId, method: Method, payload: Vec<u8>) -> Reply {
        let mut failure = CallError::UnknownMethod;
        for handler in self.calls.get(&method).into_iter().flatten() {
            match handler(from.clone(), payload.clone()) {
                Ok(reply) => return reply,
                Err(error) => failure = undecodable(&error),
            }
        }
        ready(Err(failure)).boxed()
    }

    /// Runs the handler of a stream and returns its items.
    pub fn serve_stream(
        &self,
        from: NodeId,
        method: Method,
        payload: Vec<u8>,
        input: ByteStream,
    ) -> ByteStream {
        let Some(handler) = self.streams.get(&method) else {
            return CallError::UnknownMethod.into_stream();
        };
        handler(from, payload, input).unwrap_or_else(|error| undecodable(&error).into_stream())
    }
}

impl fmt::Debug for Handlers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.calls.keys()).entries(self.streams.keys()).finish()
    }
}

fn undecodable(error: &DecodeError) -> CallError {
    Fault::new(ErrorCode::VersionSkew, format!("cannot decode the request: {error}")).into()
}
