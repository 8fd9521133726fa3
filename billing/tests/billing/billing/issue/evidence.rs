//! What an invoice says of the records and the proofs behind it.

use std::collections::BTreeMap;
use std::ops::Range;

use clicktally_billing::issue::{Numbering, OpenAccounts};
use clicktally_database::Day;
use clicktally_database::billing::{ArchivedStream, BooksEvidence, DayEvidence};
use clicktally_database::catalog::Advertiser;
use clicktally_forms::{Evidence, Invoice};
use clicktally_proof::{Checkpoint, SigningKey};
use clicktally_proto::identity::shard_key::ShardId;

use super::drafts::{DEBTOR, open};
use super::parties::{rules, stored};

#[test]
fn an_invoice_names_the_offsets_of_its_own_days_and_a_root_only_if_all_are_proven() {
    let [first, second, third] = ["2026-12-01", "2026-12-02", "2026-12-03"].map(|day| day.parse::<Day>().unwrap());
    let day = |offsets: Range<u64>, is_proven| DayEvidence {
        offsets: BTreeMap::from([((ArchivedStream::Clicks, 0, ShardId(3)), offsets)]),
        is_proven,
    };
    let key = SigningKey::of_seed("books", &[7; 32]).unwrap();
    let books = BooksEvidence {
        days: BTreeMap::from([(first, day(5..20, true)), (second, day(15..30, true)), (third, day(30..40, false))]),
        checkpoint: Some(Checkpoint { origin: "books".to_owned(), size: 2, root: [0xab; 32] }.sign(&key)),
    };
    let shown = |days: [Day; 2]| {
        let accounts = OpenAccounts {
            debtors: vec![DEBTOR],
            buyers: vec![Advertiser { id: 3, ..stored("DE", None, None) }],
            lines: days.map(|day| open(&day.to_string(), 1, 100, None)).into(),
            evidence: books.clone(),
            ..OpenAccounts::default()
        };
        let numbering = Numbering::after(None, third.date());
        let (issued, _) =
            rules(Some("DE123456789")).invoices("2026-12".parse().unwrap(), &accounts, numbering).unwrap();
        let invoice: Invoice = serde_json::from_value(issued[0].content.clone()).unwrap();
        let Evidence { log, merkle_root, .. } = invoice.evidence.unwrap();
        (log[0].first_offset, log[0].last_offset, merkle_root)
    };
    assert_eq!(shown([first, second]), (5, 29, Some("ab".repeat(32))));
    assert_eq!(shown([second, third]), (15, 39, None));
}
