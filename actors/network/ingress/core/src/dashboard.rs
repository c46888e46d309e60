//! The upstream of the dashboard's route: a loopback port of this node's own daemon.

use crate::endpoints::LocalView;
use crate::table::{Endpoint, Service};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{Generation, Millis, WallMs, name};
use jaco_state::State;
use std::collections::BTreeSet;
use std::net::Ipv4Addr;

/// Returns the built-in spec with this node's port in its route.
pub(crate) fn local_spec(state: &State, local: &LocalView) -> Option<DeploymentSpec> {
    let mut spec = state.dashboard()?.clone();
    spec.routes.first_mut()?.target.as_mut()?.port = local.dashboard_port?;
    Some(spec)
}

/// Returns the dashboard as a service. It has one endpoint while this node's server listens.
pub(crate) fn service(local: &LocalView) -> Service {
    let (deployment, name) = DeploymentSpec::DASHBOARD;
    let deployment = deployment.into();
    let name = name.into();
    let endpoint = local.dashboard_port.map(|_| Endpoint {
        instance: name::instance_id(&name::replica_id(&deployment, &name, 0), Generation(1)),
        address: Ipv4Addr::LOCALHOST,
        node: local.me.clone(),
        is_local: true,
        is_reserve: false,
        ready_since: WallMs(0),
        client_option: None,
    });
    Service {
        deployment,
        name,
        endpoints: endpoint.into_iter().collect(),
        awaited: BTreeSet::new(),
        wanted: 1,
        drain_timeout: Millis(0),
    }
}

#[cfg(test)]
mod tests {
    use crate::{IngressCore, Input, Settings};
    use jaco_fixtures as fixtures;
    use jaco_kit_core::{Core, Now};
    use jaco_model::command::Command;
    use jaco_model::level;
    use jaco_state::State;
    use std::sync::Arc;
    use std::time::Duration;

    fn commit(state: &mut State, command: Command) -> Input {
        let index = state.applied_index + 1;
        let envelope = fixtures::envelope(index.into(), index, "local", command);
        jaco_state::apply(state, index, &envelope).result.unwrap();
        Input::StateChanged(Arc::new(state.clone()))
    }

    fn set(key: &str, value: &str) -> Command {
        let set = [(key.to_owned(), value.to_owned())].into();
        Command::ChangeSettings { set, remove: [].into() }
    }

    #[test]
    fn the_route_follows_the_settings_and_the_local_port() {
        let me = "n1".into();
        let retry = Duration::from_secs(5);
        let mut core = IngressCore::new(Settings { me, http: vec![], https: vec![], retry });
        let mut upstreams = |input| {
            core.step(Now::default(), input);
            let route = core.table().route("jaco.example.com", "")?;
            let target = route.spec.target.as_ref()?;
            let service = core.table().service(&route.deployment, &target.service)?;
            let all = service
                .endpoints
                .iter()
                .map(|endpoint| format!("{}:{}", endpoint.address, target.port));
            Some(all.collect::<String>())
        };
        let mut state = State::default();
        let mut node = fixtures::node("n1", "n1", 1);
        node.facts.version = level::first_version(level::FLOOR);
        commit(&mut state, fixtures::init("c1", node, None));
        assert_eq!(upstreams(commit(&mut state, Command::raise_level(level::FLOOR))), None);
        let with_domain = commit(&mut state, set("dashboard.domain", "jaco.example.com"));
        assert_eq!(upstreams(with_domain).unwrap(), "");
        assert_eq!(upstreams(Input::DashboardPort(Some(4000))).unwrap(), "127.0.0.1:4000");
        assert_eq!(upstreams(Input::DashboardPort(None)).unwrap(), "");
        assert_eq!(upstreams(Input::DashboardPort(Some(4001))).unwrap(), "127.0.0.1:4001");
        assert_eq!(upstreams(commit(&mut state, set("dashboard.domain", ""))), None);
    }
}
