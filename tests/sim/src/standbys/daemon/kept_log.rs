//! The standby's side of PostgreSQL's log, as in `src/agent/refresh/wal/kept.rs`.

use crate::parts::Parts;
use jaco_model::{Fault, WallMs};
use jaco_refresh::{Inheritance, Ledger};
use jaco_wal::Store;
use jaco_wal::memory::MemoryPieces;
use jaco_wire::agent::StandbyState;

/// Makes copies one whole point if they can be, lays their log in, and returns their state.
pub(crate) fn settle_and_lay(
    copies: &mut Parts,
    mut pieces: MemoryPieces,
    inheritance: Option<Inheritance>,
) -> Result<StandbyState, Fault> {
    let ledger = Ledger::settle(copies, inheritance)?;
    let (StandbyState::Whole { .. } | StandbyState::Diverged { .. }, Some(name)) =
        (ledger.state(), log_name(&ledger))
    else {
        return Ok(ledger.state());
    };
    let store = Store::open(&mut pieces)?;
    let cut =
        ledger.point().and_then(|point| store.cut(name, point.log_mark?, point.unlogged_time));
    let log_time = store.lay_up_to(name, cut.unwrap_or(u64::MAX), &pieces, copies)?;
    Ok(state_with_log(&ledger, log_time))
}

pub(super) fn log_name(ledger: &Ledger) -> Option<&str> {
    ledger.point()?.run.as_deref()
}

/// Returns the state of copies whose log reaches `log_time`.
pub(super) fn state_with_log(ledger: &Ledger, log_time: Option<WallMs>) -> StandbyState {
    match (ledger.state(), ledger.point()) {
        (StandbyState::Whole { .. }, Some(point)) => StandbyState::Whole {
            time: point.time_with_log(log_time.unwrap_or_default()),
            is_logged: point.run.is_some(),
            log_time: None,
        },
        (state, _) => state,
    }
}
