//! [`Request`]: an apply as its caller wants it.

use crate::compile::Compiled;
use jaco_endpoints::view::{ProjectFiles, ResolveImage};
use jaco_model::access::Rights;
use jaco_model::entity::Origin;
use jaco_model::{Identity, Revision, TokenId};
use std::sync::Arc;

/// A compiled manifest, with its caller and that caller's choices.
#[derive(Clone, Debug)]
pub struct Request {
    pub requester: Requester,
    pub compiled: Compiled,
    /// The caller's files and images. A build has the id under which it is pinned.
    pub project: Arc<ProjectFiles>,
    pub options: Options,
}

/// The caller of an apply or a rollback.
#[derive(Clone, Debug)]
pub struct Requester {
    pub identity: Identity,
    pub token: Option<TokenId>,
    pub rights: Rights,
}

impl Requester {
    /// Returns a caller on a node's socket, which has all rights.
    pub fn local() -> Requester {
        Requester { identity: "local".into(), token: None, rights: Rights::local() }
    }
}

/// The flags of an apply, as in [`jaco_endpoints::view::ApplyRequest`].
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub resolve_image: ResolveImage,
    pub expected_revision: Option<Revision>,
    pub origin: Origin,
    pub no_rollback: bool,
    pub no_backup: bool,
    pub discard_writes: bool,
    pub drop_guards: bool,
    pub share_data: bool,
    pub restore_from: Option<String>,
    pub upgrade_data: bool,
    pub accept_switch: bool,
    /// Makes the first objection a refusal, so that no image is pulled and no target is read for an
    /// apply that cannot happen. A preview goes on, and lists all objections.
    pub stops_at_objection: bool,
    /// Nobody reads the warnings, so the decision fails unless its list of changes to data is whole.
    pub is_unattended: bool,
}
