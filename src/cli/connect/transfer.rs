//! Streams bytes into the daemon's content store, in bounded memory.
//!
//! A thread reads the sources and cuts them into batches of chunks. For each batch the daemon is
//! asked which chunks it lacks, and gets those. Several batches are in flight, so that neither the
//! link's delay nor the daemon's disk leaves the link idle. Small sources share one batch.

use super::client::Client;
use crate::Failure;
use futures_util::{StreamExt, TryStreamExt, future, stream};
use jaco_endpoints::view::ContentRequest;
use jaco_endpoints::{AddChunks, AddContent, Chunks, FindMissingChunks};
use jaco_model::ContentId;
use jaco_push::{Batch, StoreRequest};
use std::collections::BTreeSet;
use std::io::{self, Read};
use std::path::Path;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

/// The most bytes of a batch. The process takes about nine times as much, because the allocator
/// keeps the memory of chunks apart from that of encoded requests.
const BATCH_BYTES: usize = 4 << 20;
/// Batches in flight. Each takes a connection, and SSH sends 2 MB per connection and round trip.
const AT_ONCE: usize = 3;

pub(crate) type Source = Box<dyn Read + Send>;

/// The id of uploaded content, and those of its chunks.
pub(crate) type Sent = (ContentId, Vec<ContentId>);

/// Uploads one source. The inner error is that of reading it.
pub(crate) fn one(client: &Client, source: Source) -> Result<io::Result<ContentId>, Failure> {
    Ok(all(client, vec![source])?.remove(0).map(|(content, _)| content))
}

/// Uploads the sources. Returns for each its ids, or the error of reading it.
pub(crate) fn all(client: &Client, sources: Vec<Source>) -> Result<Vec<io::Result<Sent>>, Failure> {
    let lists = client.block_on(send_all(client, sources))?;
    let join =
        |ids: &Vec<ContentId>| Ok(AddContent { body: ContentRequest { chunks: ids.clone() } });
    let mut joined = client.pipeline(lists.iter().flatten().map(join))?.into_iter();
    let mut next =
        |chunks| (joined.next().expect("the pipeline has answered each call").id, chunks);
    Ok(lists.into_iter().map(|list| list.map(&mut next)).collect())
}

/// Uploads the image `id` of the engine at `socket`, which reads only the layers that the cluster
/// lacks. The inner error is the reason to use `docker save`.
pub(crate) fn layers(
    client: &Client,
    socket: &Path,
    id: &str,
    records: &Path,
) -> Result<io::Result<ContentId>, Failure> {
    let (sender, mut requests) = mpsc::channel(1);
    let served =
        stream::poll_fn(move |cx| requests.poll_recv(cx)).map(|request| serve(client, request));
    // A failed upload closes the channel. That ends the export, which first removes its tag.
    let served = async { served.buffer_unordered(AT_ONCE).try_collect::<()>().await };
    let export = jaco_push::export(socket, id, records, sender);
    let (chunks, served) = client.block_on(Box::pin(future::join(export, served)));
    served?;
    match chunks {
        Ok(chunks) => Ok(Ok(client.call(AddContent { body: ContentRequest { chunks } })?.id)),
        Err(reason) => Ok(Err(reason)),
    }
}

async fn serve(client: &Client, request: StoreRequest) -> Result<(), Failure> {
    match request {
        StoreRequest::Add(batch) => send(client, batch).await?,
        StoreRequest::Confirm(chunks, reply) => {
            let ask = |ids: &[ContentId]| find_missing(client, ids.to_vec());
            let answers = stream::iter(chunks.chunks(Chunks::MAX)).then(ask);
            let is_stored = answers.try_all(|missing| future::ready(missing.is_empty())).await?;
            let _ = reply.send(is_stored);
        }
    }
    Ok(())
}

/// Returns the chunks of each source.
async fn send_all(
    client: &Client,
    sources: Vec<Source>,
) -> Result<Vec<io::Result<Vec<ContentId>>>, Failure> {
    let (sender, mut batches) = mpsc::channel(1);
    let runtime = Handle::current();
    let reader = tokio::task::spawn_blocking(move || {
        cut(sources, &mut |batch| {
            // Waiting for room before the next batch is read keeps one fewer in memory.
            sender.blocking_send(batch).is_ok() && runtime.block_on(sender.reserve()).is_ok()
        })
    });
    let sent = stream::poll_fn(move |cx| batches.poll_recv(cx)).map(|batch| send(client, batch));
    sent.buffer_unordered(AT_ONCE).try_collect::<()>().await?;
    reader.await.map_err(|error| Failure::internal(error.to_string()))
}

