/** Give an id above 2^53 - 1 as a string or a bigint, because a number would round it. */
export type Id = string | number | bigint;
export type Subject = "click" | "impressions" | "conversion" | "check";

/** `refused` and `dropped` items may not be counted. A `warned` item is stored, and `delayed` ones are retried. */
export interface Report {
  kind: "refused" | "dropped" | "warned" | "delayed";
  subject: Subject;
  detail: string;
  /** The fields as they were sent, with the event id. Absent if the report is about no single item. */
  item?: Record<string, unknown>;
}

export interface Options {
  /** A key of the role `ad_server`. */
  key?: string | null;
  /** Bounds each of the queues of clicks, impressions and conversions. The default is 100,000. */
  queueMax?: number;
  /** Learns of every item that is refused, dropped or warned of. The default writes to `console.warn`. */
  onReport?: (report: Report) => unknown;
}

interface Event {
  /** A random one is supplied if it is missing. */
  event_id?: Id | null;
  /** A date, RFC 3339 or epoch seconds. The default is now. */
  timestamp?: Date | string | number | null;
  user_id?: Id | null;
  /** `null` is a refusal, as `false` is. Leave the field out where nobody was asked. */
  consent?: boolean | null;
  [field: string]: unknown;
}

/** The fields of `POST /v1/clicks`. */
export interface Click extends Event {
  ad_id: Id;
  campaign_id?: Id | null;
}

/** The fields of `POST /v1/conversions`. */
export interface Conversion extends Event {
  advertiser_id: Id;
  click_id?: string | bigint | null;
  value?: {amount_micros: Id; currency: string} | null;
}

export interface Impressions {
  ad_id: Id;
  campaign_id?: Id | null;
  publisher?: string | null;
  /** The default is 1. */
  count?: number;
}

/** Connects an ad server to a clicktally cluster. Keep one for as long as the program runs. */
export class Client {
  /** `url` names one node or several. Without one, as from a variable that is not set, this throws. */
  constructor(url: string | URL | (string | URL)[] | undefined, options?: Options);
  /**
   * Whether to show the campaign's ad now. It applies the throttle, and is false without a fresh answer. It never waits,
   * so the first question about a campaign gets false unless `prepare` has named it.
   */
  mayServe(campaignId: Id): boolean;
  /** Waits for the first answers about these campaigns. Resolves to whether all have come. */
  prepare(campaignIds: Id[], timeoutMs?: number): Promise<boolean>;
  /** Queues a click. False: it was reported instead. */
  click(fields: Click): boolean;
  /** Queues a conversion. False: it was reported instead. */
  conversion(fields: Conversion): boolean;
  /** Counts impressions in the present hour. Their sums are sent every 15 seconds. */
  impressions(fields: Impressions): boolean;
  /** Sends what is queued. What is left after `timeoutMs` is reported as dropped, and the result is then false. */
  close(timeoutMs?: number): Promise<boolean>;
}
