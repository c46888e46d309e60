//! The records of the replicated state.
//!
//! Each field has one writer. Users write revisions and scale overrides. The scheduler writes
//! replicas, rollouts and `Instance::desired`. The node that runs an instance writes its status.

mod acme;
mod address;
mod approval;
mod audit;
mod broken_path;
mod certificate;
mod cluster_backup;
mod crashes;
mod data;
mod data_choice;
mod data_operation;
mod defect;
mod entry;
mod event;
mod failing_route;
mod flap_damping;
mod follow;
mod frequent_backups;
mod group_key;
mod image;
mod image_follow;
mod incident;
mod instance;
mod inventory;
mod keyring;
mod move_work;
mod node;
mod recovery;
mod rekey;
mod resource;
mod revision;
mod revision_summary;
mod rollout;
mod route_ports;
mod run;
mod secret_setting;
mod standby;
mod sync;
mod token;
mod upgrade_work;

pub use acme::{
    AccountFailure, AcmeAccount, AcmeDirectoryState, AcmeOrder, CaClockSkew, CaKind,
    ChallengeRecord, ChallengeToken, OrderState,
};
pub use address::{
    Block, CLUSTER_OWNER, DEFAULT_NETWORK, IMPLICIT_KEY, Ipam, MeshFacts, MeshKind, Quarantine,
    Scope, ScopeRecord, SlotAddress,
};
pub use approval::{Approval, Consent};
pub use audit::{AuditEvent, AuditType};
pub use broken_path::{BrokenPath, NodePaths, PathTraffic};
pub use certificate::{
    Certificate, CertificateFailure, FailureClass, IssuedCertificate, RenewalAdvice, RenewalWindow,
};
pub use cluster_backup::{ClusterBackup, FailedBackup};
pub use crashes::{Crash, Crashes};
pub use data::{
    Backup, BackupTarget, Contents, CopyKey, Divergence, Failures, ForgottenBackup, GroupRecord,
    Marker, Part, PartKind, Role, Takeover, Unsaved, VolumeCopy, numbered_copy,
    without_copy_number,
};
pub use data_choice::DataChoice;
pub use data_operation::{
    DataOperation, DataPhase, DataWork, LostPrimary, OverwrittenPart, PromoteWork, PromotionCause,
    PromotionKind, Replay, RestoreOptions, RestoreWork,
};
pub use defect::{Defect, Defects};
pub use entry::{
    AddressReport, AddressStatus, Entry, EntryHost, EntryNode, EntryReach, EntryRecords,
    EntryReport, LinkAddress, Uplink, UplinkState,
};
pub use event::{ClusterEvent, EventId, EventType};
pub use failing_route::{FailingRoute, FailingRoutes, RouteCause};
pub use flap_damping::FlapDamping;
pub use follow::{
    Follow, FollowDuty, FollowHold, FollowOutage, FollowProject, FollowSettings, FollowSource,
    Refusal,
};
pub use frequent_backups::{Coverage, FrequentBackups, LastingFault, Stretch};
pub use group_key::{GroupKey, GroupOwner};
pub use image::{Credential, CredentialKey, StoredImage};
pub use image_follow::{FollowedTag, ImageFollow, SkippedDigest};
pub use incident::{Forecast, Incident, IncidentCause, IncidentPhase, Promise};
pub use instance::{
    Desired, ImagePin, Instance, InstanceState, InstanceStatus, Replica, RunSpec, Slot, Transition,
};
pub use inventory::{Volatility, WritableMount};
pub use keyring::{Keyring, KeyringMember};
pub use move_work::{MoveEstimate, MoveOptions, MoveWork};
pub use node::{
    Capacity, ClusterCaPem, ClusterMeta, Drain, JoinToken, JoinTokenUse, Leaving, Node, NodeFacts,
    NodeStatus, Platform, Tombstone, WrittenDirectory,
};
pub use recovery::{BackupSchedule, Lineage, LogOutline, Recovery, RecoveryKind};
pub use rekey::{
    ExposedCertificate, ExposedCertificateId, KeyChange, Rekey, RekeyWarning, RevokedToken,
};
pub use resource::{ClusterNetwork, Object, ObjectKey, ObjectUser};
pub use revision::{
    Deployment, Documents, FormerHome, Origin, RetiredService, RevisionRecord, RevisionStatus,
    ScaleOverride, Volume,
};
pub use revision_summary::{RevisionChange, RevisionSummary};
pub use rollout::{Rollout, RolloutState};
pub use route_ports::RoutePorts;
pub use run::{Run, RunState, ScheduleKey, ScheduleRecord, Trigger};
pub use secret_setting::{SecretKey, SecretSetting, SettingText};
pub use standby::{Standby, StandbyBoot, StandbyPhase, StandbyPlace, UncleanBoot};
pub use sync::{OutOfSync, StandbySync, SyncRecord};
pub use token::Token;
pub use upgrade_work::{
    DataDirectory, DataUpgrade, PendingRevision, RestoredData, RevisionCommand, TiedRevision,
    UpgradeWork,
};
