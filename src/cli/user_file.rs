//! Reads the passwords, tokens and keys that the user has saved in a file, or pipes to a command.

use crate::Failure;
use jaco_endpoints::BearerToken;
use jaco_model::spec::SecretText;
use jaco_model::{ErrorCode, Fault};
use jaco_pki::JoinToken;
use jaco_text::Form;
use std::fs::File;
use std::io::{self, Read};

/// Reads a file, or for `-` standard input.
pub(crate) fn read(path: &str, form: Form) -> io::Result<String> {
    jaco_text::read(open(path)?, form)
}

fn open(path: &str) -> io::Result<Box<dyn Read>> {
    Ok(if path == "-" { Box::new(io::stdin()) } else { Box::new(File::open(path)?) })
}

/// The passwords that a file can stand for.
#[derive(Debug)]
pub(crate) struct Passwords {
    /// The text without a byte order mark and the white space around it.
    pub(crate) meant: SecretText,
    /// The forms to try next, with which an earlier reader may have set the password.
    pub(crate) others: Vec<SecretText>,
}

impl Passwords {
    /// Reads a file, or for `-` standard input.
    pub(crate) fn read(path: &str) -> io::Result<Passwords> {
        let forms = jaco_text::passwords(&jaco_text::read_bytes(open(path)?)?)?;
        let mut others = Vec::from_iter(forms.into_iter().map(SecretText::new));
        Ok(Passwords { meant: others.remove(0), others })
    }

    pub(crate) fn only(meant: SecretText) -> Passwords {
        Passwords { meant, others: Vec::new() }
    }

    /// Makes `attempt` with each password, for as long as its failure `is_wrong`.
    pub(crate) fn try_each<T>(
        self,
        is_wrong: impl Fn(&Fault) -> bool,
        mut attempt: impl FnMut(SecretText) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut outcome = attempt(self.meant);
        for password in self.others {
            if !outcome.as_ref().err().and_then(Failure::fault).is_some_and(&is_wrong) {
                break;
            }
            outcome = attempt(password);
        }
        outcome
    }
}

/// The beginnings of a token and of a join token.
const TOKEN_PREFIXES: [&str; 2] = ["JACOT-", "JACO1-"];

/// Finds the token or join token in a text. It may be wrapped, or be within any output of the verb
/// that issued it. A damaged one is returned too, so that its parser names the fault.
pub(crate) fn find_token(text: &str) -> Result<String, Fault> {
    let joined: String =
        jaco_text::lines(text).flat_map(|(_, line)| line.split_whitespace()).collect();
    if joined.is_empty() {
        return Err(no_single_token("it is empty"));
    }
    if is_token(&joined) {
        return Ok(joined);
    }
    let candidates = Vec::from_iter(words(text).filter(|(_, word)| has_token_prefix(word)));
    let mut tokens = candidates.iter().filter(|(_, word)| is_token(word));
    let Some((_, token)) = tokens.next() else {
        return Ok(candidates.first().map_or(joined, |(_, word)| (*word).to_owned()));
    };
    match tokens.find(|(_, other)| other != token) {
        Some((line, _)) => Err(no_single_token(&format!("line {line} has a second one"))),
        None => Ok((*token).to_owned()),
    }
}

/// Returns each run of letters, digits and hyphens, with the number of its line.
fn words(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let is_separator = |character: char| !character.is_ascii_alphanumeric() && character != '-';
    jaco_text::lines(text)
        .flat_map(move |(number, line)| line.split(is_separator).map(move |word| (number, word)))
}

fn has_token_prefix(word: &str) -> bool {
    TOKEN_PREFIXES.iter().any(|prefix| word.starts_with(prefix))
}

fn is_token(word: &str) -> bool {
    word.parse::<BearerToken>().is_ok() || word.parse::<JoinToken>().is_ok()
}

fn no_single_token(cause: &str) -> Fault {
    Fault::new(ErrorCode::TokenInvalid, format!("expected one token, but {cause}"))
        .with("reason", "malformed")
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_text::samples;

    fn token(byte: u8) -> String {
        BearerToken { ca_digest: Some([1; 32]), secret: [byte; 32] }.reveal()
    }

    #[test]
    fn a_token_is_found_in_each_output_and_saved_form() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let bearer = token(2);
        let join = JoinToken { digest: [1; 32], secret: [2; 16] }.to_string();
        let command = format!("sudo jaco node join --peer=a:7000 --token={join}");
        for (text, expected) in [
            (format!("{bearer}\n"), &bearer),
            (format!("{}\n{}\n", &bearer[..80], &bearer[80..]), &bearer),
            (
                format!("Token for JACOT-ci (save this; not recoverable): {bearer}\nAdvice.\n"),
                &bearer,
            ),
            (format!("export JACO_TOKEN='{bearer}'\n"), &bearer),
            (format!("Run on the new node:\n  {command}\nValid for one node.\n"), &join),
            (format!("{{\n\"token\": \"{join}\",\n\"command\": \"{command}\"\n}}\n"), &join),
        ] {
            for (form, bytes) in samples::commented(&text) {
                std::fs::write(&file, bytes).unwrap();
                let saved = read(file.path().to_str().unwrap(), Form::Document).unwrap();
                assert_eq!(&find_token(&saved).unwrap(), expected, "{form}: {text}");
            }
        }
    }

    #[test]
    fn a_token_is_not_chosen_among_several() {
        let refusal = |text: &str| find_token(text).unwrap_err().message;
        let both = format!("{}\n\n{}\n", token(2), token(3));
        assert_eq!(refusal(&both), "expected one token, but line 3 has a second one");
        assert_eq!(find_token(&format!("# {both}")).unwrap(), token(3));
        assert_eq!(refusal(" \n"), "expected one token, but it is empty");
    }

    #[test]
    fn only_a_wrong_password_leads_to_the_next_form() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "\u{feff}sesame \r\n").unwrap();
        let attempts = |right: &str, code| {
            let mut count = 0;
            let passwords = Passwords::read(file.path().to_str().unwrap()).unwrap();
            let is_wrong = |fault: &Fault| fault.code == ErrorCode::WrongPassword;
            let outcome = passwords.try_each(is_wrong, |password| {
                count += 1;
                if password.reveal() == right { Ok(()) } else { Err(Fault::new(code, "").into()) }
            });
            (outcome.is_ok(), count)
        };
        assert_eq!(attempts("sesame", ErrorCode::WrongPassword), (true, 1));
        assert_eq!(attempts("\u{feff}sesame", ErrorCode::WrongPassword), (true, 2));
        assert_eq!(attempts("other", ErrorCode::WrongPassword), (false, 3));
        assert_eq!(attempts("other", ErrorCode::TargetUnavailable), (false, 1));
    }
}
