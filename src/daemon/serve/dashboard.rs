//! Runs the dashboard's server while the cluster has a domain for it.
//!
//! The server listens on a free loopback port, which is the upstream of the ingress. Any process of
//! this host can connect to it, and needs a token like a browser does.

use super::Daemon;
use crate::api_socket;
use std::error::Error;
use std::net::{Ipv4Addr, TcpListener};

impl Daemon {
    /// Starts or stops the server as the settings require. A failed start is repeated at the next
    /// call.
    pub(super) fn reconcile_dashboard(&mut self) {
        let has_domain =
            self.member().is_some_and(|member| member.hub.state().dashboard().is_some());
        if !has_domain || self.api.require_dashboard().is_err() {
            self.stop_dashboard();
        } else if self.dashboard.is_none()
            && let Err(error) = self.start_dashboard()
        {
            tracing::error!(target: "dashboard", %error, "cannot serve the dashboard");
        }
    }

    fn start_dashboard(&mut self) -> Result<(), Box<dyn Error>> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let port = listener.local_addr()?.port();
        let server = jaco_api::serve_dashboard(self.api.clone(), listener)?;
        self.dashboard = Some(api_socket::spawn_server("dashboard-server", server));
        self.announce_port(Some(port));
        tracing::info!(target: "dashboard", port, "the dashboard is served");
        Ok(())
    }

    /// Closes the port and all open streams, which would otherwise delay the end of the ingress.
    pub(super) fn stop_dashboard(&mut self) {
        let Some(server) = self.dashboard.take() else { return };
        self.announce_port(None);
        // The call sends the command. Its future only waits for the result.
        drop(server.stop(false));
    }

    fn announce_port(&self, port: Option<u16>) {
        if let Some(member) = self.member() {
            member.hub.set_dashboard_port(port);
        }
    }
}
