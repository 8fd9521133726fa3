// The list of advertisers, and the form that creates and edits one.

import {link, opened, searched, searchField} from "./address.js";
import {button, grid, h, heading} from "./dom.js";
import {currencyCode, micros, openForm, refusal} from "./form.js";
import {readAll} from "./requests.js";
import {count, decimalOf, money} from "./words.js";

/** @import {Advertiser, Session, View} from "./types.js" */

const ROWS_MAX = 100;
const ADDRESS = {street: "Street", postal_code: "Postal code", city: "City", country: "Country", vat_id: "VAT id"};
const TAXES = [
  ["", "By the countries"], ["standard", "Standard rate"], ["reverse_charge", "Reverse charge"], ["exempt", "Exempt"],
  ["export", "Export"], ["out_of_scope", "Out of scope"],
];

/** @param {Session} session @returns {Promise<View>} */
export async function advertiserList({operations}) {
  /** @type {{items: Advertiser[], isCut: boolean}} */
  const {items, isCut} = await readAll("/v1/advertisers?limit=1000");
  const matches = searched();
  const found = items.filter(({name, advertiser_id}) => matches(name, advertiser_id)).sort((a, b) => a.name.localeCompare(b.name));
  const mayEdit = operations.includes("patch_advertiser");
  const rows = found.slice(0, ROWS_MAX).map((advertiser) => {
    const {advertiser_id: id, name, address, credit_limit} = advertiser;
    const title = name || id;
    return [
      link(opened("customer", {advertiser: id}), {}, title), id,
      address ? `${address.city}, ${address.country}` : h("span.warn", {}, "None, so no invoices"), credit_limit ? money(credit_limit) : "None",
      ...(mayEdit ? [button("Edit", () => editAdvertiser(advertiser), {class: "quiet", "aria-label": `Edit ${title}`})] : []),
    ];
  });
  return {
    title: "Advertisers",
    parts: [
      heading("Advertisers", "A name leads to its account, campaigns and access. An advertiser with a credit limit changes its own budgets within it.", searchField("Search advertisers"),
        operations.includes("create_advertiser") && button("New advertiser", () => editAdvertiser(null), {class: "primary"})),
      h("div.card", {id: "advertiser-list"},
        rows.length ? grid("Advertisers", ["Name", "Id", "Address", "#Credit limit", ...(mayEdit ? ["#Change"] : [])], rows)
          : h("p.nothing", {}, items.length ? "No advertiser has such a name." : `There are no advertisers yet.${mayEdit ? " Begin with New advertiser." : ""}`),
        (isCut || found.length > ROWS_MAX) && h("p.note.small", {}, `${count(rows.length)} of ${isCut ? "the first " : ""}${count(items.length)} advertisers.`)),
    ],
  };
}

/** @param {string} text in per cent */
function basisPoints(text) {
  if (!/^\d{1,3}([.,]\d\d?)?$/.test(text)) throw new Error("Write a rate such as 19 or 8.1.");
  return Number(micros(text)) / 10_000;
}

/** @param {Advertiser | null} old null for a new one */
export function editAdvertiser(old) {
  const addressNames = Object.keys(ADDRESS).map((part) => `address.${part}`);
  const rate = old?.tax?.rate_basis_points;
  openForm({
    title: old ? `Edit ${old.name || old.advertiser_id}` : "New advertiser", action: old ? "Save" : "Create",
    fields: [
      {name: "name", label: "Name", value: old?.name, required: true, isWide: Boolean(old)},
      !old && {name: "advertiser_id", label: "Id", required: true, hint: "Keys name it. It cannot change later."},
      {name: "credit_limit", label: "Credit limit", value: decimalOf(old?.credit_limit), read: micros, hint: "0: it pays in advance. Empty: only operators change its budgets."},
      {name: "currency", label: "Currency of the limit", value: old?.credit_limit?.currency, read: currencyCode, hint: "That of its campaigns, such as EUR."},
      ...Object.entries(ADDRESS).map(([part, label]) =>
        ({name: `address.${part}`, label, value: old?.address?.[part], hint: part === "country" && "Two letters, such as DE."})),
      {name: "email", label: "E-mail for invoices", type: "email", value: old?.email},
      {name: "buyer_reference", label: "Its reference on invoices", value: old?.buyer_reference},
      {name: "tax.category", label: "Tax", value: old?.tax?.category, options: TAXES},
      {name: "tax.rate_basis_points", label: "Standard rate (%)", value: rate == null ? "" : String(rate / 100), read: basisPoints},
    ],
    async save({values, isChanged, request}) {
      const {name, advertiser_id, credit_limit, currency, buyer_reference, email, "tax.category": category} = values;
      if (credit_limit && !currency) throw refusal("currency", "A limit needs a currency.");
      if (isChanged("tax.rate_basis_points") && !category) throw refusal("tax.category", "Choose the standard rate, or clear the rate.");
      const hasAddress = addressNames.some((field) => values[field]);
      if (old?.address && !hasAddress) throw refusal("address.street", "An address can be changed, but not removed. Fill it in, or cancel.");
      const missing = hasAddress && addressNames.find((field) => !values[field] && field !== "address.vat_id");
      if (missing) throw refusal(missing, "An address needs this too.");
      const address = Object.fromEntries(Object.keys(ADDRESS).map((part) => [part, values[`address.${part}`]]));
      const changes = {
        ...(isChanged("name") && {name}), ...(advertiser_id && {advertiser_id}), ...(isChanged("buyer_reference") && {buyer_reference}),
        ...(isChanged("email") && {email}),
        ...(isChanged("credit_limit", "currency") && {credit_limit: credit_limit && {amount_micros: credit_limit, currency}}),
        ...(hasAddress && isChanged(...addressNames) && {address: {...address, country: address.country.toUpperCase()}}),
        ...(isChanged("tax.category", "tax.rate_basis_points")
          && {tax: category && {category, rate_basis_points: category === "standard" ? values["tax.rate_basis_points"] : null}}),
      };
      if (!old) await request("POST", "/v1/advertisers", changes);
      else if (Object.keys(changes).length) await request("PATCH", `/v1/advertisers/${encodeURIComponent(old.advertiser_id)}`, changes, old.revision);
    },
  });
}
