//! The reach of a deployment: what its current revision names outside itself. A confined token, one
//! that deploys only some deployments, may keep or drop each item but add none. It may take back
//! what it has just dropped, so that it can undo its own mistake.
//!
//! | file | decides |
//! |---|---|
//! | `spec` | which fields of a spec name something outside |
//! | `neighbours` | which names, paths and routes are another deployment's |
//! | `images` | which images and registry credentials a deployment has |

mod images;
mod neighbours;
mod spec;

use crate::State;
use crate::apply::replay;
use jaco_model::access::Rights;
use jaco_model::entity::{Approval, ImagePin, RevisionRecord};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// Items that an error lists. A port range alone can add thousands.
const LISTED_MAX: usize = Approval::ITEMS_MAX;

const AUTH_SERVICE: &str = "auth service";

/// One thing outside a deployment, such as a volume or a domain.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReachItem {
    kind: &'static str,
    name: String,
    /// Settings whose change makes it another item. They may be secret, and are never shown.
    settings: String,
}

impl ReachItem {
    pub fn new(kind: &'static str, name: impl ToString) -> ReachItem {
        ReachItem { kind, name: name.to_string(), settings: String::new() }
    }

    fn backup_target(name: &str) -> ReachItem {
        ReachItem::new("backup target", name)
    }

    fn auth_service(owner: &DeploymentName, service: &ServiceName) -> ReachItem {
        ReachItem::new(AUTH_SERVICE, format!("{owner}/{service}"))
    }

    fn is_auth_service(&self) -> bool {
        self.kind == AUTH_SERVICE
    }

    fn with(self, settings: &dyn fmt::Debug) -> ReachItem {
        ReachItem { settings: format!("{settings:?}"), ..self }
    }
}

impl fmt::Display for ReachItem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)
    }
}

/// Returns the error for a confined token that would add items to the reach of a deployment.
pub fn beyond_reach(deployment: &DeploymentName, added: &[ReachItem]) -> Fault {
    let mut listed: Vec<_> = added.iter().take(LISTED_MAX).map(ToString::to_string).collect();
    if added.len() > LISTED_MAX {
        listed.push(format!("and {} more", added.len() - LISTED_MAX));
    }
    let listed = listed.join(", ");
    // The words name the scope, which a token or a follow may have.
    let refusal =
        format!("the scope deploy:{deployment} may not add access outside the deployment");
    let hint = "make this change once with the scope `deploy` or `admin`, or on a node; later \
                revisions can then keep it";
    Fault::new(ErrorCode::Forbidden, format!("{refusal}: {listed}"))
        .beyond_reach()
        .with_deployment(deployment)
        .with_additions(listed)
        .with("hint", hint)
}

fn refuse_any(deployment: &DeploymentName, added: BTreeSet<ReachItem>) -> Result<(), Fault> {
    if added.is_empty() {
        return Ok(());
    }
    Err(beyond_reach(deployment, &Vec::from_iter(added)))
}

impl State {
    /// Returns what `spec` names outside its deployment.
    pub fn reach(&self, spec: &DeploymentSpec) -> BTreeSet<ReachItem> {
        spec::reach(self, spec)
    }

    /// Fails if a caller with `rights` is confined and `spec` adds to the reach of its deployment.
    pub fn check_reach(&self, rights: &Rights, spec: &DeploymentSpec) -> Result<(), Fault> {
        if rights.deploys_all() {
            return Ok(());
        }
        refuse_any(&spec.name, self.added_reach(spec))
    }

    /// Fails if a caller with `rights` is confined, and would read a backup target that none of the
    /// deployments names. Another cluster may keep backups under the same names there.
    pub fn check_target_reach(
        &self,
        rights: &Rights,
        deployments: [&DeploymentName; 2],
        target: &str,
    ) -> Result<(), Fault> {
        let records = deployments.into_iter().filter_map(|name| self.current(name));
        let mut backups = records.flat_map(|record| record.spec.backups());
        if rights.deploys_all() || backups.any(|backup| backup.to == target) {
            return Ok(());
        }
        refuse_any(deployments[0], [ReachItem::backup_target(target)].into())
    }

    /// Like [`State::check_reach`], for a rollback to `target`.
    pub(crate) fn check_restored_reach(
        &self,
        rights: &Rights,
        target: &RevisionRecord,
    ) -> Result<(), Fault> {
        if rights.deploys_all() {
            return Ok(());
        }
        let name = &target.spec.name;
        let mut added = self.added_reach(&target.spec);
        // No registry is asked, so a repository needs a credential if there is one for it.
        let pulled = target.images.values().filter(|pin| !pin.local);
        added.extend(pulled.filter_map(|pin| self.withheld_credential(name, &pin.reference)));
        refuse_any(name, added)
    }

    /// Returns all that a confined token would be refused for, in a revision that was decided with
    /// more rights.
    pub fn added_reach_with_images(
        &self,
        spec: &DeploymentSpec,
        pins: &BTreeMap<ServiceName, ImagePin>,
    ) -> BTreeSet<ReachItem> {
        let mut added = self.added_reach(spec);
        added.extend(self.foreign_images(&spec.name, pins));
        // An image that the deployment has run before needs no request to its registry.
        let is_pulled = |pin: &&ImagePin| !pin.local && !self.has_image(&spec.name, &pin.digest);
        let pulled = pins.values().filter(is_pulled);
        added.extend(pulled.filter_map(|pin| self.withheld_credential(&spec.name, &pin.reference)));
        added
    }

    fn added_reach(&self, spec: &DeploymentSpec) -> BTreeSet<ReachItem> {
        let mut added = self.reach(spec);
        for held in self.held_records(&spec.name) {
            added = &added - &self.reach(&held.spec);
        }
        // Nothing may keep a route from getting its guard back. The owner of an auth service can
        // still withdraw its consent.
        let adds_auth_service = added.iter().any(ReachItem::is_auth_service);
        if adds_auth_service && !self.predates(replay::REGAINED_REACH) {
            for earlier in self.kept_records(&spec.name) {
                let reach = self.reach(&earlier.spec);
                added.retain(|item| !(item.is_auth_service() && reach.contains(item)));
            }
        }
        added
    }

    /// Returns the revisions whose reach a confined token may use: the current one, and the one
    /// before if such a token has replaced it. What a caller with more rights takes away stays away.
    fn held_records(&self, name: &DeploymentName) -> Vec<&RevisionRecord> {
        let Some(current) = self.current(name) else { return Vec::new() };
        let mut held = vec![&**current];
        if !self.predates(replay::REGAINED_REACH) && self.is_by_confined_token(current) {
            let previous = self.deployments.get(name).and_then(|deployment| deployment.previous);
            held.extend(previous.and_then(|number| self.revision(name, number)).map(AsRef::as_ref));
        }
        held
    }

    /// A revision has only the name of its token, which another token may have had before or since.
    fn is_by_confined_token(&self, record: &RevisionRecord) -> bool {
        let mut named = self.tokens.values().filter(|token| token.identity == record.identity);
        let first = named.next();
        first.is_some() && first.into_iter().chain(named).all(|token| token.rights.is_confined())
    }

    /// Returns the retained revisions of a deployment, newest first.
    pub fn kept_records(
        &self,
        name: &DeploymentName,
    ) -> impl Iterator<Item = &RevisionRecord> + use<'_> {
        self.revisions_of(name).rev()
    }
}
