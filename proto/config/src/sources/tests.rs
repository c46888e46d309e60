//! Tests of the precedence of sources and of their errors.

use super::*;

fn load_text(text: &str, variables: &[(&str, &str)]) -> Result<Loaded, Vec<String>> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("jacod.yaml");
    std::fs::write(&file, text).unwrap();
    let variables = variables.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
    let loaded = load_with(Some(&file), &variables.collect(), &Settings::new());
    loaded.map_err(|faults| {
        let dir = format!("{}/", dir.path().display());
        faults.iter().map(|fault| fault.replace(&dir, "")).collect()
    })
}

#[test]
fn defaults_hold_without_a_file() {
    let loaded = load_text("", &[]).unwrap();
    assert_eq!(loaded.config.data_dir, Path::new("/var/lib/jaco"));
    assert_eq!(loaded.config.raft_tick, 100);
    assert_eq!(loaded.config.admission.bind_paths, ["/srv", "/mnt", "/media"]);
    assert!(loaded.warnings.is_empty());
    let ingress = loaded.config.ingress;
    let both = |port| [format!("0.0.0.0:{port}"), format!("[::]:{port}")];
    assert_eq!(ingress.http_addr, both(80).map(|at| at.parse().unwrap()));
    assert_eq!(ingress.https_addr, both(443).map(|at| at.parse().unwrap()));
    assert_eq!((ingress.connections_per_client, ingress.idle_timeout), (0, 75_000));
}

#[test]
fn proxies_in_front_may_have_addresses_of_ipv6() {
    let text = "ingress: {trusted_proxies: [10.0.0.0/8, 192.0.2.7, \"2001:db8::/32\"]}\n";
    let networks = load_text(text, &[]).unwrap().config.ingress.trusted_proxies;
    assert_eq!(networks, ["10.0.0.0/8", "192.0.2.7", "2001:db8::/32"]);
}

#[test]
fn the_environment_wins_over_the_file() {
    let text = "data_dir: /a\nlog_level: {default: warn, raft: debug}\n";
    let loaded = load_text(text, &[("JACO_DATA_DIR", "/b"), ("JACO_RAFT_TICK", "250ms")]).unwrap();
    assert_eq!(loaded.config.data_dir, Path::new("/b"));
    assert_eq!(loaded.config.raft_tick, 250);
    assert_eq!(loaded.config.log_level["raft"], "debug");
    let origin = |key| loaded.effective.iter().find(|e| e.key == key).unwrap().origin.clone();
    assert_eq!(origin("data_dir"), "env:JACO_DATA_DIR");
    assert_eq!(origin("log_level"), "file:2");
    assert_eq!(origin("wg_port"), "default");
}

#[test]
fn all_errors_are_reported_with_positions() {
    let text = "data_dirr: /a\nraft_tick: 2s\ningress:\n  http_adr: [x]\n  https_addr: [\"[::]:443\", lb.example:443]\nwitness: yes\n";
    assert_eq!(
        load_text(text, &[]).unwrap_err(),
        [
            "jacod.yaml:1:1: data_dirr: unknown key (did you mean \"data_dir\"?)",
            "jacod.yaml:2:12: raft_tick: expected a duration from 50ms to 500ms",
            "jacod.yaml:4:3: ingress.http_adr: unknown key (did you mean \"ingress.http_addr\"?)",
            "jacod.yaml:5:15: ingress.https_addr: \"lb.example:443\" is not a listen \
             address: write an IP address and a port, such as 0.0.0.0:80 for all interfaces \
             or [::]:80 with IPv6; names are not looked up",
            "jacod.yaml:6:10: witness: expected a list, found text",
        ]
    );
}

#[test]
fn a_small_mtu_is_kept_with_a_warning() {
    for (mtu, n_warnings) in [(0, 0), (1, 1), (999, 1), (1_000, 0)] {
        let loaded = load_text(&format!("wireguard: {{mtu: {mtu}}}\n"), &[]).unwrap();
        assert_eq!((loaded.config.wireguard.mtu, loaded.warnings.len()), (mtu, n_warnings));
    }
}

#[test]
fn a_reserved_key_is_validated_and_warns() {
    let loaded = load_text("audit: {max_age: 48h}\n", &[("JACO_NOPE", "1")]).unwrap();
    assert_eq!(
        loaded.warnings,
        ["JACO_NOPE: unknown variable", "audit.max_age: is reserved and has no effect"]
    );
    assert!(load_text("audit: {max_age: 1h}\n", &[]).is_err());
}

#[test]
fn the_dashboard_is_a_switch_or_a_map() {
    let read = |text, variables: &[_]| {
        let Loaded { config, warnings, .. } = load_text(text, variables).unwrap();
        assert!(warnings.is_empty(), "{warnings:?}");
        config.dashboard.enabled
    };
    assert!(read("", &[]));
    assert!(!read("dashboard: false", &[]));
    assert!(!read("", &[("JACO_DASHBOARD", "false")]));
    assert!(!read("dashboard: {enabled: false}", &[]));
    let in_file = load_text("dashboard: {domain: a.example}", &[]);
    for local in [in_file, load_text("", &[("JACO_DASHBOARD_DOMAIN", "a.example")])] {
        assert!(local.unwrap_err()[0].ends_with("`jaco cluster set dashboard.domain=NAME`"));
    }
    assert!(load_text("dashboard: 7", &[]).is_err());
}

