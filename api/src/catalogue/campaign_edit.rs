//! Changes a campaign through Raft: checks the edit against the terms in force, and proposes it against their revision.

use std::sync::Arc;
use std::time::Duration;

use clicktally_database::catalog::{BackdatingRefusal, note_backdating};
use clicktally_proto::command::{CampaignTerms, Command, KeepTexts, Outcome, PlannedTerms, Rejection, TermsFields};
use clicktally_proto::delivery::{CampaignState, Delivery};
use clicktally_proto::event_time::UnixMillis;
use clicktally_proto::identity::ids::CampaignId;
use clicktally_proto::text::time::format_time;
use clicktally_raft_store::group::Group;
use clicktally_state::catalogue::Campaign;
use clicktally_state::group_state::GroupState;

use super::campaign_body::{Begin, NamedTerms};
use super::campaign_view::{CampaignView, unknown};
use super::fields::invalid;
use super::plan_changes::{NOTHING_PLANNED, changed_fields, cut_notes};
use super::time_zone::begin_in;
use crate::cluster::own_writes::catch_up;
use crate::problem::{Problem, ProblemKind};
use crate::queries::history_error::{configured, unavailable, within};
use crate::state::ApiState;

/// How often an edit without a revision is proposed while other edits of the same campaign come in between.
const EDITS_TRIED_MAX: u32 = 5;
const RULE_LOOK_EVERY: Duration = Duration::from_millis(100);
const RULE_LOOKS_MAX: u32 = 20;

/// `must_exist`: the campaign is changed, never created.
pub(super) async fn set(
    state: &ApiState,
    named: &NamedTerms,
    must_exist: bool,
    moved: ProblemKind,
) -> Result<CampaignView, Problem> {
    let NamedTerms { terms: wanted, texts, .. } = named;
    let campaign_id = wanted.campaign_id;
    let group = state.replica_of(campaign_id)?;
    if !texts.is_empty() {
        match group.propose(&Command::KeepTexts(KeepTexts { span: None, texts: texts[..].into() })).await? {
            Outcome::Done | Outcome::AlreadyApplied => {}
            Outcome::Rejected(rejection) => return Err(refused(&rejection, moved)),
            other => return Err(Problem::new(ProblemKind::Undecided, format!("unexpected outcome {other:?}"))),
        }
    }
    for _ in 0..EDITS_TRIED_MAX {
        // The checks of the edit must see every edit that was committed before this request.
        group.read_barrier().await?;
        let current = CampaignView::look_up(state, campaign_id);
        if must_exist && current.is_none() {
            let detail = format!(
                "campaign {} does not exist, so 'If-Match: *' fails: create it with POST",
                state.written(campaign_id)
            );
            return Err(Problem::new(ProblemKind::RevisionMoved, detail));
        }
        if let Some(edited) = try_edit(state, named, current, moved).await? {
            return Ok(edited);
        }
    }
    Err(too_contended(&state.written(campaign_id)))
}

