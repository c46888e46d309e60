//! The table of all calls and streams that this node serves, to its peers and to itself.

use crate::boot::ENGINE_FILES;
use crate::config::Config;
use crate::content::Content;
use crate::hub::{
    DescribeEntryHost, DigestChannels, FindStranger, Hub, HubHandle, LendState, ReachContainers,
    ReadFollowPolls, StatusChannels,
};
use crate::network_setup::entry_settings;
use jaco_inspect::{
    CheckListeners, CollectFacts, DiskMeter, ListKeptLogs, MeasureDisk, MeasureUsage,
    OwnDirectories, ReadLogs, RecallUsage, SearchLog, TakeInventory, VolumeNames,
};
use jaco_kit::Clock;
use jaco_membership::calls::{Admit, DescribeLog};
use jaco_model::request_hold::{Quiesce, RunningRequests};
use jaco_model::{Fault, InstanceId, NodeId, WallMs};
use jaco_peers::rpc::{Call, Forward, Handlers, Ping, ReadIndex, Removed};
use jaco_runtime::{DriverHandle, LogStore};
use jaco_views::LastPolls;
use std::sync::Arc;

pub(crate) fn table(
    hub: &HubHandle,
    me: &NodeId,
    engine: &DriverHandle,
    content: &Content,
    channels: &StatusChannels,
    config: &Config,
) -> Handlers {
    let mut table = Table { handlers: Handlers::default(), hub };
    table.on_hub(async |hub, from, Ping(beat)| Ok(Ping(hub.handle_probe(from, beat))));
    table.on_hub(async |hub, from, Forward(entry)| hub.handle_forward(&from, &entry).await);
    table.on_hub(async |hub, _, ReadIndex| hub.handle_read_index().await);
    table.on_hub(async |hub, from, Removed| hub.handle_removal_notice(&from));
    table.on_hub(async |hub, _, CollectFacts(request)| {
        Ok(hub.fact_sources().collect(&request).await)
    });
    table.on_hub(async |hub, _, CheckListeners(listeners)| {
        Ok(hub.listener_sources().check(listeners).await)
    });

    table.on_hub(async |hub, _, call: Admit| jaco_membership::admit(hub, call).await);
    table.on_hub(jaco_membership::readmit);
    table.on_hub(jaco_membership::renew);
    table.on_hub(jaco_membership::list_members);
    table.on_hub(jaco_membership::connect_back);
    table.on_hub(async |hub, _, DescribeLog {}| hub.describe_log().await);

    let mut handlers = table.handlers;
    add_engine_queries(&mut handlers, me, engine, channels, config);
    let polls = (channels.follows.clone(), channels.tag_checks.subscribe());
    handlers.call(polls, |(driver, tags), _, ReadFollowPolls| async move {
        Ok(LastPolls { branches: driver.polls(), tags: tags.borrow().clone() })
    });
    handlers.call(channels.proxy.subscribe(), |proxies, _, call: Quiesce| async move {
        let Some(proxy) = proxies.borrow().clone() else { return Ok(RunningRequests::default()) };
        proxy.quiesce(&call).await
    });
    handlers.call((), |(), _, call: MeasureUsage| call.serve());
    handlers.call(channels.clone(), |own, _, RecallUsage(request)| {
        let state = own.state.borrow().clone();
        own.usage.excerpt(state, WallMs(Clock::new().wall().0), request)
    });
    let entry = entry_settings(config);
    handlers.call(entry, |settings, _, call: DescribeEntryHost| call.serve(settings));
    handlers.call((), |(), _, call: FindStranger| call.serve());
    handlers.call(channels.clone(), |own, _, call: DigestChannels| call.serve(own));
    handlers.call(channels.state.subscribe(), |states, from, call: ReachContainers| {
        let state = states.borrow().clone();
        call.serve(state, from)
    });
    handlers.stream(channels.state.subscribe(), |states, _, LendState, _| {
        LendState::serve(states.borrow().clone())
    });
    let states = channels.state.subscribe();
    let progress = Arc::new(move |instance| jaco_inspect::await_start(states.clone(), instance));
    let states = channels.state.subscribe();
    let explain_stop = Arc::new(move |instance: &InstanceId| {
        jaco_reports::explain_stop(&states.borrow(), instance)
    });
    let volumes = content.volumes.clone();
    let extract: jaco_sessions::Extract = Arc::new(move |extraction, volume, shift| {
        Box::pin(volumes.clone().extract_backup(extraction, volume, shift))
    });
    let images = &content.images;
    channels.sessions.register(&mut handlers, engine, images, progress, explain_stop, extract);
    content.store.register(&mut handlers);
    content.images.register(&mut handlers);
    content.volumes.register(&mut handlers);
    handlers
}

/// Adds the queries that the engine and the disks answer.
fn add_engine_queries(
    handlers: &mut Handlers,
    me: &NodeId,
    engine: &DriverHandle,
    channels: &StatusChannels,
    config: &Config,
) {
    let host = (engine.clone(), channels.state.subscribe(), me.clone());
    handlers.call(host, |(driver, states, me), _, call: TakeInventory| async move {
        let engine = driver.connected_engine().await;
        let state = states.borrow().clone();
        call.serve(engine, VolumeNames { state: &state, node: &me }).await
    });
    handlers.stream(engine.clone(), |driver, _, call: ReadLogs, _| call.serve(driver));
    handlers.stream(engine.clone(), |driver, _, call: ListKeptLogs, _| call.serve(driver));
    handlers.stream(engine.clone(), |driver, _, call: SearchLog, _| call.serve(driver));
    let directories = OwnDirectories {
        data: config.data_dir.clone(),
        kept_logs: config.data_dir.join(ENGINE_FILES).join(LogStore::DIRECTORY),
        cluster_backups: jaco_cluster_backup::backup_directory(config),
    };
    let meter = Arc::new(DiskMeter::new(me.clone(), directories));
    let disks = (meter, engine.clone(), channels.state.subscribe());
    handlers.call(disks, |(meter, driver, states), _, MeasureDisk {}| async move {
        let state = states.borrow().clone();
        Ok(meter.measure(&state, driver.engine().as_ref()).await)
    });
}

struct Table<'h> {
    handlers: Handlers,
    hub: &'h HubHandle,
}

impl Table<'_> {
    /// Adds a handler that runs on the main thread, and to its end even if the caller leaves.
    fn on_hub<C: Call>(
        &mut self,
        handler: impl AsyncFnOnce(Hub, NodeId, C) -> Result<C::Reply, Fault>
        + Copy
        + Send
        + Sync
        + 'static,
    ) {
        self.handlers.call(self.hub.clone(), move |handle, from, request: C| {
            handle.run(move |hub| handler(hub, from, request))
        });
    }
}
