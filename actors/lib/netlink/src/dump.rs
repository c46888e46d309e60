//! Lists that the kernel sends in several messages, which netlink calls a dump.
//!
//! The kernel marks a dump as interrupted if the list changes between two of its messages, as it does
//! whenever a container starts or stops. Such a dump may lack entries, so it is repeated.

use futures_util::{Stream, StreamExt};
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::AddressMessage;
use rtnetlink::packet_route::link::LinkMessage;
use rtnetlink::packet_route::route::RouteMessage;
use rtnetlink::proto::NetlinkProtoError::MalformedMessage;
use rtnetlink::{Error, Handle};
use std::pin::pin;
use std::time::Duration;

const ATTEMPTS_MAX: u32 = 20;
/// Changes come in bursts, such as those for the interfaces of one container.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Returns all interfaces.
///
/// # Errors
/// Fails if the request fails, or if the list never rests.
pub async fn links(netlink: &Handle) -> Result<Vec<LinkMessage>, Error> {
    until_whole(|| netlink.link().dump().execute()).await
}

/// Returns the addresses of all interfaces.
///
/// # Errors
/// Fails if the request fails, or if the list never rests.
pub async fn addresses(netlink: &Handle) -> Result<Vec<AddressMessage>, Error> {
    until_whole(|| netlink.address().dump().execute()).await
}

/// Returns the IPv4 routes of all tables.
///
/// # Errors
/// Fails if the request fails, or if the list never rests.
pub async fn ipv4_routes(netlink: &Handle) -> Result<Vec<RouteMessage>, Error> {
    until_whole(|| netlink.route().dump().match_family(AddressFamily::Inet).execute()).await
}

async fn until_whole<T, S>(dump: impl Fn() -> S) -> Result<Vec<T>, Error>
where
    S: Stream<Item = Result<T, Error>>,
{
    for _ in 1..ATTEMPTS_MAX {
        match collect(dump()).await {
            Err(Error::IncompleteDump) => tokio::time::sleep(RETRY_DELAY).await,
            outcome => return outcome,
        }
    }
    collect(dump()).await
}

async fn collect<T>(dump: impl Stream<Item = Result<T, Error>>) -> Result<Vec<T>, Error> {
    let mut dump = pin!(dump);
    let mut entries = Vec::new();
    while let Some(entry) = dump.next().await {
        match entry {
            Ok(entry) => entries.push(entry),
            // Another program's interface may have attributes that the library cannot decode. That
            // must not hide the others.
            Err(Error::NetlinkProtoError(error @ MalformedMessage { .. })) => {
                tracing::debug!(%error, "skipped an entry of a netlink dump");
            }
            Err(error) => return Err(error),
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::stream;
    use rtnetlink::packet_core::NetlinkHeader;
    use rtnetlink::sys::SocketAddr;
    use std::assert_matches;
    use std::cell::Cell;

    /// Returns the outcome if so many dumps are interrupted. An entry is the number of its dump.
    async fn after_interruptions(interruptions: u32) -> Result<Vec<u32>, Error> {
        let dumps = Cell::new(0);
        until_whole(|| {
            dumps.set(dumps.get() + 1);
            let interruption = (dumps.get() <= interruptions).then_some(Err(Error::IncompleteDump));
            stream::iter([Ok(dumps.get())].into_iter().chain(interruption))
        })
        .await
    }

    #[tokio::test]
    async fn only_the_entries_of_a_whole_dump_count() {
        assert_eq!(after_interruptions(0).await.unwrap(), [1]);
        assert_eq!(after_interruptions(ATTEMPTS_MAX - 1).await.unwrap(), [ATTEMPTS_MAX]);
        assert_matches!(after_interruptions(ATTEMPTS_MAX).await, Err(Error::IncompleteDump));
    }

    #[tokio::test]
    async fn an_entry_that_cannot_be_decoded_hides_no_other() {
        let malformed = Error::NetlinkProtoError(MalformedMessage {
            header: NetlinkHeader::default(),
            source: SocketAddr::new(0, 0),
            error: "an unknown attribute".into(),
        });
        assert_eq!(collect(stream::iter([Ok(1), Err(malformed), Ok(2)])).await.unwrap(), [1, 2]);
    }
}
