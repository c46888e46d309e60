//! The meeting of a client with the start of its run, which lets no output get lost.
//!
//! The core starts an attached run only while a client waits for it. The driver then connects to
//! the container's streams, starts it, and hands the process to that client.

use crate::engine::Engine;
use crate::files::Files;
use crate::jobs::open_input::OpenInput;
use crate::jobs::terminal::{RELEASE, TerminalSize, is_delayed};
use crate::process::{Process, failed, pid_of};
use crate::watch::Deliver;
use bollard::models::ContainerInspectResponse;
use jaco_model::InstanceId;
use jaco_runtime_core::{EngineFault, Input};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

/// The longest time for which the creation of a run waits for the size of its client's terminal.
const SIZE_WITHIN: Duration = Duration::from_secs(2);
const POLL_EVERY: Duration = Duration::from_millis(10);

/// The clients that wait for a start, by the name of the container.
#[derive(Debug, Default)]
pub(crate) struct Clients(Mutex<BTreeMap<String, Client>>);

#[derive(Clone, Debug)]
struct Client {
    started: mpsc::Sender<Process>,
    terminal: Option<TerminalSize>,
}

/// Withdraws a client when it is dropped.
struct Waiting<'a> {
    clients: &'a Clients,
    instance: &'a InstanceId,
    deliver: &'a Deliver,
}

impl Clients {
    /// Returns the process of a run once it has started, or `None` if another client waits for it.
    pub(crate) async fn wait(
        &self,
        instance: &InstanceId,
        terminal: Option<TerminalSize>,
        deliver: &Deliver,
    ) -> Option<Process> {
        let (sender, mut started) = mpsc::channel(1);
        let client = Client { started: sender.clone(), terminal };
        if !self.lock().entry(instance.to_string()).or_insert(client).started.same_channel(&sender)
        {
            return None;
        }
        let _waiting = Waiting { clients: self, instance, deliver };
        deliver(Input::Client { instance: instance.clone(), is_waiting: true });
        started.recv().await
    }

    /// Returns the size of the terminal of a run's client, which attaches as soon as the run has a
    /// node.
    pub(crate) async fn terminal_size(&self, name: &str) -> Option<TerminalSize> {
        let arrival = async {
            loop {
                if let Some(client) = self.client_of(name) {
                    return client.terminal;
                }
                sleep(POLL_EVERY).await;
            }
        };
        timeout(SIZE_WITHIN, arrival).await.ok()?
    }

    /// Starts a container with its streams connected to the client. `found` is its description.
    pub(crate) async fn start(
        &self,
        engine: &Engine,
        container: &str,
        found: &ContainerInspectResponse,
        files: &Files,
        deliver: &Deliver,
    ) -> Result<(), EngineFault> {
        let name = found.name.as_deref().unwrap_or_default().trim_start_matches('/');
        let has_terminal = found.config.as_ref().is_some_and(|config| config.tty == Some(true));
        let left = || EngineFault { op: "start", ..failed("its client has left") };
        let client = self.client_of(name).ok_or_else(left)?;
        let mut process = engine.attach_run(container, has_terminal).await?;
        let note = files.note_open_input(name).await;
        engine.request_start(container).await?;
        process.open_input = Some(OpenInput::new(note, deliver.clone()));
        if has_terminal && let Some((columns, rows)) = client.terminal {
            process.resize(columns, rows).await;
        }
        if is_delayed(found) {
            process.write(RELEASE).await;
        }
        let state = engine.inspect_container(container).await.ok().and_then(|found| found.state);
        process.pid = pid_of(state.and_then(|state| state.pid));
        // If the client has just left, the dropped process reports that.
        let _ = client.started.try_send(process);
        Ok(())
    }

    fn client_of(&self, name: &str) -> Option<Client> {
        self.lock().get(name).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Client>> {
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
    use std::assert_matches;
    use std::sync::Arc;

    #[test]
    fn one_client_waits_at_a_time_and_the_core_learns_when_it_leaves() {
        let (sender, inputs) = std::sync::mpsc::channel();
        let deliver: Deliver = Arc::new(move |input| {
            sender.send(matches!(input, Input::Client { is_waiting: true, .. })).unwrap();
        });
        let clients = Clients::default();
        let run = "shop-web.run1.g1".parse().unwrap();
        let mut first = Box::pin(clients.wait(&run, None, &deliver));
        assert!((&mut first).now_or_never().is_none());
        assert_matches!(clients.wait(&run, None, &deliver).now_or_never(), Some(None));
        drop(first);
        assert!(clients.wait(&run, None, &deliver).now_or_never().is_none());
        assert_eq!(inputs.try_iter().collect::<Vec<_>>(), [true, false, true, false]);
    }
}
