//! The types of RFC 9457 problems. Clients match on them, so none is ever renamed.

use http::StatusCode;

macro_rules! problem_kinds {
    ($($(#[$doc:meta])* $name:ident = $uri:literal, $status:ident, $title:literal;)+) => {
        /// Every stable problem type; this table is the only place that writes them.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum ProblemKind {
            $($(#[$doc])* $name,)+
        }

        impl ProblemKind {
            pub const ALL: &'static [ProblemKind] = &[$(ProblemKind::$name,)+];

            /// The `type`: a URI reference that names the kind of problem.
            pub fn uri(self) -> &'static str {
                match self {
                    $(ProblemKind::$name => concat!("/problems/", $uri),)+
                }
            }

            pub fn title(self) -> &'static str {
                match self {
                    $(ProblemKind::$name => $title,)+
                }
            }

            pub fn status(self) -> StatusCode {
                match self {
                    $(ProblemKind::$name => StatusCode::$status,)+
                }
            }
        }
    };
}

problem_kinds! {
    InvalidRequest = "invalid-request", BAD_REQUEST, "The request is not valid";
    NoValidClick = "no-valid-click", BAD_REQUEST, "No click of the request is valid";
    /// All `Click…` kinds concern one item of a batch; the other items are not affected.
    ClickMalformed = "click-malformed", BAD_REQUEST, "The item is not a click";
    ClickFieldMissing = "click-field-missing", BAD_REQUEST, "A required field of the click is missing";
    ClickFieldInvalid = "click-field-invalid", BAD_REQUEST, "A field of the click is not valid";
    ClickFieldTooLong = "click-field-too-long", BAD_REQUEST, "A field of the click is too long";
    ClickTimestampOutOfRange =
        "click-timestamp-out-of-range", BAD_REQUEST, "The click's time is too far from its arrival";
    Unauthorized = "unauthorized", UNAUTHORIZED, "A known bearer token is required";
    Forbidden = "forbidden", FORBIDDEN, "The caller's role does not allow this";
    NotFound = "not-found", NOT_FOUND, "The resource does not exist";
    MethodNotAllowed = "method-not-allowed", METHOD_NOT_ALLOWED, "This path does not support the method";
    RoleAbsent = "role-absent", MISDIRECTED_REQUEST, "This node does not have the required role";
    NotPrimary = "not-primary", MISDIRECTED_REQUEST, "Only the primary region takes this request";
    UnsupportedEncoding = "unsupported-encoding", UNSUPPORTED_MEDIA_TYPE, "The content encoding is not supported";
    BodyTooSlow = "body-too-slow", REQUEST_TIMEOUT, "The body did not arrive in time";
    BodyTooLarge = "body-too-large", PAYLOAD_TOO_LARGE, "The request is too large";
    AlreadyExists = "already-exists", CONFLICT, "It already exists";
    CurrencyFixed = "currency-fixed", CONFLICT, "The currency of a campaign cannot change";
    AdvertiserFixed = "advertiser-fixed", CONFLICT, "The advertiser of a campaign cannot change";
    CampaignArchived = "campaign-archived", CONFLICT, "The campaign is archived";
    DayFinal = "day-final", CONFLICT, "The terms would cover clicks that are billed or written off already";
    RevisionMoved = "revision-moved", PRECONDITION_FAILED, "It has changed in the meantime";
    NotShown = "not-shown", CONFLICT, "The campaign is not shown at this time";
    BudgetShort = "budget-short", CONFLICT, "The remaining budget is less than the requested amount";
    CreditShort = "credit-short", CONFLICT, "The credit limit does not cover the budget";
    AlreadySpent = "already-spent", CONFLICT, "The budget would be below what is spent and leased";
    InvoiceClosed = "invoice-closed", CONFLICT, "The invoice takes no further payment";
    BooksRefuse = "books-refuse", CONFLICT, "The books do not allow this now";
    InvoiceVoid = "invoice-void", GONE, "The invoice is void";
    Expired = "expired", GONE, "The counts are no longer kept";
    NotFinal = "not-final", CONFLICT, "The counts are not final yet";
    NotProven = "not-proven", CONFLICT, "The invoice line has no proof";
    LimitReached = "limit-reached", CONFLICT, "A limit is reached";
    TooManyClicks = "too-many-clicks", TOO_MANY_REQUESTS, "This address sends too many clicks";
    TooManyRequests = "too-many-requests", TOO_MANY_REQUESTS, "This caller sends too many requests";
    Overloaded = "overloaded", SERVICE_UNAVAILABLE, "Too many requests are in flight";
    LogUnavailable = "log-unavailable", SERVICE_UNAVAILABLE, "The click log cannot be written";
    HistoryUnavailable = "history-unavailable", SERVICE_UNAVAILABLE, "Older counts cannot be read";
    DatabaseUnavailable = "database-unavailable", SERVICE_UNAVAILABLE, "PostgreSQL did not answer";
    Undecided = "undecided", SERVICE_UNAVAILABLE, "The cluster did not commit the request in time";
    PrimaryUnreachable = "primary-unreachable", SERVICE_UNAVAILABLE, "The primary region did not answer";
    NotReady = "not-ready", SERVICE_UNAVAILABLE, "This node is not ready";
}
