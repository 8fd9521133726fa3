//! Sends the small calls that go to one peer at the same moment as one call. Without this, each group would cost its
//! own requests for heartbeats and proofs of freshness.
//!
//! *Promises*: a caller gets the answer to its own call, by its own deadline. A slow group delays another one only
//! briefly.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clicktally_proto::identity::ids::NodeId;
use clicktally_proto::identity::shard_key::GroupId;
use futures::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::messages::{self, PEER_BODY_BYTES_MAX};
use super::transport::{PeerCall, PeerReply, PeerTarget, PeerTransport, TransportError};

/// A larger call goes alone, because its bytes cost more than its request.
const CALL_BYTES_MAX: usize = 32 * 1024;
/// Calls in one bundle.
pub(crate) const CALLS_MAX: usize = 128;
const _: () = assert!(CALLS_MAX * CALL_BYTES_MAX < PEER_BODY_BYTES_MAX / 2);
/// How long the answers of a bundle wait for a slow group.
const PATIENCE_MAX: Duration = Duration::from_millis(50);

/// Calls of one kind take about equally long, so they may share a bundle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CallKind {
    Heartbeat,
    Entries,
    ReadIndex,
}

impl CallKind {
    fn call(self) -> PeerCall {
        match self {
            CallKind::Heartbeat | CallKind::Entries => PeerCall::Append,
            CallKind::ReadIndex => PeerCall::Lead,
        }
    }
}

/// The body of [`PeerCall::Bundle`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Bundle {
    /// The [`PeerCall::name`] of all its calls.
    pub call: String,
    /// The peer answers after this time at the latest. `None`: it finishes every call.
    pub patience: Option<Duration>,
    pub bodies: Vec<(GroupId, Bytes)>,
}

/// The answer to one call of a bundle.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum BundledAnswer {
    Answered(Bytes),
    Refused(String),
    /// It took longer than the bundle's patience. The caller repeats it alone.
    Unfinished,
}

struct WaitingCall {
    group: GroupId,
    body: Bytes,
    deadline: Duration,
    /// If it is dropped, the caller sends its call alone.
    answer: oneshot::Sender<Result<Bytes, TransportError>>,
}

/// All groups of a node share one.
pub(crate) struct Bundler {
    transport: Arc<dyn PeerTransport>,
    groups: u16,
    /// By node and address. A caller has one call here at a time, and a task is about to send each entry.
    waiting: Mutex<BTreeMap<(NodeId, String, CallKind), Vec<WaitingCall>>>,
}

/// A transport for the calls of one kind.
pub(crate) struct Bundled(pub(crate) Arc<Bundler>, pub(crate) CallKind);

impl PeerTransport for Bundled {
    fn call<'a>(&'a self, to: &'a PeerTarget, call: PeerCall, body: Bytes, deadline: Duration) -> PeerReply<'a> {
        let Bundled(bundler, kind) = self;
        if call != kind.call() || !bundler.accepts(body.len()) {
            return bundler.transport.call(to, call, body, deadline);
        }
        Box::pin(async move {
            let begun = Instant::now();
            let (answer, answered) = oneshot::channel();
            bundler.push(to, *kind, WaitingCall { group: to.group, body: body.clone(), deadline, answer });
            match timeout(deadline, answered).await {
                Ok(Ok(answer)) => answer,
                Ok(Err(_)) => bundler.transport.call(to, call, body, deadline.saturating_sub(begun.elapsed())).await,
                Err(elapsed) => Err(TransportError::Lost(to.address.clone(), elapsed.to_string())),
            }
        })
    }
}

impl Bundler {
    pub(crate) fn new(transport: Arc<dyn PeerTransport>, groups: u16) -> Arc<Bundler> {
        Arc::new(Bundler { transport, groups, waiting: Mutex::default() })
    }

    fn accepts(&self, bytes: usize) -> bool {
        self.groups > 1 && bytes <= CALL_BYTES_MAX
    }

    fn push(self: &Arc<Bundler>, to: &PeerTarget, kind: CallKind, call: WaitingCall) {
        let is_first = {
            let mut waiting = self.waiting.lock();
            let calls = waiting.entry((to.node, to.address.clone(), kind)).or_default();
            calls.push(call);
            calls.len() == 1
        };
        if is_first {
            // A task of its own, because the first caller may give up.
            tokio::spawn(Arc::clone(self).gather(to.clone(), kind));
        }
    }

