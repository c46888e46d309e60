//! Asks the daemon for the pause of a backup, and for a second one if the first is void.

use super::archive::Pass;
use crate::daemon::Daemon;
use crate::point::{CapturedFile, Listing, Part, Rehearsed};
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_refresh::{ALL_FILES, files_to_watch};
use jaco_wire::agent::{Answer, Request};

/// The pause that follows the first pass of a backup.
pub(super) struct Pausing<'a> {
    pub(super) daemon: &'a Daemon,
    pub(super) capture: &'a Capture,
    pub(super) first: &'a Pass,
}

/// The results of a pause that was not void.
pub(super) struct Paused<T> {
    pub(super) listings: Vec<Listing>,
    /// The result of the caller's own work in the pause.
    pub(super) observed: T,
    /// Includes a void pause. `None` if nothing was running.
    pub(super) length: Option<Millis>,
}

impl Pausing<'_> {
    /// Lists and spools the parts as they are in the pause that `request` asks for. `observe` is called
    /// at the start of that pause.
    pub(super) fn list<T>(
        &self,
        parts: &mut [Part],
        request: &Request,
        observe: impl Fn() -> T,
    ) -> Result<Paused<T>, Fault> {
        let limit = match self.capture {
            Capture::Pause { max_pause } | Capture::Stop { max_pause } => *max_pause,
            Capture::Postgres | Capture::Live | Capture::Tar { .. } => Capture::MAX_PAUSE,
        };
        let is_stored = |entry: &CapturedFile| self.first.files.has(entry);
        let mut length = None;
        for n_watched_files in [files_to_watch(self.capture), ALL_FILES] {
            let rehearsed = Rehearsed::prepare(parts, is_stored, limit, n_watched_files)?;
            let ((observed, unverified), held) = self.during_pause(request, || {
                Ok((observe(), rehearsed.under_pause(parts, is_stored, limit)?))
            })?;
            if let Some(held) = held {
                length = Some(Millis(length.map_or(0, |earlier: Millis| earlier.0) + held.0));
            }
            if let Some(listings) = unverified.verify(parts, is_stored)? {
                return Ok(Paused { listings, observed, length });
            }
        }
        unreachable!("no pause that watches all files is void")
    }

    /// Performs `work` in a pause. Returns its length too, unless nothing was running.
    fn during_pause<T>(
        &self,
        request: &Request,
        work: impl FnOnce() -> Result<T, Fault>,
    ) -> Result<(T, Option<Millis>), Fault> {
        self.daemon.call(request, &[])?;
        let result = work();
        let resumed = self.daemon.call(&Request::Resume, &[]);
        // This fault has the remedies. Any other may only follow from a broken pause.
        if let Err(fault) = &result
            && fault.code == ErrorCode::PauseTooLong
        {
            return Err(fault.clone());
        }
        match resumed? {
            (Answer::Held(length), _) => Ok((result?, Some(length))),
            (Answer::Done, _) => Ok((result?, None)),
            _ => Err(Fault::new(ErrorCode::Internal, "the daemon has sent no length")),
        }
    }
}
