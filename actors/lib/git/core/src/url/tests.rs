//! The addresses that forges print, and those that people get wrong.

use super::*;
use proptest::prelude::*;

fn url(text: &str) -> Url {
    text.parse().unwrap()
}

#[test]
fn spellings_of_one_address_are_equal() {
    for (given, canonical) in [
        ("https://Git.Example:443/me/shop.git/", "https://git.example/me/shop.git"),
        ("https://token@git.example/me/shop", "https://git.example/me/shop"),
        ("https://git.example/My Shop/_git/é", "https://git.example/My%20Shop/_git/%C3%A9"),
        ("http://[::1]:3000/", "http://[::1]:3000"),
        ("ssh://git@git.example:22/shop", "ssh://git@git.example/shop"),
        ("git@[::1]:shop/", "git@[::1]:shop"),
    ] {
        assert_eq!(url(given).without_user(), url(canonical));
        assert_eq!(url(canonical).to_string(), canonical);
    }
    assert_eq!(url("https://me%40mail.example@git.example/a").user(), Some("me@mail.example"));
}

#[test]
fn ssh_gets_the_port_and_the_path_that_git_would_use() {
    for (given, port, path) in [
        ("git@git.example:me/shop.git", 22, "me/shop.git"),
        ("git@git.example:7999/shop.git", 22, "7999/shop.git"),
        ("git@git.example:v3/My%20Shop", 22, "v3/My%20Shop"),
        ("ssh://git@git.example:7999/My%20Shop", 7999, "/My Shop"),
        ("ssh://git@git.example/~me/shop", 22, "~me/shop"),
        ("git@git.example:Ann's", 22, r"Ann'\''s"),
    ] {
        assert_eq!(url(given).port(), port);
        assert_eq!(url(given).ssh_command(), format!("git-upload-pack '{path}'"));
    }
}

#[test]
fn a_refusal_has_the_cause_and_no_secret() {
    for (given, cause) in [
        ("https://me:hush@git.example/shop", "password"),
        ("https://me%3Ahush@git.example/shop", "password"),
        ("me:hush@git.example:shop", "password"),
        ("https://me:hush/@git.example/shop", "port"),
        ("https://git.example/shop?token=hush", "`?`"),
        ("https://git.example/shop#main", "--branch"),
        ("https://git.example/shop\n", "control"),
        ("https:///shop", "host"),
        ("git://git.example/shop", "does not begin"),
        ("file:///srv/shop", "does not begin"),
        ("/srv/a@b:c", "neither"),
        ("alias:shop", "neither"),
        ("ssh://git.example/shop", "no user"),
        ("ssh://git@git.example:me/shop", "port"),
        ("git@git.example", "no path"),
        ("git@git.example:--help", "option"),
    ] {
        let fault = given.parse::<Url>().unwrap_err();
        assert_eq!(fault.code, ErrorCode::Usage);
        assert!(fault.message.contains(cause), "{given}: {fault:?}");
        assert!(!format!("{fault:?}").contains("hush"));
    }
}

proptest! {
    #[test]
    fn the_text_of_an_address_parses_to_the_same(
        text in r"(https://|ssh://|)([a%24F@é ]{1,5}@)?(a\.B|\[::1\])(:22|:|)[/a%20é @:~]{0,8}",
    ) {
        if let Ok(parsed) = text.parse::<Url>() {
            prop_assert_eq!(url(&parsed.to_string()), parsed);
        }
    }
}
