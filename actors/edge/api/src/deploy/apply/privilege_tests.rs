//! Every class of privileged field, by every way to make a revision (threats T12 and T13).
//!
//! The rules that span services and revisions are in `testdata/apply/privileged*.txt`.

use super::tests::World;
use jaco_model::command::{ApplyDeployment, Command};

/// Keys of a service, and the field that the error names.
const SERVICE_KEYS: [(&str, &str); 45] = [
    ("privileged: true", "privileged"),
    ("cap_add: [SYS_ADMIN]", "cap_add"),
    ("cap_add: [all]", "cap_add"),
    ("security_opt: [seccomp=unconfined]", "security_opt"),
    ("security_opt: [systempaths=unconfined]", "security_opt"),
    ("sysctls: {kernel.core_pattern: x}", "sysctls"),
    ("network_mode: host", "network_mode"),
    ("networks: [host]", "network_mode"),
    ("pid: host", "pid"),
    ("ipc: host", "ipc"),
    ("uts: host", "uts"),
    ("userns_mode: host", "userns_mode"),
    ("cgroup: host", "cgroup"),
    ("cgroup_parent: system.slice", "cgroup_parent"),
    ("devices: [/dev/sda]", "devices"),
    ("devices: [example.com/disk=all]", "devices"),
    ("gpus: [{driver: cdi, device_ids: [example.com/disk=all]}]", "devices"),
    ("gpus: [{options: {a: b}}]", "devices"),
    ("device_cgroup_rules: ['b 8:* rw']", "device_cgroup_rules"),
    ("oom_score_adj: -1", "oom_score_adj"),
    ("oom_kill_disable: true", "oom_kill_disable"),
    ("cpu_rt_period: 1000", "cpu_rt_period"),
    ("cpu_rt_runtime: 1000", "cpu_rt_runtime"),
    ("runtime: runsc", "runtime"),
    ("group_add: [docker]", "group_add"),
    ("annotations: {org.systemd.property.Delegate: x}", "annotations"),
    ("storage_opt: {dm.basesize: 1G}", "storage_opt"),
    ("logging: {driver: fluentd}", "logging.driver"),
    ("logging: {driver: syslog, options: {syslog-address: 'tcp://a:1'}}", "logging.options"),
    ("post_start: [{command: x, privileged: true}]", "post_start.privileged"),
    ("pre_stop: [{command: x, privileged: true}]", "pre_stop.privileged"),
    ("volumes: ['/:/d:ro']", "volumes (/)"),
    ("volumes: ['/var/run/docker.sock:/d:ro']", "volumes (/var/run/docker.sock)"),
    ("volumes: ['/srv/app:/d']", "volumes (/srv/app)"),
    ("volumes: ['/etc/localtime:/d']", "volumes (/etc/localtime)"),
    ("volumes: ['/etc/ssl/certs:/d:ro,Z']", "volumes (/etc/ssl/certs)"),
    ("volumes: ['/etc/ssl/certs:/d:ro,rshared']", "volumes (/etc/ssl/certs)"),
    ("volumes: ['/etc/ssl/certs/../private:/d:ro']", "volumes (/etc/ssl/certs/../private)"),
    (
        "volumes: ['/etc/ssl/certs/{{.Service.Labels.a}}:/d:ro'], \
         deploy: {labels: {a: '{{.Service.Labels.b}}', b: ../private}}",
        "volumes (/etc/ssl/certs/{{.Service.Labels.b}})",
    ),
    ("volumes: ['bind:/d']", "volumes.bind.driver_opts"),
    ("volumes: ['overlay:/d']", "volumes.overlay.driver_opts"),
    ("volumes: ['disk:/d']", "volumes.disk.driver_opts"),
    ("volumes: ['nfs:/d']", "volumes.nfs.driver_opts"),
    ("volumes: ['false-tmpfs:/d']", "volumes.false-tmpfs.driver_opts"),
    ("volumes: ['plugin:/d']", "volumes.plugin.driver"),
];
const DECLARED: &str = "networks: {host: {external: true}}, volumes: {plain: {}, \
    tmpfs: {driver_opts: {type: tmpfs, device: tmpfs, o: 'size=1m,uid=70'}}, \
    bind: {driver_opts: {type: none, o: bind, device: /}}, \
    overlay: {driver_opts: {type: overlay, device: overlay, o: 'lowerdir=/etc:/root'}}, \
    disk: {driver_opts: {type: ext4, device: /dev/sda1}}, \
    nfs: {driver_opts: {type: nfs, device: ':/', o: addr=127.0.0.1}}, \
    false-tmpfs: {driver_opts: {type: tmpfs, device: tmpfs, o: 'size=1m,remount'}}, \
    plugin: {driver: local-persist}}";
/// Keys that an ordinary stack uses.
const SAFE_KEYS: &str = "user: root, cap_add: [NET_BIND_SERVICE, IPC_LOCK], cap_drop: [ALL], \
    security_opt: ['no-new-privileges:true'], sysctls: {net.core.somaxconn: 1024}, ipc: shareable, \
    oom_score_adj: 500, gpus: all, ulimits: {nofile: 65536}, mem_limit: 1g, tmpfs: ['/t:exec'], \
    logging: {driver: journald, options: {tag: web}}, post_start: [{command: x}], ports: ['81:80'], \
    volumes: ['plain:/p', 'tmpfs:/m', /anonymous, '/etc/localtime:/etc/localtime:ro', \
    '/etc/ssl/certs/ca.pem:/ca.pem:ro']";

