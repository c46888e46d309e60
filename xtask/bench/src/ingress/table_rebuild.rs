//! The time that the ingress core needs to rebuild its route table after a state change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use jaco_ingress_core::{Effect, IngressCore, Input, Settings};
use jaco_kit_core::{Core, Now};
use jaco_model::entity::{Deployment, Documents, Origin, RevisionRecord, RevisionStatus};
use jaco_model::spec::{
    Challenge, DeploymentSpec, RouteOptions, RouteSpec, RouteTarget, TlsMode, UpstreamProtocol,
};
use jaco_model::{DeploymentName, Identity, Millis, NodeId, Revision, ServiceName, WallMs};
use jaco_state::State;

use super::RunOptions;
use super::proxies::{PATHS, SERVICE, host_name, path_name};
use super::requests::MANY_ROUTES;
use crate::measure::{median, ms, stopwatch};
use crate::{Figure, Goal, Reporter};

/// Hosts per deployment.
const HOSTS: usize = 10;
/// Changes per round.
const TIMES: usize = 10;

/// Adds one route to a large table. The routes have no replicas.
pub(super) fn measure(options: RunOptions, reporter: &mut Reporter) -> Result<()> {
    let me = NodeId::new("n1");
    let settings = Settings { me, http: vec![], https: vec![], retry: Millis::secs(1).std() };
    let mut core = IngressCore::new(settings);
    let mut state = State::default();
    for number in 0..MANY_ROUTES / PATHS / HOSTS {
        insert_deployment(&mut state, number, 0);
    }
    ensure!(time_rebuild(&mut core, &state)?.1 == MANY_ROUTES, "not all routes are served");
    let mut took = Vec::new();
    for fresh in 1..=options.rounds * TIMES {
        insert_deployment(&mut state, 0, fresh);
        let (time, routes) = time_rebuild(&mut core, &state)?;
        ensure!(routes == MANY_ROUTES + 1, "the new route is not served");
        took.push(time);
    }
    reporter.record(&Figure {
        name: "rebuild of a table with 10,000 routes".into(),
        value: median(&mut took),
        unit: "ms",
        peer: None,
        goal: Goal::AtMost(50.0),
    })
}

/// Returns the rebuild time in milliseconds and the number of routes in the new table.
fn time_rebuild(core: &mut IngressCore, state: &State) -> Result<(f64, usize)> {
    let state = Arc::new(state.clone());
    let clock = stopwatch();
    let effects = core.step(Now::default(), Input::StateChanged(state));
    let took = ms(clock());
    let table = effects.iter().find_map(|effect| match effect {
        Effect::Serve(table) => Some(table),
        _ => None,
    });
    let table = table.context("there is no new table")?;
    Ok((took, table.virtual_hosts.iter().map(|site| site.routes.len()).sum()))
}

/// Inserts a deployment. If `fresh` is not zero, its first host also gets `/fresh-{fresh}`.
fn insert_deployment(state: &mut State, number: usize, fresh: usize) {
    let name = DeploymentName::new(format!("bench-{number}"));
    let hosts = (number * HOSTS..(number + 1) * HOSTS).map(host_name);
    let mut routes: Vec<RouteSpec> = hosts
        .flat_map(|host| (0..PATHS).map(move |path| route(host.clone(), path_name(path))))
        .collect();
    if fresh > 0 {
        routes.push(route(host_name(number * HOSTS), format!("/fresh-{fresh}")));
    }
    let spec = DeploymentSpec {
        name: name.clone(),
        services: BTreeMap::new(),
        networks: BTreeMap::new(),
        volumes: BTreeMap::new(),
        history: None,
        routes,
        acme_email: None,
        disabled: Default::default(),
        project_data: None,
        acme_dns: BTreeMap::new(),
        secrets: BTreeMap::new(),
    };
    let record = RevisionRecord {
        with_anonymous_volumes: Default::default(),
        skipped_jobs: Default::default(),
        file_times: Default::default(),
        commit: None,
        number: Revision(1),
        spec: Arc::new(spec),
        documents: Arc::new(Documents::default()),
        images: BTreeMap::new(),
        hashes: BTreeMap::new(),
        applied_at: WallMs(0),
        identity: Identity::new("local"),
        os_user: None,
        status: RevisionStatus::Active,
        restored_from: None,
        failure: None,
        summary: String::new(),
    };
    let deployment = Deployment {
        name: name.clone(),
        revision: record.number,
        previous: None,
        scale: BTreeMap::new(),
        stopped: Default::default(),
        retired: BTreeMap::new(),
        former_homes: BTreeMap::new(),
        rolled_back_images: Vec::new(),
        promise: None,
        deleting: None,
        origin: Origin::default(),
        updated_at: WallMs(0),
    };
    state.revisions.insert((name.clone(), record.number), Arc::new(record));
    state.deployments.insert(name, Arc::new(deployment));
}

fn route(domain: String, path: String) -> RouteSpec {
    let target = RouteTarget {
        service: ServiceName::new("web"),
        port: SERVICE,
        protocol: UpstreamProtocol::Http,
        verify: false,
    };
    RouteSpec {
        domain,
        path,
        target: Some(target),
        tls: TlsMode::Auto,
        challenge: Challenge::Http,
        shared_with: BTreeSet::new(),
        options: RouteOptions::default(),
    }
}
