//! [`Reason`]: the ways in which a repository is unavailable, and their remedies.

use jaco_model::{ErrorCode, Fault};
use std::fmt::Display;

const QUOTED_CHARACTERS_MAX: usize = 200;

/// The kinds of failure that have different remedies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    Away,
    Certificate,
    HostKey,
    Password,
    Key,
    Redirect,
    /// The server has no such repository, or hides it from the login.
    Repository,
    Branch,
    /// The server reports an error, or does not answer as a git server does.
    Protocol,
    /// The pack is incomplete, or its objects are not those of the commit.
    Damaged,
}

impl Reason {
    /// Returns a fault with the code `repository_unavailable`.
    pub fn because(self, cause: impl Display) -> Fault {
        let (reason, hint) = match self {
            Reason::Away => ("away", "check the server, and that every node reaches it"),
            Reason::Certificate => (
                "certificate",
                "the certificate must name the URL's host; add a private CA or a self-signed \
                 certificate to the trusted roots of each node",
            ),
            Reason::HostKey => (
                "host_key",
                "if the server's key was replaced on purpose, give the new one with --host-key",
            ),
            Reason::Password => (
                "login",
                "give --user, and --password-file with a token that may read the repository",
            ),
            Reason::Key => ("login", "add the public key to the repository as a deploy key"),
            Reason::Redirect => ("redirect", "give the repository's present address with --url"),
            Reason::Repository => {
                ("repository", "check the URL, and that the login may read the repository")
            }
            Reason::Branch => ("branch", "push the branch, or name another one with --branch"),
            Reason::Protocol => ("protocol", "check that `git clone --depth 1` works with the URL"),
            Reason::Damaged => ("damaged", "if it happens again, run `git fsck` on the server"),
        };
        Fault::new(ErrorCode::RepositoryUnavailable, cause.to_string())
            .with("reason", reason)
            .with("hint", hint)
    }
}

/// Turns the text of a server or a commit into one short line without control characters.
pub fn printable(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text);
    let is_gap = |letter: char| {
        let sets_direction = matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        letter.is_whitespace() || letter.is_control() || sets_direction
    };
    let words = text.split(is_gap).filter(|word| !word.is_empty());
    let letters = words.flat_map(|word| [" ", word]).flat_map(str::chars);
    letters.skip(1).take(QUOTED_CHARACTERS_MAX).collect()
}
