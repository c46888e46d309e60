//! Index of a deployment's services by name, and the services that profiles disable.

use super::service::Draft;
use jaco_model::ServiceName;
use std::collections::{BTreeMap, BTreeSet};

/// Enabled drafts by name.
pub(crate) struct Services<'d> {
    drafts: BTreeMap<&'d ServiceName, &'d Draft>,
    disabled: &'d BTreeSet<String>,
}

impl<'d> Services<'d> {
    pub(crate) fn new(drafts: &'d [Draft], disabled: &'d BTreeSet<String>) -> Services<'d> {
        let enabled = drafts.iter().filter(|draft| !disabled.contains(draft.name.as_str()));
        Services { drafts: enabled.map(|draft| (&draft.name, draft)).collect(), disabled }
    }

    /// Returns an index of only some of the enabled services.
    pub(crate) fn filtered(&self, is_kept: impl Fn(&ServiceName) -> bool) -> Services<'d> {
        let mut drafts = self.drafts.clone();
        drafts.retain(|name, _| is_kept(name));
        Services { drafts, disabled: self.disabled }
    }

    pub(crate) fn enabled(&self, name: &ServiceName) -> Option<&'d Draft> {
        self.drafts.get(name).copied()
    }

    pub(crate) fn is_disabled(&self, name: &ServiceName) -> bool {
        self.disabled.contains(name.as_str())
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &'d str> {
        self.drafts.keys().map(|name| name.as_str())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &'d Draft> {
        self.drafts.values().copied()
    }
}
