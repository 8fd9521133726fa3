//! A backup, and the loss of everything but the bucket.

use super::installation::{Journey, LINK_KEYS};
use super::model::Clicker::Person;
use super::reports;
use super::senders::{clicks, follow, make_tracker, post};
use crate::backup::{lose_every_disk, restore, start_restored};

pub(super) async fn a_backup_is_taken(journey: &mut Journey) {
    let cluster = &journey.trial.cluster;
    let arguments = ["--to=s3://clicks/backups", "--url", &cluster.nodes[0].url, "--output=json"];
    let take = async || cluster.run_verb("backup", &arguments, &[]).await;
    let printed = journey.trial.until("a backup has no warnings", take).await.unwrap();
    let taken: serde_json::Value = serde_json::from_str(&printed).unwrap();
    journey.backup = taken["backup"].as_str().map(str::to_owned);
}

pub(super) async fn every_disk_is_lost_and_the_backup_restored(journey: &mut Journey) {
    let tracker = make_tracker(journey, "shoes").await;
    // Only the archive has the first five of these when the disks are lost.
    let posted = clicks(Person, 60..68, "autumn", "coat");
    post(journey, &posted[..5]).await;
    journey.trial.check_archive().await.unwrap();

    lose_every_disk(&mut journey.trial, "restored").await;
    std::fs::remove_file(journey.trial.folder().join(LINK_KEYS)).unwrap();
    let (code, restored, said) = restore(&journey.trial, journey.backup.as_ref().unwrap(), &[]).await;
    assert_eq!(code, 0, "{said}");
    assert!(said.contains("payments, deposits, adjustments"), "it names what must be repeated: {said}");
    start_restored(&mut journey.trial, &restored).await;

    // The ad server repeats two clicks, and a tracker from before the loss still works.
    post(journey, &posted[3..]).await;
    follow(journey, &tracker, &clicks(Person, 60..63, "spring", "shoes")).await;
    reports::until_as_modelled(journey).await;
}
