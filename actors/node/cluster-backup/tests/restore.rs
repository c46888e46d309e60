//! Restores the backup of a released cluster, and refuses every damaged form of it.

#![expect(clippy::unwrap_used, reason = "the helpers of tests fail by panicking")]

use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use jaco_cluster_backup::{Identities, Report, RestoreOptions, check, extract, restore};
use jaco_content::Local;
use jaco_membership::{Found, Host};
use jaco_model::{ErrorCode, Fault, level};
use jaco_queries::live_content;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::fs;
use std::io::{Read, Write};
use std::path::Path;

const RELEASED: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/releases/1049ead8/backup.tar.gz");

type Files = Vec<(String, Vec<u8>)>;

fn released() -> Vec<u8> {
    fs::read(RELEASED).unwrap()
}

fn host(data_dir: &Path) -> Host {
    let variables = [("JACO_DATA_DIR".to_owned(), data_dir.display().to_string())].into();
    let loaded = jaco_config::load_with(Some("/dev/null".as_ref()), &variables, &[].into());
    let config = loaded.unwrap().config;
    let clock = jaco_kit::Clock::new();
    Host { config, version: concat!("v", env!("CARGO_PKG_VERSION")), opens_ports: false, clock }
}

fn restore_into(data_dir: &Path, backup: &[u8]) -> Result<Report, Fault> {
    restore(backup, &Identities::default(), &host(data_dir), &RestoreOptions::default())
}

/// Returns the error, after checking that all three commands give it and leave nothing behind.
fn refusal(backup: &[u8]) -> Fault {
    let directory = tempfile::tempdir().unwrap();
    let keys = Identities::default();
    let fault = check(backup, &keys).unwrap_err();
    assert_eq!(restore_into(directory.path(), backup).unwrap_err().code, fault.code);
    assert_eq!(extract(backup, &keys, &directory.path().join("out")).unwrap_err().code, fault.code);
    assert_eq!(fs::read_dir(&directory).unwrap().count(), 0, "{fault}");
    fault
}

/// Returns the released backup with changed files. With `sums`, `SHA256SUMS` follows the change.
fn repacked(sums: bool, change: impl FnOnce(&mut Files)) -> Vec<u8> {
    let bytes = released();
    let mut files = Files::new();
    for entry in tar::Archive::new(GzDecoder::new(&bytes[..])).entries().unwrap() {
        let mut entry = entry.unwrap();
        let mut content = Vec::new();
        entry.read_to_end(&mut content).unwrap();
        files.push((entry.path().unwrap().display().to_string(), content));
    }
    let mut last = files.pop().unwrap();
    change(&mut files);
    if sums {
        let line = |(name, bytes): &(String, Vec<u8>)| {
            format!("{}  {name}\n", hex::encode(Sha256::digest(bytes)))
        };
        last.1 = files.iter().map(line).collect::<String>().into();
    }
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), flate2::Compression::fast()));
    for (name, content) in files.iter().chain([&last]) {
        let mut header = tar::Header::new_gnu();
        // `set_path` would refuse a path that leaves its directory.
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_size(content.len() as u64);
        header.set_cksum();
        archive.append(&header, &content[..]).unwrap();
    }
    archive.into_inner().unwrap().finish().unwrap()
}

fn with_meta(key: &str, value: Value) -> Vec<u8> {
    repacked(true, |files| {
        let mut meta: Value = serde_json::from_slice(&files[0].1).unwrap();
        meta[key] = value;
        files[0].1 = meta.to_string().into();
    })
}

#[test]
fn the_backup_of_a_released_cluster_is_restored_whole() {
    let directory = tempfile::tempdir().unwrap();
    let report = restore_into(directory.path(), &released()).unwrap();
    assert_eq!((report.name.as_str(), report.epoch), ("home", 2));
    let Found::Member(storage) = jaco_membership::open(&host(directory.path())).unwrap() else {
        panic!("no member")
    };
    let state = jaco_wiring::decode_state(0, &storage.1.snapshot).unwrap();
    state.check().unwrap();
    assert_eq!((state.nodes.len(), state.feature_level()), (1, level::NEWEST));
    assert_eq!(state.current(&"shop".into()).unwrap().spec.files().count(), 5);
    let store = Local::open(directory.path(), &state).unwrap().unwrap();
    assert_eq!(
        Local::inventory(directory.path(), &state).complete,
        live_content(&state).into_iter().cloned().collect()
    );
    let secret = store.reader(&state.objects.values().next().unwrap().content).unwrap();
    assert_eq!(std::io::read_to_string(secret).unwrap(), "a secret of the cluster");

    let again = restore_into(directory.path(), &released()).unwrap_err();
    assert_eq!(again.code, ErrorCode::ClusterAlreadyInitialized);
}

