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
    async fn control(&self) -> Result<!, Error> {
        let launch = &self.shared.launch;
        let identity = launch.settings.identity(&launch.program);
        let identity = identity.map_err(Error::io("identify the daemon's binary"))?;
        let proxies = launch.proxies.clone();
        let found = task::blocking(move || proxies.survey(None)).await?;
        self.follow(Controller::new(&identity, &found), &identity).await
    }

    async fn follow(&self, mut controller: Controller, identity: &str) -> Result<!, Error> {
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
            self.perform(step, identity, &mut controller).await?;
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Proxies;
    use crate::control::held_sockets::HeldSockets;
    use crate::control::{Launch, ListenerStore, ProxyHandle};
    use crate::frame::{self, Frame};
    use crate::settings::Settings;
    use jaco_ingress_core::{Effect, ListenKind};
    use jaco_kit_core::OpId;
    use jaco_proxy_core::{Hello, SocketKey, Status};
    use serde_json::{Value, json};
    use std::sync::Mutex;
    use tokio::net::UnixListener;
    use tokio::sync::{Notify, Semaphore};

    #[derive(Debug)]
    struct NoStore;

    impl ListenerStore for NoStore {
        fn add_for_routes(&self, _: SocketKey, _: &Socket) {}
        fn add_for_port(&self, _: SocketKey, _: &Socket) {}
        fn release(&self, _: SocketKey) {}
    }

    fn handle_without_children(proxies: Proxies) -> ProxyHandle {
        let settings = Settings::default();
        ProxyHandle(Arc::new(Shared {
            held: Mutex::new(HeldSockets::new(Arc::new(NoStore), settings.clone(), Vec::new())),
            launch: Launch { program: "jacod".into(), proxies, settings },
            exchange: Mutex::default(),
            changed: Notify::new(),
            plan_changed: Notify::new(),
            takeover: Semaphore::new(1),
        }))
    }

    async fn may_exit_now(handle: &ProxyHandle) -> bool {
        tokio::select! {
            biased;
            () = handle.finish_takeover() => true,
            () = std::future::ready(()) => false,
        }
    }

    /// Answers as both proxies, and tries to exit at each call from the retirement on. Returns the
    /// steps of the takeover that were answered before the exit.
    async fn steps_before_exit(socket: &UnixListener, handle: &ProxyHandle) -> Vec<&'static str> {
        let flow = json!({ "port": "[::]:1", "client": "[::1]:2", "local": "::1", "replica": "" });
        let mut steps = Vec::new();
        for _ in 0..30 {
            let stream = socket.accept().await.unwrap().0.into_std().unwrap();
            stream.set_nonblocking(false).unwrap();
            let (step, reply) = match frame::receive::<Request>(&stream).unwrap().0 {
                Request::Retire => (Some("retire"), json!([flow])),
                Request::Own(OwnRequest::InheritFlows(_)) => (Some("flows"), Value::Null),
                Request::Own(OwnRequest::Listen(_)) => (Some("listen"), json!([{ "Ok": null }])),
                Request::Own(OwnRequest::Ping { .. } | OwnRequest::Serve(_)) => (None, json!(0)),
                _ => (None, Value::Null),
            };
            let has_begun = step.is_some() || !steps.is_empty();
            if has_begun && may_exit_now(handle).await {
                return steps;
            }
            steps.extend(step);
            Frame::new(&json!({ "Ok": reply }), Vec::new()).unwrap().send(&stream).unwrap();
        }
        panic!("the daemon may not exit after {steps:?}");
    }

    #[tokio::test]
    async fn an_exit_waits_until_the_successor_has_the_flows_and_listens() {
        let directory = tempfile::tempdir().unwrap();
        let proxies = Proxies(directory.path().to_owned());
        let pid = Pid(std::process::id());
        let socket = UnixListener::bind(proxies.socket_path(pid)).unwrap();
        let handle = handle_without_children(proxies);
        let key = ListenKey { kind: ListenKind::Http, address: ([0, 0, 0, 0], 80).into() };
        handle.run(Effect::Serve(Arc::default()));
        handle.run(Effect::Listen { op: OpId(1), key });
        let old = Hello { version: String::new(), identity: "old".to_owned(), answers_dns: true };
        let mut controller = Controller::new("new", &[(pid, old, Status::default())]);
        controller.started(pid);
        let deliver = Rc::new(drop::<Event>);
        let driver = Driver { shared: handle.0.clone(), deliver, clock: Clock::new() };

        let steps = tokio::select! {
            failure = driver.follow(controller, "new") => panic!("{failure:?}"),
            steps = steps_before_exit(&socket, &handle) => steps,
        };
        assert_eq!(steps, ["retire", "flows", "listen"]);
        assert_eq!(handle.0.takeover.available_permits(), 0, "another takeover can begin");
    }
}
