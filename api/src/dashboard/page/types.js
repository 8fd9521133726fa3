// The shapes of the answers that the views read. Only the type checker loads this file.

/** @typedef {{amount_micros: number | string | bigint, currency: string}} Money */

/**
 * @typedef {{needs_key: boolean, name: string | null, role: string | null, advertiser_id: string | null,
 *   time_zone: string | null, operations: string[], public_url: string | null, is_admin_port: boolean, admin_url: string | null,
 *   seller_name: string | null, has_webhooks: boolean}} Session
 */

/**
 * @typedef {{start: string, local_start: string, state: string, clicks: number, gross_clicks: number,
 *   invalid_clicks: number, general_invalid_clicks: number, sophisticated_invalid_clicks: number,
 *   unique_users: number | null, spend: Money | null, billed: Money | null, given_away: Money | null,
 *   billed_in_full: boolean, average_price: Money | null, impressions: number | null, ctr: number | null,
 *   ctr_coverage: number | null,
 *   campaign?: string, campaign_name?: string, ad?: string,
 *   country?: string, region?: string, device_type?: string, ad_format?: string}} Row
 * @typedef {{from: string, to: string, state: string, rows: Row[], next: string | null, late_click_days?: string[]}} Report
 */

/**
 * @typedef {{campaign_id: string, name: string, state: string, budget: Money, spent: Money, given_back: Money,
 *   given_away?: Money, free_from?: string | null, billed_late?: Money, at_risk: Money | null, advertiser_id?: string, serve_permille: number | null,
 *   given_back_clicks: number, decision: string, reason: string,
 *   today: {spent: Money, budget: Money | null, planned: Money | null, planned_by_now: Money | null} | null}} Budget
 * @typedef {{time_zone: string, begins_at: string, ends_at: string, pacing: string | object, hours: unknown,
 *   daily_budget: Money | "none"}} Delivery
 * @typedef {{advertiser_id: string, name: string, budget: Money, cost_per_click: Money, effective_from: string,
 *   delivery: Delivery | null}} Terms
 * @typedef {Terms & {campaign_id: string, revision: number, state: string, planned: (Terms & {changes?: string[]})[],
 *   stopped?: Record<"by" | "role" | "at", string | null> | null}} Campaign
 * @typedef {{advertiser_id: string, name: string, revision: number, address?: Record<string, string | null> | null,
 *   buyer_reference?: string | null, tax?: {category: string, rate_basis_points?: number | null} | null,
 *   credit_limit?: Money | null, credit_available?: Money | null, credit_exceeded?: Money, email?: string}} Advertiser
 */

/**
 * @typedef {{number: string, kind: string, advertiser_id: string, state: string, from: string, to: string,
 *   issued_on: string, due_on: string, closed_on: string | null, corrects: string | null, payable: Money,
 *   open: Money, overdue: boolean}} InvoiceSummary
 * @typedef {{name: string, street: string, postal_code: string, city: string, country: string, vat_id?: string}} Party
 * @typedef {{campaign: string, campaign_id: string, cause: string | null, gross: number | string,
 *   billable: number | string, price: Money, amount: Money}} Line
 * @typedef {InvoiceSummary & {seller: Party, buyer: Party, lines: Line[], net: Money, tax: Money, tax_category: string,
 *   tax_rate_basis_points: number | null, public_key: string | null,
 *   adjustments: {text: string, amount: Money}[], prepaid: Money,
 *   payments?: {payment_id: string, amount: Money, excess?: Money, paid_on: string, reference: string, recorded_by: string | null}[],
 *   how_to_pay?: Record<"account_name" | "iban" | "bic" | "reference" | "terms", string | null>,
 *   evidence: {merkle_root: string | null} | null}} Invoice
 */

/**
 * @typedef {{node: number, down: boolean, silent_ms: number | null, leaving: boolean, draining: boolean, groups_led: number,
 *   shards: number, clicks_per_s: number, lag_clicks: number}} Member
 * @typedef {{shard: number, owner: number | null, heir: number | null, epoch: number, lag_records: number | null, watermark: string}} Shard
 * @typedef {{nodes: Member[], groups: {group: number, leader: number | null}[], shards: Shard[], shards_in_all: number,
 *   halted: {part: string, number: number | null, consequence: string, reason: string}[]}} Cluster
 * @typedef {{name: string, state: string, lag_ms: number | null, clicks_at_risk: number | null, gaps: object[], misfits: string[]}} Region
 * @typedef {{at: string, complete_to: string, outcomes: Record<string, number>, budgets: Omit<Budget, "state">[], cluster: Cluster,
 *   minutes: {start: string, clicks: number | null, state: string}[], regions?: Region[], missing: string[],
 *   top_ads: {from: string, to: string, ads: {ad_id: string, click_count: number}[]} | null}} Figures
 */

/** @typedef {{title: string, parts: import("./dom.js").Child[], isLive?: boolean, whole?: Promise<View>}} View */

/**
 * A view and the operation that it needs. With a `title` it is in the navigation; otherwise it is `under` the first of
 * those that is. One that `follows` is drawn again with each event of the stream. Its buttons need the operation `edits`.
 * @typedef {{show: (session: Session) => Promise<View>, needs: string, edits?: string, title?: string, under?: string[], follows?: boolean}} Entry
 */

/** What needs a person, and where to go. @typedef {{text: string, url: string, action: string, isUrgent?: boolean}} Finding */

export {};
