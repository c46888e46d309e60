//! [`Addresses`]: chooses whether the bucket is named in the host or in the path of a URL.

use crate::S3Location;
use crate::location::AddressStyle;
use rusty_s3::{Bucket, UrlStyle};
use std::sync::atomic::{AtomicBool, Ordering};

/// The providers that refuse the path style: Alibaba, Tencent and Tigris.
const VIRTUAL_HOST_DOMAINS: [&str; 4] =
    [".aliyuncs.com", ".myqcloud.com", ".tigris.dev", ".storage.dev"];

/// The addresses of one bucket.
pub(super) struct Addresses {
    first: Bucket,
    /// The virtual host, if `first` is a path only by default.
    fallback: Option<Bucket>,
    is_first_refused: AtomicBool,
}

impl Addresses {
    /// Returns `None` if the style gives no valid host.
    pub(super) fn of(location: &S3Location) -> Option<Addresses> {
        let style = location.style.unwrap_or_else(|| default_style(location));
        let mut fallback = None;
        if location.style.is_none() && style == AddressStyle::Path {
            fallback = bucket(location, AddressStyle::VirtualHost);
        }
        Some(Addresses {
            first: bucket(location, style)?,
            fallback,
            is_first_refused: false.into(),
        })
    }

    pub(super) fn current(&self) -> &Bucket {
        match &self.fallback {
            Some(fallback) if self.is_first_refused.load(Ordering::Relaxed) => fallback,
            _ => &self.first,
        }
    }

    /// Records that the server demands the virtual host. Returns true if there is one to try.
    pub(super) fn fall_back(&self) -> bool {
        self.is_first_refused.store(true, Ordering::Relaxed);
        self.fallback.is_some()
    }
}

fn default_style(S3Location { bucket, endpoint, .. }: &S3Location) -> AddressStyle {
    // A provider's certificate covers only one label before its own domain.
    let is_label = bucket.chars().all(|character| matches!(character, 'a'..='z' | '0'..='9' | '-'));
    let wants_virtual_host = endpoint.as_ref().is_none_or(|endpoint| {
        let has_bucket = endpoint.contains(&format!("://{bucket}."));
        !has_bucket && VIRTUAL_HOST_DOMAINS.iter().any(|domain| endpoint.ends_with(domain))
    });
    if is_label && wants_virtual_host { AddressStyle::VirtualHost } else { AddressStyle::Path }
}

fn bucket(location: &S3Location, style: AddressStyle) -> Option<Bucket> {
    let S3Location { bucket, endpoint, region, .. } = location;
    let endpoint = endpoint.clone().unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
    let style = match style {
        AddressStyle::Path => UrlStyle::Path,
        AddressStyle::VirtualHost => UrlStyle::VirtualHost,
    };
    Bucket::new(endpoint.parse().ok()?, style, bucket.clone(), region.clone()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Location;

    fn addresses(url: &str) -> Option<Addresses> {
        let Ok(Location::S3(location)) = url.parse() else { panic!("{url}") };
        Addresses::of(&location)
    }

    #[test]
    fn the_bucket_is_in_the_host_where_the_provider_or_the_url_asks_for_it() {
        for (url, expected) in [
            ("s3://b?region=eu-west-1", "https://b.s3.eu-west-1.amazonaws.com/"),
            ("s3://a.b", "https://s3.us-east-1.amazonaws.com/a.b/"),
            ("s3://b?style=path", "https://s3.us-east-1.amazonaws.com/b/"),
            ("s3://b?endpoint=https://s3.example:9000", "https://s3.example:9000/b/"),
            ("s3://b?endpoint=http://s3.example:9&style=virtual-host", "http://b.s3.example:9/"),
            ("s3://b?endpoint=https://t3.storage.dev", "https://b.t3.storage.dev/"),
            (
                "s3://b?endpoint=https://fly.storage.tigris.dev/",
                "https://b.fly.storage.tigris.dev/",
            ),
            ("s3://b?endpoint=https://oss-eu.aliyuncs.com", "https://b.oss-eu.aliyuncs.com/"),
            ("s3://b-1?endpoint=https://cos.eu.myqcloud.com", "https://b-1.cos.eu.myqcloud.com/"),
            ("s3://b?endpoint=https://b.cos.eu.myqcloud.com", "https://b.cos.eu.myqcloud.com/b/"),
        ] {
            assert_eq!(addresses(url).unwrap().current().base_url().as_str(), expected);
        }
        assert!(addresses("s3://b?endpoint=http://192.0.2.1&style=virtual-host").is_none());
    }

    #[test]
    fn only_a_path_by_default_gives_way_to_the_virtual_host() {
        for (url, expected) in [
            ("s3://b?endpoint=https://s3.example", Some("https://b.s3.example/")),
            ("s3://b?endpoint=https://s3.example&style=path", None),
            ("s3://b?endpoint=http://192.0.2.1", None),
            ("s3://b?endpoint=http://[::1]", None),
            ("s3://b", None),
        ] {
            let addresses = addresses(url).unwrap();
            let next = addresses.fall_back().then(|| addresses.current().base_url().as_str());
            assert_eq!(next, expected, "{url}");
        }
    }
}
