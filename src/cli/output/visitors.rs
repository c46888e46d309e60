//! Tells the user whether visitors wait or get errors during a change.

use crate::Globals;
use crate::output::notice;
use jaco_endpoints::view::VisitorsView;

/// Prints the effect of a change that has begun.
pub(crate) fn announce(globals: &Globals, views: &[VisitorsView]) {
    for view in views {
        notice(globals, &view.message);
    }
}

/// Returns the lines of a plan.
pub(crate) fn preview(views: &[VisitorsView]) -> String {
    views.iter().map(|view| view.message.clone() + "\n").collect()
}

/// Returns the sentences that continue a question, each after a space.
pub(crate) fn in_question(views: &[VisitorsView]) -> String {
    views.iter().flat_map(|view| [" ", view.message.as_str()]).collect()
}
