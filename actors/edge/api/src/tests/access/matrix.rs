//! Every caller calls every endpoint on every kind of object. What succeeds must equal the manual's
//! table of scopes, and no reply may hold what its caller may not see.

mod cases;
mod world;

use crate::access::caller::Caller;
use crate::jobs::runs::command;
use crate::tests::Server;
use actix_web::test::read_body;
use cases::{CANNOT_SUCCEED, CASES, Case, Row};
use jaco_endpoints::*;
use jaco_model::command::{
    Command, DataChange, Envelope, FollowChange, ResourceChange, RestartTarget, RunChange,
};
use jaco_model::entity::{GroupKey, ObjectKey, ScheduleKey, Slot};
use jaco_model::spec::ObjectKind;
use jaco_model::{ContentId, ErrorCode, Fault};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};
use world::{FOREIGN, MISSING, OTHER, OWN, PRIVATE, SECRET};

const CALLERS: [&str; 7] =
    ["socket", "none", "read", "deploy:shop", "deploy:shop,read", "deploy", "admin"];

/// The table of scopes.
fn is_allowed(row: Row, caller: &str, object: &str) -> bool {
    match (caller, row) {
        ("socket", _) | (_, Row::Anyone) => true,
        ("none", _) | (_, Row::Socket) => false,
        ("admin", _) | (_, Row::List) => true,
        (_, Row::Admin) => false,
        ("deploy", _) => true,
        (_, Row::Share) => false,
        ("read" | "deploy:shop,read", Row::Observe) => true,
        ("read", _) => false,
        (_, Row::Upload) => true,
        (_, Row::Observe | Row::Deploy) => object == OWN,
    }
}

/// The route of each endpoint, by name.
#[derive(Default)]
struct Routes(BTreeMap<&'static str, Route>);

impl<E: Endpoint> Visit<E> for Routes {
    fn visit(&mut self) {
        self.0.insert(std::any::type_name::<E>().rsplit("::").next().unwrap(), E::ROUTE);
    }
}

/// A caller, with its own upload if it may upload.
struct Client {
    name: &'static str,
    server: Server,
    upload: Option<(ContentId, ContentId)>,
}

type Outcome = Result<String, Fault>;

impl Client {
    async fn new(socket: &Server, name: &'static str) -> Client {
        let server = match name {
            "socket" => socket.with_caller(Caller::local()),
            "none" => socket.with_caller(Caller::anonymous(&[])),
            scopes => socket.with_token(scopes),
        };
        Client { name, upload: world::upload(&server, name).await, server }
    }

    /// Makes one call on the state `start`.
    async fn call(&self, start: &State, route: Route, case: &Case, object: &str) -> Outcome {
        let (chunk, content) = self.upload.clone().unwrap_or(("".into(), "".into()));
        let caller = &self.server.caller;
        let name = if caller.token.is_some() { caller.identity.as_str() } else { "ci-0" };
        let fill = |text: &str| {
            let text = text.replace('$', object).replace('~', name);
            let text = text.replace('%', content.as_str()).replace('#', chunk.as_str());
            text.replace('^', &world::compose(object, 3))
        };
        let [parameter, query] =
            [case.2, case.3].map(|template| fill(&template.replace('@', world::RUN)));
        let body = fill(case.4).into_bytes();
        self.server.daemon.change(|state| *state = start.clone());
        let response = self.server.send(Request { route, parameter, query, body }).await?;
        Ok(String::from_utf8_lossy(&read_body(response).await).into_owned())
    }

    /// Returns the words that no reply about `object` may contain.
    fn hidden_words(&self, object: &str, case: &Case) -> Vec<&'static str> {
        let is_echo = object == OTHER || case.2.contains(FOREIGN);
        match self.name {
            // The OpenAPI document is prose.
            _ if case.0 == "GetOpenApi" => vec![],
            "none" => vec![SECRET, PRIVATE, FOREIGN, OWN],
            "read" => vec![SECRET, PRIVATE],
            "deploy:shop" if !is_echo => vec![SECRET, FOREIGN],
            "deploy:shop,read" if object != OWN => vec![SECRET, PRIVATE],
            _ => vec![SECRET],
        }
    }
}

