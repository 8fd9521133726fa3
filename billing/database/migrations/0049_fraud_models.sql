-- Fraud models. Each is a file of the archive, named by its SHA-256.
CREATE TABLE billing.fraud_model (
    hash          text        COLLATE "C" PRIMARY KEY CHECK (hash ~ '^[0-9a-f]{64}$'),
    -- When a training last gave this model. The same rows give the same model.
    trained_at    timestamptz NOT NULL,
    rows          bigint      NOT NULL CHECK (rows >= 0),
    -- Those of the rows whose label is a person's review. The others are generated.
    reviewed_rows bigint      NOT NULL CHECK (reviewed_rows BETWEEN 0 AND rows)
);

-- Who put which model in force. The newest row counts.
CREATE TABLE billing.fraud_promotion (
    number      bigint      GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    -- NULL: no model is in force.
    model       text        COLLATE "C" REFERENCES billing.fraud_model,
    promoted_at timestamptz NOT NULL,
    promoted_by text        NOT NULL CHECK (promoted_by <> ''),
    reason      text        NOT NULL CHECK (reason <> '')
);
CREATE TRIGGER append_only BEFORE UPDATE OR DELETE OR TRUNCATE ON billing.fraud_promotion
    FOR EACH STATEMENT EXECUTE FUNCTION billing.refuse_change();
