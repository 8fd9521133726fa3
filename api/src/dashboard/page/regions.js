// Names of regions by ISO 3166-2. Their table is large, so it is loaded only when a region is to be shown.

/** @type {Record<string, Record<string, string> | undefined>} */
let names = {};

/** Without the table, regions keep their codes. @param {{region?: string | null}[]} rows */
export async function loadRegions(rows) {
  if (!rows.some(({region}) => region && !["none", "other"].includes(region))) return;
  names = await import("./region_names.js").then((table) => table.default, () => names);
}

/** @param {string} code without its country @param {string | null} [country] */
export const regionName = (code, country) => (/^[A-Z\d]+$/.test(`${country}${code}`) && names[country ?? ""]?.[code]) || code;
