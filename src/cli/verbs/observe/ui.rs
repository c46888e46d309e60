//! `jaco ui`: serves the dashboard on loopback, over the current context.
//!
//! `proxy` answers the browser, `login` decides who may read, and `http` is the wire format.

mod browser;
mod http;
mod login;
mod proxy;
#[cfg(test)]
mod tests;

use crate::connect::client::Client;
use crate::connect::server::Server;
use crate::output::show_item;
use crate::{Failure, Globals, Outcome, notice};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::{Endpoint, GetOverview, OverviewQuery, Whoami};
use jaco_model::{ErrorCode, Fault};
use proxy::Proxy;
use serde_json::json;
use std::io::{self, ErrorKind, IsTerminal};
use std::net::Ipv4Addr;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

/// open the dashboard in your browser
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "ui")]
pub(crate) struct Ui {
    /// serve the dashboard on this port of 127.0.0.1 (default: a free one)
    #[argh(option, arg_name = "PORT", default = "0")]
    port: u16,
    /// print the address without opening a browser
    #[argh(switch)]
    no_open: bool,
}

pub(crate) fn run(globals: &Globals, client: &Client, verb: &Ui) -> Outcome {
    client.until_interrupted(Box::pin(serve(globals, client, verb))).unwrap_or(Ok(()))
}

async fn serve(globals: &Globals, client: &Client, verb: &Ui) -> Outcome {
    check_daemon(client).await?;
    let (listener, port) = listen(verb.port).await?;
    let flags = globals.access.flags_for(&globals.target()?);
    let proxy = Proxy::new(client, port, flags)?;
    let announce = || {
        let url = proxy.new_address()?;
        show_item(globals, &json!({ "url": url }), || format!("{url}\n"));
        Ok::<_, Failure>(())
    };
    announce()?;
    notice(globals, "The address works once. Press Enter for another, or Ctrl-C to stop.");
    let program = if verb.no_open { None } else { browser::program() };
    let _redirect = match program {
        Some(program) => {
            // A snap or a Flatpak may not read the file, so the printed key is left unused.
            notice(globals, "If your browser does not show the dashboard, open the address above.");
            browser::open(&program, &proxy.new_address()?).ok()
        }
        None => None,
    };
    let further_keys = async {
        let mut presses = enter_presses();
        while presses.recv().await.is_some() {
            announce()?;
        }
        std::future::pending().await
    };
    tokio::select! {
        never = proxy.serve(&listener) => match never {},
        failed = further_keys => failed,
    }
}

/// Fails now, in the terminal, if the page would not work.
async fn check_daemon(client: &Client) -> Outcome {
    let _stream = client.lines(GetOverview { query: OverviewQuery { watch: true } }).await?;
    client.leave_unattended();
    // The stream holds the first connection, for which the user may have typed a password.
    if matches!(client.server(), Server::Ssh(_))
        && let Err(Failure::Fault(body)) = client.relay(Whoami {}.encode()).await
    {
        let hint = "the dashboard needs several connections: log in with a key or an agent, or set \
                    ControlMaster and ControlPersist in ~/.ssh/config";
        return Err(body.error.with("hint", hint).into());
    }
    Ok(())
}

async fn listen(port: u16) -> Result<(TcpListener, u16), Fault> {
    let bound = TcpListener::bind(std::net::SocketAddr::from((Ipv4Addr::LOCALHOST, port))).await;
    let with_port =
        |listener: TcpListener| listener.local_addr().map(|address| (listener, address.port()));
    bound.and_then(with_port).map_err(|error| {
        let code = match error.kind() {
            ErrorKind::AddrInUse => ErrorCode::PortConflict,
            _ => ErrorCode::PermissionDenied,
        };
        Fault::new(code, format!("cannot listen on 127.0.0.1:{port}: {error}"))
            .with("hint", "name another --port, or leave it out for a free one")
    })
}

/// Reports each line of standard input.
fn enter_presses() -> mpsc::Receiver<()> {
    let (sender, presses) = mpsc::channel(1);
    // Reading the terminal would stop a job in the background.
    let foreground = rustix::termios::tcgetpgrp(io::stdin());
    if !io::stdin().is_terminal() || foreground == Ok(rustix::process::getpgrp()) {
        std::thread::spawn(move || {
            io::stdin().lines().map_while(Result::ok).try_for_each(|_| sender.blocking_send(()))
        });
    }
    presses
}
