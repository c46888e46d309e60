//! [`S3`]: a target in a bucket. Each request goes to a presigned URL (Signature Version 4).
//!
//! Such a URL is a credential, so no error has it, nor any free text of the server, which may
//! quote it.

mod address;
mod listing;
mod refusal;

use crate::location::AddressStyle;
use crate::retry::Retrier;
use crate::store::{check, join};
use crate::trouble::{Kind, Trouble, extent};
use crate::{Login, Patience, S3Location, Store};
use address::Addresses;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full};
use hyper::header::{CONTENT_LENGTH, CONTENT_RANGE, ETAG, RANGE, USER_AGENT};
use hyper::http::request::Builder;
use hyper::{Request, Response, StatusCode, Uri};
use jaco_https::{CLIENT_NAME, HttpsClient};
use jaco_kit::{error_chain, task};
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{Answer, StoreRequest, TargetFile};
use md5::{Digest, Md5};
use rusty_s3::actions::ListObjectsV2Response;
use rusty_s3::{Bucket, Credentials, S3Action};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The server may be silent for this long.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The same for a large upload, whose last bytes are still in buffers when they count as sent.
const LARGE_TIMEOUT: Duration = Duration::from_mins(1);

/// An upload of this size costs much more than a question about it.
const LARGE_BYTES: usize = 64 << 10;

/// The life of a signature, which also covers a clock that is behind.
const SIGNED_FOR: Duration = Duration::from_hours(1);

const CONTENT_MD5: &str = "content-md5";

/// A bucket and a pool of connections to its server.
pub(crate) struct S3 {
    location: S3Location,
    addresses: Addresses,
    credentials: Credentials,
    client: HttpsClient,
    retrier: Retrier,
}

impl S3 {
    pub(crate) async fn new(
        location: &S3Location,
        login: &Login,
        patience: &Patience,
    ) -> Result<S3, Fault> {
        let Login::S3 { access_key, secret_key } = login else {
            let message = "an s3:// target needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
            return Err(Fault::new(ErrorCode::ValidationFailed, message));
        };
        let failed = |cause: String| Kind::Other.because(cause).fault(location, None);
        let addresses = Addresses::of(location).ok_or_else(|| failed(invalid_host(location)))?;
        let url = addresses.current().base_url().as_str().parse::<Uri>();
        let url = url.map_err(|error| failed(error.to_string()))?;
        let client = task::blocking(move || jaco_https::transfer_client_for(&url)).await;
        Ok(S3 {
            location: location.clone(),
            addresses,
            credentials: Credentials::new(access_key, secret_key.reveal()),
            client: client.map_err(failed)?,
            retrier: Retrier::new(patience, location),
        })
    }

    fn bucket(&self) -> &Bucket {
        self.addresses.current()
    }

    async fn perform(
        &self,
        request: &StoreRequest,
        payload: Bytes,
    ) -> Result<(Answer, Bytes), Trouble> {
        let key = |path: &str| join(&self.location.prefix, path);
        let answer = match request {
            StoreRequest::Read { path, range } => {
                let key = key(path);
                return self.retrier.run(|| self.get(&key, *range)).await;
            }
            StoreRequest::Write { path } => {
                self.write(&key(path), payload).await?;
                Answer::Done
            }
            StoreRequest::List { directory } => Answer::Entries(self.list(&key(directory)).await?),
            StoreRequest::Remove { path } => {
                let key = key(path);
                self.retrier.run(|| self.delete(&key)).await?;
                Answer::Done
            }
        };
        Ok((answer, Bytes::new()))
    }

    async fn get(&self, key: &str, range: Option<(u64, u64)>) -> Result<(Answer, Bytes), Trouble> {
        let url = self.bucket().get_object(Some(&self.credentials), key).sign(SIGNED_FOR);
        let mut request = Request::get(url.as_str());
        if let Some((offset, length)) = range {
            request = request.header(RANGE, format!("bytes={offset}-{}", offset + length - 1));
        }
        let response = self.send(request, Bytes::new()).await?;
        if refusal::is_absent(&response) {
            return Ok((Answer::Missing, Bytes::new()));
        }
        refusal::check(&response)?;
        let bytes = match range {
            Some((offset, length)) => bytes_in_range(&response, offset, length)?,
            None => response.into_body(),
        };
        Ok((Answer::Done, bytes))
    }

    /// Sends a large object again only once the server answers, and lacks it.
    async fn write(&self, key: &str, bytes: Bytes) -> Result<(), Trouble> {
        let hashed = bytes.clone();
        let md5: [u8; 16] = task::blocking(move || Md5::digest(&hashed).into()).await;
        let was_sent = AtomicBool::new(false);
        let attempt = || async {
            let is_repeat = was_sent.swap(true, Ordering::Relaxed);
            if is_repeat && bytes.len() >= LARGE_BYTES && self.has_object(key, &md5).await? {
                return Ok(());
            }
            self.put(key, &BASE64_STANDARD.encode(md5), bytes.clone()).await
        };
        self.retrier.run(attempt).await
    }

    /// Returns true if the object has this MD5 as its `ETag`. Fails only while the server is away.
    /// It reads one byte, because the response to `HEAD` would lack the code of an error.
    async fn has_object(&self, key: &str, md5: &[u8]) -> Result<bool, Trouble> {
        let url = self.bucket().get_object(Some(&self.credentials), key).sign(SIGNED_FOR);
        let request = Request::get(url.as_str()).header(RANGE, "bytes=0-0");
        let response = self.send(request, Bytes::new()).await?;
        if let Err(trouble) = refusal::check(&response) {
            return if trouble.kind.is_transient() { Err(trouble) } else { Ok(false) };
        }
        let tag = response.headers().get(ETAG).and_then(|tag| tag.to_str().ok());
        Ok(tag.is_some_and(|tag| tag.trim_matches('"').eq_ignore_ascii_case(&hex::encode(md5))))
    }

