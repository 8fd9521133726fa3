// What the settings of the answering node lack against the recommended profile.

import {opened} from "./address.js";
import {card, h} from "./dom.js";
import {SETTLED_MS, read} from "./requests.js";

/** @type {{key: string, consequence: string, setting: string}[]} */
let gaps = [];

const sentence = (/** @type {string} */ text) => `${text[0].toUpperCase()}${text.slice(1)}.`;

/** Only the gap that changes bills needs a person. @returns {Promise<import("./types.js").Finding[]>} */
export async function profileFindings() {
  gaps = (await read("/v1/cluster", SETTLED_MS)).profile_gaps ?? [];
  return gaps.filter(({key}) => key === "fraud.mode").map(({consequence, setting}) =>
    ({text: `${sentence(consequence)} To take it off the bill, set ${setting}.`, url: opened("fraud"), action: "See the marked clicks"}));
}

/** Shows the gaps that `profileFindings` has read. */
export const profileCard = () => gaps.length > 0 && card("profile", "Recommended settings that this node lacks", null,
  h("ul.findings", {}, gaps.map(({consequence, setting}) => h("li", {}, h("p", {}, sentence(consequence)), h("code", {}, setting)))));