#[test]
fn a_project_is_extracted_with_its_files() {
    let directory = tempfile::tempdir().unwrap();
    let target = directory.path().join("out");
    let report = extract(&released()[..], &Identities::default(), &target).unwrap();
    assert_eq!(report.steps.last(), Some(&format!("jaco apply {}/shop", target.display())));
    let read = |path: &str| fs::read_to_string(target.join(path)).unwrap();
    assert_eq!(read("shop/site/index.html"), "a project's directory");
    assert!(read("shop/compose.yaml").contains("../_values/shop/secret-0-password"));
    assert_eq!(read("_values/shop/secret-0-password"), "a project's secret");
    let again = extract(&released()[..], &Identities::default(), &target).unwrap_err();
    assert_eq!(again.code, ErrorCode::AlreadyExists);
}

#[test]
fn a_cut_or_flipped_backup_is_refused() {
    let whole = released();
    // The first bytes of gzip hold a time and a system, which no checksum covers.
    for at in (10..whole.len()).step_by(whole.len() / 25).chain([whole.len() - 1]) {
        assert_eq!(refusal(&whole[..at]).code, ErrorCode::BackupInvalid, "cut at {at}");
        let mut flipped = whole.clone();
        flipped[at] ^= 0x10;
        refusal(&flipped);
    }
}

#[test]
fn each_bad_archive_is_refused_with_its_cause() {
    let identities = Identities::default();
    check(&repacked(true, |_| ())[..], &identities).unwrap();
    let file = |name: &str| (name.to_owned(), b"x".to_vec());
    for (backup, reason, words) in [
        (Vec::new(), "foreign", "no backup"),
        (b"services: {}\n".to_vec(), "foreign", "no backup"),
        (repacked(true, |files| files[0] = file("notes.txt")), "foreign", "notes.txt"),
        (repacked(true, |files| files[0] = file("meta.json")), "foreign", "no backup of JACO"),
        (repacked(true, |files| files[1].1 = vec![0; 8 << 20]), "foreign", "no snapshot"),
        (repacked(true, |files| files.push(file("content/../../x"))), "foreign", "../x"),
        (repacked(true, |files| files.push(file("/etc/passwd"))), "foreign", "/etc/passwd"),
        (repacked(true, |files| files.push(files[3].clone())), "foreign", "content/"),
        (repacked(true, |files| files[3].1 = vec![0; 8 << 20]), "too_large", "inflates"),
        (repacked(false, |files| files[3].1[0] ^= 1), "altered", "content/"),
        (repacked(false, |files| _ = files.pop()), "altered", "other files"),
        (with_meta("cluster_id", json!("another")), "altered", "another state"),
        ([released(), released()].concat(), "altered", "goes on"),
    ] {
        let fault = refusal(&backup);
        assert_eq!(fault.detail("reason"), Some(reason), "{fault}");
        assert!(fault.message.contains(words), "{fault}");
    }
    for key in ["schema_version", "feature_level"] {
        assert_eq!(refusal(&with_meta(key, json!(99))).code, ErrorCode::VersionSkew);
    }
    let directory = tempfile::tempdir().unwrap();
    let endless = restore_into(directory.path(), &with_meta("content_bytes", json!(1_u64 << 60)));
    assert_eq!(endless.unwrap_err().code, ErrorCode::StorageLow);
}

#[test]
fn an_encrypted_backup_needs_its_key_and_all_its_bytes() {
    use age::secrecy::ExposeSecret;
    #[expect(deprecated, reason = "recovery keys are of this type")]
    let [key, other] = [(); 2].map(|()| age::x25519::Identity::generate());
    let recipient = key.to_public();
    let encryptor = age::Encryptor::with_recipients([&recipient as _].into_iter()).ok().unwrap();
    let mut writer = encryptor.wrap_output(Vec::new()).unwrap();
    writer.write_all(&released()).unwrap();
    let encrypted = writer.finish().unwrap();
    let file = |key: &age::x25519::Identity| {
        Identities::parse(&format!(
            "\u{feff}# a comment\r\n{}\r\n",
            key.to_string().expose_secret()
        ))
        .unwrap()
    };
    check(&encrypted[..], &file(&key)).unwrap();
    assert_eq!(refusal(&encrypted).detail("reason"), Some("key"));
    assert_eq!(check(&encrypted[..], &file(&other)).unwrap_err().detail("reason"), Some("key"));
    for end in [30, 200, encrypted.len() - 1] {
        let fault = check(&encrypted[..end], &file(&key)).unwrap_err();
        assert_eq!(fault.code, ErrorCode::BackupInvalid, "{fault}");
    }
}
