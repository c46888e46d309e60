//! The addresses and logins that `follow add` refuses, and the commits that a follow refuses.

use super::project::{Git, Project, REPOSITORY, version, web};
use anyhow::{Context, Result, ensure};
use jaco_it::{Cluster, with_cluster};
use jaco_lab::{GitServer, GitSshServer};
use serde_json::{Value, json};
use std::fs;

const MARKER: &str = "marker-of-the-node";

/// Files from the real `sops` and `age`, with their keys.
const ENCRYPTED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../actors/lib/decrypt/testdata");
/// The value of `PLAIN` in `app.sops.env`.
const DECRYPTED: &str = "hunter2-marker";

#[test]
fn a_follow_reads_only_its_repository_and_tells_no_secret() -> Result<()> {
    with_cluster("follow-refusals", 1, 0, |cluster| {
        let git = Git::start(cluster, 1)?;
        let shop = git.project(cluster.node(0), "shop");
        shop.push(&version("first"))?;
        a_refused_add_changes_nothing(&shop).context("refused adds")?;
        each_transport_deploys(cluster, &shop).context("transports")?;
        no_file_of_the_node_is_read(&shop).context("files of the node")?;
        content_that_is_not_fetched_is_refused(&shop).context("unfetched content")?;
        a_malformed_tree_is_refused(&shop).context("malformed trees")?;
        only_the_key_of_the_follow_decrypts(&shop).context("encrypted files")?;
        tells_no_secret(&shop)
    })
}

fn a_refused_add_changes_nothing(shop: &Project<'_>) -> Result<()> {
    let server = &shop.git.server;
    let login = shop.git.login();
    let https = server.https_url(REPOSITORY);
    let index = shop.node.settled_index()?;
    for (flags, exit, words) in [
        (format!("--url {}", https.replace("https", "git")), 2, "https://"),
        (format!("--url {}", https.replace("//", &format!("//ann:{MARKER}@"))), 2, "password"),
        (format!("--url {} {login}", server.http_url(REPOSITORY)), 2, "--yes"),
        (format!("--every 9s {login}"), 2, "10s"),
        (String::new(), 1, "repository_unavailable"),
        (format!("--branch absent {login}"), 1, "absent"),
        (format!("--url {} {login}", server.https_url("absent")), 1, "repository_unavailable"),
    ] {
        let polls = server.polls()?;
        let run = shop.jaco(&format!("follow add {flags}"))?.exits(exit)?;
        ensure!(run.stderr.contains(words) && !run.stderr.contains(MARKER), "{run:?}");
        ensure!(server.polls()? <= polls + 2, "repeating a refused login may lock its account");
    }
    ensure!(shop.node.raft_index()? == index, "a refused command has changed the cluster");
    Ok(())
}

fn each_transport_deploys(cluster: &Cluster, shop: &Project<'_>) -> Result<()> {
    let server = &shop.git.server;
    let deploys = |text: &str| {
        shop.push(&version(text))?;
        shop.resume()?.exits(0)?;
        shop.serves("web", "/env?name=VERSION", text)
    };
    shop.add(&format!("--name shop --yes --url {}", server.http_url(REPOSITORY)))?.exits(0)?;
    deploys("http")?;
    let mut other_key = None::<String>;
    for has_protocol_2 in [true, false] {
        let sshd = GitSshServer::start(cluster.lab().address(), has_protocol_2)?;
        let url = sshd.url(&server.bare(REPOSITORY));
        let add =
            format!("follow add --name shop --url {url} --identity {}", sshd.identity().display());
        if let Some(key) = other_key.replace(sshd.host_key()?) {
            let path = shop.git.checkout.path().join("shop").display().to_string();
            let args = Vec::from_iter(add.split(' ').chain([&*path, "--host-key", &key]));
            ensure!(shop.node.fails(1, &args)?["code"] == "repository_unavailable");
        }
        ensure!(shop.jaco(&add)?.exits(0)?.stderr.contains("Host key: "));
        deploys(&format!("ssh {has_protocol_2}"))?;
    }
    shop.add("--name shop")?.exits(0).map(drop)
}

/// Returns a project with further keys in its service and at its top level.
fn project(service: Value, mut top: Value) -> Value {
    top["services"] = web(service)["services"].take();
    top
}

fn with_secret(file: &str) -> Value {
    project(json!({ "secrets": ["a"] }), json!({ "secrets": { "a": { "file": file } } }))
}

fn no_file_of_the_node_is_read(shop: &Project<'_>) -> Result<()> {
    let marker = shop.node.host().data_dir().join("marker").display().to_string();
    fs::write(&marker, format!("A={MARKER}\n"))?;
    shop.git.checkout.link("shop/link", &marker)?;
    let mut projects = vec![web(json!({ "volumes": ["./link:/a:ro"] }))];
    for path in [&marker, &format!("../../../../../..{marker}"), "./link"] {
        projects.extend([
            web(json!({ "env_file": path })),
            web(json!({ "extends": { "file": path, "service": "a" } })),
            project(json!({}), json!({ "include": [path] })),
            with_secret(path),
        ]);
    }
    for compose in projects {
        shop.push(&compose)?;
        let refused = shop.is_refused("failed", "validation_failed", "out of the repository");
        refused.with_context(|| compose.to_string())?;
        ensure!(!shop.row()?.to_string().contains(MARKER), "{compose}");
    }
    shop.push(&web(json!({ "volumes": [format!("{marker}:/a:ro")] })))?;
    shop.is_refused("blocked", "privileged_required", "web")?;
    shop.push(&version("${HOSTNAME}"))?;
    shop.is_refused("failed", "interpolation_failed", "HOSTNAME is not set")
}

