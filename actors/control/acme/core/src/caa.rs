//! Evaluates CAA records: may a CA issue for a domain (RFC 8659, RFC 8657)?
//!
//! The caller queries the names from [`caa_names`] in turn and passes the first non-empty record
//! set to [`caa_permits`].

/// A CAA resource record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaaRecord {
    /// A CA that does not understand the tag must not issue.
    pub critical: bool,
    /// The property tag; case-insensitive.
    pub tag: String,
    pub value: Vec<u8>,
}

/// The intended issuance that CAA records are checked against.
#[derive(Clone, Copy, Debug)]
pub struct CaaRequest<'a> {
    pub is_wildcard: bool,
    /// The CA's issuer domain names. If empty, a record that names any issuer is accepted.
    pub identities: &'a [String],
    /// URL of the ordering account. If there is none yet, any `accounturi` is accepted.
    pub account: Option<&'a str>,
    /// The validation method, such as `dns-01`.
    pub method: &'a str,
}

/// Known tags that do not restrict TLS certificates.
const OTHER_TAGS: [&str; 5] = ["iodef", "issuemail", "issuevmc", "contactemail", "contactphone"];

/// Returns the names to query for CAA records: the domain, then each parent except the root.
pub fn caa_names(domain: &str) -> impl Iterator<Item = &str> {
    let first = domain.strip_prefix("*.").unwrap_or(domain);
    std::iter::successors(Some(first), |name| name.split_once('.').map(|(_, parent)| parent))
}

/// Checks a request against the relevant record set.
///
/// # Errors
/// Returns a human-readable reason if the records forbid issuance.
pub fn caa_permits(records: &[CaaRecord], request: &CaaRequest<'_>) -> Result<(), String> {
    let is = |record: &CaaRecord, tag: &str| record.tag.eq_ignore_ascii_case(tag);
    let is_known = |record: &&CaaRecord| {
        ["issue", "issuewild"].iter().chain(&OTHER_TAGS).any(|tag| is(record, tag))
    };
    // The reason must not depend on the order of the records, because name checks compare it.
    let unknown = records.iter().filter(|record| record.critical && !is_known(record));
    if let Some(tag) = unknown.map(|record| &record.tag).min() {
        return Err(format!("a critical record has the unknown tag {tag:?}"));
    }
    let of = |tag: &str| -> Vec<&CaaRecord> { records.iter().filter(|one| is(one, tag)).collect() };
    // For a wildcard, `issuewild` records override `issue` records (RFC 8659 §4.3).
    let wild = if request.is_wildcard { of("issuewild") } else { Vec::new() };
    let relevant = if wild.is_empty() { of("issue") } else { wild };
    let mut reasons = Vec::new();
    for record in &relevant {
        match Issuer::read(&record.value).and_then(|issuer| issuer.admits(request)) {
            Ok(()) => return Ok(()),
            Err(reason) => reasons.push(reason),
        }
    }
    reasons.sort();
    if reasons.is_empty() { Ok(()) } else { Err(reasons.join("; ")) }
}

/// The value of an `issue` or `issuewild` record (RFC 8659 §4.2).
struct Issuer {
    /// In lower case; empty if no CA may issue.
    name: String,
    parameters: Vec<(String, String)>,
}

impl Issuer {
    fn read(value: &[u8]) -> Result<Issuer, String> {
        let text = std::str::from_utf8(value).ok().filter(|text| text.is_ascii());
        let text = text.ok_or("a record cannot be read")?;
        let mut parts = text.split(';').map(|part| part.trim_matches([' ', '\t']));
        let name = parts.next().unwrap_or_default().trim_end_matches('.').to_ascii_lowercase();
        let unreadable = || format!("a record cannot be read: {text:?}");
        let is_name = |name: &str| {
            name.split('.').all(|label| {
                !label.is_empty()
                    && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
            })
        };
        if !name.is_empty() && !is_name(&name) {
            return Err(unreadable());
        }
        let mut parameters = Vec::new();
        for part in parts.filter(|part| !part.is_empty()) {
            let (tag, value) = part.split_once('=').ok_or_else(unreadable)?;
            let tag = tag.trim_end_matches([' ', '\t']);
            let value = value.trim_start_matches([' ', '\t']);
            let is_tag = !tag.is_empty() && tag.bytes().all(|byte| byte.is_ascii_alphanumeric());
            let is_value = value.bytes().all(|byte| byte.is_ascii_graphic());
            if !is_tag || !is_value {
                return Err(unreadable());
            }
            parameters.push((tag.to_ascii_lowercase(), value.to_owned()));
        }
        Ok(Issuer { name, parameters })
    }

    fn admits(&self, request: &CaaRequest<'_>) -> Result<(), String> {
        if self.name.is_empty() {
            return Err("no CA may issue".to_owned());
        }
        let is_ours = request.identities.iter().any(|own| own.eq_ignore_ascii_case(&self.name));
        if !is_ours && !request.identities.is_empty() {
            let own = request.identities.join(" or ");
            return Err(format!("only {} may issue, not {own}", self.name));
        }
        let accounts = self.values("accounturi");
        if let (Some(own), [first, rest @ ..]) = (request.account, accounts.as_slice())
            // A record with several `accounturi` parameters is unsatisfiable (RFC 8657 §3).
            && (*first != own || !rest.is_empty())
        {
            let accounts = accounts.join(" and ");
            return Err(format!(
                "{} may issue only for account {accounts}, not for {own}",
                self.name
            ));
        }
        let methods = self.values("validationmethods");
        let is_method = methods.iter().all(|list| list.split(',').any(|one| one == request.method));
        if !is_method {
            let methods = methods.join(",");
            let method = request.method;
            return Err(format!("{} may issue only by {methods}, not by {method}", self.name));
        }
        Ok(())
    }

