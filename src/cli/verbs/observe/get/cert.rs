//! `jaco get certs` and `jaco get cert`.

use super::key_values;
use crate::connect::client::Client;
use crate::output::{Table, show, state};
use crate::{Globals, Outcome, time};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{CertificateStep, CertificateView};
use jaco_endpoints::{GetCertificate, ListCertificates};

/// list the HTTPS certificates of your domains
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "certs")]
pub(super) struct Certs {}

/// show the HTTPS certificate of a domain
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "cert")]
pub(super) struct Cert {
    /// a domain, such as shop.example.com
    #[argh(positional, arg_name = "DOMAIN")]
    domain: Option<String>,
}

/// Runs `get certs`.
pub(super) fn list(globals: &Globals, client: &Client) -> Outcome {
    let rows = client.call(ListCertificates {})?;
    show(globals, &rows, || table(globals, &rows, time::now()));
    Ok(())
}

/// Runs `get cert`.
pub(super) fn show_one(globals: &Globals, client: &Client, verb: &Cert) -> Outcome {
    let Some(domain) = &verb.domain else { return list(globals, client) };
    let view = client.call(GetCertificate { domain: domain.clone() })?;
    show(globals, &view, || details(globals, &view, time::now()));
    Ok(())
}

fn table(globals: &Globals, rows: &[CertificateView], now: u64) -> String {
    let cell = |at: Option<&str>| match at {
        Some(at) if globals.width().is_some() => time::format_relative(at, now),
        _ => format_time(at, now),
    };
    Table::of(rows)
        .column("DOMAIN", |cert| &cert.domain)
        .column("STATE", |cert| state(globals, &cert.state))
        .column("ENVIRONMENT", |cert| &cert.environment)
        .optional("ISSUER", |cert| cert.issuer.as_ref())
        .column("NOT_AFTER", |cert| cell(cert.not_after.as_deref()))
        .column("NEXT_ATTEMPT", |cert| cell(cert.next_attempt_at.as_deref()))
        .optional("LAST_ERROR", |cert| cert.last_error.as_ref())
        .spare(&["ISSUER", "ENVIRONMENT"])
        .fit(globals.width())
}

fn details(globals: &Globals, view: &CertificateView, now: u64) -> String {
    let step = match &view.step {
        None | Some(CertificateStep::Issued) => "",
        Some(step) => step.as_str(),
    };
    let error = match (&view.last_error, &view.reason) {
        (Some(error), Some(reason)) => format!("{reason}: {error}"),
        (error, _) => error.clone().unwrap_or_default(),
    };
    let mut text = key_values(&[
        ("Domain", view.domain.clone()),
        ("State", state(globals, &view.state)),
        ("Step", step.to_owned()),
        ("Source", view.source.clone()),
        ("Served by", view.served_by.clone().unwrap_or_default()),
        ("Environment", view.environment.to_string()),
        ("Issuer", view.issuer.clone().unwrap_or_default()),
        ("Names", view.names.join(", ")),
        ("Not before", view.not_before.clone().unwrap_or_default()),
        ("Not after", format_time(view.not_after.as_deref(), now)),
        ("Last renewal at", view.last_renewal_at.clone().unwrap_or_default()),
        ("Deployments", view.deployments.join(", ")),
        ("Failures", if view.failures > 0 { view.failures.to_string() } else { String::new() }),
        ("Last error", error),
        ("Next attempt", format_time(view.next_attempt_at.as_deref(), now)),
    ]);
    if let Some(alarm) = &view.alarm {
        text.push_str(&format!("\nWarning: {alarm}\n"));
    }
    text
}

/// Formats a timestamp followed by its distance from `now`.
fn format_time(at: Option<&str>, now: u64) -> String {
    at.map(|at| format!("{at} ({})", time::format_relative(at, now))).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view() -> CertificateView {
        CertificateView {
            domain: "shop.test".into(),
            environment: "prod".into(),
            not_after: Some("2026-03-01T00:00:00Z".into()),
            last_renewal_at: Some("2025-12-01T00:00:00Z".into()),
            state: "failed".into(),
            issuer: Some("R13".into()),
            names: vec!["shop.test".into()],
            not_before: Some("2025-12-01T00:00:00Z".into()),
            source: "auto".into(),
            deployments: vec!["shop".into(), "blog".into()],
            step: Some("backoff".into()),
            failures: 2,
            reason: Some("validation".into()),
            last_error: Some("nobody answers on port 80".into()),
            next_attempt_at: Some("2026-02-20T00:30:00Z".into()),
            alarm: Some("its renewal is overdue".into()),
            ..CertificateView::default()
        }
    }

    fn now() -> u64 {
        jaco_model::WallMs::parse_rfc3339("2026-02-20T00:00:00Z").unwrap().0
    }

    #[test]
    fn the_list_shows_expiry_and_last_error() {
        let wanted = "\
DOMAIN     STATE    ENVIRONMENT  ISSUER  NOT_AFTER                     NEXT_ATTEMPT                    LAST_ERROR
shop.test  FAILED   prod         R13     2026-03-01T00:00:00Z (in 9d)  2026-02-20T00:30:00Z (in 30m)  nobody answers on port 80
new.test   PENDING  unknown      -       -                             -                               -
";
        let new = CertificateView {
            domain: "new.test".into(),
            environment: "unknown".into(),
            state: "pending".into(),
            ..CertificateView::default()
        };
        let text = table(&Globals::plain(), &[view(), new], now());
        let squeezed = |text: &str| {
            let lines =
                text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
            lines.collect::<Vec<_>>()
        };
        assert_eq!(squeezed(&text), squeezed(wanted));
    }

    #[test]
    fn one_certificate_is_a_block_with_its_warning() {
        let text = details(&Globals::plain(), &view(), now());
        for line in [
            "Domain:           shop.test",
            "Step:             backoff",
            "Not after:        2026-03-01T00:00:00Z (in 9d)",
            "Deployments:      shop, blog",
            "Last error:       validation: nobody answers on port 80",
            "Next attempt:     2026-02-20T00:30:00Z (in 30m)",
            "Warning: its renewal is overdue",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }
}
