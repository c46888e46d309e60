//! The flags that choose the backup of a restore or an export.

/// `--at` and `--target`. Without them, the newest backup in the service's own target is chosen.
#[derive(Clone, Copy, Debug)]
pub(in crate::verbs::data::volume) struct Choice<'a> {
    pub(in crate::verbs::data::volume) at: Option<&'a str>,
    pub(in crate::verbs::data::volume) target: Option<&'a str>,
}
