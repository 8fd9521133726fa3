// Usage: driver.mjs KEY QUEUE_MAX URL…. Carries out one command of drivers.rs for each line, and prints its result.

import process from "node:process";
import {createInterface} from "node:readline";

import {Client} from "clicktally";

const [key, queueMax, ...urls] = process.argv.slice(2);
const reports = [];
const client = new Client(urls, {key, queueMax: Number(queueMax), onReport: (report) => reports.push(report)});
for await (const line of createInterface({input: process.stdin})) {
  const [call, argument, times] = JSON.parse(line);
  let yes = call === "close" ? Number(await client.close(300_000)) : 0;
  for (let turn = 0; turn < times && call !== "close"; turn++) yes += Number(client[call.replace("_s", "S")](argument));
  console.log(JSON.stringify([yes, reports.splice(0)]));
}
