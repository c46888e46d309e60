//! The child `proxy`: performs the steps of a [`Controller`] until one fails.

use super::{Event, Shared};
use crate::client::unless_ended;
use crate::error::Error;
use crate::own_messages::{OwnRequest, Request};
use crate::settings::Startup;
use jaco_ingress_core::route_watch::ROUND;
use jaco_ingress_core::{Input, ListenError, ListenKey, TableDelta};
use jaco_kit::{Clock, error_chain, task};
use jaco_model::entity::FailingRoutes;
use jaco_proxy_core::{Controller, FlowRecord, Pid, Step};
use serde::de::DeserializeOwned;
use socket2::Socket;
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;

/// Returns the failure, after which the supervisor runs this again.
pub(super) async fn run(shared: Arc<Shared>, deliver: Rc<dyn Fn(Event)>) -> Result<(), String> {
    let driver = Driver { shared, deliver, clock: Clock::new() };
    (driver.deliver)(Event::Confirmed(0));
    let Err(error) = driver.control().await;
    (driver.deliver)(Event::Confirmed(0));
    (driver.deliver)(Event::Failed);
    Err(error_chain(&error))
}

struct Driver {
    shared: Arc<Shared>,
    deliver: Rc<dyn Fn(Event)>,
    clock: Clock,
}

impl Driver {
    async fn control(&self) -> Result<Infallible, Error> {
        let launch = &self.shared.launch;
        let identity = launch.settings.identity(&launch.program);
        let identity = identity.map_err(Error::io("identify the daemon's binary"))?;
        let proxies = launch.proxies.clone();
        let found = task::blocking(move || proxies.survey(None)).await?;
        let mut controller = Controller::new(&identity, &found);
        let mut routes_due = self.clock.mono().plus(ROUND);
        let mut takeover = None;
        loop {
            let step = {
                let exchange = self.shared.exchange();
                let unopened = exchange.unopened.keys().copied();
                controller.next_step(self.clock.mono(), exchange.table.as_ref(), unopened)
            };
            if matches!(step, Step::Retire { .. }) && takeover.is_none() {
                takeover = self.shared.takeover.acquire().await.ok();
            } else if matches!(step, Step::Wait(_)) {
                takeover = None;
            }
            self.perform(step, &identity, &mut controller).await?;
            self.publish(&controller);
            if let Some(pid) = controller.serving()
                && routes_due <= self.clock.mono()
            {
                self.fetch_failing_routes(pid).await?;
                routes_due = self.clock.mono().plus(ROUND);
            }
        }
    }

    async fn perform(
        &self,
        step: Step,
        identity: &str,
        controller: &mut Controller,
    ) -> Result<(), Error> {
        match step {
            Step::AddSockets(pid) => {
                let sockets = unless_ended(self.fetch_sockets(pid).await)?;
                self.shared.held().add(sockets.unwrap_or_default());
            }
            Step::Start => controller.started(self.start(identity).await?),
            Step::GiveSockets { pid, table } => {
                let sockets = self.shared.held().keep_for(&table);
                self.call::<()>(pid, Request::Own(OwnRequest::InheritSockets), sockets).await?;
            }
            Step::Serve { pid, table, before } => {
                let delta = Box::new(TableDelta::between(before.as_deref(), &table));
                controller.replied(self.call_own(pid, OwnRequest::Serve(delta)).await?);
            }
            Step::Retire { pid, successor } => self.retire(pid, successor).await?,
            Step::ReplaceSockets(pid) => {
                let sockets = self.fetch_sockets(pid).await?;
                self.shared.held().replace(sockets);
            }
            Step::Listen { pid, keys } => self.listen(pid, keys).await?,
            Step::Ping { pid, has_table } => {
                let log_levels = self.shared.exchange().log_levels.clone();
                let ping = OwnRequest::Ping { has_table, log_levels };
                controller.replied(self.call_own(pid, ping).await?);
            }
            Step::Wait(until) => {
                let changed = self.shared.changed.notified();
                // Either way, the controller decides anew.
                let _ = tokio::time::timeout(until.since(self.clock.mono()), changed).await;
            }
        }
        Ok(())
    }

    async fn start(&self, identity: &str) -> Result<Pid, Error> {
        let launch = &self.shared.launch;
        let log_levels = self.shared.exchange().log_levels.clone();
        let settings = launch.settings.clone();
        launch.start(&Startup { settings, log_levels, identity: identity.to_owned() }).await
    }

    async fn retire(&self, pid: Pid, successor: Pid) -> Result<(), Error> {
        let retired = self.call::<Vec<FlowRecord>>(pid, Request::Retire, Vec::new()).await;
        let (flows, sockets) = unless_ended(retired)?.unwrap_or_default();
        if !flows.is_empty() {
            let request = Request::Own(OwnRequest::InheritFlows(flows));
            self.call::<()>(successor, request, sockets.into_iter().map(Arc::new).collect())
                .await?;
        }
        Ok(())
    }

    async fn listen(&self, pid: Pid, keys: Vec<ListenKey>) -> Result<(), Error> {
        let results: Vec<Result<(), ListenError>> =
            self.call_own(pid, OwnRequest::Listen(keys.clone())).await?;
        for (key, result) in keys.into_iter().zip(results) {
            // The core may have given the listener up meanwhile.
            let Some(op) = self.shared.exchange().unopened.remove(&key) else { continue };
            if result.as_ref().err().is_none_or(|error| error.part.is_some()) {
                self.shared.exchange().open.insert(key);
            }
            (self.deliver)(Event::Ingress(Input::Listening { op, result }));
        }
        Ok(())
    }

    fn publish(&self, controller: &Controller) {
        let table = controller.served_table();
        let mut exchange = self.shared.exchange();
        if exchange.serving != controller.serving() {
            self.shared.plan_changed.notify_one();
        }
        exchange.serving = controller.serving();
        let before = std::mem::replace(&mut exchange.served_table, table.cloned());
        drop(exchange);
        if let Some(table) = table
            && before.is_none_or(|before| before.origin != table.origin)
        {
            (self.deliver)(Event::Confirmed(table.origin.index));
        }
    }

    async fn fetch_failing_routes(&self, pid: Pid) -> Result<(), Error> {
        let failing: Option<FailingRoutes> = self.call_own(pid, OwnRequest::FailingRoutes).await?;
        if let Some(failing) = failing {
            (self.deliver)(Event::FailingRoutes(failing));
        }
        Ok(())
    }

    async fn fetch_sockets(&self, pid: Pid) -> Result<Vec<Socket>, Error> {
        Ok(self.call::<()>(pid, Request::Sockets, Vec::new()).await?.1)
    }

    async fn call_own<R>(&self, pid: Pid, request: OwnRequest) -> Result<R, Error>
    where
        R: DeserializeOwned + Send + 'static,
    {
        Ok(self.call(pid, Request::Own(request), Vec::new()).await?.0)
    }

    async fn call<R: DeserializeOwned + Send + 'static>(
        &self,
        pid: Pid,
        request: Request,
        sockets: Vec<Arc<Socket>>,
    ) -> Result<(R, Vec<Socket>), Error> {
        let proxies = self.shared.launch.proxies.clone();
        task::blocking(move || proxies.call(pid, &request, sockets)).await
    }
}

/// Runs after an error and after a panic.
impl Drop for Driver {
    fn drop(&mut self) {
        let mut exchange = self.shared.exchange();
        exchange.serving = None;
        exchange.served_table = None;
        exchange.open.clear();
        drop(exchange);
        (self.deliver)(Event::Ingress(Input::ProxyLost));
    }
}
