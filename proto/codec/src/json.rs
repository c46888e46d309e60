//! The JSON of the values that the state stores or hashes.

use jaco_model::{command, entity, local_backup, retired_deployment};

/// A type whose encoder and decoder are compiled with this implementation, not with their callers.
pub trait Json: Sized {
    /// Returns the canonical encoding, with fields in declaration order and maps in key order.
    fn to_json(&self) -> Vec<u8>;

    /// Decodes one value.
    ///
    /// # Errors
    /// Fails if `text` is not the JSON of this type.
    fn from_json(text: &[u8]) -> serde_json::Result<Self>;
}

/// Implements [`Json`] for each listed type, by its `Serialize` and `Deserialize`.
#[macro_export]
macro_rules! impl_json {
    ($($stored:ty),* $(,)?) => {
        $(impl $crate::Json for $stored {
            fn to_json(&self) -> Vec<u8> {
                ::serde_json::to_vec(self)
                    .expect("stored types have text keys and no failing serialiser")
            }

            fn from_json(text: &[u8]) -> ::serde_json::Result<Self> {
                ::serde_json::from_slice(text)
            }
        })*
    };
}

impl_json!(
    command::Command,
    entity::AcmeAccount,
    entity::AcmeDirectoryState,
    entity::AcmeOrder,
    entity::BackupTarget,
    entity::Block,
    entity::Certificate,
    entity::ChallengeToken,
    entity::ClusterBackup,
    entity::ClusterEvent,
    entity::ClusterMeta,
    entity::ClusterNetwork,
    entity::Credential,
    entity::DataOperation,
    entity::Deployment,
    entity::Entry,
    entity::EntryNode,
    entity::ExposedCertificate,
    entity::Follow,
    entity::GroupRecord,
    entity::ImageFollow,
    entity::Incident,
    entity::Instance,
    entity::JoinToken,
    entity::Keyring,
    entity::Node,
    entity::Object,
    entity::Quarantine,
    entity::Recovery,
    entity::Rekey,
    entity::Replica,
    entity::RevisionRecord,
    entity::Rollout,
    entity::Run,
    entity::ScheduleRecord,
    entity::ScopeRecord,
    entity::SecretSetting,
    entity::SlotAddress,
    entity::Standby,
    entity::StoredImage,
    entity::Token,
    entity::Tombstone,
    entity::Volume,
    entity::VolumeCopy,
    local_backup::LocalRepository,
    retired_deployment::RetiredDeployment,
);