    async fn gather(self: Arc<Bundler>, to: PeerTarget, kind: CallKind) {
        // The other groups have woken at the same moment, and run first.
        tokio::task::yield_now().await;
        let mut calls = self.waiting.lock().remove(&(to.node, to.address.clone(), kind)).unwrap_or_default();
        calls.retain(|call| !call.answer.is_closed());
        let mut sends = Vec::new();
        // A single call that is left goes alone.
        while calls.len() > 1 {
            sends.push(self.send(&to, kind, calls.split_off(calls.len().saturating_sub(CALLS_MAX))));
        }
        drop(calls);
        join_all(sends).await;
    }

    async fn send(&self, to: &PeerTarget, kind: CallKind, calls: Vec<WaitingCall>) {
        let deadline = calls.iter().map(|call| call.deadline).max().unwrap_or_default();
        let shortest = calls.iter().map(|call| call.deadline).min().unwrap_or_default();
        let bundle = Bundle {
            call: kind.call().name().to_owned(),
            patience: Some(PATIENCE_MAX.min(shortest / 2)),
            bodies: calls.iter().map(|call| (call.group, call.body.clone())).collect(),
        };
        let Ok(body) = messages::encode(&bundle) else { return };
        let answers = self.transport.call(to, PeerCall::Bundle, body, deadline).await.and_then(|frame| {
            let answers = messages::decode::<Vec<BundledAnswer>>(&frame).ok().filter(|all| all.len() == calls.len());
            answers.ok_or_else(|| TransportError::Lost(to.address.clone(), "cannot decode the answer".to_owned()))
        });
        match answers {
            Ok(answers) => {
                for (call, answer) in calls.into_iter().zip(answers) {
                    let answer = match answer {
                        BundledAnswer::Answered(body) => Ok(body),
                        BundledAnswer::Refused(reason) => Err(TransportError::Refused(to.address.clone(), reason)),
                        BundledAnswer::Unfinished => continue,
                    };
                    // The caller may have given up.
                    let _ = call.answer.send(answer);
                }
            }
            Err(error) => {
                for call in calls {
                    let _ = call.answer.send(Err(error.clone()));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLOW_GROUP: u8 = 2;

    /// Answers a call with its body. It does not finish that of the slow group within a bundle.
    struct Echo {
        calls: Mutex<Vec<PeerCall>>,
    }

    impl PeerTransport for Echo {
        fn call<'a>(&'a self, _: &'a PeerTarget, call: PeerCall, body: Bytes, _: Duration) -> PeerReply<'a> {
            self.calls.lock().push(call);
            let echo = |(group, body): (GroupId, Bytes)| {
                if group.0 == u16::from(SLOW_GROUP) { BundledAnswer::Unfinished } else { BundledAnswer::Answered(body) }
            };
            let answer = match call {
                PeerCall::Bundle => {
                    let bundle: Bundle = messages::decode(&body).unwrap();
                    Ok(messages::encode(&bundle.bodies.into_iter().map(echo).collect::<Vec<_>>()).unwrap())
                }
                _ => Ok(body),
            };
            Box::pin(std::future::ready(answer))
        }
    }

    /// The bundles and the single calls that two rounds of heartbeats of sixteen groups make.
    async fn calls_of_two_rounds() -> [usize; 2] {
        let peer = Arc::new(Echo { calls: Mutex::default() });
        let transport = &Bundled(Bundler::new(peer.clone(), 16), CallKind::Heartbeat);
        for _ in 0..2 {
            let beats = (0..16_u8).map(|group| async move {
                let to = PeerTarget { node: 2, address: "peer".to_owned(), group: GroupId(group.into()) };
                let body = Bytes::from(vec![group]);
                let answer = transport.call(&to, PeerCall::Append, body.clone(), Duration::from_secs(600)).await;
                assert_eq!(answer, Ok(body));
            });
            join_all(beats).await;
        }
        let calls = peer.calls.lock().clone();
        [PeerCall::Bundle, PeerCall::Append].map(|kind| calls.iter().filter(|call| **call == kind).count())
    }

    #[tokio::test]
    async fn groups_share_one_call_and_a_slow_one_repeats_its_own() {
        assert_eq!(calls_of_two_rounds().await, [2, 2]);
    }
}