/// Proposes the edit against the revision of `current`. `None`: other terms came first, so read the campaign again.
pub(super) async fn try_edit(
    state: &ApiState,
    named: &NamedTerms,
    current: Option<CampaignView>,
    moved: ProblemKind,
) -> Result<Option<CampaignView>, Problem> {
    let NamedTerms { terms: wanted, delivery, .. } = named;
    let campaign_id = wanted.campaign_id;
    let group = state.replica_of(campaign_id)?;
    let agreed = current.as_ref().map(|current| &*current.campaign);
    let begin = named.begin(agreed).map_err(invalid("effective_from"))?;
    let mut terms = guarded(agreed, wanted.clone(), |id| state.written(id))?;
    let state_now = current.as_ref().map(|current| current.state).unwrap_or_default();
    let author = current.as_ref().and_then(|current| current.author.clone());
    refuse_stop(named.read.state, state_now)?;
    let plans_before = current.as_ref().map(|current| current.planned.clone()).unwrap_or_default();
    let mut fields = named.fields;
    match (current, begin) {
        (None, Begin::Later) => return Err(unknown(&state.written(campaign_id))),
        (None, Begin::Earlier) => date_back(state, named).await?,
        (None, Begin::Now) => {}
        (Some(current), _) if is_in_force(&current, &terms, delivery.as_ref()) => return Ok(Some(current)),
        (Some(current), _) => {
            keep_replaced_terms(group).await?;
            if let Some(due) = group.read(|replica| replica.due_stop(campaign_id, named.now_ms))
                && let Outcome::CampaignSet { .. } = group.propose(&Command::EnactStop(due)).await?
            {
                return Ok(None);
            }
            if begin == Begin::Later && fields.is_none() {
                let changed = changed_fields(&current, &terms, delivery.as_ref());
                cancel_replaced_plan(group, &current, &terms, changed).await?;
                fields = Some(changed);
            }
        }
    }
    if begin == Begin::Now {
        terms.effective_from_ms = named.now_ms;
    }
    let command = match begin {
        Begin::Later => Command::plan(terms.clone(), delivery.clone(), fields),
        Begin::Earlier | Begin::Now => Command::agree(terms.clone(), delivery.clone()),
    };
    match group.propose(&command).await? {
        Outcome::Done => {
            // The answer is read from the replica. Without the barrier it could lack the plan that was just made.
            group.read_barrier().await?;
            let found = CampaignView::look_up(state, campaign_id);
            let mut found = found.ok_or_else(|| unknown(&state.written(campaign_id)))?;
            if named.fields.is_none() && fields == Some(TermsFields::default()) {
                found.plan_notes.push(NOTHING_PLANNED.to_owned());
            }
            Ok(Some(found))
        }
        // These come first: they begin before the new terms. Who enacts them does not matter.
        Outcome::Rejected(Rejection::TermsDue(due)) => {
            group.propose(&Command::EnactTerms(due)).await?;
            Ok(None)
        }
        Outcome::CampaignSet { revision } => {
            catch_up(group).await;
            // Another edit may have followed this one: answer with the terms and revision that were decided.
            let found = CampaignView::look_up(state, campaign_id);
            let (spend_micros, clicks) =
                found.as_ref().map_or((0, 0), |there| (there.campaign.spend_micros, there.campaign.clicks));
            let campaign = Arc::new(Campaign { terms, revision, spend_micros, clicks });
            let (kept, planned) = found.map_or((None, Vec::new()), |there| (there.delivery, there.planned));
            let delivery = delivery.clone().map(Arc::new).or(kept);
            let plan_notes = cut_notes(&plans_before, &planned);
            Ok(Some(CampaignView { campaign, delivery, planned, state: state_now, author, plan_notes }))
        }
        // Another edit was faster. The client named no revision to replace, so this edit replaces that one, too.
        Outcome::Rejected(Rejection::RevisionMoved(_)) if wanted.expected_revision.is_none() => Ok(None),
        Outcome::Rejected(rejection) => Err(refused(&rejection, moved)),
        other => Err(Problem::new(ProblemKind::Undecided, format!("unexpected outcome {other:?}"))),
    }
}

/// A PUT replaces the plan for its time, but its `fields` only join that plan. So a plan that sets further fields is
/// cancelled first, unless the PUT names an outdated revision and will be rejected.
async fn cancel_replaced_plan(
    group: &Group,
    current: &CampaignView,
    terms: &CampaignTerms,
    fields: TermsFields,
) -> Result<(), Problem> {
    let CampaignTerms { campaign_id, effective_from_ms, expected_revision, .. } = *terms;
    let replaced = current.planned.iter().find(|plan| plan.terms.effective_from_ms == effective_from_ms);
    let sets_more = replaced.is_some_and(|plan| plan.fields.is_none_or(|own| own.and(fields) != fields));
    if sets_more && expected_revision == Some(current.campaign.revision) {
        group.propose(&Command::CancelTerms(PlannedTerms { campaign_id, effective_from_ms })).await?;
    }
    Ok(())
}

/// Reads `effective_from` in the time zone that the campaign has now.
pub(super) async fn begin_of(state: &ApiState, campaign_id: CampaignId, text: &str) -> Result<UnixMillis, Problem> {
    let group = state.replica_of(campaign_id)?;
    group.read_barrier().await?;
    let delivery = group.read(|replica| Some(Arc::clone(&replica.delivered(campaign_id)?.delivery)));
    begin_in(delivery.as_ref().map(|delivery| delivery.local_time.zone()), text).map_err(invalid("effective_from"))
}

pub(super) fn too_contended(campaign_id: &str) -> Problem {
    let detail = format!("campaign {campaign_id} changes faster than this edit can be checked: send it again");
    Problem::new(ProblemKind::Undecided, detail)
}

/// Whether the edit repeats what is in force, with its time: a retry, or an answer that is sent back unchanged.
pub(super) fn is_in_force(current: &CampaignView, terms: &CampaignTerms, delivery: Option<&Delivery>) -> bool {
    let agreed = CampaignTerms { expected_revision: Some(current.campaign.revision), ..current.campaign.terms.clone() };
    agreed == *terms && delivery.is_none_or(|new| current.delivery.as_deref() == Some(new))
}

/// An edit never changes the state. A client that believes it has stopped the campaign must not get a success.
fn refuse_stop(named: Option<CampaignState>, now: CampaignState) -> Result<(), Problem> {
    let Some(named) = named.filter(|named| ![now, CampaignState::Active].contains(named)) else { return Ok(()) };
    Err(Problem::invalid(format!(
        "state is {}, but the campaign is {}, and an edit does not change that: leave state out, and use POST \
         /v1/campaigns/{{campaign_id}}/pause or /archive",
        named.as_str(),
        now.as_str()
    ))
    .at("state"))
}

