//! Advertisers change by revision, also when several requests come at once.

use clicktally_database::catalog::credit_limit::{Raise, Reservations, replace_reservations, reservations};
use clicktally_database::catalog::{
    Address, Advertiser, AdvertiserChange, NewAdvertiser, Precondition, advertiser, set_advertiser, some_advertisers,
};
use clicktally_database::reports::ReportSubject;
use clicktally_proto::identity::id_text::TextId;
use futures::future::join_all;

use crate::environment::Environment;
use crate::report_claims::total;

fn named(name: &str) -> NewAdvertiser<'_> {
    NewAdvertiser { name, address: None, ..Default::default() }
}

fn made(change: AdvertiserChange) -> Advertiser {
    let AdvertiserChange::Made(advertiser, _) = change else { panic!("{change:?}") };
    advertiser
}

pub(crate) async fn an_advertiser_is_created_once_and_loses_no_change(environment: &Environment) {
    let world = environment.world().await;
    let acme = TextId::of("acme").unwrap();
    let set = |name: &'static str, precondition| {
        let (database, acme) = (&world.database, &acme);
        async move { set_advertiser(database, None, acme, named(name), precondition).await.unwrap() }
    };

    let created = join_all((0..8).map(|_| set("Acme", Precondition::Absent))).await;
    let (made_now, refused): (Vec<_>, Vec<_>) =
        created.into_iter().partition(|change| matches!(change, AdvertiserChange::Made(..)));
    assert_eq!(made_now.len(), 1, "{made_now:?}");
    let first = made(made_now.into_iter().next().unwrap());
    assert_eq!((first.written.as_str(), first.revision), ("acme", 1));
    assert!(refused.iter().all(|change| *change == AdvertiserChange::Refused(Some(first.clone()))), "{refused:?}");

    // Eight changes without a precondition make eight revisions, and eight with the same one make one.
    let changed = join_all((0..8).map(|_| set("Acme Ltd", Precondition::Any))).await;
    let mut revisions: Vec<u64> = changed.into_iter().map(|change| made(change).revision).collect();
    revisions.sort_unstable();
    assert_eq!(revisions, (2..=9).collect::<Vec<u64>>());
    let changed = join_all((0..8).map(|_| set("Acme Inc", Precondition::Revision(9)))).await;
    assert_eq!(changed.iter().filter(|change| matches!(change, AdvertiserChange::Made(..))).count(), 1);

    let newest = advertiser(&world.database, acme.id).await.unwrap().unwrap();
    assert_eq!((newest.name.as_str(), newest.revision), ("Acme Inc", 10));
    let seven = TextId::of("7").unwrap();
    let absent = set_advertiser(&world.database, None, &seven, named("Seven"), Precondition::Exists).await.unwrap();
    assert_eq!(absent, AdvertiserChange::Refused(None));
    made(set_advertiser(&world.database, None, &seven, named("Seven"), Precondition::Any).await.unwrap());
    // An address stays until another one is sent.
    let address = Address {
        street: "Main Street 1".to_owned(),
        city: "Berlin".to_owned(),
        postal_code: "10115".to_owned(),
        country: "DE".to_owned(),
        vat_id: None,
    };
    let moved = NewAdvertiser { name: "Seven", address: Some(&address), ..Default::default() };
    made(set_advertiser(&world.database, None, &seven, moved, Precondition::Any).await.unwrap());
    let renamed = made(set_advertiser(&world.database, None, &seven, named("7"), Precondition::Any).await.unwrap());
    assert_eq!(renamed.address.as_ref(), Some(&address));
    assert_eq!(advertiser(&world.database, 7).await.unwrap(), Some(renamed));

    let written = |page: Vec<Advertiser>| page.into_iter().map(|advertiser| advertiser.written).collect::<Vec<_>>();
    assert_eq!(written(some_advertisers(&world.database, 0, 5).await.unwrap()), ["7", "acme"]);
    assert_eq!(written(some_advertisers(&world.database, 7, 5).await.unwrap()), ["acme"]);

    let twin = TextId { id: acme.id, text: "another text with this id".to_owned() };
    let taken = set_advertiser(&world.database, None, &twin, named("Twin"), Precondition::Any).await.unwrap();
    assert_eq!(taken, AdvertiserChange::TextTaken("acme".to_owned()));

    // Eight concurrent requests have read the same reservations, and exactly one replaces them.
    for version in [0, 1] {
        let wanted = Reservations { version, raises: [(acme.id, Raise { replaces: 5, budget_micros: 9 })].into() };
        let stored = join_all((0..8).map(|_| replace_reservations(&world.database, None, 7, &wanted))).await;
        assert_eq!(stored.into_iter().map(Result::unwrap).filter(|is_stored| *is_stored).count(), 1);
        assert_eq!(reservations(&world.database, 7).await.unwrap(), Reservations { version: version + 1, ..wanted });
    }
}

pub(crate) async fn history_has_the_campaigns_of_one_advertiser_alone(environment: &Environment) {
    let world = environment.world().await;
    // Campaigns 1 and 7 belong to two advertisers. Both have an ad with the id 7.
    sqlx::query(
        "INSERT INTO reports.ad_minute (minute, ad_id, campaign_id, clicks, invalid_clicks, spend_micros, revision, state)
         SELECT to_timestamp(60), 7, campaign, campaign * 5, 0, 0, 1, 'final' FROM unnest(ARRAY[1, 7]) campaign",
    )
    .execute(&world.pool)
    .await
    .unwrap();
    for (campaigns, expected) in [(vec![1], 5), (vec![2, 7], 35), (Vec::new(), 0)] {
        assert_eq!(total(&world, ReportSubject::AdInCampaigns(7, campaigns), 1, 2).await.clicks, expected);
    }
    assert_eq!(total(&world, ReportSubject::Ad(7), 1, 2).await.clicks, 40);
}
