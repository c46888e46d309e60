//! Tests of the reach check, on the commands of a token for `shop`.

#![expect(clippy::unwrap_used, reason = "helpers of tests")]

use crate::feature_level::raise_level;
use crate::fixture::{self, Harness};
use crate::runs;
use jaco_fixtures as fixtures;
use jaco_model::access::Rights;
use jaco_model::command::{
    ApplyDeployment, Command, NewRun, NewToken, ResourceChange, Rollback, RunChange, Step,
};
use jaco_model::entity::{Credential, CredentialKey, ImagePin, ObjectKey, StoredImage};
use jaco_model::spec::{
    Challenge, ContainerSpec, DeploymentSpec, DnsMethod, DnsProvider, FileMount, FileSource,
    ForwardAuth, Mount, MountKind, NetworkAttachment, NetworkSpec, ObjectKind, ObjectRef,
    RouteSpec, ServiceSpec, Sharing, TlsMode, VolumeSpec,
};
use jaco_model::{ErrorCode, Fault, Revision, WallMs, level};
use jaco_state::Candidate;
use proptest::prelude::*;
use std::collections::BTreeSet;

type Change = fn(&mut DeploymentSpec);

/// A change to `shop`, with the item that it adds to the reach, if any.
type Feature = (Option<&'static str>, Change);

const FEATURES: [Feature; 24] = [
    (None, |spec| volume(spec, "data", |_| {})),
    (None, |spec| _ = spec.networks.insert("back".into(), NetworkSpec::default())),
    (None, |spec| _ = spec.services.insert("db".into(), fixture::service("db", 1))),
    (None, |spec| web(spec).ports.push(fixtures::port(9000, None))),
    (None, |spec| container(spec).files.push(secret("own", "own-1"))),
    (None, |spec| container(spec).files.push(fixtures::project_file("conf", "upload"))),
    (None, |spec| container(spec).networks[0].aliases.push("api.example.com".into())),
    (None, |spec| container(spec).mounts.push(read_only("/etc/localtime"))),
    (Some("volume theirs"), |spec| {
        volume(spec, "a", |volume| (volume.name, volume.external) = ("theirs".into(), true));
    }),
    (Some("volume named"), |spec| volume(spec, "b", |volume| volume.name = "named".into())),
    (Some("volume jaco_shop_c"), |spec| {
        volume(spec, "c", |volume| volume.adopted_from = vec!["n1".into()])
    }),
    (Some("volume jaco_shop_old_data"), |spec| volume(spec, "old_data", |_| {})),
    (Some("volume jaco_shop_old-web-0_ab"), |spec| volume(spec, "old-web-0_ab", |_| {})),
    (Some("volume jaco_shop_old"), |spec| volume(spec, "old", |volume| volume.per_replica = true)),
    (Some("network shop/old_back"), |spec| {
        spec.networks.insert("old_back".into(), NetworkSpec::default());
    }),
    (Some("network jaco/edge"), |spec| {
        _ = spec.networks.insert("edge".into(), external("jaco/edge"))
    }),
    (Some("replica name shop-test-db"), |spec| {
        spec.services.insert("test-db".into(), fixture::service("test-db", 1));
    }),
    (Some("secret shared"), |spec| container(spec).files.push(secret("shared", "shared-1"))),
    (Some("published port 8080/tcp"), |spec| web(spec).ports.push(fixtures::port(80, Some(8080)))),
    (Some("domain a.example.com"), |spec| spec.routes.push(route("a.example.com", ""))),
    (Some("DNS provider hook"), |spec| webhook(spec, "https://example.com/a")),
    (Some("image mount blog:1"), |spec| {
        let kind = MountKind::Image { image: "blog:1".into(), subpath: None };
        container(spec).mounts.push(Mount { kind, target: "/image".into(), read_only: true });
    }),
    (Some("host path /srv/blog/data"), |spec| {
        container(spec).mounts.push(read_only("/srv/blog/data"))
    }),
    (Some("host path /srv/{{.Task.Slot}}"), |spec| {
        container(spec).mounts.push(read_only("/srv/{{.Task.Slot}}"));
    }),
];

pub(crate) fn web(spec: &mut DeploymentSpec) -> &mut ServiceSpec {
    spec.services.get_mut("web").unwrap()
}

pub(crate) fn container(spec: &mut DeploymentSpec) -> &mut ContainerSpec {
    &mut web(spec).container
}

fn volume(spec: &mut DeploymentSpec, key: &str, change: fn(&mut VolumeSpec)) {
    let name = format!("jaco_{}_{key}", spec.name);
    let mut volume = VolumeSpec { name, driver: "local".into(), ..VolumeSpec::default() };
    change(&mut volume);
    spec.volumes.insert(key.to_owned(), volume);
}

fn read_only(path: &str) -> Mount {
    Mount { read_only: true, ..fixtures::bind(path) }
}

fn external(name: &str) -> NetworkSpec {
    NetworkSpec { external: Some(name.to_owned()), ..NetworkSpec::default() }
}

fn join(spec: &mut DeploymentSpec, key: &str, network: NetworkSpec, alias: &str) {
    spec.networks.insert(key.to_owned(), network);
    let (network, aliases) = (key.to_owned(), vec![alias.to_owned()]);
    container(spec).networks.push(NetworkAttachment { network, aliases, ..Default::default() });
}

pub(crate) fn route(domain: &str, path: &str) -> RouteSpec {
    fixtures::route(domain, path, TlsMode::Off)
}

fn webhook(spec: &mut DeploymentSpec, url: &str) {
    let method = DnsMethod::Webhook { url: url.to_owned(), headers_secret: None };
    spec.acme_dns.insert("hook".to_owned(), DnsProvider::new(method));
}

fn secret(name: &str, content: &str) -> FileMount {
    let (kind, name) = (ObjectKind::Secret, name.to_owned());
    let target = format!("/run/secrets/{name}");
    let object = ObjectRef { kind, name, external: true, uid: 0, gid: 0, mode: 0o444 };
    FileMount {
        source: FileSource::Object(object),
        content: content.into(),
        target,
        read_only: true,
    }
}

fn key(name: &str, deployment: Option<&str>) -> ObjectKey {
    let (name, deployment) = (name.to_owned(), deployment.map(Into::into));
    ObjectKey { kind: ObjectKind::Secret, name, deployment }
}

fn create(key: ObjectKey, content: &str) -> Command {
    ResourceChange::CreateObject { key, content: content.into(), labels: [].into() }.into()
}

fn request(name: &str, change: impl FnOnce(&mut DeploymentSpec)) -> ApplyDeployment {
    let mut spec = fixture::apply_request(name, vec![fixture::service("web", 1)]).spec;
    change(&mut spec);
    fixtures::apply_request(spec)
}

pub(crate) fn apply(name: &str, change: impl FnOnce(&mut DeploymentSpec)) -> Command {
    Command::Apply(Box::new(request(name, change)))
}

fn pinned(name: &str, pin: ImagePin) -> Command {
    let images = [("web".into(), pin)].into();
    Command::Apply(Box::new(ApplyDeployment { images, ..request(name, |_| {}) }))
}

fn build(reference: &str, id: &str) -> ImagePin {
    ImagePin { local: true, ..ImagePin::registry(reference, id) }
}

pub(crate) fn rollback(to: u64) -> Command {
    Command::Rollback(Rollback { to: Some(Revision(to)), ..fixtures::rollback_request("shop") })
}

/// A cluster with neighbours of `shop`, and a token for it that has the privileged right.
pub(crate) struct World(pub(crate) Harness);

impl World {
    pub(crate) fn new() -> World {
        World::with_right(true)
    }

    pub(crate) fn with_right(privileged: bool) -> World {
        let mut world = World(Harness::initialised());
        let rights = Rights { scopes: ["deploy:shop".parse().unwrap()].into(), privileged };
        let (name, secret_hash) = ("ci".into(), "ab".repeat(32));
        raise_level(&mut world.0, 6);
        world.local(Command::IssueToken(Box::new(NewToken {
            name,
            secret_hash,
            rights,
            ttl: None,
        })));
        let binds = ["/srv/blog", "/etc/localtime", "/"].map(read_only);
        world.local(apply("blog", |spec| container(spec).mounts.extend(binds)));
        world.local(apply("shop_old", |_| {}));
        world.local(apply("shop-test", |_| {}));
        world.local(create(key("shared", None), "shared-1"));
        world.local(create(key("own", Some("shop")), "own-1"));
        world
    }

    pub(crate) fn local(&mut self, command: Command) {
        self.0.run(command).unwrap();
    }

    pub(crate) fn token(&mut self, command: Command) -> Result<(), Fault> {
        let (index, state) = (self.0.state.applied_index + 1, &mut self.0.state);
        let mut envelope = fixture::envelope(u64::MAX - index, self.0.clock, command);
        (envelope.token, envelope.identity) = (state.tokens.keys().next().cloned(), "ci".into());
        jaco_state::apply(state, index, &envelope).result.map(drop)
    }

    /// Returns the additions for which the token's command is refused; none if it is accepted.
    pub(crate) fn additions(&mut self, command: Command) -> String {
        let before = self.0.state.revisions.clone();
        let Err(fault) = self.token(command) else { return String::new() };
        assert_eq!(
            (fault.code, &self.0.state.revisions),
            (ErrorCode::Forbidden, &before),
            "{fault}"
        );
        fault.detail("additions").unwrap().to_owned()
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    /// Each step is the socket's or the token's, and applies features or restores an earlier revision.
    #[test]
    fn a_token_is_refused_exactly_what_the_current_revision_lacks(
        steps in prop::collection::vec((any::<bool>(), 0..6_usize, any::<[u32; 3]>()), 1..9),
    ) {
        let (mut world, mut revisions) = (World::new(), Vec::<u32>::new());
        let features = |set: u32| FEATURES.iter().enumerate().filter(move |(i, _)| set >> i & 1 == 1);
        for (is_local, kind, [a, b, c]) in steps {
            let current = revisions.last().copied().unwrap_or(0);
            let restored = (kind == 0 && !revisions.is_empty()).then(|| a as usize % revisions.len());
            // A random set is seldom a subset of the current one.
            let wanted = match (restored, kind) {
                (Some(index), _) => revisions[index],
                (None, 1 | 2) => a & (current | 0xff),
                (None, _) => a & b & c | current & b,
            };
            let command = match restored {
                Some(index) => rollback(index as u64 + 1),
                None => apply("shop", |spec| features(wanted).for_each(|(_, (_, add))| add(spec))),
            };
            if is_local {
                world.local(command);
            } else {
                let added = features(wanted & !current);
                let expected: BTreeSet<_> = added.filter_map(|(_, feature)| feature.0).collect();
                let refused = world.additions(command);
                prop_assert_eq!(refused.split_terminator(", ").collect::<BTreeSet<_>>(), expected);
            }
            let number = world.0.state.current(&"shop".into()).map_or(0, |record| record.number.0);
            revisions.resize(number as usize, wanted);
        }
    }
}

#[test]
fn each_item_is_refused_until_it_has_been_applied_once() {
    for (item, feature) in FEATURES {
        let mut world = World::new();
        assert_eq!(world.additions(apply("shop", feature)), item.unwrap_or_default());
        world.local(apply("shop", feature));
        assert_eq!(world.additions(apply("shop", feature)), "");
    }
}

#[test]
fn a_change_to_a_kept_item_is_an_addition() {
    let mut world = World::new();
    let held = |spec: &mut DeploymentSpec| {
        webhook(spec, "https://example.com/a");
        volume(spec, "a", |volume| (volume.name, volume.external) = ("theirs".into(), true));
        spec.routes.push(route("a.example.com", ""));
    };
    world.local(apply("shop", held));
    let changes: [(&str, Change); 5] = [
        ("DNS provider hook", |spec| webhook(spec, "https://example.com/secret")),
        ("volume theirs", |spec| volume(spec, "a", |volume| volume.name = "theirs".into())),
        ("DNS provider zone", |spec| spec.routes[0].challenge = Challenge::Dns("zone".into())),
        ("domain a.example.com shared with blog", |spec| {
            spec.routes[0].shared_with = ["blog".into()].into()
        }),
        ("", |spec| spec.routes.push(route("a.example.com", "/api"))),
    ];
    for (item, change) in changes {
        assert_eq!(world.additions(apply("shop", |spec| (held(spec), change(spec)).0)), item);
    }
}

#[test]
fn an_auth_service_of_another_deployment_needs_consent_and_is_reach() {
    let guarded = |owner: &str, path: &str| {
        let auth = ForwardAuth { path: path.to_owned(), ..fixtures::forward_auth(owner, "web") };
        let mut route = route("a.example.com", "");
        route.options.forward_auth = Some(Box::new(auth));
        apply("shop", |spec| spec.routes.push(route))
    };
    let shared = |guest: &str| {
        let shared = Sharing::Deployments([guest.into()].into());
        let network = NetworkSpec { shared, ..Default::default() };
        apply("sso", |spec| join(spec, "auth", network, "auth"))
    };
    let mut world = World::new();
    let refusal = |world: &mut World| world.0.run(guarded("sso", "/")).unwrap_err().code;
    assert_eq!(refusal(&mut world), ErrorCode::UnknownService);
    world.local(shared("blog"));
    assert_eq!(refusal(&mut world), ErrorCode::Forbidden);
    world.local(shared("shop"));
    world.local(guarded("shop", "/"));
    assert_eq!(world.additions(guarded("shop", "/own")), "");
    assert_eq!(world.additions(guarded("sso", "/")), "auth service sso/web");
    world.local(guarded("sso", "/"));
    assert_eq!(world.additions(guarded("sso", "/")), "");
    assert_eq!(world.additions(guarded("sso", "/secrets")), "auth service sso/web");
    world.local(apply("sso", |spec| join(spec, "edge", external("jaco/edge"), "auth")));
    world.local(guarded("sso", "/other"));
}

#[test]
fn a_shared_domain_gets_no_new_path() {
    let mut world = World::new();
    let shared = RouteSpec { shared_with: ["shop".into()].into(), ..route("example.com", "") };
    world.local(apply("blog", |spec| spec.routes.push(shared)));
    world.local(apply("shop", |spec| spec.routes.push(route("example.com", "/shop"))));
    let login = apply("shop", |spec| spec.routes.push(route("example.com", "/login")));
    assert_eq!(world.additions(login), "route example.com/login");
}

#[test]
fn a_shared_network_gets_no_name_of_another_service_or_of_a_public_host() {
    let mut world = World::new();
    let open = || NetworkSpec { shared: Sharing::Everybody, ..NetworkSpec::default() };
    world.local(apply("shop", |spec| join(spec, "front", open(), "store")));
    world.local(apply("blog", |spec| join(spec, "front", open(), "posts")));
    world.local(apply("proxy", |spec| {
        join(spec, "a", external("shop/front"), "door");
        join(spec, "b", external("blog/front"), "door");
    }));
    for (alias, item) in [
        ("Posts", "DNS name Posts in shop/front"),
        ("door", "DNS name door in shop/front"),
        ("blog-web-0", "DNS name blog-web-0 in shop/front"),
        ("example.com", "DNS name example.com in shop/front"),
        ("cart", ""),
    ] {
        assert_eq!(world.additions(apply("shop", |spec| join(spec, "front", open(), alias))), item);
    }
}

#[test]
fn a_secret_that_shadows_the_clusters_does_not_lead_to_it() {
    let mount =
        |content| apply("shop", |spec| container(spec).files.push(secret("shared", content)));
    let own = || key("shared", Some("shop"));
    let remove = || ResourceChange::RemoveObject { key: own(), force: true }.into();
    let mut world = World::new();
    world.local(mount("shared-1"));
    world.token(create(own(), "mine")).unwrap();
    assert_eq!(world.additions(mount("mine")), "");
    assert_eq!(world.additions(rollback(1)), "secret shared");
    assert_eq!(world.token(remove()).unwrap_err().code, ErrorCode::InUse);
    world.local(remove());
    assert_eq!(world.additions(mount("shared-1")), "secret shared");
}

#[test]
fn only_the_deployments_own_files_and_objects_are_its_content() {
    let mut world = World::new();
    let files = [secret("shared", "shared-1"), fixtures::project_file("conf", "upload")];
    world.local(apply("shop", |spec| container(spec).files.extend(files)));
    let shop = "shop".into();
    let own = jaco_queries::own_content(&world.0.state, &shop);
    assert_eq!(Vec::from_iter(own.iter().map(|content| content.as_str())), ["own-1", "upload"]);
}

#[test]
fn an_image_of_another_deployment_is_refused_under_any_name() {
    let mut world = World::new();
    world.local(pinned("blog", build("blog", "built")));
    world.local(pinned("wiki", ImagePin::registry("example.com/wiki", "pulled")));
    let with_variant =
        ImagePin { variants: [("arm64".into(), "built".into())].into(), ..build("app", "old") };
    world.local(pinned("shop", build("app", "old")));
    for (pin, item) in [
        (build("app", "built"), "image app"),
        (build("app", "only-in-an-engine"), "image app"),
        (with_variant, "image app"),
        (ImagePin::registry("example.net/app", "built"), "image example.net/app"),
        (ImagePin::registry("example.net/app", "pulled"), "image example.net/app"),
        (ImagePin::registry("example.com/wiki:2", "pulled"), ""),
        (build("app", "old"), ""),
    ] {
        assert_eq!(world.additions(pinned("shop", pin)), item);
    }
}

#[test]
fn a_token_stores_only_unnamed_images_of_its_own() {
    let mut world = World::new();
    let image = |digest: &str, deployment: Option<&str>| StoredImage {
        digest: digest.to_owned(),
        local: true,
        references: [].into(),
        content: "archive".into(),
        size: 1,
        arch: "amd64".to_owned(),
        pushed: false,
        stored_at: WallMs(0),
        deployment: deployment.map(Into::into),
    };
    let store = |image| Command::from(ResourceChange::StoreImage(image));
    world.local(store(image("theirs", None)));
    let named =
        StoredImage { references: ["blog".to_owned()].into(), ..image("new", Some("shop")) };
    for refused in
        [named, image("new", None), image("new", Some("blog")), image("theirs", Some("shop"))]
    {
        assert_eq!(world.token(store(refused)).unwrap_err().code, ErrorCode::Forbidden);
    }
    world.token(store(image("new", Some("shop")))).unwrap();
    assert_eq!(world.additions(pinned("shop", build("app", "new"))), "");
    assert_eq!(world.additions(pinned("shop", build("app", "theirs"))), "image app");
}

#[test]
fn a_rollback_does_not_regain_a_stored_credential() {
    let mut world = World::new();
    let key = CredentialKey { deployment: None, registry: "example.com".to_owned() };
    let (username, content) = ("ann".to_owned(), "password".into());
    let credential = Credential { key, username, content, updated_at: WallMs(0) };
    world.local(ResourceChange::StoreCredential(credential).into());
    world.local(pinned("shop", ImagePin::registry("example.com/app:1", "v1")));
    world.local(pinned("shop", ImagePin::registry("example.com/app:2", "v2")));
    assert_eq!(world.additions(rollback(1)), "");
    world.local(pinned("shop", build("example.com/app:3", "v3")));
    assert_eq!(world.additions(rollback(1)), "stored credential for example.com/app");
}

#[test]
fn a_deleted_deployment_starts_without_reach() {
    let mut world = World::new();
    let routed = || apply("shop", |spec| spec.routes.push(route("example.com", "")));
    world.local(routed());
    world
        .token(Command::Delete { deployment: "shop".into(), volumes: false, purge: false })
        .unwrap();
    world.local(fixture::schedule(vec![Step::Purge { deployment: "shop".into() }]));
    assert_eq!(world.additions(routed()), "domain example.com");
}

#[test]
fn disabled_services_and_runs_add_nothing_to_the_reach() {
    let mut world = World::new();
    let with_tool = |spec: &mut DeploymentSpec| {
        let mut tool = fixture::service("tool", 1);
        tool.container.files.push(secret("shared", "shared-1"));
        spec.disabled.insert(tool.name.clone(), tool);
    };
    assert_eq!(world.additions(apply("shop", with_tool)), "secret shared");

    world.local(apply("shop", |_| {}));
    let new = runs::new_run(&world.0.state, "web", None);
    let image = Some(build("theirs", "sha256:theirs"));
    let start = |new| runs::change(RunChange::Start(new));
    assert_eq!(world.additions(start(NewRun { image, ..new.clone() })), "image theirs");
    let theirs = NewRun { deployment: "blog".into(), ..new.clone() };
    assert_eq!(world.token(start(theirs.clone())).unwrap_err().code, ErrorCode::Forbidden);

    world.local(start(theirs));
    world.token(start(new)).unwrap();
    let cancel = runs::change(RunChange::Cancel { run: "blog-web.run1".into() });
    assert_eq!(world.token(cancel).unwrap_err().code, ErrorCode::Forbidden);
    let rights = &world.0.state.tokens.values().next().unwrap().rights;
    let view = std::sync::Arc::new(world.0.state.clone()).visible_to(rights);
    assert_eq!(Vec::from_iter(view.active_runs().map(|run| run.id.as_str())), ["shop-web.run2"]);
}

#[test]
fn a_new_command_for_a_privileged_service_needs_the_right() {
    let mut world = World::new();
    raise_level(&mut world.0, level::NEWEST);
    let privileged = |spec: &mut DeploymentSpec| {
        container(spec).security.privileged = true;
        runs::set(web(spec), "cron", "tidy");
    };
    world.local(apply("shop", privileged));
    let add_disabled_copy: Change = |spec| {
        let tool = ServiceSpec { name: "tool".into(), ..web(spec).clone() };
        spec.disabled.insert(tool.name.clone(), tool);
    };
    let changes: [(Change, bool); 4] = [
        (|spec| web(spec).schedules.clear(), true),
        (|spec| web(spec).schedules[0].command = Some(vec!["sh".into()]), false),
        (|spec| web(spec).schedules[0].user = Some("root".into()), false),
        (add_disabled_copy, false),
    ];
    for (index, (change, is_allowed)) in changes.into_iter().enumerate() {
        let mut spec = request("shop", privileged).spec;
        change(&mut spec);
        let new = Candidate { spec: &spec, images: None, privileged_volumes: &BTreeSet::new() };
        assert_eq!(world.0.state.check_unprivileged(new).is_ok(), is_allowed, "change {index}");
    }

    let token = world.0.state.tokens.keys().next().cloned().unwrap();
    std::sync::Arc::make_mut(&mut world.0.state.tokens[&token]).rights.privileged = false;
    let start = runs::change(RunChange::Start(runs::new_run(&world.0.state, "web", None)));
    assert_eq!(world.token(start).unwrap_err().code, ErrorCode::PrivilegedRequired);
}
