//! Tests with the files that `testdata/make.sh` has made with SOPS and age.

use crate::{Encrypted, Error, Keys};
use jaco_text::samples;
use std::fs;

const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/testdata");

/// One file of each form. All but the first are text.
const FORMS: [&str; 4] = ["token.age", "app.env.age", "app.sops.env", "token.sops"];

fn file(name: &str) -> Vec<u8> {
    fs::read(format!("{DIRECTORY}/{name}")).unwrap()
}

fn text(name: &str) -> String {
    String::from_utf8(file(name)).unwrap()
}

fn original(name: &str) -> Vec<u8> {
    file(&format!("{name}.out"))
}

fn keys() -> Keys {
    Keys::parse(&text("key.txt"))
}

fn decrypt(bytes: impl AsRef<[u8]>) -> Result<Vec<u8>, Error> {
    Encrypted::recognise(bytes.as_ref()).expect("it is encrypted").decrypt(&keys())
}

#[test]
fn each_file_decrypts_to_the_bytes_that_its_program_prints() {
    let mut count = 0;
    for entry in fs::read_dir(DIRECTORY).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        let Some(name) = name.strip_suffix(".out") else { continue };
        assert_eq!(decrypt(file(name)), Ok(original(name)), "{name}");
        assert!(Encrypted::recognise(&original(name)).is_none(), "{name}");
        count += 1;
    }
    assert_eq!(count, 16);
}

#[test]
fn a_file_may_be_saved_in_any_form() {
    for name in &FORMS[1..] {
        for (form, bytes) in samples::spaced(&text(name)) {
            assert_eq!(decrypt(bytes), Ok(original(name)), "{name}: {form}");
        }
    }
    for (form, bytes) in samples::encodings(&text("rare.sops.env").replace('\n', "\r\n")) {
        assert_eq!(decrypt(bytes), Ok(original("rare.sops.env")), "{form}");
    }
}

#[test]
fn a_file_with_all_values_in_quotes_does_not_pass_as_plain() {
    for quote in ['"', '\''] {
        let stored = text("app.sops.env");
        let variables = stored.lines().filter_map(|line| line.split_once('='));
        let lines = variables.map(|(name, value)| format!("{name}={quote}{value}{quote}"));
        let error = decrypt(Vec::from_iter(lines).join("\n")).unwrap_err();
        assert!(error.to_string().contains("in quotes"), "{error}");
    }
}

#[test]
fn a_file_that_only_mentions_encryption_is_plain() {
    for plain in [
        "PATTERN='ENC[AES256_GCM,data:'\n",
        "A=b\nsops_version=3.13.3\n",
        "#A=ENC[AES256_GCM,data:YQ==]\nB=c\n",
        "PASSWORD=ENC[PKCS7,abc]\n",
        "sops:\n  enabled: true\n",
        "{\"data\": \"a\", \"sops\": {}}",
        "grep -q 'ENC[AES256_GCM,data:' file\n",
        "key: |\n  -----BEGIN AGE ENCRYPTED FILE-----\n",
    ] {
        assert!(Encrypted::recognise(plain.as_bytes()).is_none(), "{plain}");
    }
}

#[test]
fn another_key_fails_with_the_recipients_that_the_file_lists() {
    let other = Keys::parse(&text("other-key.txt"));
    let with_other = |name: &str| Encrypted::recognise(&file(name)).unwrap().decrypt(&other);
    for name in FORMS {
        let recipients = if name.contains("sops") { keys().public() } else { Vec::new() };
        assert_eq!(with_other(name), Err(Error::NoKey { recipients }), "{name}");
    }
    assert_eq!(with_other("two-keys.sops.env"), Ok(original("app.sops.env")));
}

#[test]
fn keys_are_found_on_one_line_and_beside_those_of_plugins() {
    let both = text("other-key.txt") + "AGE-PLUGIN-YUBIKEY-1QQQ\n" + &text("key.txt");
    let one_line = Vec::from_iter(jaco_text::lines(&both).map(|(_, line)| line)).join(" ");
    for found in [Keys::parse(&both), Keys::parse(&one_line)] {
        assert_eq!(found.public()[1..], keys().public());
        assert!(!format!("{found:?}").contains("SECRET"));
    }
}

#[test]
fn a_change_without_sops_makes_the_mac_wrong() {
    let whole = text("app.sops.env");
    let mut swapped = Vec::from_iter(whole.lines());
    swapped.swap(1, 2);
    for changed in [
        format!("{whole}ADDED=1\n"),
        format!("{whole}ADDED=1\nsops_mac_only_encrypted=true\n"),
        whole.replace("\nPIN=", "\n#PIN="),
        whole.replace("\nPIN=", "\nRENAMED="),
        whole.replace("sops_lastmodified=2", "sops_lastmodified=3"),
        swapped.join("\n"),
        text("partly.sops.env").replace("PIN=42", "PIN=43"),
        text("empty.sops").replace("\"data\": \"\"", "\"data\": \"added\""),
    ] {
        let expected = Error::WrongMac { recipients: keys().public() };
        assert_eq!(decrypt(&changed), Err(expected), "{changed}");
    }
    let allowed = decrypt(text("partial-mac.sops.env").replace("PIN=42", "PIN=43"));
    assert!(String::from_utf8(allowed.unwrap()).unwrap().contains("PIN=43"));
}

#[test]
fn a_damaged_file_does_not_pass_as_plain() {
    let whole = text("app.sops.env");
    for (damaged, cause) in [
        (format!("<<<<<<< HEAD\n{whole}"), "line 1 is not NAME=value"),
        (whole.repeat(2), "repeats a field of SOPS"),
        (whole.split("sops_").next().unwrap().to_owned(), "lacks the fields"),
        (text("token.sops")[..60].to_owned(), "line 2 is not valid JSON"),
        (text("app.env.age")[..200].to_owned(), "was cut"),
        ("\u{feff}age-encryption.org/v1\r\n".to_owned(), "was cut or changed"),
    ] {
        let error = decrypt(damaged).unwrap_err();
        assert!(error.to_string().contains(cause) && !error.is_unsupported(), "{error}");
    }
}

#[test]
fn no_cut_or_changed_byte_gives_another_result() {
    let keys = keys();
    for name in ["token.age", "empty.age", "app.env.age", "token.sops", "partly.sops.env"] {
        let whole = file(name);
        let expected = original(name);
        // The MAC covers neither comments nor the names of unencrypted values.
        let first = whole.windows(5).position(|window| window == b"sops_").unwrap_or(0);
        for index in (first..whole.len()).step_by(3) {
            let mut changed = whole.clone();
            changed[index] ^= 1;
            for bytes in [&changed[..], &whole[..index]] {
                let Some(encrypted) = Encrypted::recognise(bytes) else { continue };
                match encrypted.decrypt(&keys) {
                    Ok(result) => assert_eq!(result, expected, "{name}, byte {index}"),
                    Err(error) => assert!(!error.to_string().contains("marker"), "{error}"),
                }
            }
        }
    }
}

#[test]
fn other_forms_and_keys_are_unsupported() {
    for (name, cause) in [
        ("tree.sops.yaml", "YAML"),
        ("tree.sops.json", "JSON"),
        ("tree.sops.ini", "INI"),
        ("groups.sops.env", "key groups"),
        ("groups.sops", "key groups"),
        ("pgp.sops.env", "PGP"),
        ("passphrase.age", "passphrase"),
    ] {
        let error = decrypt(file(name)).unwrap_err();
        assert!(error.is_unsupported() && error.to_string().contains(cause), "{name}: {error}");
    }
}
