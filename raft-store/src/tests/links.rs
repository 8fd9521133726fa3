//! The links between the nodes of a test. A link may change one bit of a call, delay all answers, or hold entries or
//! snapshots back. It counts the requests for votes.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::raft::AppendEntriesRequest;
use tokio::sync::RwLock;

use crate::peers::messages;
use crate::peers::transport::{HttpTransport, PeerCall, PeerReply, PeerTarget, PeerTransport, TransportError};
use crate::type_config::TypeConfig;

#[derive(Default)]
pub(super) struct Links {
    damages: Mutex<Option<PeerCall>>,
    damaged: AtomicU64,
    votes_asked: AtomicU64,
    delay: Mutex<Duration>,
    /// Pieces of snapshots wait while a test holds this for writing.
    pub(super) snapshot_gate: RwLock<()>,
    pieces_sent: AtomicU64,
    /// Entries wait while a test holds this for writing. Heartbeats and votes pass.
    pub(super) entry_gate: RwLock<()>,
}

impl Links {
    /// Makes the next call of this kind arrive with one bit changed.
    pub(super) fn damage_next(&self, call: PeerCall) {
        *self.damages.lock().unwrap() = Some(call);
    }

    /// Makes every answer this late. A call whose deadline is shorter is carried out, but gets no answer.
    pub(super) fn delay_answers(&self, delay: Duration) {
        *self.delay.lock().unwrap() = delay;
    }

    /// The number of calls damaged so far.
    pub(super) fn damaged(&self) -> u64 {
        self.damaged.load(Ordering::SeqCst)
    }

    /// The number of requests for votes that have reached a node so far.
    pub(super) fn votes_asked(&self) -> u64 {
        self.votes_asked.load(Ordering::SeqCst)
    }

    /// The number of pieces of snapshots that have come to the gate so far.
    pub(super) fn pieces_sent(&self) -> u64 {
        self.pieces_sent.load(Ordering::SeqCst)
    }

    fn carry(&self, call: PeerCall, body: Bytes) -> Bytes {
        if self.damages.lock().unwrap().take_if(|damaged| *damaged == call).is_none() {
            return body;
        }
        self.damaged.fetch_add(1, Ordering::SeqCst);
        let mut body = body.to_vec();
        let middle = body.len() / 2;
        body[middle] ^= 1;
        Bytes::from(body)
    }
}

pub(super) struct DamagingTransport {
    pub(super) http: HttpTransport,
    pub(super) links: std::sync::Arc<Links>,
}

impl PeerTransport for DamagingTransport {
    fn call<'a>(&'a self, to: &'a PeerTarget, call: PeerCall, body: Bytes, deadline: Duration) -> PeerReply<'a> {
        Box::pin(async move {
            if call == PeerCall::Snapshot {
                self.links.pieces_sent.fetch_add(1, Ordering::SeqCst);
                drop(self.links.snapshot_gate.read().await);
            }
            let has_entries = |request: AppendEntriesRequest<TypeConfig>| !request.entries.is_empty();
            if call == PeerCall::Append && messages::decode(&body).is_ok_and(has_entries) {
                drop(self.links.entry_gate.read().await);
            }
            let answer = self.http.call(to, call, self.links.carry(call, body), deadline).await;
            let is_answered = !matches!(answer, Err(TransportError::Unreachable(..)));
            if matches!(call, PeerCall::Vote | PeerCall::PreVote) && is_answered {
                self.links.votes_asked.fetch_add(1, Ordering::SeqCst);
            }
            let delay = *self.links.delay.lock().unwrap();
            if !delay.is_zero() {
                tokio::time::sleep(delay.min(deadline)).await;
                if delay > deadline {
                    return Err(TransportError::Lost(to.address.clone(), "the answer is late".to_owned()));
                }
            }
            answer
        })
    }
}