fn compose(image: &str, keys: &str) -> String {
    format!("compose {{services: {{web: {{image: {image}, {keys}}}}}, {DECLARED}}}")
}

/// Runs script commands, and returns the first line that the last one prints.
async fn run(world: &mut World, commands: &[&str]) -> String {
    let mut lines = Vec::new();
    for command in commands {
        lines = world.run(command).await;
    }
    lines.into_iter().next().unwrap_or_default()
}

#[tokio::test]
async fn every_class_needs_the_right_for_apply_plan_and_rollback() {
    for (keys, field) in SERVICE_KEYS {
        let refusal = |change: &str| {
            let change = format!("{change} service web with {field}");
            format!(
                "refused: privileged_required: this revision needs the privileged right to {change}"
            )
        };
        let world = &mut World::new(&["a"]);
        let privileged = compose("web", keys);
        let plain = compose("web", "init: true");
        assert_eq!(run(world, &[&plain, "token", "apply"]).await, "revision 1, new", "{keys}");
        assert_eq!(run(world, &[&privileged, "apply"]).await, refusal("change"));
        assert_eq!(run(world, &["plan"]).await, refusal("change"));
        assert_eq!(run(world, &["token privileged", "apply"]).await, "revision 2, new", "{keys}");
        let record = world.daemon.state().current(&"shop".into()).unwrap().clone();

        assert_eq!(run(world, &["token", "apply"]).await, "revision 2, unchanged", "{keys}");
        assert_eq!(run(world, &[&compose("other", keys), "apply"]).await, refusal("change"));
        assert_eq!(run(world, &["rollback"]).await, "", "{keys}");
        assert_eq!(run(world, &["rollback"]).await, refusal("change"));
        // The state machine does not rely on the API's check.
        let command = Command::Apply(Box::new(ApplyDeployment {
            documents: record.documents.as_ref().clone(),
            images: record.images.clone(),
            ..jaco_fixtures::apply_request(record.spec.as_ref().clone())
        }));
        assert_eq!(world.send(command).await, [refusal("change")]);
        assert_eq!(run(world, &["socket", "rollback"]).await, "", "{keys}");
    }
}

#[tokio::test]
async fn an_ordinary_service_needs_no_right() {
    let world = &mut World::new(&["a"]);
    assert_eq!(
        run(world, &["token", &compose("web", SAFE_KEYS), "apply"]).await,
        "revision 1, new"
    );
    assert_eq!(run(world, &[&compose("other", SAFE_KEYS), "apply"]).await, "revision 2, new");
    assert_eq!(run(world, &["rollback"]).await, "");
}

#[tokio::test]
async fn a_new_digest_of_a_privileged_service_needs_the_right() {
    let world = &mut World::new(&["a"]);
    run(world, &[&compose("web", "pid: host"), "apply", "token"]).await;
    world.daemon.change(|state| {
        let record = state.revisions.get_mut(&("shop".into(), jaco_model::Revision(1))).unwrap();
        let pins = &mut std::sync::Arc::make_mut(record).images;
        pins.values_mut().for_each(|pin| pin.digest = "sha256:older".to_owned());
    });
    for command in ["plan", "apply"] {
        let refusal = run(world, &[command]).await;
        assert!(refusal.ends_with("to update the image of service web with pid"), "{refusal}");
    }
    assert_eq!(run(world, &["apply --resolve-image=changed"]).await, "revision 1, unchanged");
}

#[tokio::test]
async fn the_times_at_which_a_privileged_service_runs_need_the_right() {
    const NIGHTLY: &str = "x-jaco: {schedule: '@daily'}";
    const CRON: &str = "x-jaco: {cron: [{name: a, schedule: '@daily', command: [a]}]}";
    const ONCE: &str = "restart: 'no'";
    const SCHEDULE: Option<&str> = Some("change the schedule of");
    const START: Option<&str> = Some("change the start conditions of");
    for (before, after, change) in [
        (NIGHTLY, "x-jaco: {schedule: '* * * * *'}", SCHEDULE),
        (NIGHTLY, "x-jaco: {schedule: '@daily', schedule_timezone: Asia/Tokyo}", SCHEDULE),
        (NIGHTLY, "x-jaco: {}", SCHEDULE),
        (NIGHTLY, "x-jaco: {schedule: '@daily', job: {active_deadline: 1s}}", START),
        (CRON, "x-jaco: {cron: [{name: a, schedule: '@hourly', command: [a]}]}", SCHEDULE),
        (CRON, "x-jaco: {}", None),
        (ONCE, "restart: always", START),
        (ONCE, "restart: 'no', deploy: {mode: global}", START),
        (ONCE, "restart: 'no', deploy: {replicas: 2}", None),
    ] {
        let service = |keys| compose("web", &format!("privileged: true, {keys}"));
        let world = &mut World::new(&["a"]);
        assert_eq!(run(world, &[&service(before), "apply"]).await, "revision 1, new");
        let applied = run(world, &[&service(after), "token", "apply"]).await;
        let Some(change) = change else {
            assert_eq!(applied, "revision 2, new", "{after}");
            continue;
        };
        assert!(applied.ends_with(&format!("{change} service web with privileged")), "{applied}");
        assert_eq!(run(world, &["token privileged", "apply"]).await, "revision 2, new");
        let rolled_back = run(world, &["token", "rollback"]).await;
        assert!(rolled_back.starts_with("refused: privileged_required"), "{after}: {rolled_back}");
    }
}