/// Passes each distinct chunk of the sources to `emit`, until that returns false. Returns the chunks
/// of each source.
fn cut(
    sources: Vec<Source>,
    emit: &mut dyn FnMut(Batch) -> bool,
) -> Vec<io::Result<Vec<ContentId>>> {
    let mut batch = Batch::new();
    let mut size = 0;
    let mut seen = BTreeSet::new();
    let mut lists = Vec::new();
    'sources: for source in sources {
        let mut ids = Vec::new();
        for chunk in jaco_archive::chunks(source) {
            let chunk = match chunk {
                Ok(chunk) => chunk,
                Err(error) => {
                    lists.push(Err(error));
                    continue 'sources;
                }
            };
            let id = jaco_archive::chunk_id(&chunk);
            ids.push(id.clone());
            if !seen.insert(id.clone()) {
                continue;
            }
            if size + chunk.len() > BATCH_BYTES || batch.len() == Chunks::MAX {
                if !emit(std::mem::take(&mut batch)) {
                    return lists;
                }
                size = 0;
            }
            size += chunk.len();
            batch.push((id, chunk));
        }
        lists.push(Ok(ids));
    }
    if !batch.is_empty() {
        emit(batch);
    }
    lists
}

/// Sends the chunks that the daemon lacks.
async fn send(client: &Client, batch: Batch) -> Result<(), Failure> {
    let ids = batch.iter().map(|(id, _)| id.clone()).collect();
    let missing = find_missing(client, ids).await?;
    if !missing.is_empty() {
        let chunks = batch.into_iter().filter(|(id, _)| missing.contains(id));
        let body = Chunks(chunks.map(|(_, chunk)| chunk).collect());
        client.request(AddChunks { body }).await?;
    }
    Ok(())
}

async fn find_missing(client: &Client, chunks: Vec<ContentId>) -> Result<Vec<ContentId>, Failure> {
    client.request(FindMissingChunks { body: ContentRequest { chunks } }).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    /// Bytes without repetitions.
    fn noise(seed: u8, size: usize) -> Vec<u8> {
        let block = |index: usize| jaco_archive::chunk_id(format!("{seed} {index}").as_bytes());
        (0..size / 64).flat_map(|index| block(index).to_string().into_bytes()).collect()
    }

    fn source(bytes: &[u8]) -> Source {
        Box::new(io::Cursor::new(bytes.to_vec()))
    }

    #[test]
    fn batches_are_bounded_and_have_each_chunk_once() {
        let large = noise(0, 2 * BATCH_BYTES);
        let mut contents = vec![large.clone(), Vec::new(), large];
        contents.extend((0..300).map(|index: u32| index.to_string().into_bytes()));
        let (mut sent, mut batches) = (BTreeMap::new(), 0);
        let lists = cut(contents.iter().map(|content| source(content)).collect(), &mut |batch| {
            assert!(batch.iter().map(|(_, chunk)| chunk.len()).sum::<usize>() <= BATCH_BYTES);
            assert!(batch.len() <= Chunks::MAX);
            batches += 1;
            batch.into_iter().all(|(id, chunk)| sent.insert(id, chunk).is_none())
        });
        let joined = |ids: Vec<ContentId>| ids.iter().flat_map(|id| sent[id].clone()).collect();
        assert!(Vec::<Vec<u8>>::from_iter(lists.into_iter().flatten().map(joined)) == contents);
        assert_eq!(batches, 4);
    }

    #[test]
    fn a_source_that_fails_does_not_stop_the_others() {
        let directory = Box::new(std::fs::File::open("/").unwrap());
        let lists = cut(vec![directory, source(b"a")], &mut |_| true);
        assert_eq!(Vec::from_iter(lists.iter().map(Result::is_ok)), [false, true]);
    }

    #[test]
    fn reading_ends_with_the_upload() {
        let endless = Box::new(source(&noise(0, 2 * BATCH_BYTES)).chain(io::repeat(0)));
        assert!(cut(vec![endless], &mut |_| false).is_empty());
    }
}
