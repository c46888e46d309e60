//! Metrics of the supervisors' children and their mailboxes.

use jaco_kit::ChildStatus;
use metrics::{counter, describe_counter, describe_gauge, gauge};

pub(super) fn record(children: &[ChildStatus]) {
    describe_gauge!("jaco_child_up", "1 if a core, task or thread runs, 0 after its failure.");
    describe_counter!("jaco_child_restarts_total", "Restarts after a failure.");
    describe_gauge!("jaco_mailbox_peak", "The most inputs that have waited for a core at once.");
    describe_counter!("jaco_mailbox_rejected_total", "Inputs that found the mailbox full.");
    for child in children {
        let labels = [("supervisor", child.branch.as_str()), ("child", child.name)];
        gauge!("jaco_child_up", &labels).set(u8::from(child.is_running));
        counter!("jaco_child_restarts_total", &labels).increment(child.restarts);
        if let Some(mailbox) = child.mailbox {
            gauge!("jaco_mailbox_peak", "core" => child.name).set(mailbox.peak as f64);
            counter!("jaco_mailbox_rejected_total", "core" => child.name)
                .increment(mailbox.rejected);
        }
    }
}
