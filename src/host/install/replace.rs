//! Changes the running system: its user, its files and its daemon, with a way back.

use super::files::Action;
use super::gate::Gate;
use super::health::Unmet;
use super::undo::Undo;
use super::user_and_service::{self, systemctl};
use super::{Contents, Error, Installed, STATE_DIR, dist, old_release, preflight};
use jaco_cli::exports::cluster_view::{confirm_loss_of_majority, majority_fault, way_back};
use jaco_cli::exports::prompt::has_terminal;
use jaco_cli::{Globals, eprint_line, notice};
use jaco_model::{ErrorCode, Fault, level};
use std::fs::{File, TryLockError};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Locked during an installation.
const LOCK_FILE: &str = "/run/jaco-install.lock";

/// Installs `contents`. With `start`, a daemon runs afterwards: the new one, or else the old one.
pub(super) fn replace(
    globals: &Globals,
    contents: &Contents<'_>,
    start: bool,
    done: &mut Installed,
) -> Result<(), Error> {
    let target = contents.target;
    let _lock = lock()?;
    let undo = Undo::of(target);
    let start = start && target.systemd;
    let gate = Gate::observe(globals, target).map_err(Error::Coded)?;
    preflight::feature_level(gate.cluster_before())?;
    let running = gate.process.and_then(|process| process.replaced_binary(target));
    let installed = target.binary();
    if let Some(version) = old_release::find(running.as_deref().into_iter().chain([&*installed])) {
        if start {
            return Err(level::too_old("this host", &version).into());
        }
        done.warnings.push(old_release::next_steps(&version));
    }
    let was_interrupted = undo.is_pending();
    let changes = contents.place(None)?.iter().any(|placed| placed.action != Action::Kept);
    let is_outdated = gate.process.is_some() && (changes || running.is_some());
    let restarts = start && (is_outdated || was_interrupted);
    if restarts {
        check_restart(globals, &gate)?;
    }
    notice(globals, "Creating user and group jaco");
    let is_first = !installed.is_file();
    let warnings = user_and_service::create_user(dist::SYSUSERS)?;
    if is_first {
        done.warnings.extend(warnings);
    }
    user_and_service::create_state_dir(Path::new(STATE_DIR))?;

    gate.ignore_signals();
    // The files of an interrupted run are the last that have worked, unless its daemon works now.
    let has_arrived = gate.has_responded() && running.is_none();
    if !was_interrupted || changes && has_arrived {
        undo.save(running.as_deref())?;
    }
    let reload = || if target.systemd { systemctl(&["daemon-reload"]) } else { Ok(()) };
    match contents.place(Some(globals)).and_then(|placed| reload().map(|()| placed)) {
        Ok(placed) => done.installed = placed,
        Err(error) => return undo.restore().and_then(|()| reload()).and(Err(error)),
    }
    if restarts {
        let _installation = gate.withdraw_leases(&mut done.warnings);
        notice(globals, "Restarting the service");
        let view = gate.pass().map_err(|unmet| roll_back(globals, &gate, &undo, &unmet))?;
        (done.restarted, done.way_back) = (true, view.as_ref().and_then(way_back));
    }
    undo.finish(was_interrupted || gate.has_responded() || !target.systemd)?;
    if start && !restarts {
        notice(globals, "Starting the service");
        user_and_service::start(changes)?;
    }
    done.started = start;
    Ok(())
}

/// Fails if the new daemon would refuse a member, or if the user keeps the cluster's majority.
fn check_restart(globals: &Globals, gate: &Gate) -> Result<(), Error> {
    if let Some(view) = gate.cluster_before() {
        old_release::check_members(view)?;
    }
    if !gate.costs_majority() {
        return Ok(());
    }
    if has_terminal() {
        return confirm_loss_of_majority(globals, &gate.node).map_err(Error::Coded);
    }
    eprint_line(&format!("warning: {}", majority_fault(&gate.node).message));
    Ok(())
}

/// Brings the old files and their daemon back, and returns the error of the installation.
fn roll_back(globals: &Globals, gate: &Gate, undo: &Undo, unmet: &Unmet) -> Error {
    notice(globals, "Restoring the previous installation");
    let restored = undo.restore().and_then(|()| gate.restart_old());
    let outcome = match &restored {
        Ok(()) => "the previous installation was restored and runs again".to_owned(),
        Err(error) => format!("the previous installation does not run either: {error}"),
    };
    let message = format!("the new daemon {}; {outcome}", unmet.reason);
    Fault::new(ErrorCode::UpgradeFailed, message)
        .with_host(&gate.node)
        .with("gate", unmet.gate)
        .with_rolled_back(restored.is_ok())
        .with("hint", "`journalctl --unit jaco` there shows the cause")
        .into()
}

fn lock() -> Result<File, Error> {
    let failed = |error| Error::file(Path::new(LOCK_FILE), error);
    let file = File::options().append(true).create(true).mode(0o600).open(LOCK_FILE);
    let file = file.map_err(failed)?;
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::Error(error)) => Err(failed(error)),
        Err(TryLockError::WouldBlock) => {
            let fault = Fault::new(ErrorCode::Conflict, "another installation runs on this host");
            Err(fault.with("hint", "wait for it; it goes on even if its terminal was lost").into())
        }
    }
}
