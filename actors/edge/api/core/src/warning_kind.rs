//! [`WarningKind`]: says of each warning of an apply whether a follow stops at it.

/// The subject of a warning. Each step names one to add its warnings to a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WarningKind {
    Manifest,
    Routes,
    Image,
    /// The warning repeats an objection, which stops the apply by itself.
    Objection,
    /// A node or a backup target has not answered a search for the data of something new. Where
    /// that could start empty, the step itself delays a follow.
    Unsearched,
    OtherWriter,
    /// Two versions of a worker run at the same time.
    Overlap,
    /// Data or its protection is weak, but this apply takes nothing away.
    DataAdvice,
    DeletedData,
    UnusedData,
    EmptyStart,
    LessProtection,
    RolledBackImage,
    Collation,
}

impl WarningKind {
    /// Returns the detail `data_change` of a warning that blocks a follow.
    pub(crate) const fn data_change(self) -> Option<&'static str> {
        match self {
            WarningKind::DeletedData => Some("deleted"),
            WarningKind::UnusedData => Some("unused"),
            WarningKind::EmptyStart => Some("starts_without"),
            WarningKind::LessProtection => Some("less_protected"),
            WarningKind::RolledBackImage => Some("rolled_back_image"),
            WarningKind::Collation => Some("collation"),
            WarningKind::Manifest
            | WarningKind::Routes
            | WarningKind::Image
            | WarningKind::Objection
            | WarningKind::Unsearched
            | WarningKind::OtherWriter
            | WarningKind::Overlap
            | WarningKind::DataAdvice => None,
        }
    }
}
