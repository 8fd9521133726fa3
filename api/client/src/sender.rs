//! Sends one kind of item in batches. A batch keeps its items and its id until a node has answered for it, so a retry
//! counts once.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use super::nodes::{Answer, Nodes, draw_id};
use super::report::{ReportKind, Reporter, Subject};

/// A request may have 1 MiB and 1,000 clicks.
const BATCH_BYTES_MAX: usize = 900_000;
const BATCH_ITEMS_MAX: usize = 1_000;
/// Sums cannot always be split, so their batches are small enough for any proxy.
const SUMS_BYTES_MAX: usize = 100_000;
const QUEUE_BYTES_MAX: usize = 64 << 20;
/// A node waits five seconds for Kafka.
const DEADLINE: Duration = Duration::from_secs(15);
const PAUSE_MAX: Duration = Duration::from_secs(5);

#[derive(Clone)]
struct Batch {
    /// JSON objects, each with the bytes that it takes of the queue.
    items: Vec<(String, usize)>,
    id: String,
    /// A request has failed, so a node may have stored it.
    is_in_doubt: bool,
}

impl Batch {
    fn of(items: &[(String, usize)]) -> Batch {
        Batch { items: items.to_vec(), id: draw_id(), is_in_doubt: false }
    }
}

#[derive(Default)]
struct Queue {
    /// JSON objects.
    waiting: VecDeque<String>,
    /// The counts of those that are impressions.
    sums: HashMap<String, u64>,
    batches: VecDeque<Batch>,
    /// Both include the batches.
    items: usize,
    bytes: usize,
    items_max: usize,
    is_closed: bool,
}

impl Queue {
    fn is_due(&self) -> bool {
        self.is_closed || self.waiting.len() >= BATCH_ITEMS_MAX.min(self.items_max.div_ceil(2))
    }

    fn cut_batch(&mut self) {
        let (mut items, mut bytes) = (Vec::new(), 0);
        let bytes_max = if self.sums.is_empty() { BATCH_BYTES_MAX } else { SUMS_BYTES_MAX };
        while items.len() < BATCH_ITEMS_MAX
            && bytes < bytes_max
            && let Some(text) = self.waiting.pop_front()
        {
            bytes += text.len();
            items.push((with_count(&text, self.sums.remove(&text)), text.len()));
        }
        self.batches.extend((!items.is_empty()).then(|| Batch { items, id: draw_id(), is_in_doubt: false }));
    }
}

fn with_count(text: &str, count: Option<u64>) -> String {
    count.map_or_else(|| text.to_owned(), |count| format!("{},\"count\":{count}}}", &text[..text.len() - 1]))
}

#[derive(Clone)]
pub(super) struct Sender {
    queue: watch::Sender<Queue>,
    pub(super) reporter: Reporter,
}

/// The task of a sender is dropped when its runtime ends, and what is queued then must not be lost in silence.
struct Task(Sender);

impl Task {
    async fn run(self, nodes: Nodes) {
        self.0.run(nodes).await;
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.give_up();
    }
}

impl Sender {
    pub(super) fn start(nodes: Nodes, items_max: usize, reporter: Reporter) -> Sender {
        let sender = Sender { queue: watch::Sender::new(Queue { items_max, ..Queue::default() }), reporter };
        tokio::spawn(Task(sender.clone()).run(nodes));
        sender
    }

    /// Impressions have a `count`, and those with the same text are added up.
    pub(super) fn add(&self, text: &str, count: Option<u64>) -> bool {
        let mut fault = None;
        self.queue.send_if_modified(|queue| {
            if queue.is_closed {
                fault = Some("the client is closed".to_owned());
            } else if let Some((sum, count)) = queue.sums.get_mut(text).zip(count) {
                *sum = sum.saturating_add(count);
            } else if queue.items >= queue.items_max || queue.bytes + text.len() > QUEUE_BYTES_MAX {
                fault = Some(format!("the queue is full, with {} items that no node has taken yet", queue.items));
            } else {
                queue.waiting.push_back(text.to_owned());
                queue.sums.extend(count.map(|count| (text.to_owned(), count)));
                (queue.items, queue.bytes) = (queue.items + 1, queue.bytes + text.len());
                return queue.waiting.len() == 1 || queue.is_due();
            }
            false
        });
        let Some(fault) = fault else { return true };
        self.tell(ReportKind::Dropped, fault, Some(&with_count(text, count)));
        false
    }

    pub(super) fn begin_closing(&self) {
        self.queue.send_modify(|queue| queue.is_closed = true);
    }

    /// Reports what is left at `until` as dropped. Returns whether nothing was.
    pub(super) async fn finish_closing(&self, until: Instant) -> bool {
        drop(timeout_at(until, self.wait_for(|queue| queue.items == 0)).await);
        self.give_up()
    }

