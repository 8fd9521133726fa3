//! The body of a request: bounded in size and time, and decompressed if it came as gzip or zstd.

use std::io::Read;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::{FromRequest, Request};
use axum::http::{HeaderMap, header};
use clicktally_capture::limits::BODY_BYTES_MAX;
use flate2::read::MultiGzDecoder;
use futures::StreamExt;
use serde::de::DeserializeOwned;
use tokio::time::timeout_at;

use super::json_fields::read_json;
use crate::problem::{Problem, ProblemKind};

/// How long a body may take at most.
pub const BODY_DEADLINE: Duration = Duration::from_secs(10);

/// A body is given up earlier if it is slower than [`BODY_BYTES_PER_S_MIN`] after this time. A phone that has lost its
/// network for a moment sends again within it.
const BODY_GRACE: Duration = Duration::from_secs(3);
const BODY_BYTES_PER_S_MIN: u32 = 16 * 1024;

/// What all bodies that are still on their way may hold in memory. Beyond it a node refuses more.
const ARRIVING_BYTES_MAX: usize = 128 * BODY_BYTES_MAX;
static ARRIVING_BYTES: AtomicUsize = AtomicUsize::new(0);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BodyBytes(pub Bytes);

impl BodyBytes {
    /// For a handler that keeps the headers.
    pub(crate) async fn read(headers: &HeaderMap, body: Body) -> Result<BodyBytes, Problem> {
        let coding = coding_of(headers)?;
        let bytes = whole(body).await?;
        Ok(BodyBytes(match coding {
            Some(coding) => decompressed(coding, &bytes)?.into(),
            None => bytes,
        }))
    }

    /// Reads the body as JSON, whatever its content type says.
    ///
    /// # Errors
    /// `InvalidRequest`, with the field and the place in the text.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        read_json(&self.0)
    }
}

impl<S: Send + Sync> FromRequest<S> for BodyBytes {
    type Rejection = Problem;

    async fn from_request(request: Request, _: &S) -> Result<BodyBytes, Problem> {
        let (request, body) = request.into_parts();
        BodyBytes::read(&request.headers, body).await
    }
}

/// Reads a body to its end, as long as it keeps the least rate.
async fn whole(body: Body) -> Result<Bytes, Problem> {
    // Its client may have said how long it is.
    if body.size_hint().lower() > BODY_BYTES_MAX as u64 {
        return Err(too_large("the body"));
    }
    let (mut arriving, mut chunks) = (Arriving(0), Vec::new());
    let begun = tokio::time::Instant::now();
    let mut body = body.into_data_stream();
    // A timer is only registered when a chunk is not there yet. Most bodies come with their headers.
    while let Some(chunk) = timeout_at(begun + arriving.patience(), body.next()).await.map_err(|_| too_slow())? {
        let chunk = chunk.map_err(|error| Problem::invalid(format!("the body cannot be read: {error}")))?;
        arriving.add(chunk.len())?;
        chunks.push(chunk);
    }
    // Most bodies come in one piece, which is not copied.
    Ok(if chunks.len() == 1 { chunks.remove(0) } else { chunks.concat().into() })
}

/// The bytes of one body that is still on its way.
struct Arriving(usize);

impl Arriving {
    /// How long after the start of the body its next chunk must be there.
    fn patience(&self) -> Duration {
        (BODY_GRACE + Duration::from_secs(self.0 as u64) / BODY_BYTES_PER_S_MIN).min(BODY_DEADLINE)
    }

    fn add(&mut self, bytes: usize) -> Result<(), Problem> {
        self.0 += bytes;
        let all = ARRIVING_BYTES.fetch_add(bytes, Ordering::Relaxed) + bytes;
        if self.0 > BODY_BYTES_MAX {
            return Err(too_large("the body"));
        }
        if all > ARRIVING_BYTES_MAX {
            let detail = "this node receives too many large bodies at once: try another node";
            return Err(Problem::new(ProblemKind::Overloaded, detail));
        }
        Ok(())
    }
}

impl Drop for Arriving {
    fn drop(&mut self) {
        ARRIVING_BYTES.fetch_sub(self.0, Ordering::Relaxed);
    }
}

fn too_slow() -> Problem {
    let detail = format!(
        "the body came too slowly: send at least {BODY_BYTES_PER_S_MIN} bytes a second, and all of it within {} s",
        BODY_DEADLINE.as_secs()
    );
    Problem::new(ProblemKind::BodyTooSlow, detail)
}

fn too_large(what: &str) -> Problem {
    let detail = format!("{what} exceeds {BODY_BYTES_MAX} bytes: split the request");
    Problem::new(ProblemKind::BodyTooLarge, detail)
}

#[derive(Debug, Clone, Copy)]
enum Coding {
    Gzip,
    Zstd,
}

/// A frame of zstd names the memory that its reader must set aside. RFC 9659 allows 8 MiB in HTTP.
const ZSTD_WINDOW_BITS_MAX: u32 = 23;

impl Coding {
    fn decoder(self, compressed: &[u8]) -> std::io::Result<Box<dyn Read + '_>> {
        Ok(match self {
            Coding::Gzip => Box::new(MultiGzDecoder::new(compressed)),
            Coding::Zstd => {
                let mut decoder = zstd::Decoder::with_buffer(compressed)?;
                decoder.window_log_max(ZSTD_WINDOW_BITS_MAX)?;
                Box::new(decoder)
            }
        })
    }
}

