//! Checks the flags of `follow add`, and reads the secrets that they name.

use super::Add;
use crate::output::prompt::{has_terminal, require_yes};
use crate::project::commit::OWN_VARIABLES;
use crate::project::input_flags::InputFlags;
use crate::time::parse_duration_flag;
use crate::verbs::data::volume::login::{read_key, read_passwords};
use crate::verbs::follow::checkout::Checkout;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{FollowRequest, FollowValues, GitLogin};
use jaco_git_core::{Scheme, Url, check_branch};
use jaco_model::entity::Follow;
use jaco_model::spec::SecretText;

/// Returns the request, but for its scope, which depends on the deployment's name.
pub(super) fn of(
    globals: &Globals,
    verb: &Add,
    flags: &InputFlags,
    checkout: &Checkout,
) -> Result<FollowRequest, Failure> {
    let url = url(verb, checkout)?;
    let request = FollowRequest {
        url: url.without_user().to_string(),
        branch: branch(verb, checkout)?,
        every_seconds: every_seconds(&verb.every)?,
        login: login(verb, &url)?,
        host_key: verb.host_key.clone(),
        project: checkout.project(flags)?,
        values: FollowValues {
            env: flags.env.iter().map(|item| variable(item)).collect::<Result<_, _>>()?,
            age_key: verb.age_key_file.as_deref().map(age_key).transpose()?,
        },
        deploys_all: false,
        allows_privileged: verb.allow_privileged,
    };
    if url.scheme() == Scheme::Http {
        confirm_plain_http(globals)?;
    }
    Ok(request)
}

/// Parses `--scope`.
pub(super) fn deploys_all(scope: Option<&str>, name: &str) -> Result<bool, Failure> {
    match scope {
        None => Ok(false),
        Some("deploy") => Ok(true),
        Some(scope) if scope.strip_prefix("deploy:") == Some(name) => Ok(false),
        Some(scope) => {
            Err(Failure::usage(format!("--scope: {scope} is not deploy or deploy:{name}")))
        }
    }
}

fn url(verb: &Add, checkout: &Checkout) -> Result<Url, Failure> {
    if let Some(given) = &verb.url {
        return Ok(given.parse()?);
    }
    let next = "this is the address of the checkout's remote; name another with --url";
    Ok(checkout.url()?.parse::<Url>().map_err(|fault| fault.with("next", next))?)
}

fn branch(verb: &Add, checkout: &Checkout) -> Result<String, Failure> {
    let written = verb.branch.clone().map_or_else(|| checkout.branch(), Ok)?;
    let name = written.strip_prefix("refs/heads/").unwrap_or(&written);
    check_branch(name)?;
    Ok(name.to_owned())
}

fn every_seconds(text: &str) -> Result<u64, Failure> {
    let every = parse_duration_flag("--every", text)?;
    if every < Follow::EVERY_MIN {
        let shortest = Follow::EVERY_MIN.std().as_secs();
        return Err(Failure::usage(format!("--every: {text} is less than {shortest}s")));
    }
    Ok(every.std().as_secs())
}

/// Without any flag there is no login, and the cluster keeps the one that it has for this address.
fn login(verb: &Add, url: &Url) -> Result<GitLogin, Failure> {
    if url.scheme() == Scheme::Ssh {
        if verb.user.is_some() || verb.password_file.is_some() {
            return Err(Failure::usage(
                "an SSH address takes --identity; --user and --password-file need --url https://…",
            ));
        }
        let key = verb.identity.as_deref().map(read_key).transpose()?;
        return Ok(key.map_or(GitLogin::None, GitLogin::SshKey));
    }
    if verb.identity.is_some() || verb.host_key.is_some() {
        return Err(Failure::usage("--identity and --host-key need --url with an SSH address"));
    }
    match (verb.user.as_deref().or(url.user()), &verb.password_file) {
        (Some(user), Some(file)) => {
            Ok(GitLogin::Password { user: user.to_owned(), password: read_passwords(file)?.meant })
        }
        (None, Some(_)) => Err(Failure::usage("--password-file needs --user")),
        (_, None) if verb.user.is_some() => Err(Failure::usage("--user needs --password-file")),
        (_, None) => Ok(GitLogin::None),
    }
}

