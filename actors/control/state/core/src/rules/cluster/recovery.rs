//! Queries for backups and rescues: the lineage, the users' commands, and the names of content.

use crate::State;
use jaco_model::entity::{AuditEvent, AuditType, Lineage, Node, Recovery};
use jaco_model::{ContentId, DeploymentName};
use std::collections::BTreeSet;

impl State {
    /// Returns true between `restore --paused` and `cluster resume`.
    pub fn is_paused(&self) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| cluster.paused)
    }

    pub fn last_recovery(&self) -> Option<&Recovery> {
        self.recoveries.get_max().map(|(_, recovery)| recovery.as_ref())
    }

    pub fn lineage(&self) -> Lineage {
        self.last_recovery().map_or(Lineage::FIRST, |recovery| recovery.lineage)
    }

    /// Returns true if a member has not followed the last rescue yet.
    pub fn is_absent(&self, node: &Node) -> bool {
        self.last_recovery()
            .is_some_and(|recovery| recovery.absent.get(&node.id) == Some(&node.raft_id))
    }

    /// Returns the number of the last audit event.
    pub fn audited(&self) -> u64 {
        self.audit.get_max().map_or(0, |(number, _)| *number)
    }

    /// Describes the changes that users made after a log index, oldest first. They are taken from
    /// the audit log, which outlasts the entries and omits commands without effect. The events up
    /// to the number `audited` are known to precede the index.
    pub fn user_commands_after(&self, index: u64, audited: u64) -> Vec<String> {
        let is_users = |event: &&AuditEvent| match event.kind {
            AuditType::BackupTaken | AuditType::ClusterRecover => false,
            AuditType::NodeDown | AuditType::NodeReturned => false,
            AuditType::ExecSession | AuditType::CopySession => false,
            AuditType::PortForwardSession => false,
            // The leader proposes a join on behalf of a user.
            AuditType::NodeJoin => true,
            _ => event.identity.as_str() != "system",
        };
        let later = self.audit().filter(|event| event.raft_index > index).filter(is_users);
        let oldest = self.audit.values().next();
        let cut = oldest.filter(|line| line.number > audited + 1 && line.event.raft_index > index);
        let cut =
            cut.map(|line| format!("any before {}, which the audit log lacks", line.event.ts));
        cut.into_iter().chain(later.map(describe)).collect()
    }

    /// Names what the state stores under the content ids that `is_meant` accepts.
    pub fn content_names(&self, is_meant: impl Fn(&ContentId) -> bool) -> BTreeSet<String> {
        let of = |name: Option<&DeploymentName>| name.map(|name| format!(" of {name}"));
        let of = |name| of(name).unwrap_or_default();
        let objects = self
            .objects
            .values()
            .filter(|object| is_meant(&object.content))
            .map(|object| &object.key);
        let objects =
            objects.map(|key| format!("{} {}{}", key.kind, key.name, of(key.deployment.as_ref())));
        let logins = self
            .credentials
            .values()
            .filter(|login| is_meant(&login.content))
            .map(|login| &login.key);
        let logins =
            logins.map(|key| format!("login for {}{}", key.registry, of(key.deployment.as_ref())));
        let images = self.images.values().filter(|image| is_meant(&image.content));
        let images = images
            .map(|image| format!("image {}", image.references.first().unwrap_or(&image.digest)));
        let is_current = |id: &ContentId| self.objects.values().any(|object| object.content == *id);
        let files = self.revisions.values().flat_map(|record| {
            let files = record.spec.files().filter(|file| is_meant(&file.content));
            let own =
                files.filter(|file| file.source.external().is_none() || !is_current(&file.content));
            own.map(|file| format!("{} of {}", file.source, record.spec.name))
        });
        let targets = self.backup_targets.values().filter(|target| is_meant(&target.secret));
        let targets = targets.map(|target| format!("password of backup target {}", target.name));
        let settings = self.secret_settings.values().filter(|setting| is_meant(&setting.content));
        let settings = settings.map(|setting| format!("setting {}", setting.key));
        let follows = self
            .follows
            .values()
            .filter(|follow| follow.settings.secrets().into_iter().any(&is_meant));
        let follows = follows
            .map(|follow| format!("login and values of the follow of {}", follow.deployment));
        objects
            .chain(logins)
            .chain(targets)
            .chain(settings)
            .chain(follows)
            .chain(images)
            .chain(files)
            .collect()
    }

    /// Returns the deployments whose current revision needs content that `is_meant` accepts.
    pub fn content_users(&self, is_meant: impl Fn(&ContentId) -> bool) -> Vec<&DeploymentName> {
        let needs = |name: &&DeploymentName| {
            self.current(name).is_some_and(|record| {
                let digests = record.images.values().flat_map(|pin| pin.digests());
                let images = digests
                    .filter_map(|digest| self.images.get(digest))
                    .map(|image| &image.content);
                record.spec.files().map(|file| &file.content).chain(images).any(&is_meant)
            })
        };
        self.deployments.keys().filter(needs).collect()
    }
}

/// Formats an event, such as `2026-01-02T03:04:05Z apply deployment=shop revision=2 by local`.
fn describe(event: &AuditEvent) -> String {
    let facts = event.payload.iter().filter(|(key, _)| *key != "os_user");
    let facts: String = facts.map(|(key, value)| format!(" {key}={value}")).collect();
    format!("{} {}{facts} by {}", event.ts, event.kind.as_str(), event.identity)
}
