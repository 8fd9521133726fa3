//! Sends the requests that `question_queue` allows, and hands their answers to the callers.

use std::sync::Arc;
use std::time::Duration;

use clicktally_proto::click_log::LogError;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::question_queue::{Partition, QuestionQueue, Request};

type Caller = oneshot::Sender<Result<u64, LogError>>;
/// One offset for each partition, in their order.
type Answer = Result<Vec<u64>, LogError>;
type AskBrokers = dyn Fn(&[Partition]) -> Answer + Send + Sync;

pub(super) struct SharedRequests {
    ask_brokers: Box<AskBrokers>,
    queue: Mutex<QuestionQueue<Caller>>,
    request_ended: Notify,
}

/// A request on its way. It ends when it is dropped, so also if its runtime stops before it has run.
struct SentRequest {
    of: Arc<SharedRequests>,
    request: Option<Request<Caller>>,
    answer: Answer,
}

impl SharedRequests {
    /// `ask_brokers` may block.
    pub(super) fn new(ask_brokers: impl Fn(&[Partition]) -> Answer + Send + Sync + 'static) -> Arc<SharedRequests> {
        let ask_brokers = Box::new(ask_brokers);
        Arc::new(SharedRequests { ask_brokers, queue: Mutex::default(), request_ended: Notify::new() })
    }

    /// The answer to a request that was sent during this call.
    pub(super) async fn ask(self: &Arc<Self>, partition: Partition) -> Result<u64, LogError> {
        self.ask_after(Duration::ZERO, partition).await
    }

    /// The same. The question first waits up to `linger` for others, which then share its request.
    pub(super) async fn ask_after(self: &Arc<Self>, linger: Duration, partition: Partition) -> Result<u64, LogError> {
        let (caller, mut answer) = oneshot::channel();
        self.queue.lock().push(partition, caller);
        if !linger.is_zero()
            && let Ok(answer) = tokio::time::timeout(linger, &mut answer).await
        {
            return answer.unwrap_or_else(|_| Err(not_asked()));
        }
        // Every caller sends what is due, because any other may have given up.
        loop {
            let request_ended = self.request_ended.notified();
            self.send_due();
            tokio::select! {
                biased;
                answer = &mut answer => return answer.unwrap_or_else(|_| Err(not_asked())),
                () = request_ended => {}
            }
        }
    }

    fn send_due(self: &Arc<Self>) {
        for request in std::iter::from_fn(|| self.queue.lock().next_request()) {
            let partitions = request.partitions();
            let sent = SentRequest { of: Arc::clone(self), request: Some(request), answer: Err(not_asked()) };
            tokio::task::spawn_blocking(move || sent.run(&partitions));
        }
    }
}

impl SentRequest {
    fn run(mut self, partitions: &[Partition]) {
        self.answer = (self.of.ask_brokers)(partitions);
    }
}

impl Drop for SentRequest {
    fn drop(&mut self) {
        let Some(request) = self.request.take() else { return };
        let tell = |callers: Vec<Caller>, answer: Result<u64, LogError>| {
            for caller in callers {
                // A caller that has given up needs no answer.
                let _ = caller.send(answer.clone());
            }
        };
        let mut queue = self.of.queue.lock();
        match &self.answer {
            Ok(offsets) => {
                for (callers, offset) in queue.answered(request).into_iter().zip(offsets) {
                    tell(callers, Ok(*offset));
                }
            }
            Err(error) => tell(queue.failed(request), Err(error.clone())),
        }
        drop(queue);
        self.of.request_ended.notify_waiters();
    }
}

fn not_asked() -> LogError {
    LogError::Unavailable("the request was cancelled before it reached a broker".into())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::sync::mpsc;

    use futures::FutureExt;

    use super::*;

    const PARTITION: Partition = ("topic", 0);

    /// Brokers that stand still until the sender is dropped. They answer a request with its number, counted from 1.
    fn with_frozen_brokers() -> (Arc<SharedRequests>, mpsc::Sender<()>) {
        let (freeze, frozen) = mpsc::channel();
        let (frozen, count) = (Mutex::new(frozen), AtomicU64::new(0));
        let requests = SharedRequests::new(move |partitions| {
            let number = count.fetch_add(1, Ordering::Relaxed) + 1;
            frozen.lock().recv().unwrap_err();
            Ok(vec![number; partitions.len()])
        });
        (requests, freeze)
    }

    #[tokio::test]
    async fn callers_that_gave_up_leave_no_requests_ahead_of_the_next_caller() {
        let (requests, freeze) = with_frozen_brokers();
        for _ in 0..100 {
            assert_eq!(requests.ask(PARTITION).now_or_never(), None);
        }
        let (answer, ()) = tokio::join!(biased; requests.ask(PARTITION), async { drop(freeze) });
        assert_eq!(answer, Ok(2), "the first request was sent before this call");
    }

    #[tokio::test]
    async fn a_question_that_lingers_shares_the_request_of_the_next_one() {
        let (requests, _) = with_frozen_brokers();
        let lingering = requests.ask_after(Duration::from_secs(600), PARTITION);
        assert_eq!(tokio::join!(biased; lingering, requests.ask(PARTITION)), (Ok(1), Ok(1)));
    }

    #[tokio::test]
    async fn a_runtime_that_has_stopped_leaves_no_request_on_its_way() {
        let (requests, _) = with_frozen_brokers();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let stopped = runtime.handle().clone();
        runtime.shutdown_background();
        let entered = stopped.enter();
        assert_eq!(requests.ask(PARTITION).now_or_never(), Some(Err(not_asked())));
        drop(entered);
        assert_eq!(requests.ask(PARTITION).await, Ok(1));
    }
}