/// First terms may begin in the past, unless the clicks of that time are billed in another way.
async fn date_back(state: &ApiState, named: &NamedTerms) -> Result<(), Problem> {
    let CampaignTerms { campaign_id, effective_from_ms, .. } = named.terms;
    let database = configured(state.postgres.as_ref()).map_err(unavailable)?;
    // A new cluster adopts that rule within a second. Before it, a flight that has ended would bill all later clicks.
    let group = state.replica_of(campaign_id)?;
    let awaits_rule = || !group.read(GroupState::follows_flights);
    for _ in (0..RULE_LOOKS_MAX).take_while(|_| awaits_rule()) {
        tokio::time::sleep(RULE_LOOK_EVERY).await;
    }
    let noted = note_backdating(database, state.cluster_id(), campaign_id, effective_from_ms, named.now_ms);
    within(state.query_deadline, noted).await.map_err(unavailable)?.map_err(|refusal| {
        let detail = match refusal {
            BackdatingRefusal::Billed(day) => {
                let (asked, earliest) = (format_time(effective_from_ms), format_time(day.end_ms()));
                format!("the final bill of {day} charges this campaign, so terms cannot begin at {asked}: use {earliest} or later")
            }
            BackdatingRefusal::Decided(decision) => format!(
                "finance has assigned or written off the earlier clicks of this name: leave effective_from out, or \
                 withdraw the decision {decision} first"
            ),
        };
        Problem::new(ProblemKind::DayFinal, detail).at("effective_from")
    })
}

/// A group keeps replaced terms for PostgreSQL from its first report on (CT-22). The catalogue writer makes none before
/// it has reached PostgreSQL, so an edit cannot wait for it. A report of revision 1 lets no terms go.
async fn keep_replaced_terms(group: &Group) -> Result<(), Problem> {
    if group.read(GroupState::exported_terms) == 0 {
        group.propose(&Command::TermsExported { through_revision: 1 }).await?;
    }
    Ok(())
}

/// The terms to propose: they name the revision that they were checked against, so that a race is `RevisionMoved`.
///
/// A campaign's currency never changes: a change would compare what was spent in one currency with a budget in another.
/// Nor does its advertiser: the new one would see the clicks that the former one has paid for, and inherit its spend.
/// This check is here and not in apply, because a cluster may have replicas of an older build that do not know the rule
/// (docs/decisions/017-mixed-versions.md): they would accept what others reject, and their states would diverge. The
/// revision makes the check as strong here: apply accepts the terms only if the ones checked are still in force.
pub(super) fn guarded(
    current: Option<&Campaign>,
    mut wanted: CampaignTerms,
    written: impl Fn(u64) -> String,
) -> Result<CampaignTerms, Problem> {
    let revision_now = current.map_or(0, |campaign| campaign.revision);
    let expected = *wanted.expected_revision.get_or_insert(revision_now);
    if let Some(current) = current
        // With any other revision apply rejects the edit, and that answer tells the client more.
        && expected == revision_now
        && current.terms.currency != wanted.currency
    {
        let (id, now, asked) = (written(wanted.campaign_id), current.terms.currency, wanted.currency);
        let detail = format!(
            "campaign {id} is in {now}, and its currency cannot change to {asked}: create another campaign in {asked}, \
             and set the budget of this one to what it has spent"
        );
        return Err(Problem::new(ProblemKind::CurrencyFixed, detail).at("budget"));
    }
    if let Some(current) = current
        && expected == revision_now
        && current.terms.advertiser_id != wanted.advertiser_id
    {
        let [id, now, asked] = [wanted.campaign_id, current.terms.advertiser_id, wanted.advertiser_id].map(written);
        let detail = format!(
            "campaign {id} and its history belong to advertiser {now}: create another campaign for {asked}, and \
             archive this one"
        );
        return Err(Problem::new(ProblemKind::AdvertiserFixed, detail).at("advertiser_id"));
    }
    Ok(wanted)
}

pub(super) fn refused(rejection: &Rejection, moved: ProblemKind) -> Problem {
    let kind = match rejection {
        Rejection::RevisionMoved(_) if moved == ProblemKind::AlreadyExists => {
            return Problem::new(moved, "a campaign with this id already exists: edit it instead").at("campaign_id");
        }
        Rejection::RevisionMoved(_) => moved,
        Rejection::Archived => ProblemKind::CampaignArchived,
        Rejection::PausedByOperator => ProblemKind::Forbidden,
        Rejection::Limit(_) => ProblemKind::LimitReached,
        Rejection::TextTaken(_) => ProblemKind::AlreadyExists,
        Rejection::UnknownCampaign(_) => ProblemKind::NotFound,
        Rejection::SettingsDiffer | Rejection::ForeignCampaign(_) | Rejection::NeedsUpgrade { .. } => {
            ProblemKind::NotReady
        }
        _ => ProblemKind::InvalidRequest,
    };
    Problem::new(kind, rejection.to_string())
}
