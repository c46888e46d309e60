//! [`Sftp`]: a target on an SSH server. All calls share one connection, which is replaced when it
//! fails.

mod files;
mod login;

use crate::retry::Retrier;
use crate::store::check;
use crate::trouble::{Kind, Trouble};
use crate::{Login, Patience, SftpLocation, Store};
use bytes::Bytes;
use files::Files;
use futures_util::future::BoxFuture;
use jaco_model::Fault;
use jaco_ssh::{Identity, Pin};
use jaco_wire::agent::{Answer, StoreRequest};
use login::{identity_of, log_in};
use std::sync::Arc;
use tokio::sync::Mutex;

/// A directory on a server, and the means to connect to it again.
pub(crate) struct Sftp {
    location: SftpLocation,
    identity: Identity,
    pin: Pin,
    retrier: Retrier,
    /// `None` after a failure.
    connection: Mutex<Option<Arc<Files>>>,
}

impl Sftp {
    /// Logs in, and returns the server's key. Later connections accept only that key.
    pub(crate) async fn connect(
        location: &SftpLocation,
        login: &Login,
        host_key: Option<&str>,
        patience: &Patience,
    ) -> Result<(Sftp, String), Fault> {
        let identity = identity_of(login)?;
        let pin = host_key.map(Pin::parse).transpose()?;
        let retrier = Retrier::new(patience, location);
        let opened = retrier.run(|| log_in(location, &identity, pin.as_ref())).await;
        let (files, seen) = opened.map_err(|trouble| trouble.fault(location, None))?;
        let pin = Pin::parse(&seen)?;
        let connection = Mutex::new(Some(Arc::new(files)));
        Ok((Sftp { location: location.clone(), identity, pin, retrier, connection }, seen))
    }

    async fn attempt(
        &self,
        request: &StoreRequest,
        payload: &[u8],
    ) -> Result<(Answer, Bytes), Trouble> {
        let files = self.files().await?;
        let outcome = files.perform(request, payload).await;
        if outcome.as_ref().is_err_and(|trouble| trouble.kind == Kind::Away) {
            // Another call may have connected again already.
            self.connection.lock().await.take_if(|current| Arc::ptr_eq(current, &files));
        }
        outcome
    }

    async fn files(&self) -> Result<Arc<Files>, Trouble> {
        let mut connection = self.connection.lock().await;
        if let Some(files) = &*connection {
            return Ok(files.clone());
        }
        let (files, _) = log_in(&self.location, &self.identity, Some(&self.pin)).await?;
        Ok(connection.insert(Arc::new(files)).clone())
    }
}

impl Store for Sftp {
    fn call(
        &self,
        request: StoreRequest,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Answer, Bytes), Fault>> {
        Box::pin(async move {
            check(&request)?;
            let outcome = self.retrier.run(|| self.attempt(&request, &payload)).await;
            outcome.map_err(|trouble| trouble.fault(&self.location, Some(&request)))
        })
    }
}
