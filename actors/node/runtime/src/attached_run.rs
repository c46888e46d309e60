//! The meeting of a client with the start of its run, which lets no output get lost.
//!
//! The core starts an attached run only while a client waits for it. The driver then connects to
//! the container's streams, starts it, and hands the process to that client.

use crate::engine::Engine;
use crate::files::Files;
use crate::open_input::OpenInput;
use crate::process::{Process, failed, pid_of};
use crate::watch::Deliver;
use jaco_model::InstanceId;
use jaco_runtime_core::{EngineFault, Input};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tokio::sync::mpsc;

/// The clients that wait for a start, by the name of the container.
#[derive(Debug, Default)]
pub(crate) struct Clients(Mutex<BTreeMap<String, mpsc::Sender<Process>>>);

/// Withdraws a client when it is dropped.
struct Waiting<'a> {
    clients: &'a Clients,
    instance: &'a InstanceId,
    deliver: &'a Deliver,
}

impl Clients {
    /// Returns the process of a run once it has started, or `None` if another client waits for it.
    pub(crate) async fn wait(&self, instance: &InstanceId, deliver: &Deliver) -> Option<Process> {
        let (sender, mut started) = mpsc::channel(1);
        if !self.lock().entry(instance.to_string()).or_insert(sender.clone()).same_channel(&sender)
        {
            return None;
        }
        let _waiting = Waiting { clients: self, instance, deliver };
        deliver(Input::Client { instance: instance.clone(), is_waiting: true });
        started.recv().await
    }

    /// Starts the container `name` with its streams connected to the client.
    pub(crate) async fn start(
        &self,
        engine: &Engine,
        (container, name): (&str, &str),
        has_terminal: bool,
        files: &Files,
        deliver: &Deliver,
    ) -> Result<(), EngineFault> {
        let left = || EngineFault { op: "start", ..failed("its client has left") };
        let client = self.lock().get(name).cloned().ok_or_else(left)?;
        let mut process = engine.attach_run(container, has_terminal).await?;
        let note = files.note_open_input(name).await;
        engine.request_start(container).await?;
        process.open_input = Some(OpenInput::new(note, deliver.clone()));
        let state = engine.inspect_container(container).await.ok().and_then(|found| found.state);
        process.pid = pid_of(state.and_then(|state| state.pid));
        // The run goes on if the client has just left.
        let _ = client.try_send(process);
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, mpsc::Sender<Process>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        // In this order, the input cannot overtake that of the next client.
        (self.deliver)(Input::Client { instance: self.instance.clone(), is_waiting: false });
        self.clients.lock().remove(&self.instance.to_string());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;
    use std::sync::Arc;

    #[test]
    fn one_client_waits_at_a_time_and_the_core_learns_when_it_leaves() {
        let (sender, inputs) = std::sync::mpsc::channel();
        let deliver: Deliver = Arc::new(move |input| {
            sender.send(matches!(input, Input::Client { is_waiting: true, .. })).unwrap();
        });
        let clients = Clients::default();
        let run = "shop-web.run1.g1".parse().unwrap();
        let mut first = Box::pin(clients.wait(&run, &deliver));
        assert!((&mut first).now_or_never().is_none());
        assert!(matches!(clients.wait(&run, &deliver).now_or_never(), Some(None)));
        drop(first);
        assert!(clients.wait(&run, &deliver).now_or_never().is_none());
        assert_eq!(inputs.try_iter().collect::<Vec<_>>(), [true, false, true, false]);
    }
}
