//! Verifies that a certificate belongs to a current cluster member.
//!
//! A listed key identifies its member, whoever has issued the certificate and whenever. The chain
//! to the cluster CA counts only while no keys are listed.

use std::sync::Arc;

use jaco_kit::{ClientCertPolicy, ServerCertPolicy};
use jaco_model::NodeId;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerified;
use rustls::{CertificateError, Error, OtherError};

use crate::pki::{PeerId, has_key};
use crate::tls::identity::Identity;
use crate::tls::roster::{NotAdmitted, Roster};

/// Certificate policy of the peer port, for both client and server.
#[derive(Debug)]
pub(super) struct MemberVerifier {
    pub(super) identity: Identity,
    pub(super) roster: Roster,
    /// The expected node on outgoing connections; `None` on incoming ones.
    pub(super) dialled: Option<NodeId>,
}

impl MemberVerifier {
    /// Returns true if the certificate has the key that is listed for the node that it names.
    fn has_listed_key(&self, certificate: &CertificateDer<'_>) -> bool {
        let Ok(peer) = PeerId::from_der(certificate) else { return false };
        self.roster.key_of(&peer.node_id).is_some_and(|key| has_key(certificate, &key))
    }

    /// Checks the identity against the roster, after the chain or the key was verified. An expired
    /// certificate is accepted only if the roster lists its serial number.
    fn admit(
        &self,
        certificate: &CertificateDer<'_>,
        date: TimeValidity,
    ) -> Result<(), NotAdmitted> {
        let peer = PeerId::from_der(certificate)
            .map_err(|error| NotAdmitted::Profile { reason: error.to_string() })?;
        let me = self.identity.id();
        if peer.cluster_id != me.cluster_id {
            return Err(NotAdmitted::Cluster { found: peer.cluster_id });
        }
        if peer.node_id == me.node_id {
            return Err(NotAdmitted::OwnCertificate);
        }
        if let Some(dialled) = &self.dialled
            && *dialled != peer.node_id
        {
            return Err(NotAdmitted::OtherNode { dialled: dialled.clone(), found: peer.node_id });
        }
        self.roster.admit(&peer)?;
        if date == TimeValidity::Expired && !self.roster.lists_serial(&peer) {
            return Err(NotAdmitted::Expired { node: peer.node_id, serial: peer.serial });
        }
        if date != TimeValidity::Valid {
            let node = &peer.node_id;
            tracing::warn!(%node, ?date, "accepting a peer certificate outside its validity period");
        }
        Ok(())
    }

    fn check(&self, certificate: &CertificateDer<'_>, date: TimeValidity) -> Result<(), Error> {
        self.admit(certificate, date)
            .map_err(|reason| CertificateError::Other(OtherError(Arc::new(reason))).into())
    }
}

/// Validity of a certificate according to this node's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TimeValidity {
    Valid,
    /// Issued by a node whose clock is ahead.
    NotYetValid,
    Expired,
}

/// Verifies a chain, but reports a violation of the validity period instead of failing. Otherwise a
/// cluster that was off until its certificates expired could never elect the leader that renews
/// them.
fn verify_ignoring_time<T>(
    now: UnixTime,
    verify: impl Fn(UnixTime) -> Result<T, Error>,
) -> Result<(T, TimeValidity), Error> {
    let (moment, date) = match verify(now) {
        Err(Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. })) => {
            (not_after, TimeValidity::Expired)
        }
        Err(Error::InvalidCertificate(CertificateError::NotValidYetContext {
            not_before, ..
        })) => (not_before, TimeValidity::NotYetValid),
        other => return Ok((other?, TimeValidity::Valid)),
    };
    // The time error may hide others, so verify again at a time inside the validity period.
    Ok((verify(moment)?, date))
}

impl ServerCertPolicy for MemberVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.has_listed_key(end_entity) {
            self.check(end_entity, TimeValidity::Valid)?;
            return Ok(ServerCertVerified::assertion());
        }
        let servers = &self.identity.loaded().servers;
        let (verified, date) = verify_ignoring_time(now, |at| {
            servers.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, at)
        })?;
        self.check(end_entity, date)?;
        Ok(verified)
    }
}

impl ClientCertPolicy for MemberVerifier {
    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.has_listed_key(end_entity) {
            self.check(end_entity, TimeValidity::Valid)?;
            return Ok(ClientCertVerified::assertion());
        }
        let clients = &self.identity.loaded().clients;
        let (verified, date) = verify_ignoring_time(now, |at| {
            clients.verify_client_cert(end_entity, intermediates, at)
        })?;
        self.check(end_entity, date)?;
        Ok(verified)
    }
}