    /// Closes the queue, and reports what it holds as dropped. Returns whether it was empty.
    fn give_up(&self) -> bool {
        let mut left = Queue::default();
        self.queue.send_modify(|queue| left = std::mem::replace(queue, Queue { is_closed: true, ..Queue::default() }));
        while !left.waiting.is_empty() {
            left.cut_batch();
        }
        for (text, _) in left.batches.iter().flat_map(|batch| &batch.items) {
            self.tell(ReportKind::Dropped, "no node had confirmed it when the client closed", Some(text));
        }
        left.items == 0
    }

    async fn wait_for(&self, condition: fn(&Queue) -> bool) {
        drop(self.queue.subscribe().wait_for(condition).await);
    }

    async fn run(&self, mut nodes: Nodes) {
        let (path, linger) = match self.reporter.subject {
            Subject::Impressions => ("/v1/impressions", Duration::from_secs(15)),
            Subject::Conversion => ("/v1/conversions", Duration::from_millis(200)),
            Subject::Click | Subject::Check => ("/v1/clicks", Duration::from_millis(200)),
        };
        loop {
            if self.queue.borrow().batches.is_empty() {
                self.wait_for(|queue| queue.is_closed || !queue.waiting.is_empty()).await;
                drop(timeout(linger, self.wait_for(Queue::is_due)).await);
                self.queue.send_modify(Queue::cut_batch);
            }
            drop(timeout_at(nodes.ready_at(), self.wait_for(|queue| queue.batches.is_empty())).await);
            let Some(batch) = self.queue.borrow().batches.front().cloned() else { return };
            let mut body = format!("[{}]", Vec::from_iter(batch.items.iter().map(|(text, _)| text.as_str())).join(","));
            if self.reporter.subject == Subject::Impressions {
                body = format!("{{\"batch_id\":\"{}\",\"items\":{body}}}", batch.id);
            }
            let answer = nodes.post(path, body, DEADLINE, Some(&batch.id)).await;
            let rest = self.judge(batch, &answer, &mut nodes);
            self.queue.send_modify(|queue| {
                // Closing may have given the batch up meanwhile.
                let Some(sent) = queue.batches.pop_front() else { return };
                if rest.is_empty() {
                    queue.items -= sent.items.len();
                    queue.bytes -= sent.items.iter().map(|(_, bytes)| bytes).sum::<usize>();
                }
                rest.into_iter().rev().for_each(|batch| queue.batches.push_front(batch));
            });
        }
    }

    /// Reports what the answer says of the items. Returns what must be sent again.
    fn judge(&self, batch: Batch, answer: &Answer, nodes: &mut Nodes) -> Vec<Batch> {
        let is_stored = answer.status == 202 && answer.body.get("accepted").is_some();
        let is_taken_before =
            answer.status == 409 && self.reporter.subject == Subject::Impressions && answer.body.get("type").is_some();
        // Halves get new ids, so impressions that a node has stored would count again.
        let is_too_large =
            answer.status == 413 && !(batch.is_in_doubt && self.reporter.subject == Subject::Impressions);
        // A 400 without a type is that of some other server.
        let is_refused = answer.status == 400 && answer.body.get("type").is_some();
        if !(is_stored || is_taken_before || is_too_large || is_refused) {
            if let Some(cause) = nodes.note_failure(answer, PAUSE_MAX) {
                self.tell(ReportKind::Delayed, cause, None);
            }
            return vec![Batch { is_in_doubt: true, ..batch }];
        }
        nodes.note_success();
        if is_taken_before {
            let detail = "a node has taken a batch before, but its answer was lost, and may have refused items";
            self.tell(ReportKind::Warned, detail, None);
        } else if is_stored || answer.list("errors").len() == batch.items.len() {
            self.tell_remarks(&batch, answer);
        } else if let [(text, _)] = &batch.items[..] {
            self.tell(ReportKind::Refused, answer.describe(), Some(text));
        } else {
            let (first, second) = batch.items.split_at(batch.items.len() / 2);
            return vec![Batch::of(first), Batch::of(second)];
        }
        Vec::new()
    }

    fn tell_remarks(&self, batch: &Batch, answer: &Answer) {
        let item = |of: &Value| Some(batch.items.get(usize::try_from(of["index"].as_u64()?).ok()?)?.0.as_str());
        for (kind, list, field) in
            [(ReportKind::Refused, "errors", "detail"), (ReportKind::Warned, "results", "warning")]
        {
            for (entry, detail) in answer.list(list).iter().filter_map(|entry| Some((entry, entry[field].as_str()?))) {
                self.tell(kind, detail, item(entry));
            }
        }
        for warning in answer.list("warnings").iter().filter_map(Value::as_str) {
            self.tell(ReportKind::Warned, warning, None);
        }
        for (given, meant) in answer.body["misspelt_fields"].as_object().into_iter().flatten() {
            let meant = meant.as_str().unwrap_or_default();
            self.tell(ReportKind::Warned, format!("{given} is ignored: did you mean {meant}?"), None);
        }
    }

    fn tell(&self, kind: ReportKind, detail: impl Into<String>, item: Option<&str>) {
        self.reporter.tell(kind, detail, item.and_then(|text| serde_json::from_str(text).ok()));
    }
}
