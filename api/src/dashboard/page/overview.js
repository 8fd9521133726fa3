// The overview: figures, chart, campaigns and rankings of one period, under the filters of the URL.

import {budgetsOf, campaignList} from "./campaign_list.js";
import {h, problem} from "./dom.js";
import {questionOf} from "./question.js";
import {rankings} from "./rankings.js";
import {returns} from "./returns.js";
import {summary} from "./summary.js";
import {advertiserChoice, advertiserNames, chips, dateFields, periodChoices, periodLine} from "./toolbar.js";

/** @param {import("./types.js").Session} session @returns {Promise<import("./types.js").View>} */
export async function overview(session) {
  const question = questionOf(session);
  const names = budgetsOf(question).then(({items}) =>
    (/** @type {string} */ id) => items.find((budget) => budget.campaign_id === id)?.name || id);
  const [advertisers, nameOf, parts] = await Promise.all([
    advertiserNames(), names,
    // If the figures are refused, the controls stay, so that the question can be narrowed.
    Promise.all([summary(question, names), returns(session, question), campaignList(question).catch(problem), rankings(question)])
      .catch((error) => [problem(error)]),
  ]);
  const title = question.advertiser ? advertisers.get(question.advertiser) ?? question.advertiser : "All advertisers";
  return {
    title, isLive: question.period.isLive,
    parts: [
      h("div.head.top", {}, h("div", {}, h("h2", {}, title), periodLine(question)),
        h("div.tools", {}, advertiserChoice(session, advertisers, question.advertiser), periodChoices(session, question))),
      dateFields(question), chips(question, nameOf), ...parts,
    ],
  };
}