/// Parses `--env`. A name alone gets the value that it has in the user's shell now.
fn variable(item: &str) -> Result<(String, SecretText), Failure> {
    let (name, value) = match item.split_once('=') {
        Some((name, value)) => (name, Some(value.to_owned())),
        None => (item, std::env::var(item).ok()),
    };
    let is_legal = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let starts_well = name.starts_with(|letter: char| !letter.is_ascii_digit());
    if !starts_well || !name.chars().all(is_legal) {
        // It is not quoted, because it may be a value without its name.
        return Err(Failure::usage("--env takes KEY=VALUE, or the name of a variable"));
    }
    if OWN_VARIABLES.contains(&name) {
        return Err(Failure::usage(format!("--env: a follow sets {name} itself")));
    }
    let value =
        value.ok_or_else(|| Failure::usage(format!("--env: {name} is not set in this shell")))?;
    Ok((name.to_owned(), SecretText::new(value)))
}

fn age_key(path: &str) -> Result<SecretText, Failure> {
    let has_key = |text: &str| !jaco_decrypt::Keys::parse(text).is_empty();
    if has_key(path) {
        return Err(Failure::usage("--age-key-file takes the name of a file, and not the key"));
    }
    let text = read_key(path)?;
    if !has_key(text.reveal()) {
        return Err(Failure::usage(format!("--age-key-file: {path} has no private key of age")));
    }
    Ok(text)
}

fn confirm_plain_http(globals: &Globals) -> Outcome {
    let risk = "http:// is not encrypted, so others on the network can read the login and change \
                what is deployed";
    if globals.yes {
        return Ok(());
    }
    if !has_terminal() {
        return Err(Failure::usage(format!("{risk}; use https://, or pass --yes")));
    }
    require_yes(&format!("{risk}. Continue?"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use argh::FromArgs;

    /// `FILE` in the line is a file with a password.
    fn request(line: &str) -> Result<FollowRequest, Failure> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "sesame\r\n").unwrap();
        let line = format!("--branch refs/heads/main --url {line}");
        let line = line.replace("FILE", file.path().to_str().unwrap());
        let verb = Add::from_args(&["add"], &Vec::from_iter(line.split(' '))).unwrap();
        let globals = Globals::plain();
        let checkout = Checkout { root: std::env::current_dir().unwrap() };
        of(&globals, &verb, &verb.input_flags(&globals, None), &checkout)
    }

    #[test]
    fn the_user_of_an_address_goes_into_the_login() {
        let request =
            request("https://ann@example.com/a --password-file FILE --env A=b=c").unwrap();
        assert_eq!([request.url, request.branch], ["https://example.com/a", "main"]);
        let password = SecretText::new("sesame");
        assert_eq!(request.login, GitLogin::Password { user: "ann".into(), password });
        assert_eq!(request.values.env["A"].reveal(), "b=c");
    }

    #[test]
    fn flags_that_do_not_fit_are_refused_without_their_secrets() {
        for (line, words) in [
            ("git://example.com/a", "https://"),
            ("https://ann:sesame@example.com/a", "password"),
            ("https://example.com/a --every 9s", "less than 10s"),
            ("https://example.com/a --user ann", "needs --password-file"),
            ("https://example.com/a --password-file FILE", "needs --user"),
            ("https://example.com/a --identity FILE", "an SSH address"),
            ("git@example.com:a --password-file FILE", "takes --identity"),
            ("git@example.com:a --age-key-file FILE", "no private key"),
            ("git@example.com:a --env-file ../prod.env", "outside the checkout"),
            ("git@example.com:a --env JACO_COMMIT=1", "sets JACO_COMMIT itself"),
            ("git@example.com:a --env NO_SUCH_VARIABLE", "is not set"),
            ("git@example.com:a --env sesame!", "KEY=VALUE"),
        ] {
            let failure = request(line).unwrap_err();
            let text = format!("{failure:?}");
            assert!(failure.is(jaco_model::ErrorCode::Usage), "{line}: {text}");
            assert!(text.contains(words) && !text.contains("sesame"), "{line}: {text}");
        }
    }

    #[test]
    fn a_scope_is_that_of_all_deployments_or_of_this_one() {
        let parsed = ["deploy", "deploy:shop", "deploy:blog", "admin"]
            .map(|scope| deploys_all(Some(scope), "shop").ok());
        assert_eq!(parsed, [Some(true), Some(false), None, None]);
    }
}
