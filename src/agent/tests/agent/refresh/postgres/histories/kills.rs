//! A frequent backup that is cut off at each of its steps.

use super::{ROWS, Site, Version, now};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wire::agent::{MaintenanceLevel, Request, StoreRequest};
use rustix::process::Signal;
use std::fs;

/// Returns true for a request that changes the target or a service. A kill between two of these leaves
/// the same behind, wherever it comes.
fn is_step(request: &Request) -> bool {
    matches!(
        request,
        Request::Store(StoreRequest::Write { .. } | StoreRequest::Remove { .. })
            | Request::Pause
            | Request::PauseForFiles(_)
            | Request::Resume
            | Request::Covered(_)
    )
}

/// Fails all requests after `n_steps`, so that the agent can tidy nothing up in the target. Returns false
/// if the backup has ended before that.
fn is_cut_off(site: &Site, maintenance: MaintenanceLevel, n_steps: usize) -> bool {
    let mut n_seen = 0;
    let result = site.try_back_up(maintenance, |request| {
        n_seen += usize::from(is_step(request));
        if n_seen <= n_steps || matches!(request, Request::Finish(_)) {
            return None;
        }
        Some(Err(Fault::new(ErrorCode::TargetUnavailable, "the agent is cut off")))
    });
    // The daemon or its watchdog ends a pause.
    site.server.signal(Signal::CONT);
    assert!(n_seen > n_steps || result.is_ok(), "{result:?}");
    n_seen > n_steps
}

#[test]
fn a_backup_that_is_cut_off_at_any_step_costs_no_second_of_the_history() {
    let mut site = Site::new(Version::Debian, "");
    // Each attempt at the full backup finds the leftovers of all earlier ones.
    let n_full_steps = (0..).find(|n| !is_cut_off(&site, MaintenanceLevel::Thin, *n)).unwrap();
    let mut times = Vec::new();
    for n_steps in 0.. {
        site.commit();
        times.push(WallMs(now().0 + 1));
        fs::write(site.nodes.path("old/empty/upload"), n_steps.to_string()).unwrap();
        let was_cut_off = is_cut_off(&site, MaintenanceLevel::Prune, n_steps);
        site.commit();
        // Only after a failure that it knows of does the daemon have the packs listed.
        assert_eq!(site.cause(), "", "after {n_steps} steps");
        if !was_cut_off {
            break;
        }
        // A further prune would have more files to remove each time.
        site.back_up_with(MaintenanceLevel::Prune, |_| None);
    }
    assert!(n_full_steps >= 5 && times.len() >= 10, "{n_full_steps} and {} steps", times.len());

    site.restic(&["check", "--read-data"]);
    for time in times.into_iter().step_by(3) {
        assert_eq!(site.restore_to(time).sql(&[ROWS]), site.rows_at(time), "{time:?}");
    }
}