#[test]
fn the_file_has_only_the_keys_of_the_entry_that_differ_between_nodes() {
    let text = "entry: {command: [/bin/assign, 'a,b'], public: [203.0.113.7, '2001:db8::7']}";
    let entry = load_text(text, &[]).unwrap().config.entry;
    assert_eq!(entry.command, ["/bin/assign", "a,b"]);
    assert_eq!(format!("{:?}", entry.public), "[203.0.113.7, 2001:db8::7]");
    let errors = load_text("entry: {address: 192.0.2.5}", &[]).unwrap_err();
    assert!(errors[0].ends_with("`jaco cluster set entry.address=VALUE`"), "{errors:?}");
}

#[test]
fn variables_switch_with_1_and_0() {
    let variables = [("JACO_OTLP_METRICS", "1"), ("JACO_METRICS_ENABLED", "0")];
    let config = load_text("", &variables).unwrap().config;
    assert!(config.otlp.metrics && !config.metrics.enabled);
}

#[test]
fn an_account_binding_needs_both_keys() {
    let text = "acme_eab: {key_id: customer-7, hmac_key_file: /etc/jaco/eab}\n";
    let loaded = load_text(text, &[]).unwrap();
    assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
    assert_eq!(loaded.config.acme_eab.key_id, "customer-7");
    for (text, fault) in [
        (
            "acme_eab: {key_id: customer-7}",
            "acme_eab.key_id: acme_eab.hmac_key_file is required with it",
        ),
        (
            "acme_eab: {hmac_key_file: /etc/jaco/eab}",
            "acme_eab.hmac_key_file: acme_eab.key_id is required with it",
        ),
    ] {
        assert_eq!(load_text(text, &[]).unwrap_err(), [fault]);
    }
    assert!(load_text("acme_eab: {key_id: a, hmac_key_file: eab}", &[]).is_err());
}

#[test]
fn the_pool_of_addresses_is_taken_as_it_is_written() {
    let loaded = load_text("ipam_pool: 10.244.0.0/16\n", &[("JACO_BLOCK_PREFIX", "24")]);
    let config = loaded.unwrap().config;
    assert_eq!((config.ipam_pool.to_string().as_str(), config.block_prefix), ("10.244.0.0/16", 24));
    assert!(load_text("ipam_pool: 10.244.0.0/30\n", &[]).is_err());
    assert!(load_text("block_prefix: 30\n", &[]).is_err());
}

#[test]
fn booleans_have_the_spellings_of_yaml() {
    let text = "acme_enabled: False\nacme_skip_staging: True\notlp: {metrics: FALSE}\n\
                admission: {require_label: TRUE}\nnode_labels: {db: True}\n";
    let Loaded { config, effective, .. } =
        load_text(text, &[("JACO_INGRESS_ENABLED", "False")]).unwrap();
    assert!(config.acme_skip_staging && config.admission.require_label);
    assert!(!config.acme_enabled && !config.ingress.enabled);
    let shown = |key| effective.iter().find(|setting| setting.key == key).unwrap().value.as_str();
    assert_eq!([shown("acme_skip_staging"), shown("node_labels")], ["true", "db=True"]);
    assert!(load_text("acme_enabled: tRue\n", &[]).is_err());
}

#[test]
fn the_file_means_the_same_in_each_saved_form() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("jacod.yaml");
    let load = |bytes: &[u8]| {
        std::fs::write(&file, bytes).unwrap();
        load_with(Some(&file), &BTreeMap::new(), &Settings::new())
    };
    for (form, bytes) in jaco_text::samples::commented("data_dir: /données\nwg_port: 7\n") {
        let config = load(&bytes).unwrap().config;
        assert_eq!((config.data_dir.to_str(), config.wg_port), (Some("/données"), 7), "{form}");
    }
    let faults = load(b"wg_port: 7\ndata_dir: /donn\xe9es\n").unwrap_err();
    assert!(faults[0].ends_with("jacod.yaml: line 2: not UTF-8 text; save the file as UTF-8"));
}

#[test]
fn booleans_have_the_spellings_of_yaml_1_1() {
    for (word, expected) in
        [("no", false), ("Off", false), ("N", false), ("YES", true), ("on", true)]
    {
        let in_file = load_text(&format!("acme_enabled: {word}\ndashboard: {word}"), &[]);
        let config = in_file.unwrap().config;
        assert_eq!([config.acme_enabled, config.dashboard.enabled], [expected; 2], "{word}");
        let in_variable = load_text("", &[("JACO_ACME_ENABLED", word)]);
        assert_eq!(in_variable.unwrap().config.acme_enabled, expected, "{word}");
    }
    let config = load_text("rebalance: false\ningress: {access_log: no}", &[]).unwrap().config;
    assert_eq!([config.rebalance, config.ingress.access_log], ["off", "off"]);
    assert!(load_text("log_format: false", &[]).is_err());
}
