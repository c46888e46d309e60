//! Decodes `acme_dns`: the DNS providers that publish a deployment's DNS-01 challenge records.

use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item, Location, Spanned};
use crate::compile::decode::schema::{Schema, closed, honoured};
use jaco_model::Millis;
use jaco_model::spec::{DnsMethod, DnsProvider, TsigAlgorithm};
use std::collections::BTreeMap;
use std::net::SocketAddr;

const RFC2136: Schema = closed(&[
    honoured("algorithm"),
    honoured("cname"),
    honoured("key_name"),
    honoured("key_secret"),
    honoured("propagation"),
    honoured("resolvers"),
    honoured("server"),
    honoured("type"),
    honoured("zone"),
]);
const WEBHOOK: Schema = closed(&[
    honoured("cname"),
    honoured("headers_secret"),
    honoured("propagation"),
    honoured("resolvers"),
    honoured("type"),
    honoured("url"),
]);
const CLOUDFLARE: Schema = closed(&[
    honoured("cname"),
    honoured("propagation"),
    honoured("resolvers"),
    honoured("token_secret"),
    honoured("type"),
]);
const ROUTE53: Schema = closed(&[
    honoured("cname"),
    honoured("credentials_secret"),
    honoured("propagation"),
    honoured("resolvers"),
    honoured("type"),
    honoured("zone_id"),
]);
/// Upper bound of `propagation`; equal to the lifetime of an ACME order.
const PROPAGATION_MAX: Millis = Millis::secs(3_600);
/// Default port of a resolver.
const PORT: u16 = 53;
/// Maximum length of a provider name.
const NAME_MAX: usize = 63;

/// A DNS provider and the name of the secret with its credentials.
#[derive(Clone, Debug)]
pub(crate) struct Provider {
    pub(crate) provider: DnsProvider,
    pub(crate) secret: Option<Spanned<String>>,
}

#[derive(Clone, Copy)]
enum Kind {
    Cloudflare,
    Route53,
    Rfc2136,
    Webhook,
    Exec,
}

/// A method, and the name of the secret that it needs.
type Method = (DnsMethod, Option<Spanned<String>>);
type DecodeMethod = fn(&mut Context, &Fields<'_>) -> Option<Method>;

/// Decodes all providers. Invalid providers are reported and skipped.
pub(crate) fn decode(cx: &mut Context, fields: &Fields<'_>) -> BTreeMap<String, Provider> {
    let mut providers = BTreeMap::new();
    for (name, location, value) in fields.entries(cx, "acme_dns") {
        let is_legal = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        if name.is_empty() || name.len() > NAME_MAX || !name.chars().all(is_legal) {
            let message = format!(
                "\"{name}\" is not a valid provider name: use 1 to {NAME_MAX} letters, digits, \
                 dashes, underscores or dots"
            );
            cx.fail(&location, Reason::Format, message);
        }
        let decoded = provider(cx, &value);
        providers.extend(decoded.map(|decoded| (name.to_owned(), decoded)));
    }
    providers
}

fn provider(cx: &mut Context, item: &Item<'_>) -> Option<Provider> {
    let types = [
        ("cloudflare", Kind::Cloudflare),
        ("route53", Kind::Route53),
        ("rfc2136", Kind::Rfc2136),
        ("webhook", Kind::Webhook),
        ("exec", Kind::Exec),
    ];
    // `type` selects the schema, so it is read before the keys are checked.
    let Some(node) = item.node.get("type") else {
        if item.is_map() || item.node.is_null() {
            cx.fail(&item.location, Reason::Required, "type is required");
        } else {
            item.type_error(cx, "a map");
        }
        return None;
    };
    let location = Location { at: node.at, path: format!("{}.type", item.location.path) };
    let kind = Item { node, location: location.clone() }.choice(cx, &types)?;
    let (schema, decode_method): (&Schema, DecodeMethod) = match kind {
        Kind::Cloudflare => (&CLOUDFLARE, cloudflare),
        Kind::Route53 => (&ROUTE53, route53),
        Kind::Rfc2136 => (&RFC2136, rfc2136),
        Kind::Webhook => (&WEBHOOK, webhook),
        Kind::Exec => {
            let message =
                "not supported: exec providers are allowed only in jacod.yaml; use webhook here";
            return cx.reject(&location, Reason::Unsupported, message);
        }
    };
    let fields = item.map(cx, schema);
    let method = decode_method(cx, &fields);
    let propagation = fields.get("propagation");
    let propagation = propagation
        .and_then(|item| item.duration_in(cx, Millis(0)..=PROPAGATION_MAX))
        .unwrap_or(DnsProvider::PROPAGATION);
    let resolvers = resolvers(cx, &fields);
    let follow_cname = fields.boolean(cx, "cname").unwrap_or(true);
    let (method, secret) = method?;
    Some(Provider {
        provider: DnsProvider { method, propagation, resolvers, follow_cname },
        secret,
    })
}

fn cloudflare(cx: &mut Context, fields: &Fields<'_>) -> Option<Method> {
    let secret = required(cx, fields, "token_secret")?;
    Some((DnsMethod::Cloudflare { token_secret: secret.value.clone() }, Some(secret)))
}

fn route53(cx: &mut Context, fields: &Fields<'_>) -> Option<Method> {
    let zone_id = fields.non_blank(cx, "zone_id");
    let secret = required(cx, fields, "credentials_secret")?;
    Some((DnsMethod::Route53 { credentials_secret: secret.value.clone(), zone_id }, Some(secret)))
}

fn rfc2136(cx: &mut Context, fields: &Fields<'_>) -> Option<Method> {
    let server = required(cx, fields, "server");
    let key_name = required(cx, fields, "key_name");
    let secret = required(cx, fields, "key_secret");
    let zone = fields.non_blank(cx, "zone");
    let algorithms = TsigAlgorithm::ALL.map(|algorithm| (algorithm.name(), algorithm));
    let algorithm = fields.choice(cx, "algorithm", &algorithms).unwrap_or_default();
    let secret = secret?;
    let method = DnsMethod::Rfc2136 {
        server: server?.value,
        zone,
        key_name: key_name?.value,
        key_secret: secret.value.clone(),
        algorithm,
    };
    Some((method, Some(secret)))
}

fn webhook(cx: &mut Context, fields: &Fields<'_>) -> Option<Method> {
    let secret = fields.spanned(cx, "headers_secret");
    let item = fields.require(cx, "url")?;
    let url = item.non_blank(cx)?;
    if !url.starts_with("https://") {
        let message = format!("expected an https URL, got \"{url}\"");
        return cx.reject(&item.location, Reason::Format, message);
    }
    let headers_secret = secret.as_ref().map(|secret| secret.value.clone());
    Some((DnsMethod::Webhook { url, headers_secret }, secret))
}

fn required(cx: &mut Context, fields: &Fields<'_>, key: &str) -> Option<Spanned<String>> {
    let item = fields.require(cx, key)?;
    Some(item.spanned(item.non_blank(cx)?))
}

fn resolvers(cx: &mut Context, fields: &Fields<'_>) -> Vec<SocketAddr> {
    let mut found = Vec::new();
    for item in fields.list(cx, "resolvers") {
        let Some(text) = item.text(cx) else { continue };
        let with_default_port = text.parse().map(|address| SocketAddr::new(address, PORT));
        match text.parse().or(with_default_port) {
            Ok(address) => found.push(address),
            Err(_) => {
                let message = format!("expected an IP address such as 192.0.2.1, got \"{text}\"");
                cx.fail(&item.location, Reason::Format, message);
            }
        }
    }
    found
}
