//! A and AAAA records by dynamic updates. A change is one update, which the server applies
//! atomically and only if its prerequisites hold (RFC 2136 §2.4).

use super::Rfc2136;
use crate::dns_client::{self, Resolvers};
use crate::publisher::addresses::{FAMILIES, changed_meanwhile, of_family};
use crate::publisher::{DnsError, TTL};
use hickory_proto::op::{Message, Query, ResponseCode};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use jaco_model::address_records::AddressRecords;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

impl Rfc2136 {
    pub(in crate::publisher) async fn read_addresses(
        &self,
        resolvers: &Resolvers,
        name: &Name,
    ) -> Result<AddressRecords, DnsError> {
        let server = self.server(resolvers).await?;
        let zone = self.zone(server, name).await?;
        let is_in_use = self.is_in_use(server, &zone, name).await?;
        let mut records = AddressRecords::default();
        for kind in FAMILIES {
            // The query is signed too, because a server may select its view by the key.
            let mut query = Message::query();
            query.add_query(Query::query(name.clone(), kind));
            let answer = self.exchange(server, &zone, query, &[ResponseCode::NXDomain]).await?;
            if !answer.metadata.authoritative {
                records.foreign.insert("a delegation to other name servers".to_owned());
            } else if is_in_use {
                add_answers(&mut records, &answer, name);
            }
        }
        Ok(records)
    }

    /// Returns true if `name` has a record of its own. A query cannot tell, because a wildcard
    /// answers in the name's place. Prerequisites ignore wildcards (RFC 2136 §1.1.3), so this sends
    /// an update that has nothing else.
    async fn is_in_use(
        &self,
        server: SocketAddr,
        zone: &Name,
        name: &Name,
    ) -> Result<bool, DnsError> {
        let mut update = dns_client::update(zone);
        update.answers.push(whole_set(name, DNSClass::ANY, RecordType::ANY));
        let answer = self.exchange(server, zone, update, &[ResponseCode::NXDomain]).await?;
        Ok(answer.metadata.response_code == ResponseCode::NoError)
    }

    pub(in crate::publisher) async fn change_addresses(
        &self,
        resolvers: &Resolvers,
        name: &Name,
        from: &BTreeSet<IpAddr>,
        to: &BTreeSet<IpAddr>,
    ) -> Result<(), DnsError> {
        let server = self.server(resolvers).await?;
        let zone = self.zone(server, name).await?;
        let unmet = [ResponseCode::YXRRSet, ResponseCode::NXRRSet];
        let update = replacement(&zone, name, from, to);
        let answer = self.exchange(server, &zone, update, &unmet).await.map_err(with_advice)?;
        if unmet.contains(&answer.metadata.response_code) {
            return Err(changed_meanwhile());
        }
        Ok(())
    }
}

/// Names the likely cause of a refusal. A key for ACME often permits only TXT records, and servers
/// then answer as they do to a key that permits nothing.
fn with_advice(error: DnsError) -> DnsError {
    match error {
        DnsError::Rejected(reason) => DnsError::Rejected(format!(
            "{reason}; the key must be allowed to change A and AAAA records"
        )),
        other => other,
    }
}

fn add_answers(records: &mut AddressRecords, answer: &Message, name: &Name) {
    for record in answer.answers.iter().filter(|record| record.name == *name) {
        if let Some(address) = record.data.ip_addr() {
            records.addresses.insert(address);
            records.has_other_ttl |= record.ttl != TTL;
        } else if let RData::CNAME(target) = &record.data {
            records.foreign.insert(format!("CNAME {}", dns_client::text(&target.0)));
        }
    }
}

/// Builds the update. Its answer section has the prerequisites, and its authority section the
/// changes.
fn replacement(
    zone: &Name,
    name: &Name,
    from: &BTreeSet<IpAddr>,
    to: &BTreeSet<IpAddr>,
) -> Message {
    let record = |address: IpAddr, ttl| Record::from_rdata(name.clone(), ttl, RData::from(address));
    let mut update = dns_client::update(zone);
    // Without this, a server would ignore addresses beside a CNAME and report success.
    update.answers.push(whole_set(name, DNSClass::NONE, RecordType::CNAME));
    for kind in FAMILIES {
        let old = of_family(from, kind);
        if old.is_empty() {
            update.answers.push(whole_set(name, DNSClass::NONE, kind));
        } else {
            update.answers.extend(old.into_iter().map(|address| record(address, 0)));
            update.authorities.push(whole_set(name, DNSClass::ANY, kind));
        }
    }
    update.authorities.extend(to.iter().map(|address| record(*address, TTL)));
    update
}

/// Returns a record without data, which stands for all records of its type. As a prerequisite, the
/// class `ANY` requires one and `NONE` forbids them. As a change, `ANY` deletes them.
fn whole_set(name: &Name, class: DNSClass, kind: RecordType) -> Record {
    let mut record = Record::update0(name.clone(), 0, kind);
    record.dns_class = class;
    record
}