fn content_that_is_not_fetched_is_refused(shop: &Project<'_>) -> Result<()> {
    let checkout = &shop.git.checkout;
    let digest = "0".repeat(64);
    let pointer =
        format!("version https://git-lfs.github.com/spec/v1\noid sha256:{digest}\nsize 9\n");
    shop.write("media/film", pointer)?;
    fs::create_dir(checkout.path().join("shop/theme"))?;
    let submodule = format!("160000,{},shop/theme", "1".repeat(40));
    checkout.git(&["update-index", "--add", "--cacheinfo", &submodule])?;
    for (keys, words) in [
        (json!({ "volumes": ["./media:/a:ro"] }), "shop/media/film is in Git LFS"),
        (json!({ "volumes": ["./theme:/a:ro"] }), "shop/theme is a submodule"),
        (json!({ "build": "." }), "builds nothing"),
    ] {
        shop.push(&web(keys))?;
        shop.is_refused("failed", "unsupported", words)?;
    }
    shop.push(&version("beside them"))?;
    shop.resume()?.exits(0).map(drop)
}

/// Git writes such a tree only if it is told to take the bytes literally.
fn a_malformed_tree_is_refused(shop: &Project<'_>) -> Result<()> {
    let bare = shop.git.server.bare(REPOSITORY).display().to_string();
    let git = |line: &str| {
        let line = format!("-C {bare} -c user.name=Ann -c user.email=ann@example.com {line}");
        shop.git.checkout.git(&Vec::from_iter(line.split(' ')))
    };
    let blob = git("rev-parse main:shop/compose.yaml")?;
    let bytes = (0..blob.len()).step_by(2).map(|at| u8::from_str_radix(&blob[at..at + 2], 16));
    let blob = bytes.collect::<Result<Vec<u8>, _>>()?;
    let file = tempfile::NamedTempFile::new()?;
    for names in [["..", "a"], ["twin", "twin"]] {
        let entries = names.map(|name| [format!("100644 {name}\0").as_bytes(), &blob].concat());
        fs::write(&file, entries.concat())?;
        let tree = git(&format!("hash-object -w -t tree --literally {}", file.path().display()))?;
        git(&format!(
            "update-ref refs/heads/main {}",
            git(&format!("commit-tree -m bad {tree}"))?
        ))?;
        shop.is_refused("failed", "validation_failed", names[0])?;
    }
    Ok(())
}

fn only_the_key_of_the_follow_decrypts(shop: &Project<'_>) -> Result<()> {
    let variables = fs::read_to_string(format!("{ENCRYPTED}/app.sops.env"))?;
    shop.write(".env", &variables)?;
    shop.write("token.age", fs::read(format!("{ENCRYPTED}/token.age"))?)?;
    let mut compose = with_secret("token.age");
    compose["x-jaco"] = json!({ "decrypt": true });
    compose["services"]["web"]["environment"] = json!({ "VERSION": "${PLAIN}" });
    shop.push(&compose)?;
    shop.is_refused("failed", "decrypt_failed", "age1")?;
    shop.add(&format!("--name shop --age-key-file {ENCRYPTED}/other-key.txt"))?.exits(1)?;
    shop.is_refused("failed", "decrypt_failed", "shop/.env")?;
    shop.add(&format!("--name shop --age-key-file {ENCRYPTED}/key.txt"))?.exits(1)?;
    // A key that does not fit must not replace this one.
    shop.add(&format!("--name shop --age-key-file {ENCRYPTED}/other-key.txt"))?.exits(1)?;
    tells_no_secret(shop)?;
    shop.resume()?.exits(0)?;
    shop.serves("web", "/env?name=VERSION", DECRYPTED)?;
    shop.serves("web", "/file?path=/run/secrets/a", "token-marker")?;

    // The agent finds the first error, and the daemon the second.
    for keys in [json!({ "restart": "${PLAIN}" }), json!({ "volumes": ["/${PLAIN}:/a"] })] {
        shop.push(&project(keys, json!({ "x-jaco": { "decrypt": true } })))?;
        shop.resume()?.exits(1)?;
        tells_no_secret(shop)?;
    }
    a_failed_start_quotes_no_value(shop)?;
    let without_one = variables.lines().filter(|line| !line.starts_with("PLAIN="));
    shop.write(".env", Vec::from_iter(without_one).join("\n"))?;
    shop.push(&compose)?;
    shop.is_refused("failed", "decrypt_failed", "MAC")
}

/// Docker takes the whole line for the program, and quotes it in its error.
fn a_failed_start_quotes_no_value(shop: &Project<'_>) -> Result<()> {
    let keys = json!({ "entrypoint": ["/absent --requirepass ${PLAIN}"] });
    shop.push(&project(keys, json!({ "x-jaco": { "decrypt": true } })))?;
    let run = shop.resume()?;
    ensure!(run.stderr.contains("/absent ***") && !run.stderr.contains(DECRYPTED), "{run:?}");
    shop.ok("wait shop")?;
    tells_no_secret(shop)
}

fn tells_no_secret(shop: &Project<'_>) -> Result<()> {
    let mut texts = vec![fs::read_to_string(shop.node.process().log())?];
    for line in ["follow ls", "history shop", "audit", "events shop", "why shop"] {
        texts.push(shop.ok(&format!("{line} -o json"))?);
    }
    for secret in [MARKER, DECRYPTED, GitServer::PASSWORD, "AGE-SECRET-KEY-1", "PRIVATE KEY"] {
        let line = texts.iter().flat_map(|text| text.lines()).find(|line| line.contains(secret));
        ensure!(line.is_none(), "{line:?}");
    }
    Ok(())
}