#[actix_web::test]
async fn what_succeeds_equals_the_table_of_scopes() {
    let mut routes = Routes::default();
    visit_all(&mut routes);
    let with_case: BTreeSet<_> = CASES.iter().map(|case| case.0).collect();
    assert_eq!(with_case, routes.0.keys().copied().collect(), "each endpoint needs a case");

    let socket = world::cluster().await;
    // `ci-0`, a token that is nobody's own.
    socket.with_token("read");
    // The last admin token could not revoke itself.
    socket.with_token("admin");
    let mut clients = Vec::new();
    for name in CALLERS {
        clients.push(Client::new(&socket, name).await);
    }
    let (start, mut wrong) = (socket.daemon.state(), Vec::new());
    for case in CASES {
        wrong.extend(check(&clients, &start, routes.0[case.0], case).await);
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Runs one case for all callers and objects, and describes each wrong outcome.
async fn check(clients: &[Client], start: &State, route: Route, case: &Case) -> Vec<String> {
    let has_object =
        [case.2, case.3, case.4].concat().contains('$') || [case.2, case.3].concat().contains('@');
    let objects: &[&str] = if has_object { &[OWN, OTHER, MISSING] } else { &[OWN] };
    let (mut wrong, mut refusals) = (Vec::new(), BTreeMap::new());
    for &object in objects {
        let mut of_socket = None;
        for client in clients {
            let outcome = client.call(start, route, case, object).await;
            let (text, code) = (format!("{outcome:?}"), outcome.err().map(|fault| fault.code));
            let mut expect = |is_true: bool, what: &str| {
                let caller = client.name;
                wrong.extend(
                    (!is_true).then(|| format!("{caller} {case:?} {object} {what}: {text}")),
                );
            };
            let expected = *of_socket.get_or_insert(code);
            if is_allowed(case.1, client.name, object) {
                let may_fail = object == MISSING || CANNOT_SUCCEED.contains(&case.0);
                expect(code == expected && (may_fail || code.is_none()), "must succeed");
                expect(code != Some(ErrorCode::Forbidden), "must be admitted");
            } else {
                // A caller that reads all deployments knows which of them exist.
                let reads_all = client.name == "deploy:shop,read"
                    || client.name == "read" && route.access == Access::Read;
                let is_hidden =
                    client.name == "deploy:shop" && object != OWN || reads_all && object == MISSING;
                let status = code.map(ErrorCode::http_status);
                let is_refused =
                    matches!((status, is_hidden), (Some(401 | 403), _) | (Some(404), true));
                expect(is_refused, "must be refused");
                expect(*client.server.daemon.state() == *start, "must change nothing");
                if object != OWN && !reads_all {
                    let refusal = text.replace(object, "$");
                    let first = refusals.entry(client.name).or_insert_with(|| refusal.clone());
                    expect(*first == refusal, "must not tell that the other deployment exists");
                }
            }
            for word in client.hidden_words(object, case) {
                expect(!text.contains(word), &format!("must not contain {word}"));
            }
        }
    }
    wrong
}

#[actix_web::test]
async fn the_lists_of_a_confined_token_hold_its_own_objects() {
    let socket = world::cluster().await;
    let clients = [Client::new(&socket, "deploy:shop").await, Client::new(&socket, "read").await];
    let (start, mut routes) = (socket.daemon.state(), Routes::default());
    visit_all(&mut routes);
    let of_cluster = ["Whoami", "GetCa", "RevokeToken", "ListNodes", "ListClusterNetworks", "Why"];
    for case in CASES.iter().filter(|case| case.1 == Row::List && !of_cluster.contains(&case.0)) {
        for (client, word) in clients.iter().zip([OWN, OTHER]) {
            let text = client.call(&start, routes.0[case.0], case, OWN).await.unwrap();
            assert!(text.contains(word), "{} {case:?}: {text}", client.name);
        }
    }
}

#[actix_web::test]
async fn without_a_token_the_cluster_is_only_initialized() {
    let nobody = world::cluster().await.with_caller(Caller::anonymous(&[]));
    let expected = view::ClusterView { initialized: true, ..Default::default() };
    assert_eq!(nobody.call(GetCluster {}).await.unwrap(), expected);
}

#[actix_web::test]
async fn the_streams_of_a_confined_token_skip_other_deployments() {
    let socket = world::cluster().await;
    let token = socket.with_token("deploy:shop");
    let query = AuditQuery { follow: true, kinds: Some("scale".into()), ..Default::default() };
    let mut audit = token.lines(ListAudit { query }).await;
    let query = StatusQuery { watch: true, ..Default::default() };
    let mut status = token.lines(GetStatus { query }).await;
    status.next().await.unwrap();
    for name in [OTHER, OWN] {
        let services = [("web".into(), 2)].into();
        socket.daemon.commit(Command::Scale { deployment: name.into(), services }).unwrap();
    }
    assert_eq!(audit.next().await.unwrap().payload["deployment"], OWN);
    let view = status.next().await.unwrap();
    assert_eq!((view.deployments.len(), view.deployments[0].wanted), (1, 2));
}

#[actix_web::test]
async fn an_error_names_no_other_deployment() {
    let socket = world::cluster().await;
    let token = socket.with_token("deploy:shop,deploy:shop-canarx");
    let fault = token.call(GetHistory { name: MISSING.into() }).await.unwrap_err();
    assert!(!format!("{fault:?}").contains(FOREIGN), "{fault:?}");

    let owner = format!("{OTHER}/web");
    let message = format!("port 80/tcp is already published by {owner}");
    let fault = Fault::new(ErrorCode::PortConflict, message).with("port", 80).with("owner", owner);
    let error = crate::access::authorize::confine_error(&token.caller.rights, fault.into());
    assert!(!format!("{error:?}").contains(FOREIGN), "{error:?}");
}

#[actix_web::test]
async fn the_state_machine_refuses_what_the_api_would() {
    let socket = world::cluster().await;
    let callers = CALLERS[2..].iter().map(|scopes| (*scopes, socket.with_token(scopes).caller));
    let (callers, start) = (Vec::from_iter(callers), socket.daemon.state());
    for object in [OWN, OTHER] {
        for (row, command) in commands(&start, object) {
            for (name, Caller { token, identity, .. }) in callers.clone() {
                let plain = jaco_fixtures::envelope(u128::MAX, 0, "", command.clone());
                let (mut state, envelope) =
                    ((*start).clone(), Envelope { token, identity, ..plain });
                let result =
                    jaco_state::apply(&mut state, start.applied_index + 1, &envelope).result;
                let is_refused = result.is_err_and(|fault| fault.detail("required").is_some());
                assert_eq!(!is_refused, is_allowed(row, name, object), "{name}: {command:?}");
            }
        }
    }
}

fn commands(state: &State, name: &str) -> Vec<(Row, Command)> {
    let remove = |deployment| {
        let key = ObjectKey { kind: ObjectKind::Secret, name: "key".into(), deployment };
        ResourceChange::RemoveObject { key, force: false }.into()
    };
    let target = RestartTarget::Replica { replica: format!("{name}-web-0").as_str().into() };
    let schedule =
        ScheduleKey { deployment: name.into(), service: "web".into(), name: "sweep".into() };
    let image = (**state.images.values().next().unwrap()).clone();
    let group = GroupKey { deployment: name.into(), service: "web".into(), slot: Slot::Index(0) };
    let data = crate::data::volume_backups::command;
    vec![
        (Row::Deploy, data(DataChange::BackUp { group: group.clone() })),
        (Row::Deploy, data(DataChange::BackUpLocally { group: group.clone() })),
        (Row::Deploy, data(DataChange::Cancel { group: group.clone() })),
        (Row::Deploy, data(DataChange::PromoteStandby { group: group.clone(), skips_jobs: false })),
        (Row::Deploy, data(DataChange::Acknowledge { group })),
        (Row::Admin, data(DataChange::RemoveTarget { name: "spare".into() })),
        (Row::Deploy, jaco_fixtures::apply(jaco_fixtures::deployment(name, &[]))),
        (Row::Deploy, Command::Delete { deployment: name.into(), volumes: true, purge: false }),
        (Row::Deploy, Command::Scale { deployment: name.into(), services: BTreeMap::new() }),
        (Row::Deploy, Command::Stop { deployment: name.into(), services: BTreeSet::new() }),
        (Row::Deploy, Command::Start { deployment: name.into(), services: BTreeSet::new() }),
        (Row::Deploy, Command::Restart { target, in_place: false }),
        (
            Row::Deploy,
            command(RunChange::Cancel { run: world::RUN.replace('$', name).as_str().into() }),
        ),
        (
            Row::Deploy,
            command(RunChange::Pause { schedules: vec![schedule.clone()], paused: true }),
        ),
        (Row::Deploy, command(RunChange::RunSchedule { schedule })),
        (Row::Deploy, remove(Some(name.into()))),
        (Row::Share, ResourceChange::StoreImage(image).into()),
        (Row::Share, ResourceChange::RemoveNetwork("canary-net".into()).into()),
        (Row::Deploy, jaco_fixtures::follow::change(name, FollowChange::Resume)),
        (Row::Admin, jaco_fixtures::follow::change(name, FollowChange::Remove)),
        (Row::Admin, remove(None)),
        (Row::Admin, Command::RemoveVolume { name: "v".into(), node: Some("a".into()) }),
        (Row::Admin, Command::RevokeToken { name: "other".into(), issued: false }),
        (Row::Admin, Command::raise_level(1)),
        (Row::Admin, jaco_fixtures::schedule(Vec::new())),
    ]
}