/// Codings are listed in the order in which they were applied; `identity` changes nothing.
fn coding_of(headers: &HeaderMap) -> Result<Option<Coding>, Problem> {
    let listed = headers.get_all(header::CONTENT_ENCODING).into_iter();
    let listed: Vec<String> = listed
        .flat_map(|value| value.as_bytes().split(|byte| *byte == b','))
        .map(|coding| String::from_utf8_lossy(coding.trim_ascii()).to_ascii_lowercase())
        .filter(|coding| !coding.is_empty() && coding != "identity")
        .collect();
    match listed.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
        [] => Ok(None),
        ["gzip" | "x-gzip"] => Ok(Some(Coding::Gzip)),
        ["zstd"] => Ok(Some(Coding::Zstd)),
        _ => Err(Problem::new(
            ProblemKind::UnsupportedEncoding,
            "the body has a Content-Encoding that is not decoded here: send it with gzip or zstd, or uncompressed",
        )),
    }
}

fn decompressed(coding: Coding, compressed: &[u8]) -> Result<Vec<u8>, Problem> {
    let mut bytes = Vec::new();
    let read = coding.decoder(compressed).and_then(|all| all.take(BODY_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    read.map_err(|error| Problem::invalid(format!("the body does not match its Content-Encoding: {error}")))?;
    if bytes.len() > BODY_BYTES_MAX { Err(too_large("the decompressed body")) } else { Ok(bytes) }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use axum::body::Body;
    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    async fn read(encodings: &[&str], body: Vec<u8>) -> Result<Vec<u8>, u16> {
        let builder = encodings
            .iter()
            .fold(Request::builder(), |request, encoding| request.header(header::CONTENT_ENCODING, *encoding));
        let request = builder.body(Body::from(body)).unwrap();
        let read = BodyBytes::from_request(request, &()).await;
        read.map(|BodyBytes(bytes)| bytes.to_vec()).map_err(|problem| problem.status)
    }

    #[tokio::test]
    async fn gzip_is_decoded_and_an_unknown_encoding_is_refused() {
        let click = b"{\"ad_id\": 1}".to_vec();
        for encodings in [&["gzip"][..], &["GZIP"], &["x-gzip"], &["identity", "gzip"], &["identity, gzip"]] {
            assert_eq!(read(encodings, gzip(&click)).await, Ok(click.clone()), "{encodings:?}");
        }
        for encodings in [&[][..], &["identity"], &[""]] {
            assert_eq!(read(encodings, click.clone()).await, Ok(click.clone()), "{encodings:?}");
        }
        for encodings in [&["br"][..], &["deflate"], &["gzip, gzip"], &["gzip", "br"], &["nonsense"]] {
            assert_eq!(read(encodings, gzip(&click)).await, Err(415), "{encodings:?}");
        }
    }

    #[tokio::test]
    async fn a_small_body_does_not_become_a_large_one() {
        assert_eq!(
            read(&["gzip"], gzip(&vec![b' '; BODY_BYTES_MAX])).await.map(|bytes| bytes.len()),
            Ok(BODY_BYTES_MAX)
        );
        assert_eq!(read(&["gzip"], gzip(&vec![b' '; BODY_BYTES_MAX + 1])).await, Err(413));
        assert_eq!(read(&["gzip"], gzip(&vec![b' '; 64 * BODY_BYTES_MAX])).await, Err(413));
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_that_does_not_come_ends_at_the_deadline() {
        let never = Body::from_stream(futures::stream::pending::<Result<Vec<u8>, std::io::Error>>());
        let request = Request::builder().body(never).unwrap();
        let read = BodyBytes::from_request(request, &()).await;
        assert_eq!(read.map_err(|problem| problem.status), Err(408));
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_sends_a_byte_a_second_is_cut_off_long_before_the_deadline() {
        let sent = std::sync::Arc::new(AtomicUsize::new(0));
        let counted = std::sync::Arc::clone(&sent);
        let trickle = futures::stream::repeat_with(move || counted.fetch_add(1, Ordering::Relaxed)).then(async |_| {
            tokio::time::sleep(Duration::from_secs(1)).await;
            Ok::<_, std::io::Error>(" ")
        });
        let request = Request::builder().body(Body::from_stream(trickle)).unwrap();
        let read = BodyBytes::from_request(request, &()).await;
        assert_eq!(read.map_err(|problem| problem.status), Err(408));
        assert!(sent.load(Ordering::Relaxed) <= 4, "{sent:?}");
    }

    #[tokio::test]
    async fn damaged_gzip_is_a_bad_request() {
        let whole = gzip(b"{\"ad_id\": 1}");
        for damaged in [b"{}".to_vec(), whole[..whole.len() - 3].to_vec(), Vec::new()] {
            assert_eq!(read(&["gzip"], damaged).await, Err(400));
        }
    }

    #[tokio::test]
    async fn zstd_has_the_same_limits_and_one_for_its_window() {
        let spaces = |count: usize, window_bits: u32| {
            let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
            encoder.window_log(window_bits).unwrap();
            encoder.write_all(&vec![b' '; count]).unwrap();
            encoder.finish().unwrap()
        };
        assert_eq!(read(&["zstd"], spaces(3, ZSTD_WINDOW_BITS_MAX)).await, Ok(b"   ".to_vec()));
        assert_eq!(read(&["zstd"], spaces(3, ZSTD_WINDOW_BITS_MAX + 1)).await, Err(400));
        assert_eq!(read(&["zstd"], spaces(BODY_BYTES_MAX + 1, 20)).await, Err(413));
        assert_eq!(read(&["zstd"], spaces(3, 20)[..8].to_vec()).await, Err(400));
    }
}
