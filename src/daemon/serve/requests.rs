//! Dispatches the requests of the API and of local tasks on the main thread.

use super::Daemon;
use crate::hub::Hub;
use crate::main_requests::{Request, stopping};
use jaco_kit::task;
use jaco_model::{Fault, WallMs};
use tokio::sync::oneshot;

impl Daemon {
    /// Handles a request without waiting. Its caller may have disconnected before the reply.
    pub(super) fn request(&mut self, request: Request) {
        match request {
            Request::Propose(envelope, reply_tx) => match self.hub() {
                Ok(hub) => {
                    let (sender, outcome) = oneshot::channel();
                    hub.submit(&envelope, sender);
                    task::spawn_local(task::operation(async move {
                        let result =
                            outcome.await.map_or_else(|_| Err(stopping()), |(_, result)| result);
                        drop(reply_tx.send(result));
                    }));
                }
                Err(fault) => drop(reply_tx.send(Err(fault))),
            },
            Request::Read(reply_tx) => match self.hub() {
                Ok(hub) => hub.read(false, reply_tx),
                Err(fault) => drop(reply_tx.send(Err(fault))),
            },
            Request::JoinToken(seed, ttl, reply_tx) => {
                let token = self.hub().and_then(|hub| {
                    jaco_membership::join_token(hub, seed, WallMs(hub.cluster_now().wall.0), ttl)
                });
                drop(reply_tx.send(token));
            }
            Request::Init(name, reply_tx) => drop(reply_tx.send(self.init(name))),
            Request::Join(request, reply_tx) => self.join(request, reply_tx),
            Request::Rejoin { discard: true, .. } | Request::Recover(..) if self.is_rejoining() => {
                self.postpone(request);
            }
            Request::Rejoin { discard, reply_tx } => self.rejoin(discard, reply_tx),
            Request::Recover(request, reply_tx) => self.recover(request, reply_tx),
            Request::EndRecover => self.end_join(None),
            Request::Begin(joined, reply_tx) => {
                self.end_join(joined.as_ref().err());
                drop(reply_tx.send(joined.and_then(|joined| self.begin(*joined))));
            }
            Request::OpenPorts(files) => self.open_ports(&files),
        }
    }

    fn hub(&self) -> Result<&Hub, Fault> {
        self.life.member().map(|member| &member.hub)
    }
}
