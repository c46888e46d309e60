//! Reads the secrets of a backup target from files and the environment. They are never arguments,
//! which every user of the machine can see.

use crate::Failure;
use crate::user_file::{self, Passwords};
use crate::verbs::file_fault;
use jaco_endpoints::view::TargetLogin;
use jaco_model::spec::SecretText;
use jaco_text::Form;
use std::io;

const ACCESS_KEY: &str = "AWS_ACCESS_KEY_ID";
const SECRET_KEY: &str = "AWS_SECRET_ACCESS_KEY";

/// A larger file was named by mistake.
const FILE_MAX_BYTES: usize = 64 << 10;

/// The flags that say how to log in to a target's server.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoginFlags<'a> {
    /// `--identity`
    pub identity: Option<&'a str>,
    /// `--ssh-password-file`
    pub ssh_password_file: Option<&'a str>,
}

impl LoginFlags<'_> {
    /// Returns the login that the kind of `url` needs.
    pub fn read(self, url: &str) -> Result<TargetLogin, Failure> {
        self.read_with(url, |name| std::env::var(name).ok())
    }

    /// Returns true if the user has given any part of a login.
    pub(super) fn is_given(self, url: &str) -> bool {
        let is_set = |name| std::env::var(name).is_ok_and(|value| !value.is_empty());
        let has_keys = url.starts_with("s3://") && (is_set(ACCESS_KEY) || is_set(SECRET_KEY));
        has_keys || self.identity.is_some() || self.ssh_password_file.is_some()
    }

    fn read_with(
        self,
        url: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<TargetLogin, Failure> {
        let scheme = url.split_once("://").map(|(scheme, _)| scheme);
        match (scheme, self.identity, self.ssh_password_file) {
            (Some("sftp"), Some(path), None) => Ok(TargetLogin::SshKey(read_key(path)?)),
            (Some("sftp"), None, Some(path)) => {
                Ok(TargetLogin::SshPassword(read_passwords(path)?.meant))
            }
            (Some("sftp"), ..) => Err(Failure::usage(
                "an sftp:// target needs either --identity FILE or --ssh-password-file FILE",
            )),
            (Some("s3"), None, None) => s3_login(variable),
            (_, None, None) => Ok(TargetLogin::None),
            _ => Err(Failure::usage("--identity and --ssh-password-file are for sftp:// targets")),
        }
    }
}

fn s3_login(variable: impl Fn(&str) -> Option<String>) -> Result<TargetLogin, Failure> {
    let read = |name| variable(name).filter(|value| !value.is_empty());
    let (Some(access_key), Some(secret_key)) = (read(ACCESS_KEY), read(SECRET_KEY)) else {
        return Err(missing_keys());
    };
    if read("AWS_SESSION_TOKEN").is_some() {
        return Err(expiring_keys());
    }
    Ok(TargetLogin::S3 { access_key, secret_key: SecretText::new(secret_key) })
}

fn missing_keys() -> Failure {
    Failure::usage(format!(
        "an s3:// target needs {ACCESS_KEY} and {SECRET_KEY} in the environment; sudo passes them \
         on with --preserve-env"
    ))
}

fn expiring_keys() -> Failure {
    Failure::usage(
        "AWS_SESSION_TOKEN is set, and such credentials expire; use an access key that lasts",
    )
}

/// Reads a password from a file, or for `-` from standard input.
pub(crate) fn read_passwords(path: &str) -> Result<Passwords, Failure> {
    let passwords = Passwords::read(path).map_err(|error| unreadable(path, &error))?;
    check_size(path, passwords.meant.reveal())?;
    Ok(passwords)
}

pub(crate) fn read_key(path: &str) -> Result<SecretText, Failure> {
    let key = user_file::read(path, Form::Lines).map_err(|error| unreadable(path, &error))?;
    check_size(path, &key)?;
    Ok(SecretText::new(key))
}

fn check_size(path: &str, text: &str) -> Result<(), Failure> {
    match text.len() {
        0 => Err(Failure::usage(format!("{path} is empty"))),
        1..=FILE_MAX_BYTES => Ok(()),
        _ => Err(Failure::usage(format!("{path} is too large for a password or key"))),
    }
}

fn unreadable(path: &str, error: &io::Error) -> Failure {
    match error.kind() {
        io::ErrorKind::InvalidData => Failure::usage(format!("{path}: {error}")),
        _ => file_fault(path, error).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal<T: std::fmt::Debug>(outcome: Result<T, Failure>) -> String {
        outcome.unwrap_err().fault().unwrap().message.clone()
    }

    #[test]
    fn s3_takes_lasting_keys_from_the_environment() {
        let read = |set: &[&str]| {
            let variable =
                |name: &str| if set.contains(&name) { Some(name.to_lowercase()) } else { None };
            LoginFlags::default().read_with("s3://bucket", variable)
        };
        let secret_key = SecretText::new("aws_secret_access_key");
        let wanted = TargetLogin::S3 { access_key: "aws_access_key_id".into(), secret_key };
        assert_eq!(read(&[ACCESS_KEY, SECRET_KEY]).unwrap(), wanted);
        assert!(refusal(read(&[ACCESS_KEY])).contains(SECRET_KEY));
        assert!(refusal(read(&[ACCESS_KEY, SECRET_KEY, "AWS_SESSION_TOKEN"])).contains("expire"));
    }

    #[test]
    fn sftp_takes_one_file_and_other_targets_none() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().to_str();
        let read = |url, identity, ssh_password_file| {
            LoginFlags { identity, ssh_password_file }.read_with(url, |_| None)
        };
        let sftp = "sftp://anna@store/backups";
        assert!(refusal(read(sftp, path, None)).ends_with("is empty"));
        std::fs::write(&file, "two words\n").unwrap();
        let key = SecretText::new("two words\n");
        let password = SecretText::new("two words");
        assert_eq!(read(sftp, path, None).unwrap(), TargetLogin::SshKey(key));
        assert_eq!(read(sftp, None, path).unwrap(), TargetLogin::SshPassword(password));
        assert!(refusal(read(sftp, None, None)).contains("either"));
        assert!(refusal(read(sftp, path, path)).contains("either"));
        assert_eq!(read("dir://node-1/backups", None, None).unwrap(), TargetLogin::None);
        assert!(refusal(read("dir://node-1/backups", path, None)).contains("for sftp://"));
    }

    #[test]
    fn a_key_and_a_password_are_the_same_in_each_saved_form() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().to_str().unwrap();
        let key = "-----BEGIN OPENSSH PRIVATE KEY-----\nb3Bl\n-----END OPENSSH PRIVATE KEY-----\n";
        for (form, bytes) in jaco_text::samples::commented(key) {
            std::fs::write(path, bytes).unwrap();
            assert_eq!(read_key(path).unwrap().reveal(), key, "{form}");
        }
        for (form, bytes) in jaco_text::samples::spaced("#two wörds\n") {
            std::fs::write(path, bytes).unwrap();
            assert_eq!(read_passwords(path).unwrap().meant.reveal(), "#two wörds", "{form}");
        }
        std::fs::write(path, b"w\xf6rd").unwrap();
        assert!(refusal(read_passwords(path)).starts_with(&format!("{path}: line 1: not UTF-8")));
    }
}
