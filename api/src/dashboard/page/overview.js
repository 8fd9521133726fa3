// The overview: figures, chart, campaigns and rankings of one period, under the filters of the URL.

import {budgetsOf, campaignList} from "./campaign_list.js";
import {h, problem} from "./dom.js";
import {publishers} from "./publishers.js";
import {questionOf} from "./question.js";
import {rankings} from "./rankings.js";
import {returns} from "./returns.js";
import {summary} from "./summary.js";
import {advertiserChoice, advertiserNames, chips, dateFields, periodChoices, periodLine} from "./toolbar.js";

/** The figures and the chart wait so long for the tables, which read many more rows. */
const TABLES_WAIT_MS = 500;

/** @param {import("./types.js").Session} session @returns {Promise<import("./types.js").View>} */
export async function overview(session) {
  const question = questionOf(session);
  const names = budgetsOf(question).then(({items}) =>
    (/** @type {string} */ id) => items.find((budget) => budget.campaign_id === id)?.name || id);
  const figures = summary(question, names);
  // If the figures are refused, the controls stay, so that the question can be narrowed.
  const all = Promise.all([
    figures, returns(session, question), campaignList(question).catch(problem), rankings(question), publishers(question).catch(problem),
  ]).catch((error) => [problem(error)]);
  const [advertisers, nameOf] = await Promise.all([advertiserNames(), names, figures.catch(problem)]);
  const title = question.advertiser ? advertisers.get(question.advertiser) ?? question.advertiser : "All advertisers";
  const viewOf = (/** @type {import("./types.js").View["parts"]} */ parts) => ({
    title, isLive: question.period.isLive,
    parts: [
      h("div.head.top", {}, h("div", {}, h("h2", {}, title), periodLine(question)),
        h("div.tools", {}, advertiserChoice(session, advertisers, question.advertiser), periodChoices(session, question))),
      dateFields(question), chips(question, nameOf), ...parts,
    ],
  });
  const isQuick = await Promise.race([all, new Promise((resolve) => setTimeout(resolve, TABLES_WAIT_MS))]);
  const whole = all.then(viewOf);
  if (isQuick) return whole;
  // An element can be shown only once, so the early view draws its own from the remembered answers.
  return {...viewOf([await summary(question, names).catch(problem), h("p.note", {}, "The tables are loading.")]), whole};
}
