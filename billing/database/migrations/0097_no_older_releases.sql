-- These triggers wrote what release 94ddde46 did not, and skipped a row that release 0.2.0 wrote by mistake. No release
-- before 0.4.0 runs on this schema, and 0.4.0 needs none of them.
DROP TRIGGER paid_by_previous_release ON billing.closed_invoice;
DROP TRIGGER issued_by_previous_release ON billing.issued_invoice;
DROP TRIGGER only_topics ON billing.log_generation;
DROP FUNCTION billing.pay_in_full(), billing.record_shown_clicks(), billing.skip_generation();
