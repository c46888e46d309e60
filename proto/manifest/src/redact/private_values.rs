//! Hides the values of a service in text from the engine or a program.
//!
//! A node cannot tell which values were encrypted. It hides those that look like credentials, and
//! all others that are too long to occur by chance. `fields.rs` chooses the fields, and
//! `collector.rs` the parts of their values.

mod collector;
mod fields;
#[cfg(test)]
mod tests;

use super::quotations;
use collector::Collector;
use jaco_model::Fault;
use jaco_model::spec::{DeploymentSpec, ObjectKind, ServiceSpec};
use std::collections::BTreeSet;
use std::fmt;

/// The values to hide, in each of their spellings. `Debug` shows none.
pub struct PrivateValues(BTreeSet<String>);

impl PrivateValues {
    pub fn of_service(service: &ServiceSpec, deployment: &DeploymentSpec) -> PrivateValues {
        PrivateValues::with_contents(service, deployment, &[])
    }

    /// Like [`PrivateValues::of_service`], with the contents of the service's secrets and configs.
    pub fn with_contents(
        service: &ServiceSpec,
        deployment: &DeploymentSpec,
        contents: &[(ObjectKind, Vec<u8>)],
    ) -> PrivateValues {
        let mut values = fields::collect(service, deployment);
        for (kind, content) in contents {
            let text = String::from_utf8_lossy(content);
            match kind {
                ObjectKind::Secret => values.add_secret(&text),
                ObjectKind::Config => text.lines().for_each(|line| values.add_value(line)),
            }
        }
        PrivateValues(values.finish())
    }

    pub fn of_command(command: &[String], user: Option<&str>) -> PrivateValues {
        let mut values = Collector::default();
        values.add_command(command);
        values.add_with_colons(user.unwrap_or_default());
        PrivateValues(values.finish())
    }

    pub fn hide_in_text(&self, text: &str) -> String {
        quotations::hide(text, &self.0)
    }

    /// Hides the values in the fault of an engine's operation, a hook or a check. Returns any other
    /// fault unchanged.
    pub fn hide_in_fault(&self, mut fault: Fault) -> Fault {
        if !fault.has_foreign_text() {
            return fault;
        }
        let (own, foreign) = fault.message.split_at(start_of_foreign_text(&fault));
        fault.message = format!("{own}{}", self.hide_in_text(foreign));
        for text in fault.foreign_texts_mut() {
            *text = self.hide_in_text(text);
        }
        fault
    }
}

impl fmt::Debug for PrivateValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PrivateValues").finish_non_exhaustive()
    }
}

/// Returns the place at which the message repeats the foreign detail, or else its start. The words
/// before it are JACO's, and a gap in them would give a value such as `healthcheck` away.
fn start_of_foreign_text(fault: &Fault) -> usize {
    let Some(text) = fault.foreign_text() else { return 0 };
    match text.replace(char::is_control, " ").trim() {
        "" => fault.message.len(),
        line => fault.message.find(line).unwrap_or(0),
    }
}
