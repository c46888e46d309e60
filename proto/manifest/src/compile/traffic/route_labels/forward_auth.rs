//! Translates the address of an auth service into the keys of `forward_auth`.

use super::candidate::{Keys, Translated};
use super::labelled::LabelledService;
use jaco_model::spec::NetworkMode;

/// The zone in which a service of any deployment has a name.
const ZONE: &str = ".jaco.internal";

/// Sets the service and port from `HOST[:PORT]`. Errors do not repeat the address, which may hold
/// a password.
pub(super) fn set_service(
    keys: &mut Keys,
    authority: &str,
    all: &[LabelledService<'_>],
) -> Translated {
    let (host, port) = authority.split_once(':').unwrap_or((authority, "80"));
    let foreign = host.strip_suffix(ZONE).and_then(|name| name.rsplit_once('.'));
    let service = match foreign {
        Some((service, deployment)) => Some(format!("{deployment}/{service}")),
        None => own_service(host, all),
    };
    let (Some(service), Ok(_)) = (service, port.parse::<u16>()) else {
        return Err(format!(
            "the address of its auth service is neither http://SERVICE:PORT of this deployment \
             nor http://SERVICE.DEPLOYMENT{ZONE}:PORT"
        ));
    };
    keys.set(&["forward_auth", "service"], &service)?;
    keys.set(&["forward_auth", "port"], port)
}

/// Like [`set_service`], from a URL, whose path and query it sets too.
pub(super) fn set_url(keys: &mut Keys, url: &str, all: &[LabelledService<'_>]) -> Translated {
    let rest = url.strip_prefix("http://").unwrap_or_default();
    let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    set_service(keys, authority, all)?;
    keys.set(&["forward_auth", "path"], &format!("/{}", path.strip_prefix('/').unwrap_or(path)))
}

/// Returns the only service that has the DNS name `host`, if a route can reach it.
fn own_service(host: &str, all: &[LabelledService<'_>]) -> Option<String> {
    let mut named = all.iter().map(|service| service.draft).filter(|draft| {
        let aliases = draft.networks.iter().flat_map(|network| &network.value.aliases);
        let mut names = aliases.chain(&draft.container_name).map(String::as_str);
        draft.name.as_str().eq_ignore_ascii_case(host)
            || names.any(|name| name.eq_ignore_ascii_case(host))
    });
    let draft = named.next()?;
    if named.next().is_some() {
        return None;
    }
    let is_reachable =
        draft.container.network_mode == NetworkMode::Networks && draft.job_at().is_none();
    is_reachable.then(|| draft.name.to_string())
}