    /// The server stores the object only if it arrives whole, with this MD5.
    async fn put(&self, key: &str, md5: &str, bytes: Bytes) -> Result<(), Trouble> {
        let mut action = self.bucket().put_object(Some(&self.credentials), key);
        action.headers_mut().insert(CONTENT_MD5, md5);
        let request = Request::put(action.sign(SIGNED_FOR).as_str())
            .header(CONTENT_MD5, md5)
            .header(CONTENT_LENGTH, bytes.len());
        refusal::check(&self.send(request, bytes).await?)
    }

    async fn list(&self, directory: &str) -> Result<Vec<TargetFile>, Trouble> {
        let prefix = if directory.is_empty() { String::new() } else { format!("{directory}/") };
        let mut entries = Vec::new();
        let mut token: Option<String> = None;
        loop {
            let page = self.retrier.run(|| self.page(&prefix, token.as_deref())).await?;
            for object in &page.contents {
                let Some(path) = object.key.strip_prefix(&prefix) else { continue };
                // Some programs store an empty object for each directory.
                if !path.is_empty() && !path.ends_with('/') {
                    let size = object.size.unwrap_or_default();
                    entries.push(TargetFile { path: path.to_owned(), size });
                }
            }
            match page.next_continuation_token {
                None => return Ok(entries),
                next if next == token => return Err(Kind::Other.because("the list does not end")),
                next => token = next,
            }
        }
    }

    async fn page(
        &self,
        prefix: &str,
        token: Option<&str>,
    ) -> Result<ListObjectsV2Response, Trouble> {
        let mut action = self.bucket().list_objects_v2(Some(&self.credentials));
        action.with_prefix(prefix);
        if let Some(token) = token {
            action.with_continuation_token(token);
        }
        let request = Request::get(action.sign(SIGNED_FOR).as_str());
        let response = self.send(request, Bytes::new()).await?;
        refusal::check(&response)?;
        listing::parse(response.body())
    }

    async fn delete(&self, key: &str) -> Result<(), Trouble> {
        let url = self.bucket().delete_object(Some(&self.credentials), key).sign(SIGNED_FOR);
        let response = self.send(Request::delete(url.as_str()), Bytes::new()).await?;
        if refusal::is_absent(&response) { Ok(()) } else { refusal::check(&response) }
    }

    /// Sends a request, and reads the whole response.
    async fn send(&self, request: Builder, body: Bytes) -> Result<Response<Bytes>, Trouble> {
        let limit = if body.len() < LARGE_BYTES { TIMEOUT } else { LARGE_TIMEOUT };
        let request = request.header(USER_AGENT, CLIENT_NAME).body(Full::new(body));
        let request = request.map_err(|error| Kind::Other.because(error))?;
        let response =
            self.client.request_unless_silent(request, limit).await.ok_or_else(silent)?;
        let response = response.map_err(|error| {
            let kind = if jaco_https::is_distrust(&error) {
                Kind::Certificate
            } else if error.is_connect() {
                Kind::Unreachable
            } else {
                Kind::Away
            };
            // The first message only names the step of the client.
            kind.because(error_chain(std::error::Error::source(&error).unwrap_or(&error)))
        })?;
        let (head, mut body) = response.into_parts();
        let mut bytes = Vec::new();
        while let Some(frame) =
            tokio::time::timeout(TIMEOUT, body.frame()).await.map_err(|_| silent())?
        {
            let frame = frame.map_err(|error| Kind::Away.because(error_chain(&error)))?;
            bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
            extent(None, bytes.len() as u64)?;
        }
        Ok(Response::from_parts(head, bytes.into()))
    }
}

impl Store for S3 {
    fn call(
        &self,
        request: StoreRequest,
        payload: Bytes,
    ) -> BoxFuture<'_, Result<(Answer, Bytes), Fault>> {
        Box::pin(async move {
            check(&request)?;
            let mut outcome = self.perform(&request, payload.clone()).await;
            let is_path_refused =
                outcome.as_ref().is_err_and(|trouble| trouble.kind == Kind::PathStyle);
            if is_path_refused && self.addresses.fall_back() {
                outcome = self.perform(&request, payload).await;
            }
            outcome.map_err(|trouble| trouble.fault(&self.location, Some(&request)))
        })
    }
}

fn invalid_host(location: &S3Location) -> String {
    if location.style == Some(AddressStyle::VirtualHost) {
        return "`style=virtual-host` needs an endpoint with a name, and a bucket in lower case"
            .into();
    }
    "its host is not valid".into()
}

fn silent() -> Trouble {
    Kind::Away.because("the server does not answer")
}

/// Returns the requested bytes. A server may ignore the range, and send the whole file.
fn bytes_in_range(response: &Response<Bytes>, offset: u64, length: u64) -> Result<Bytes, Trouble> {
    let start = match response.status() {
        StatusCode::PARTIAL_CONTENT => range_start(response),
        _ => Some(0),
    };
    let Some(skipped) = start.and_then(|start| offset.checked_sub(start)) else {
        return Err(Kind::Other.because("the server sent another range"));
    };
    let body = response.body();
    let (skipped, length) = extent(Some((skipped, length)), body.len() as u64)?;
    Ok(body.slice(skipped as usize..).slice(..length))
}

fn range_start(response: &Response<Bytes>) -> Option<u64> {
    let range = response.headers().get(CONTENT_RANGE)?.to_str().ok()?;
    range.strip_prefix("bytes ")?.split_once('-')?.0.parse().ok()
}
