// How far the newest nightly run is.

import {date} from "./calendar.js";
import {card, grid, h} from "./dom.js";
import {count, hour} from "./words.js";

/**
 * @typedef {{stage: string, is_running: boolean} & Record<"tasks" | "done_tasks" | "elapsed_ms" | "cpu_ms" | "bytes_read" | "bytes_written", number>} Stage
 * @typedef {{state: string, started_at: string, finished_at: string, expected_end: ?string, error: ?string, stages: Stage[],
 *   days: {day: string}[], sick_executors: {address: string, fault: string}[]}} Run
 */

/** @param {Run | undefined} run */
export const nightCard = (run) => card("night", "Nightly run", null,
  h(run?.state === "failed" ? "p.problem" : "p.note", {}, run ? runText(run) : "No scheduled run has begun yet."),
  ...(run?.sick_executors ?? []).map(({address, fault}) => h("p.problem", {}, `The executor ${address} is sick, and was left out: ${fault}`)),
  run && run.stages.length > 0 && h("details", {}, h("summary", {}, "Its stages"),
    grid("Stages", ["Stage", "#Tasks done", "#Elapsed", "#CPU", "#Read", "#Written"], run.stages.map((stage) => [
      stage.is_running ? `${stage.stage} (running)` : stage.stage,
      `${count(stage.done_tasks)} of ${count(stage.tasks)}`,
      ...[stage.elapsed_ms, stage.cpu_ms].map((ms) => `${count(Math.round(ms / 1000))} s`),
      ...[stage.bytes_read, stage.bytes_written].map((bytes) => `${count(Math.round(bytes / 1e6))} MB`),
    ]))));

/** @param {Run} run */
export function runText({state, started_at, finished_at, expected_end, error}) {
  const name = `The nightly run of ${date(started_at)}, ${hour(started_at)} UTC`;
  if (state === "done") return `${name} ended at ${hour(finished_at)}.`;
  if (state === "failed") return `${name} failed: ${error}`;
  return expected_end ? `${name} will end at about ${hour(expected_end)}.` : `${name} is running.`;
}
