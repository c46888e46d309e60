//! Selects the DNS provider for each route that uses the DNS-01 challenge.

use jaco_model::spec::{Challenge, DeploymentSpec};
use jaco_model::{ErrorCode, Fault};

/// Fills in the provider of routes that name none, if the choice is unambiguous. The deployment's
/// providers take precedence over those of the cluster and of this node (`known`).
///
/// # Errors
/// `validation_failed` for the first route whose provider is missing, ambiguous or unknown.
pub(crate) fn resolve(spec: &mut DeploymentSpec, known: &[String]) -> Result<(), Fault> {
    let own: Vec<String> = spec.acme_dns.keys().cloned().collect();
    let all: Vec<String> = own.iter().chain(known).cloned().collect();
    for route in &mut *spec.routes {
        let Challenge::Dns(name) = &mut route.challenge else { continue };
        let eligible = if name.is_empty() && !own.is_empty() { &own } else { &all };
        let message = match eligible.as_slice() {
            [] => "there is no DNS provider: name one under acme_dns in jaco.yaml, or with \
                   `jaco cluster set`"
                .to_owned(),
            [only] if name.is_empty() => {
                name.clone_from(only);
                continue;
            }
            _ if name.is_empty() => {
                let names = eligible.join(", ");
                format!("there are several DNS providers, write challenge: dns:<name> of {names}")
            }
            _ if all.contains(name) => continue,
            _ => format!("no DNS provider is called {name}; there are {}", all.join(", ")),
        };
        let message = format!("{} uses the DNS-01 challenge, but {message}", route.domain);
        let fault = Fault::new(ErrorCode::ValidationFailed, message);
        return Err(fault.with_domain(&route.domain));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures as fixtures;
    use jaco_model::spec::{DnsMethod, DnsProvider, RouteSpec, TlsMode};

    fn spec(provider: &str) -> DeploymentSpec {
        let challenge = Challenge::Dns(provider.to_owned());
        let route = RouteSpec { challenge, ..fixtures::route("*.a.example", "", TlsMode::Auto) };
        DeploymentSpec { routes: [route].into(), ..fixtures::deployment("shop", &[]) }
    }

    fn provider() -> DnsProvider {
        let url = "https://dns.example/hook".to_owned();
        DnsProvider::new(DnsMethod::Webhook { url, headers_secret: None })
    }

    #[test]
    fn a_provider_of_the_deployment_comes_first() {
        let known = ["a".to_owned(), "b".to_owned()];
        for (written, own, chosen) in [
            ("", &["mine"][..], Some("mine")),
            ("b", &["mine"], Some("b")),
            ("mine", &["mine"], Some("mine")),
            ("a", &["a"], Some("a")),
            ("", &["mine", "other"], None),
            ("c", &["mine"], None),
        ] {
            let mut spec = spec(written);
            spec.acme_dns = own.iter().map(|name| ((*name).to_owned(), provider())).collect();
            let result = resolve(&mut spec, &known);
            let wanted = chosen.map(|name| Challenge::Dns(name.to_owned()));
            assert_eq!(result.ok().map(|()| spec.routes[0].challenge.clone()), wanted, "{written}");
        }
    }

    #[test]
    fn a_provider_is_known_or_the_only_one() {
        let resolved = |provider: &str, known: &[&str]| {
            let mut spec = spec(provider);
            let known: Vec<String> = known.iter().map(|name| (*name).to_owned()).collect();
            resolve(&mut spec, &known).map_err(|fault| fault.message.clone())?;
            match &spec.routes[0].challenge {
                Challenge::Dns(name) => Ok(name.clone()),
                Challenge::Http => Err(String::new()),
            }
        };
        assert_eq!(resolved("", &["zone"]), Ok("zone".to_owned()));
        assert_eq!(resolved("b", &["a", "b"]), Ok("b".to_owned()));
        for (provider, known, part) in [
            ("", &[][..], "there is no DNS provider"),
            ("", &["a", "b"], "dns:<name> of a, b"),
            ("c", &["a", "b"], "no DNS provider is called c"),
            ("c", &[], "acme_dns in jaco.yaml, or with `jaco cluster set`"),
        ] {
            let message = resolved(provider, known).unwrap_err();
            assert!(message.contains(part), "{message}");
        }
    }
}
