//! One connection of a client: answers its requests, and closes it if the client goes silent.
//!
//! Silence means that no byte moves in either direction while no request is being handled. So a slow answer is waited
//! for, and a client that neither sends nor reads is not. A body has a least rate of its own (`api::request`).

use std::io::{self, IoSlice};
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::http::Request;
use clicktally_api::router::response_counters::ResponseCounters;
use clicktally_privacy::consent::network_of;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::watch;
use tower::ServiceExt;

/// Longer than the 60 seconds for which load balancers keep idle connections. If the node closed first, it could meet a
/// request that is on its way.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(75);

/// The first line and the headers of a request. Keys, tokens and cookies are a few KiB.
const HEAD_BYTES_MAX: usize = 64 * 1024;

/// Answers until the client leaves, is silent for `silence_max`, or the node stops. The head of a request must be
/// complete `silence_max` after the answer before it; a connection that only waits is closed after twice that at the
/// latest.
pub(crate) async fn answer_client<S>(
    stream: S,
    address: SocketAddr,
    router: Router,
    silence_max: Duration,
    mut stop: watch::Receiver<bool>,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let activity = Arc::new(Activity::default());
    let stream = Watched { stream, activity: Arc::clone(&activity) };
    let handled = Arc::clone(&activity);
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(ConnectInfo(address));
        let counters = ResponseCounters::of(request.method(), request.uri().path());
        let (router, handling) = (router.clone(), Handling::begin(&handled));
        async move {
            let answer = router.oneshot(request).await;
            drop(handling);
            answer.inspect(|response| counters.count(response.status()))
        }
    });
    let mut builder = Builder::new(TokioExecutor::new());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(silence_max).max_buf_size(HEAD_BYTES_MAX);
    builder.http2().timer(TokioTimer::new()).max_header_list_size(HEAD_BYTES_MAX as u32);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(stream), service));
    let mut silence = pin!(activity.silence(silence_max));
    let mut is_stopping = false;
    loop {
        tokio::select! {
            ended = connection.as_mut() => {
                if let Err(error) = ended {
                    tracing::debug!(network = %network_of(address.ip()), %error, "a connection ended early");
                }
                return;
            }
            () = &mut silence => {
                tracing::debug!(network = %network_of(address.ip()), "a client timed out");
                return;
            }
            // An error means that the node is gone, so stop as well.
            _ = stop.wait_for(|stop| *stop), if !is_stopping => {
                is_stopping = true;
                connection.as_mut().graceful_shutdown();
            }
        }
    }
}

#[derive(Debug, Default)]
struct Activity {
    /// Grows whenever bytes move, and whenever a request begins or ends.
    steps: AtomicU64,
    /// Requests that have no answer yet.
    handling: AtomicUsize,
}

impl Activity {
    fn step(&self) {
        self.steps.fetch_add(1, Ordering::Relaxed);
    }

    /// Ends after two looks between which nothing happened. So it costs a request no timer.
    async fn silence(&self, most: Duration) {
        let mut before = None;
        loop {
            let is_idle = self.handling.load(Ordering::Relaxed) == 0;
            let now = is_idle.then(|| self.steps.load(Ordering::Relaxed));
            if now.is_some() && now == before {
                return;
            }
            before = now;
            tokio::time::sleep(most).await;
        }
    }
}

/// A request between its head and its answer.
struct Handling(Arc<Activity>);

impl Handling {
    fn begin(activity: &Arc<Activity>) -> Handling {
        activity.handling.fetch_add(1, Ordering::Relaxed);
        activity.step();
        Handling(Arc::clone(activity))
    }
}

impl Drop for Handling {
    fn drop(&mut self) {
        self.0.step();
        self.0.handling.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A stream that notes when bytes move.
struct Watched<S> {
    stream: S,
    activity: Arc<Activity>,
}

impl<S: AsyncRead + Unpin> AsyncRead for Watched<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        self.activity.step();
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Watched<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes))?;
        self.activity.step();
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, slices))?;
        self.activity.step();
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
