// The shapes of the answers that the views read. Only the type checker loads this file.

/** @typedef {{amount_micros: number | string | bigint, currency: string}} Money */

/**
 * @typedef {{needs_key: boolean, name: string | null, role: string | null, advertiser_id: string | null,
 *   time_zone: string | null, operations: string[]}} Session
 */

/**
 * @typedef {{start: string, local_start: string, state: string, clicks: number, gross_clicks: number,
 *   invalid_clicks: number, general_invalid_clicks: number, sophisticated_invalid_clicks: number,
 *   unique_users: number | null, spend: Money | null, billed: Money | null, given_away: Money | null,
 *   billed_in_full: boolean, average_price: Money | null, campaign?: string, campaign_name?: string, ad?: string,
 *   country?: string, region?: string, device_type?: string, ad_format?: string}} Row
 * @typedef {{from: string, to: string, state: string, rows: Row[], next: string | null}} Report
 */

/**
 * @typedef {{campaign_id: string, name: string, state: string, budget: Money, spent: Money, given_back: Money,
 *   given_back_clicks: number, decision: string, reason: string,
 *   today: {spent: Money, budget: Money | null, planned: Money | null, planned_by_now: Money | null} | null}} Budget
 * @typedef {{time_zone: string, begins_at: string, ends_at: string, pacing: string | object}} Delivery
 * @typedef {{advertiser_id: string, name: string, budget: Money, cost_per_click: Money, effective_from: string,
 *   delivery: Delivery | null}} Terms
 * @typedef {Terms & {state: string, planned: Terms[]}} Campaign
 */

/**
 * @typedef {{number: string, kind: string, advertiser_id: string, state: string, from: string, to: string,
 *   issued_on: string, due_on: string, closed_on: string | null, corrects: string | null, payable: Money,
 *   open: Money}} InvoiceSummary
 * @typedef {{name: string, street: string, postal_code: string, city: string, country: string, vat_id?: string}} Party
 * @typedef {{campaign: string, campaign_id: string, cause: string | null, gross: number | string,
 *   billable: number | string, price: Money, amount: Money}} Line
 * @typedef {InvoiceSummary & {seller: Party, buyer: Party, lines: Line[], net: Money, tax: Money, tax_category: string,
 *   tax_rate_basis_points: number | null, public_key: string | null,
 *   evidence: {merkle_root: string | null} | null}} Invoice
 */

/** @typedef {{title: string, parts: import("./dom.js").Child[], isLive?: boolean}} View */

export {};