    fn values(&self, tag: &str) -> Vec<&str> {
        let found = self.parameters.iter().filter(|(name, _)| name == tag);
        found.map(|(_, value)| value.as_str()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ACCOUNT: &str = "https://ca.example/acct/7";

    fn record(text: &str) -> CaaRecord {
        let mut words = text.splitn(3, ' ');
        let critical = words.next() == Some("128");
        let tag = words.next().unwrap_or_default().to_owned();
        CaaRecord { critical, tag, value: words.next().unwrap_or_default().as_bytes().to_vec() }
    }

    fn check(records: &[&str], is_wildcard: bool, method: &str) -> Result<(), String> {
        let identities = ["ca.example".to_owned(), "ca2.example".to_owned()];
        let records: Vec<CaaRecord> = records.iter().map(|text| record(text)).collect();
        let account = Some(ACCOUNT);
        caa_permits(&records, &CaaRequest { is_wildcard, identities: &identities, account, method })
    }

    #[test]
    fn permitting_records_pass() {
        for (records, is_wildcard) in [
            (vec![], false),
            (vec!["0 issue ca.example"], false),
            (vec!["0 issue CA.Example."], true),
            (vec!["0 ISSUE  ca2.example ; policy=ev"], false),
            (vec!["0 issue other.example", "0 issue ca.example"], false),
            (vec!["0 issue ;", "0 issue ca.example"], false),
            (vec!["0 issuewild ;"], false),
            (vec!["0 issue ;", "0 issuewild ca.example"], true),
            (vec!["0 iodef mailto:a@b.example"], false),
            (vec!["128 iodef mailto:a@b.example", "128 issue ca.example"], false),
            (vec!["0 tbs unknown"], false),
            (vec!["128 issuemail ;"], false),
            (vec!["0 issue ca.example;accounturi=https://ca.example/acct/7"], false),
            (vec!["0 issue ca.example; validationmethods=dns-01,http-01"], false),
            (vec!["0 issue ca.example;;"], false),
        ] {
            assert_eq!(check(&records, is_wildcard, "http-01"), Ok(()), "{records:?}");
        }
    }

    #[test]
    fn forbidding_records_give_a_reason() {
        for (records, is_wildcard, part) in [
            (vec!["0 issue other.example"], false, "only other.example may issue, not ca.example"),
            (vec!["0 issue ;"], false, "no CA may issue"),
            (vec!["0 issue "], false, "no CA may issue"),
            (vec!["0 issue ca.example", "0 issuewild ;"], true, "no CA"),
            (vec!["0 issuewild other.example", "0 issue ca.example"], true, "other.example"),
            (vec!["0 issue other.example"], true, "other.example"),
            (vec!["0 issue ca.example", "128 tbs unknown"], false, "\"tbs\""),
            (vec!["0 issue ca.example;accounturi=https://ca.example/acct/8"], false, "acct/8"),
            (
                vec!["0 issue ca.example;accounturi=https://ca.example/acct/7;accounturi=x"],
                false,
                "only for account",
            ),
            (vec!["0 issue ca.example;validationmethods=dns-01"], false, "only by dns-01"),
            (vec!["0 issue ca.example;validationmethods="], false, "not by http-01"),
            (vec!["0 issue ca.example policy=ev"], false, "cannot be read"),
            (vec!["0 issue ca.example; policy"], false, "cannot be read"),
            (vec!["0 issue ca_.example"], false, "cannot be read"),
            (vec!["0 issue ca.example; a=b c"], false, "cannot be read"),
        ] {
            let reason = check(&records, is_wildcard, "http-01").unwrap_err();
            assert!(reason.contains(part), "{records:?}: {reason}");
        }
    }

    #[test]
    fn the_reason_does_not_depend_on_the_order_of_the_records() {
        for [one, other] in
            [["0 issue a.example", "0 issue b.example"], ["128 tbs unknown", "128 tbt unknown"]]
        {
            let of = |records: [&str; 2]| check(&records, false, "http-01").unwrap_err();
            assert_eq!(of([one, other]), of([other, one]));
        }
    }

    #[test]
    fn a_non_ascii_value_forbids() {
        let value = vec![0xff, 0xfe];
        let records = [CaaRecord { critical: false, tag: "issue".to_owned(), value }];
        let request =
            CaaRequest { is_wildcard: false, identities: &[], account: None, method: "http-01" };
        assert!(caa_permits(&records, &request).is_err());
    }

    #[test]
    fn a_ca_without_identities_matches_any_issuer() {
        let request =
            CaaRequest { is_wildcard: false, identities: &[], account: None, method: "http-01" };
        assert_eq!(caa_permits(&[record("0 issue ca.example; accounturi=x")], &request), Ok(()));
        assert!(caa_permits(&[record("0 issue ;")], &request).is_err());
    }

    #[test]
    fn the_tree_is_climbed_to_the_top_level() {
        let names = |domain| caa_names(domain).collect::<Vec<_>>();
        assert_eq!(names("a.b.example"), ["a.b.example", "b.example", "example"]);
        assert_eq!(names("*.b.example"), ["b.example", "example"]);
        assert_eq!(names("example"), ["example"]);
    }
}
