//! The requests to the engine. HTTP/1.0 makes each response end with its connection.

use crate::export::SIZE_MIN;
use crate::registry::USER;
use base64::prelude::{BASE64_URL_SAFE, Engine as _};
use jaco_model::WallMs;
use serde_json::{Value, json};
use std::io;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::timeout;

/// The longest wait for any response but that to a push.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Engine<'a> {
    pub(crate) socket: &'a Path,
}

/// An image that is worth a push.
#[derive(Clone, Debug)]
pub(crate) struct Image {
    /// The digest of the configuration in the classic store, else that of the index or manifest.
    pub(crate) id: String,
    pub(crate) arch: String,
    /// Bytes of the files in all layers.
    pub(crate) size: u64,
    /// The digests of the uncompressed layers, from the base up.
    pub(crate) layers: Vec<String>,
    pub(crate) is_classic: bool,
}

impl Engine<'_> {
    pub(crate) async fn pushable_image(&self, id: &str) -> io::Result<Image> {
        let path = format!("/images/{id}/json?manifests=1");
        let (info, image) = tokio::try_join!(self.call("GET", "/info"), self.call("GET", &path))?;
        pushable(&serde_json::from_str(&info)?, &serde_json::from_str(&image)?)
            .map_err(io::Error::other)
    }

    pub(crate) async fn tag(&self, id: &str, name: &str) -> io::Result<()> {
        self.call("POST", &format!("/images/{id}/tag?repo={name}&tag=latest")).await.map(drop)
    }

    /// Removes a name, if it exists.
    pub(crate) async fn untag(&self, name: &str) {
        let _ = self.call("DELETE", &format!("/images/{name}?noprune=1")).await;
    }

    /// Returns the lines of progress. The last one has the reason of a failure.
    pub(crate) async fn push(&self, name: &str, host: &str, password: &str) -> io::Result<String> {
        let login = json!({ "username": USER, "password": password, "serveraddress": host });
        let header = format!("X-Registry-Auth: {}\r\n", BASE64_URL_SAFE.encode(login.to_string()));
        self.exchange("POST", &format!("/images/{name}/push?tag=latest"), &header).await
    }

    async fn call(&self, method: &str, path: &str) -> io::Result<String> {
        timeout(TIMEOUT, self.exchange(method, path, "")).await?
    }

    async fn exchange(&self, method: &str, path: &str, headers: &str) -> io::Result<String> {
        let request = format!("{method} {path} HTTP/1.0\r\nContent-Length: 0\r\n{headers}\r\n");
        let mut stream = UnixStream::connect(self.socket).await?;
        let mut response = String::new();
        stream.write_all(request.as_bytes()).await?;
        stream.read_to_string(&mut response).await?;
        let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
        match head.split(' ').nth(1) {
            Some("200" | "201") => Ok(body.to_owned()),
            _ => Err(io::Error::other(format!("{method} {path}: {}", body.trim()))),
        }
    }
}

/// Reads the descriptions of an engine and of its image. The error is the reason not to push.
pub(crate) fn pushable(info: &Value, image: &Value) -> Result<Image, &'static str> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mentions = |field: &str, word| info[field].to_string().contains(word);
    if mentions("OperatingSystem", "Docker Desktop") || mentions("SecurityOptions", "rootless") {
        return Err("Docker has another loopback interface");
    }
    if image["Size"].as_u64() < Some(SIZE_MIN) {
        return Err("the image is small");
    }
    // Removing an image's only name would remove the image.
    if image["RepoTags"][0].is_null() {
        return Err("the image has no name");
    }
    // A loaded image wins over the cluster's because it lacks this time, which a tag would set.
    if WallMs::parse_rfc3339(&text(&image["Metadata"]["LastTagTime"])).is_none() {
        return Err("the image was loaded or pulled");
    }
    // The engine would push one platform, which has another id than the index.
    if image["Manifests"]
        .as_array()
        .into_iter()
        .flatten()
        .any(|manifest| manifest["Available"] == false)
    {
        return Err("Docker has only a part of the image");
    }
    Ok(Image {
        id: text(&image["Id"]),
        arch: text(&image["Architecture"]),
        size: image["Size"].as_u64().unwrap_or_default(),
        layers: image["RootFS"]["Layers"].as_array().into_iter().flatten().map(text).collect(),
        is_classic: !mentions("DriverStatus", "io.containerd.snapshotter"),
    })
}
