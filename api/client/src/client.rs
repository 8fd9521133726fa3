//! The client: answers from what it keeps, and asks together what came together.

use std::sync::Arc;
use std::time::Duration;

use clicktally_budget::compact::CAMPAIGNS_MAX;
use clicktally_budget::{BudgetDecision, CHECK_DEADLINE, KeptAnswer, KeptAnswers};
use clicktally_proto::identity::id_text::{IdTextError, id_of};
use clicktally_proto::identity::ids::CampaignId;
use parking_lot::Mutex;
use reqwest::header::HeaderValue;
use thiserror::Error;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{Instant, timeout};

use crate::nodes::Nodes;

/// Questions that wait. More are answered as if no node could be reached.
const WAITING_MAX: usize = 16 * CAMPAIGNS_MAX;
/// While so many requests are under way, questions gather for the next one.
const REQUESTS_MAX: usize = 4;

#[derive(Debug, Error)]
pub enum ClientError {
    #[error("give the URL of at least one node, such as https://clicks.example")]
    NoNode,
    #[error("the key contains invalid characters: give it as `clicktally access create` shows it")]
    Key,
    #[error("the HTTP client cannot start: {0}")]
    Http(#[from] reqwest::Error),
}

/// The value of `Authorization` for a key. It is never printed.
pub(crate) fn bearer(key: &str) -> Result<HeaderValue, ClientError> {
    let mut value = HeaderValue::from_str(&format!("Bearer {}", key.trim())).map_err(|_| ClientError::Key)?;
    value.set_sensitive(true);
    Ok(value)
}

/// Cheap to clone; all clones share their answers and connections.
#[derive(Debug, Clone)]
pub struct BudgetClient {
    shared: Arc<Shared>,
    questions: mpsc::Sender<PendingCheck>,
}

#[derive(Debug)]
struct Shared {
    nodes: Nodes,
    answers: Mutex<KeptAnswers>,
    begun: Instant,
}

#[derive(Debug)]
struct PendingCheck {
    campaign: CampaignId,
    answer: oneshot::Sender<KeptAnswer>,
}

impl BudgetClient {
    /// `urls`: the base URLs of nodes with the role `serve`, such as `http://ads-1:8080`. Give two or more, so that one
    /// may fail.
    ///
    /// # Errors
    /// There is no URL, or no HTTP client.
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn new(urls: impl IntoIterator<Item = impl Into<String>>) -> Result<BudgetClient, ClientError> {
        BudgetClient::with_deadline(urls, None, CHECK_DEADLINE)
    }

    /// The same for nodes that ask for a key. It needs the role `ad_server`.
    ///
    /// # Errors
    /// As [`BudgetClient::new`]; or the key has characters that no key has.
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn with_key(urls: impl IntoIterator<Item = impl Into<String>>, key: &str) -> Result<BudgetClient, ClientError> {
        BudgetClient::with_deadline(urls, Some(key), CHECK_DEADLINE)
    }

    /// The same for a secondary region, where a check includes a round trip to the primary. The other constructors
    /// wait for a tenth of a second.
    ///
    /// # Errors
    /// As [`BudgetClient::with_key`].
    ///
    /// # Panics
    /// Panics outside a tokio runtime.
    pub fn with_deadline(
        urls: impl IntoIterator<Item = impl Into<String>>,
        key: Option<&str>,
        deadline: Duration,
    ) -> Result<BudgetClient, ClientError> {
        let key = key.map(bearer).transpose()?;
        let urls: Vec<String> = urls.into_iter().map(|url| url.into().trim_end_matches('/').to_owned()).collect();
        if urls.is_empty() {
            return Err(ClientError::NoNode);
        }
        let shared = Arc::new(Shared {
            nodes: Nodes::new(urls, key, deadline)?,
            answers: Mutex::default(),
            begun: Instant::now(),
        });
        let (questions, waiting) = mpsc::channel(WAITING_MAX);
        tokio::spawn(ask_together(waiting, Arc::clone(&shared)));
        Ok(BudgetClient { shared, questions })
    }

    /// Whether this campaign may be shown now. Answers within the client's deadline.
    ///
    /// # Errors
    /// The text cannot name a campaign.
    pub async fn check(&self, campaign_id: &str) -> Result<BudgetDecision, IdTextError> {
        let campaign = id_of(campaign_id)?;
        let last = self.shared.answers.lock().last(campaign);
        if let Some(decision) = last.and_then(|last| last.holds_at(self.shared.now())) {
            return Ok(decision);
        }
        let (answer, answered) = oneshot::channel();
        let is_asked = self.questions.try_send(PendingCheck { campaign, answer }).is_ok();
        let answer =
            if is_asked { timeout(self.shared.nodes.deadline, answered).await.ok().and_then(Result::ok) } else { None };
        Ok(KeptAnswer::decide(last, answer, self.shared.now()))
    }
}

impl Shared {
    fn now(&self) -> Duration {
        self.begun.elapsed()
    }

    async fn answer(&self, questions: Vec<PendingCheck>) {
        let campaigns: Vec<CampaignId> = questions.iter().map(|question| question.campaign).collect();
        let asked_at = self.now();
        let answers = self.nodes.ask(&campaigns).await.and_then(|answer| answer.kept(campaigns.len(), asked_at));
        // Without an answer, the callers go by the last one.
        let Some(answers) = answers else { return };
        self.answers.lock().keep(&campaigns, &answers, self.now());
        for (question, answer) in questions.into_iter().zip(answers) {
            // The caller may have given up.
            let _ = question.answer.send(answer);
        }
    }
}

async fn ask_together(mut waiting: mpsc::Receiver<PendingCheck>, shared: Arc<Shared>) {
    let requests = Arc::new(Semaphore::new(REQUESTS_MAX));
    while let Ok(request) = Arc::clone(&requests).acquire_owned().await {
        let mut questions = Vec::new();
        if waiting.recv_many(&mut questions, CAMPAIGNS_MAX).await == 0 {
            return;
        }
        let shared = Arc::clone(&shared);
        tokio::spawn(async move {
            shared.answer(questions).await;
            drop(request);
        });
    }
}
