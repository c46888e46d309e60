//! A session with a backup: a download from it, or a command on its files.
//!
//! The node restores what the session needs into a scratch volume, which the containers of
//! `kept_copy` then mount in place of a volume copy. So both have the same isolation.
//!
//! The files of PostgreSQL are of no use without a server. If the service has them, it is started as
//! it would be after a restore, and the command runs beside it, as with `jaco exec`.

use crate::exec;
use crate::kept_copy::{self, Action, KeptCopy, not_opened};
use crate::session::{Input, Session};
use futures_util::future::BoxFuture;
use jaco_endpoints::ExecRequest;
use jaco_endpoints::frame::{Frame, STDOUT};
use jaco_model::catalog::Extraction;
use jaco_model::spec::IdShift;
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::container::DATA_VARIABLE;
use jaco_postgres::files::{PID, VERSION};
use jaco_postgres::pid_file;
use jaco_runtime::process::Process;
use jaco_runtime::{CopyContainer, CopyMount, EngineFault, ScratchVolume};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;

/// The interval at which a server that replays its WAL is asked whether it is ready.
const READY_INTERVAL: Duration = Duration::from_millis(250);

/// The end of a failed server's output that its error quotes.
const QUOTED_BYTES_MAX: usize = 1_000;

/// Restores files into the volume with this name, for containers whose root has these ids.
pub type Extract =
    Arc<dyn Fn(Extraction, String, IdShift) -> BoxFuture<'static, Result<(), Fault>> + Send + Sync>;

pub(crate) async fn run(
    session: Session,
    input: Input,
    mut copy: KeptCopy,
    extraction: Extraction,
    action: Action,
    extract: Extract,
) -> Result<u8, Fault> {
    let image = kept_copy::fetch_image(&session, &copy).await?;
    let (_volume, mounts) = restore(&session, &copy, extraction, &extract).await?;
    copy.mounts = mounts;
    let Action::Run(request) = action else {
        return kept_copy::perform(session, input, &copy, image, action).await;
    };
    let files = CopyContainer::writer(&session.engine, image, &copy.service, &copy.mounts).await;
    let files = files.map_err(|fault| not_opened(&copy, &fault))?;
    if request.entrypoint.is_none()
        && let Some(directory) = data_directory(&session, &copy, &files).await?
    {
        return run_beside_server(session, input, &copy, &files, &directory, &request).await;
    }
    kept_copy::run_on(&session, input, &copy, &files, *request).await
}

async fn restore(
    session: &Session,
    copy: &KeptCopy,
    extraction: Extraction,
    extract: &Extract,
) -> Result<(ScratchVolume, Vec<CopyMount>), Fault> {
    let failed = |fault: EngineFault| not_opened(copy, &fault);
    let volume = ScratchVolume::create(&session.engine).await.map_err(failed)?;
    let directory = volume.host_path().await.map_err(failed)?;
    let mounts = extraction.mounts.iter().enumerate().map(|(position, mount)| CopyMount {
        location: format!("{directory}/{position}"),
        subpath: None,
        target: mount.target.clone(),
    });
    let mounts = Vec::from_iter(mounts);
    let shift = if copy.service.security.userns_host {
        IdShift::default()
    } else {
        session.engine.remapped_root().await.map_err(failed)?
    };
    extract(extraction, volume.name().to_owned(), shift).await.map_err(Fault::before_start)?;
    Ok((volume, mounts))
}

/// Returns the service's `PGDATA`, if the backup has a database there.
async fn data_directory(
    session: &Session,
    copy: &KeptCopy,
    files: &CopyContainer,
) -> Result<Option<String>, Fault> {
    let image = session.engine.pinned_image(&copy.image.exact_name()).await;
    let image = image.map_err(|fault| Fault::new(ErrorCode::DockerError, fault.message))?;
    let of_image = image.and_then(|(_, image)| image.layout?.pgdata);
    let Some(directory) = copy.service.environment.get(DATA_VARIABLE).cloned().or(of_image) else {
        return Ok(None);
    };
    let version = files.read_text(&format!("{directory}/{VERSION}")).await;
    let has_database = version.map_err(|fault| not_opened(copy, &fault))?.is_some();
    Ok(has_database.then_some(directory))
}

async fn run_beside_server(
    mut session: Session,
    input: Input,
    copy: &KeptCopy,
    files: &CopyContainer,
    directory: &str,
    request: &ExecRequest,
) -> Result<u8, Fault> {
    let failed = |fault: EngineFault| not_opened(copy, &fault);
    session.output.notice("Starting PostgreSQL on these files".to_owned()).await?;
    let pid_path = format!("{directory}/{PID}");
    // A backup of a running server has its file too, which already says that it is ready.
    let stale = files.read_text(&pid_path).await.map_err(failed)?;
    let started = files.start_command(&session.driver, &copy.deployment, &copy.service, None).await;
    let (container, server) = started.map_err(failed)?;
    container.id().clone_into(&mut session.container.id);
    let command = async {
        loop {
            let text = files.read_text(&pid_path).await.map_err(failed)?;
            if text != stale && text.is_some_and(|text| pid_file::is_ready(&text)) {
                break;
            }
            sleep(READY_INTERVAL).await;
        }
        // The first data tells the client that its keys now go to the program.
        session.output.send(Frame::Data(STDOUT, Vec::new())).await?;
        exec::run_in(&session, input, container.id(), request).await
    };
    tokio::select! {
        biased;
        code = command => code,
        printed = last_output(&server) => Err(server_has_ended(&printed)),
    }
}

/// Reads the server's output until it exits. The engine would block a server that nobody reads.
async fn last_output(server: &Process) -> String {
    let mut tail = VecDeque::new();
    while let Some((_, bytes)) = server.read().await {
        tail.extend(bytes);
        tail.drain(..tail.len().saturating_sub(QUOTED_BYTES_MAX));
    }
    String::from_utf8_lossy(tail.make_contiguous()).trim().to_owned()
}

fn server_has_ended(printed: &str) -> Fault {
    let message = format!("PostgreSQL has exited on the files of the backup: {printed}");
    let hint = "`--entrypoint sh` gives you the files without a server";
    Fault::new(ErrorCode::RestoreFailed, message).with("hint", hint)
}
