//! The reasons why a file cannot be decrypted, each with its remedy.

/// The reason why a file cannot be decrypted. In its text, "it" is the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Only SOPS lists the public keys of a file. For age, `recipients` is empty.
    #[error("{}", encrypted_to(.recipients))]
    NoKey { recipients: Vec<String> },
    #[error("it was changed after its encryption, so its MAC is wrong")]
    WrongMac { recipients: Vec<String> },
    #[error("it is encrypted, but {0}")]
    Damaged(String),
    #[error("it is in the {0} form of SOPS, and JACO decrypts only the dotenv and binary forms")]
    OtherForm(&'static str),
    #[error("it is encrypted {0}, which JACO does not support")]
    OtherKey(&'static str),
}

impl Error {
    pub(crate) fn damaged(cause: impl Into<String>) -> Error {
        Error::Damaged(cause.into())
    }

    /// Returns true if the file may be sound, but needs something that this crate lacks.
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Error::OtherForm(_) | Error::OtherKey(_))
    }

    /// Returns the public keys of the file, if they are known.
    pub fn recipients(&self) -> &[String] {
        match self {
            Error::NoKey { recipients } | Error::WrongMac { recipients } => recipients,
            Error::Damaged(_) | Error::OtherForm(_) | Error::OtherKey(_) => &[],
        }
    }

    /// Returns the remedy.
    pub fn hint(&self) -> &'static str {
        match self {
            Error::NoKey { .. } => "pass its private key with --age-key-file",
            Error::WrongMac { .. } => {
                "go back to an earlier version, and change it with `sops edit`"
            }
            Error::Damaged(_) => "go back to an earlier version, or encrypt the original again",
            Error::OtherForm(_) => {
                "encrypt the original with `--input-type binary --output-type binary`"
            }
            Error::OtherKey(_) => "encrypt the original to a key from `age-keygen`",
        }
    }
}

fn encrypted_to(recipients: &[String]) -> String {
    if recipients.is_empty() {
        return "it is encrypted with age".to_owned();
    }
    format!("it is encrypted to {}", recipients.join(" and "))
}
