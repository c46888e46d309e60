//! The uploads of confined tokens to this node. Such a token may name only content that it has
//! uploaded or that its deployments have, and may upload only so much in a day.
//!
//! The ledger is in memory. After a restart, or on another node, the client uploads again, and sends
//! no chunk that the cluster already has from this token.

use crate::access::caller::Caller;
use crate::server::cluster_handle::Cluster;
use crate::server::response::ApiResult;
use jaco_model::{ContentId, ErrorCode, Fault, TokenId, WallMs};
use jaco_queries::own_content;
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

/// The period of the quota, and the time for which an upload can be named.
const DAY_MS: u64 = 86_400_000;
/// Bytes that a token may send to one node in a day.
const QUOTA: u64 = 16 << 30;
/// The least charge for a file. It bounds the number of files, and of entries in the ledger.
const FILE_MIN: u64 = 128 << 10;
/// Chunks of one upload. Without a limit, one chunk could be repeated to any size.
const CHUNKS_MAX: usize = 16_384;

/// The recent uploads of each confined token.
#[derive(Debug, Default)]
pub struct UploadLedger(Mutex<BTreeMap<TokenId, Account>>);

#[derive(Debug, Default)]
struct Account {
    /// The start of the period in which `bytes` were sent.
    since: WallMs,
    bytes: u64,
    /// The finished uploads, each with its time.
    content: BTreeMap<ContentId, WallMs>,
}

impl UploadLedger {
    /// Counts files of these sizes, unless they exceed the token's quota.
    fn charge(&self, token: &TokenId, sizes: &[usize], now: WallMs) -> Result<u64, Fault> {
        let bytes = sizes.iter().map(|size| FILE_MIN.max(*size as u64)).sum::<u64>();
        self.with_account(token, now, |account| {
            if account.bytes + bytes > QUOTA {
                let until = WallMs(account.since.0 + DAY_MS);
                let message = format!(
                    "a token for one deployment may upload {} GiB a day to a node; this one can go \
                     on at {until}",
                    QUOTA >> 30
                );
                let fault = Fault::new(ErrorCode::LimitExceeded, message).with("limit", QUOTA);
                return Err(fault.with("hint", "push large images to a registry"));
            }
            account.bytes += bytes;
            Ok(bytes)
        })
    }

    fn with_account<T>(
        &self,
        token: &TokenId,
        now: WallMs,
        work: impl FnOnce(&mut Account) -> T,
    ) -> T {
        let mut accounts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let is_recent = |at: WallMs| at.0.abs_diff(now.0) < DAY_MS;
        for account in accounts.values_mut().filter(|account| !is_recent(account.since)) {
            (account.since, account.bytes) = (now, 0);
            account.content.retain(|_, at| is_recent(*at));
        }
        accounts.retain(|_, account| account.bytes > 0 || !account.content.is_empty());
        work(accounts.entry(token.clone()).or_insert(Account { since: now, ..Account::default() }))
    }
}

impl Cluster {
    /// Fails if the caller may not store chunks of these sizes.
    pub(crate) async fn admit_chunks(&self, caller: &Caller, sizes: &[usize]) -> ApiResult<()> {
        let Some(token) = &confined_token(caller) else { return Ok(()) };
        let bytes = self.uploads.charge(token, sizes, self.now())?;
        // The store lets small files into the space that it keeps free. These count as large.
        Ok(self.content.check_space(bytes).await?)
    }

    /// Fails if the caller may not join so many chunks.
    pub(crate) async fn admit_content(&self, caller: &Caller, chunks: usize) -> ApiResult<()> {
        if confined_token(caller).is_some() && chunks > CHUNKS_MAX {
            let message = format!(
                "an upload of a token for one deployment may have {CHUNKS_MAX} chunks, about 8 GiB"
            );
            let fault = Fault::new(ErrorCode::LimitExceeded, message);
            return Err(fault.with("limit", CHUNKS_MAX).with("size", chunks).into());
        }
        // The index has a line for each chunk.
        self.admit_chunks(caller, &[chunks * 65]).await
    }

    pub(crate) fn record_upload(&self, caller: &Caller, id: &ContentId) {
        if let Some(token) = &confined_token(caller) {
            let now = self.now();
            self.uploads
                .with_account(token, now, |account| account.content.insert(id.clone(), now));
        }
    }

    /// Fails if the caller may not name some content. The error is that of absent content, so it
    /// does not tell whether another deployment has it.
    pub(crate) fn check_content(
        &self,
        state: &State,
        caller: &Caller,
        mut named: Vec<&ContentId>,
    ) -> Result<(), Fault> {
        let Some(token) = &confined_token(caller) else { return Ok(()) };
        self.uploads.with_account(token, self.now(), |account| {
            named.retain(|id| !account.content.contains_key(*id));
        });
        for deployment in state.deployments.keys().filter(|name| caller.rights.deploys(name)) {
            let own = own_content(state, deployment);
            named.retain(|id| !own.contains(id));
        }
        named.first().map_or(Ok(()), |id| {
            let hint = "run the command again, so that it uploads to this node";
            Err(Fault::from(jaco_content::Error::Missing((*id).clone())).with("hint", hint))
        })
    }
}

/// A follow has no token, so its identity stands for one.
pub(crate) fn confined_token(caller: &Caller) -> Option<TokenId> {
    if caller.rights.deploys_all() {
        return None;
    }
    Some(caller.token.clone().unwrap_or_else(|| caller.identity.as_str().into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quota_is_per_token_and_day_and_counts_small_files() {
        let (ledger, [one, other]) = (UploadLedger::default(), ["a", "b"].map(TokenId::from));
        let start = WallMs(10 * DAY_MS);
        ledger.charge(&one, &[(QUOTA - FILE_MIN) as usize], start).unwrap();
        assert_eq!(ledger.charge(&one, &[1, 1], start).unwrap_err().code, ErrorCode::LimitExceeded);
        ledger.charge(&one, &[1], start).unwrap();
        ledger.charge(&one, &[1], WallMs(start.0 + DAY_MS - 1)).unwrap_err();
        ledger.charge(&other, &[1], start).unwrap();
        ledger.charge(&one, &[1], WallMs(start.0 + DAY_MS)).unwrap();
        assert_eq!(ledger.0.lock().unwrap().len(), 1, "an idle account is dropped");
    }
}
