//! Whether a node's Kafka, database and archive are those of its cluster, and what the node may do otherwise. Pure.

use std::cmp::Reverse;

/// Whether a service belongs to this node's cluster. An absent verdict means that the service has not answered, or that
/// the cluster has no such service yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Own,
    /// The service belongs to another cluster. The message gives the cause and the remedy.
    Foreign(String),
}

impl Verdict {
    pub fn fault(&self) -> Option<&String> {
        if let Verdict::Foreign(fault) = self { Some(fault) } else { None }
    }
}

/// Checks whether this node uses the cluster's database: the database that most members use, or on a tie the oldest.
/// Each database is identified by the time at which it was claimed.
pub fn compare_databases(own: Option<i64>, others: &[i64]) -> Option<Verdict> {
    let all = || others.iter().copied().chain(own);
    let chosen = all().max_by_key(|id| (all().filter(|other| other == id).count(), Reverse(*id)))?;
    if own == Some(chosen) {
        return others.contains(&chosen).then_some(Verdict::Own);
    }
    let fault = "other nodes of this cluster use another database: give [postgres] url the same database on every node";
    Some(Verdict::Foreign(fault.to_owned()))
}

/// What a node has found out about each of its services.
#[derive(Default)]
pub struct Verdicts {
    pub topic: Option<Verdict>,
    pub owner: Option<Verdict>,
    pub database: Option<Verdict>,
    pub archive: Option<Verdict>,
    /// Why the jobs were stopped. They do not start a second time, so this fault stays until the node restarts.
    stopped_jobs: Option<String>,
}

/// What the verdicts mean for the node.
#[derive(Debug, PartialEq, Eq)]
pub struct Conclusion {
    pub takes_clicks: bool,
    pub runs_jobs: bool,
    pub fault: Option<String>,
}

impl Verdicts {
    /// `ran_jobs`: whether the jobs have been running until now.
    pub fn conclude(&mut self, ran_jobs: bool) -> Conclusion {
        let [topic, owner, database, archive] =
            [&self.topic, &self.owner, &self.database, &self.archive].map(|verdict| verdict.as_ref()?.fault());
        let stops_jobs = topic.or(database);
        if ran_jobs {
            self.stopped_jobs = stops_jobs.map(|fault| format!("{fault}. Then restart this node"));
        }
        Conclusion {
            takes_clicks: topic.is_none(),
            runs_jobs: stops_jobs.is_none() && self.stopped_jobs.is_none(),
            fault: self.stopped_jobs.as_ref().or(topic).or(owner).or(database).or(archive).cloned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_database_is_foreign_if_more_members_or_as_many_use_an_older_one() {
        let is_own = |own, others: &[i64]| compare_databases(own, others).map(|verdict| verdict == Verdict::Own);
        assert_eq!([is_own(None, &[]), is_own(Some(1), &[]), is_own(Some(1), &[2])], [None; 3]);
        assert_eq!([is_own(Some(1), &[1]), is_own(Some(2), &[1, 2])], [Some(true); 2]);
        assert_eq!([is_own(None, &[1]), is_own(Some(2), &[1]), is_own(Some(1), &[2, 2])], [Some(false); 3]);
    }

    #[test]
    fn a_foreign_topic_delays_jobs_that_have_not_started_and_stops_running_ones_until_a_restart() {
        for (ran_jobs, remains) in [(false, None), (true, Some("other topic. Then restart this node".to_owned()))] {
            let mut verdicts =
                Verdicts { topic: Some(Verdict::Foreign("other topic".to_owned())), ..Verdicts::default() };
            let first = verdicts.conclude(ran_jobs);
            assert!(!first.takes_clicks && !first.runs_jobs && first.fault.is_some());
            verdicts.topic = Some(Verdict::Own);
            assert_eq!(
                verdicts.conclude(false),
                Conclusion { takes_clicks: true, runs_jobs: !ran_jobs, fault: remains }
            );
        }
    }
}
