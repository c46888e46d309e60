//! The child `retired-proxies`: tells them what remains, limits their number and lists them.
//!
//! It runs beside the child `proxy`, so that a retired proxy which hangs delays no table.

use super::Shared;
use crate::client::unless_ended;
use crate::error::Error;
use crate::own_messages::Request;
use jaco_ingress_core::Table;
use jaco_kit::{error_chain, task};
use jaco_proxy_core::{Pid, Remaining, RetiredProxy, Stop, surplus};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

/// The table from which each retired proxy was last told what remains.
type Told = BTreeMap<Pid, Arc<Table>>;

pub(super) async fn supervise(shared: Arc<Shared>) {
    let mut told = Told::new();
    loop {
        let shared = shared.clone();
        told = task::blocking(move || visit(&shared, &told)).await.unwrap_or_else(|error| {
            tracing::warn!(error = error_chain(&error), "cannot reach the retired proxies");
            Told::new()
        });
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Blocks.
fn visit(shared: &Shared, told_before: &Told) -> Result<Told, Error> {
    let proxies = &shared.launch.proxies;
    let serving = shared.exchange().serving;
    let retired = proxies.survey(serving)?.into_iter().filter_map(|(pid, hello, status)| {
        let retired_for = Duration::from_millis(status.retired_for_ms?);
        Some(RetiredProxy {
            pid,
            version: hello.version,
            connections: status.connections,
            retired_for,
        })
    });
    let mut retired = retired.collect();
    for RetiredProxy { pid, connections, .. } in surplus(&mut retired) {
        tracing::warn!(pid = pid.0, connections, "stopping the oldest of too many retired proxies");
        unless_ended(proxies.stop(pid, Stop::default()))?;
    }
    shared.exchange().retired.clone_from(&retired);
    let Some(table) = shared.exchange().served_table.clone() else { return Ok(Told::new()) };
    let mut told = Told::new();
    let mut remaining = None;
    for RetiredProxy { pid, .. } in retired {
        if told_before.get(&pid).is_none_or(|before| !Arc::ptr_eq(before, &table)) {
            let request =
                remaining.get_or_insert_with(|| Request::Remaining(Remaining::of(&table)));
            unless_ended(proxies.call::<()>(pid, request, Vec::new()))?;
        }
        told.insert(pid, table.clone());
    }
    Ok(told)
}
