//! Keeps the cluster's secret settings open, and passes changed `acme_*` keys to drivers and cores.

use super::Hub;
use crate::acme_setup::AcmeSetup;
use jaco_content::Store;
use jaco_state::{AcmeSettings, State};
use std::sync::Arc;
use std::time::Duration;

/// The pause before a setting that did not open is read again.
const RETRY: Duration = Duration::from_secs(2);

impl Hub {
    /// Runs for the life of the member. `own` has the values with which the daemon has started.
    pub(crate) async fn watch_secret_settings(self, store: Arc<Store>, own: AcmeSetup) {
        let channels = self.inner.borrow().channels.clone();
        let mut states = channels.state.subscribe();
        let mut applied = None;
        let is_published = |state: &Arc<State>| state.cluster.is_some();
        while states.wait_for(is_published).await.is_ok() {
            let state = states.borrow_and_update().clone();
            let before = channels.secret_settings.borrow().clone();
            let host = jaco_state::host_of(&state, &self.node_id());
            let opened = before.update(&state, &store, &host).await;
            channels.secret_settings.send_replace(opened.clone());
            let settings = state.acme_settings();
            if applied.as_ref() != Some(&settings) || opened.errors() != before.errors() {
                self.configure_acme(&own.overridden(&state, &opened), &settings);
                applied = Some(settings.clone());
            }
            let changed =
                states.wait_for(|state| !opened.is_for(state) || state.acme_settings() != settings);
            if opened.errors().is_empty() {
                drop(changed.await);
            } else {
                drop(tokio::time::timeout(RETRY, changed).await);
            }
        }
    }

    /// The drivers come first, because the cores call them as soon as they have this input.
    fn configure_acme(&self, setup: &AcmeSetup, applied: &AcmeSettings) {
        let settings = Box::new(setup.core());
        self.update_drivers(|drivers| {
            drivers.orders = Some(settings.enabled);
            if let Some(driver) = &drivers.acme {
                driver.configure(setup.driver.clone());
            }
            if let Some(driver) = &drivers.entry {
                driver.configure(crate::acme_setup::entry_providers(&setup.driver));
            }
        });
        let mailboxes = self.mailboxes();
        mailboxes.acme.send(jaco_acme_core::Input::Configured(applied.clone(), settings));
        mailboxes.entry.send(jaco_entry_core::Input::Configured(applied.clone()));
    }
}
