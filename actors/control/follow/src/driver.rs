//! [`Driver`]: performs the effects of the follow core.

use crate::{agent, remote};
use jaco_agents::{AgentFile, Agents};
use jaco_api::Cluster;
use jaco_follow_core::{Effect, Input};
use jaco_kit::{Mailbox, task};
use jaco_kit_core::OpId;
use jaco_model::command::{FollowCheck, FollowFinding};
use jaco_model::entity::FollowSource;
use jaco_model::{ErrorCode, Fault};
use jaco_views::FollowPolls;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::task::AbortHandle;

/// The operations and packs of this node.
#[derive(Debug)]
pub struct Driver {
    cluster: Cluster,
    agents: Agents,
    tasks: BTreeMap<OpId, AbortHandle>,
    packs: BTreeMap<OpId, Arc<AgentFile>>,
    polls: FollowPolls,
}

impl Driver {
    pub fn new(cluster: Cluster, agents: Agents) -> Driver {
        Driver {
            cluster,
            agents,
            tasks: BTreeMap::new(),
            packs: BTreeMap::new(),
            polls: FollowPolls::new(),
        }
    }

    pub fn polls(&self) -> FollowPolls {
        self.polls.clone()
    }

    /// Performs an effect. The result of an operation goes to `core`.
    pub fn run(&mut self, effect: Effect, core: Mailbox<Input>) {
        match effect {
            Effect::Poll { op, source } => {
                let poll = remote::poll(self.cluster.clone(), source);
                self.start(op, poll, move |head| core.send(Input::Answered { op, head }));
            }
            Effect::Fetch { op, source } => self.fetch(op, source, core),
            Effect::Check { op, pack, check } => self.check(op, pack, check, core),
            Effect::Release(op) => {
                self.tasks.get(&op).into_iter().for_each(AbortHandle::abort);
                self.packs.remove(&op);
            }
            Effect::ReleaseAll => {
                self.tasks.values().for_each(AbortHandle::abort);
                self.packs.clear();
            }
            Effect::Publish(polls) => self.polls = polls,
            // The wiring proposes it.
            Effect::Report(_) => {}
        }
    }

    fn fetch(&mut self, op: OpId, source: FollowSource, core: Mailbox<Input>) {
        let reply = move |head| core.send(Input::Answered { op, head });
        match self.agents.files().new_file().map(Arc::new) {
            Ok(pack) => {
                self.packs.insert(op, pack.clone());
                self.start(op, remote::fetch(self.cluster.clone(), source, pack), reply);
            }
            Err(fault) => reply(Err(fault)),
        }
    }

    fn check(&mut self, op: OpId, pack: OpId, check: FollowCheck, core: Mailbox<Input>) {
        let deployment = &check.follow.deployment;
        tracing::info!(%deployment, commit = check.commit, "checking a commit");
        let reply = move |result: Result<Option<FollowFinding>, Fault>| {
            let finding =
                result.unwrap_or_else(|fault| Some(FollowFinding::of_error(&fault, None)));
            core.send(Input::Checked { op, finding });
        };
        let Some(pack) = self.packs.get(&pack).cloned() else {
            return reply(Err(Fault::new(ErrorCode::Internal, "the pack of the commit is gone")));
        };
        self.start(op, agent::run(self.cluster.clone(), self.agents.clone(), pack, check), reply);
    }

    fn start<T: Send + 'static>(
        &mut self,
        op: OpId,
        work: impl Future<Output = Result<T, Fault>> + Send + 'static,
        reply: impl FnOnce(Result<T, Fault>) + Send + 'static,
    ) {
        let agents = self.agents.clone();
        let work = Box::pin(work);
        let task = tokio::spawn(task::operation(async move {
            reply(agents.worker().run(work).await);
        }));
        self.tasks.retain(|_, task| !task.is_finished());
        self.tasks.insert(op, task.abort_handle());
    }
}
