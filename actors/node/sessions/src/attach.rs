//! The client of a run that starts only once it is attached.

use crate::exec::{pass_input, pass_output};
use crate::session::{Input, Session};
use futures_util::StreamExt;
use jaco_endpoints::AttachRequest;
use jaco_endpoints::frame::{Frame, STDOUT};
use jaco_kit::task;
use jaco_model::{ErrorCode, Fault, InstanceId};
use jaco_peers::rpc::Items;
use jaco_runtime::TerminalSize;
use jaco_runtime::process::Process;
use std::pin::pin;
use std::sync::Arc;

/// Returns the reasons why the instance of a run waits, and an error once it no longer does.
pub type Progress = Arc<dyn Fn(InstanceId) -> Items<String> + Send + Sync>;

/// The process of a run, which goes on when its client is lost, unless it has a terminal.
struct Attached(Arc<Process>);

pub(crate) async fn run(
    session: Session,
    mut input: Input,
    request: AttachRequest,
    progress: Items<String>,
) -> Result<u8, Fault> {
    let terminal = request.terminal.map(|size| (size.columns, size.rows));
    let started = await_start(&session, terminal, progress).await;
    let attached = Attached(Arc::new(started.map_err(|fault| fault.before_start())?));
    let process = &*attached.0;
    let has_terminal = process.is_terminal_run();
    // The first data tells the client that its keys now go to the program.
    session.output.send(Frame::Data(STDOUT, Vec::new())).await?;
    tokio::select! {
        code = pass_output(process, &session.container, &session.output) => code,
        Err(fault) = pass_input(process, &mut input, has_terminal) => Err(fault),
    }
}

/// Reads no input, so a slow pull does not count as silence of the client.
async fn await_start(
    session: &Session,
    terminal: Option<TerminalSize>,
    mut progress: Items<String>,
) -> Result<Process, Fault> {
    let instance = &session.container.instance;
    let mut started = pin!(session.driver.attach(instance, terminal));
    loop {
        tokio::select! {
            // The process is handed over before the state shows that it has started.
            biased;
            process = &mut started => {
                let message = format!("{} already has a client", instance.replica);
                return process.ok_or_else(|| Fault::new(ErrorCode::AlreadyExists, message));
            }
            Some(reason) = progress.next() => session.output.notice(reason?).await?,
        }
    }
}

impl Drop for Attached {
    /// Keeps the streams open, because the run would take their end for the end of its input. A run
    /// that has got a part of its input is killed instead, and the runtime hangs up a terminal.
    fn drop(&mut self) {
        let process = self.0.clone();
        if !process.is_bound() && !process.is_terminal_run() {
            tokio::spawn(task::isolated("detached-run", async move {
                process.discard_output().await;
                // An exit that was seen here shows that the input was not cut.
                let _ = process.exit_code().await;
            }));
        }
    }
}
