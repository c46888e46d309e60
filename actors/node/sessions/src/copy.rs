//! A copy into or out of a container.

mod paths;

use self::paths::{Download, Paths, Upload};
use crate::session::{Input, Session, engine_fault};
use futures_util::{FutureExt as _, TryStreamExt as _, stream};
use jaco_endpoints::frame::{COPY_PLAN, Control, FRAME_MAX, Frame, STDIN, STDOUT};
use jaco_endpoints::{Body, CopyRequest};
use jaco_kit::{Entropy, task};
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::Engine;
use std::io::ErrorKind;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

/// The longest pause of a client in the middle of an archive. The engine locks the container during
/// a copy, so that health checks, commands and new readers of its log wait.
const STALL_MAX: Duration = Duration::from_mins(1);
/// Pieces of an archive that wait for the engine.
const QUEUED_PIECES: usize = 4;

pub(crate) async fn run(session: Session, input: Input, request: CopyRequest) -> Result<u8, Fault> {
    session.await_copies().await?;
    let engine = session.engine.clone();
    let container = session.container.clone();
    let mounts = engine.mount_points(&container.id).await;
    let mounts = mounts.map_err(|fault| engine_fault(&container, &fault))?;
    let replica = container.instance.replica.to_string();
    let lookup = move |path: String| {
        let engine = engine.clone();
        let container = container.clone();
        let entry = async move {
            let entry = engine.path_entry(&container.id, &path).await;
            entry.map_err(|fault| engine_fault(&container, &fault))
        };
        entry.boxed()
    };
    let mut paths = Paths::new(&replica, &lookup, mounts).await?;
    match request {
        CopyRequest::Download { path, follow_link } => {
            let plan = paths.download(&path, follow_link).await?;
            locking(&session, download(&session, plan)).await?;
        }
        CopyRequest::Upload { path, source } => {
            upload(&session, input, paths.upload(&path, &source).await?).await?;
        }
    }
    Ok(0)
}

/// Runs an archive call, unless the container has to stop first.
async fn locking(
    session: &Session,
    call: impl Future<Output = Result<(), Fault>>,
) -> Result<(), Fault> {
    let Session { engine, container, .. } = session;
    let lock = engine.lock_for_copy(&container.id).await;
    let lock = lock.map_err(|fault| engine_fault(container, &fault))?;
    tokio::select! {
        ended = call => ended,
        () = lock.until_cut() => Err(cut_by_stop(session)),
    }
}

async fn download(session: &Session, plan: Download) -> Result<(), Fault> {
    let Session { engine, container, output, .. } = session;
    output.send(Frame::Data(COPY_PLAN, Body::encode(&plan.source))).await?;
    let archive = engine.download(&container.id, &plan.path);
    let mut archive = pin!(archive.map_err(|fault| engine_fault(container, &fault)));
    while let Some(bytes) = archive.try_next().await? {
        for piece in bytes.chunks(FRAME_MAX) {
            let sent = output.send(Frame::Data(STDOUT, piece.to_vec()));
            timeout(STALL_MAX, sent).await.map_err(|_| stalled())??;
        }
    }
    for notice in plan.notices {
        output.notice(notice).await?;
    }
    Ok(())
}

async fn upload(session: &Session, input: Input, mut plan: Upload) -> Result<(), Fault> {
    if !plan.can_stage {
        return receive(session, input, plan).await;
    }
    let id = session.container.id.clone();
    let directory = plan.target.directory.clone();
    let random =
        Entropy.seed().map_err(|error| Fault::new(ErrorCode::Internal, error.to_string()))?;
    let name = format!(".jaco-cp-{random:016x}");
    // The removal is a task of its own, because this one is dropped when the client is lost.
    let (in_use, released) = oneshot::channel::<!>();
    let removal = remove_staging(
        session.engine.clone(),
        id.clone(),
        directory.clone(),
        name.clone(),
        released,
    );
    let removal = tokio::spawn(task::awaited("staging-removal", removal));
    let received = match session.engine.create_staging(&id, &directory, &name).await {
        Ok(has_hard_links) => {
            plan.target.staging = has_hard_links.then(|| format!("{name}/file"));
            receive(session, input, plan).await
        }
        Err(fault) => Err(engine_fault(&session.container, &fault)),
    };
    drop(in_use);
    if !removal.await.unwrap_or_default() {
        session.output.notice(format!("The temporary {name} may be left in {directory}")).await?;
    }
    received
}

async fn remove_staging(
    engine: Engine,
    container: String,
    directory: String,
    name: String,
    released: oneshot::Receiver<!>,
) -> bool {
    let Err(_closed) = released.await;
    engine.remove_staging(&container, &directory, &name).await
}

/// Asks the client for its archive, and passes it to the engine.
async fn receive(session: &Session, mut input: Input, plan: Upload) -> Result<(), Fault> {
    let Session { engine, container, output, .. } = session;
    output.send(Frame::Data(COPY_PLAN, Body::encode(&plan.target))).await?;
    // The container is not locked while a pipeline prepares its first byte.
    let mut guard = session.driver.guard_command(&container.id);
    let first = tokio::select! {
        piece = next_piece(&mut input) => piece?,
        () = guard.until_stop() => return Err(cut_by_stop(session)),
    };
    drop(guard);
    let (sender, mut pieces) = mpsc::channel(QUEUED_PIECES);
    // Only the client's `End` ends the body. Anything else aborts the request.
    let cut = || Some(Err(ErrorKind::UnexpectedEof.into()));
    let archive = stream::poll_fn(move |cx| {
        let piece = pieces.poll_recv(cx);
        piece.map(|received: Option<Option<Vec<u8>>>| match received {
            Some(piece) => piece.map(|bytes| Ok(bytes.into())),
            None => cut(),
        })
    });
    let unpack = async {
        tokio::select! {
            unpacked = engine.upload(&container.id, &plan.target.directory, archive) => {
                unpacked.map_err(|fault| engine_fault(container, &fault))
            }
            Err(fault) = pass_pieces(first, &mut input, &sender) => Err(fault),
        }
    };
    locking(session, unpack).await?;
    for notice in plan.notices {
        output.notice(notice).await?;
    }
    Ok(())
}

/// Returns after the last piece, or when the engine takes no more.
async fn pass_pieces(
    mut piece: Option<Vec<u8>>,
    input: &mut Input,
    sender: &mpsc::Sender<Option<Vec<u8>>>,
) -> Result<(), Fault> {
    loop {
        let is_last = piece.is_none();
        if sender.send(piece).await.is_err() || is_last {
            return Ok(());
        }
        piece = timeout(STALL_MAX, next_piece(input)).await.map_err(|_| stalled())??;
    }
}

/// Returns `None` at the end of the archive.
async fn next_piece(input: &mut Input) -> Result<Option<Vec<u8>>, Fault> {
    loop {
        match input.next().await? {
            Frame::Data(STDIN, bytes) => return Ok(Some(bytes)),
            Frame::Control(Control::End { channel: STDIN }) => return Ok(None),
            Frame::Data(..) | Frame::Control(_) => {}
        }
    }
}

fn cut_by_stop(session: &Session) -> Fault {
    Fault::new(ErrorCode::Conflict, format!("the copy was cut, because {}", session.explain_stop()))
}

fn stalled() -> Fault {
    let message = format!("the archive has not moved for {} s", STALL_MAX.as_secs());
    Fault::new(ErrorCode::LimitExceeded, message)
        .with("hint", "a copy locks the container; use a file instead of a slow pipe")
}
