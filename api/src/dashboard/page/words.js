// Numbers, money and times as people read them, and questions to the public interface.

const whole = new Intl.NumberFormat("en");
const brief = new Intl.NumberFormat("en", {notation: "compact"});

export const count = (number) => (number == null ? "unknown" : whole.format(number));
export const short = (number) => brief.format(number);
export const clock = (time) => time.slice(11, 19);
export const hour = (time) => time.slice(11, 16);
export const words = (name) => name.replaceAll("_", " ");

// Amounts are whole millionths, and strings where a float would round them. So they never become floats here.
export function money({amount_micros, currency}, digits) {
  const micros = BigInt(amount_micros);
  const text = String(micros < 0n ? -micros : micros).padStart(7, "0");
  const decimal = `${micros < 0n ? "-" : ""}${text.slice(0, -6)}.${text.slice(-6)}`;
  const style = {style: "currency", currency, ...(digits && {maximumFractionDigits: digits})};
  return new Intl.NumberFormat("en", style).format(decimal);
}

// The part of a whole in per cent, for the length of a bar.
export function share(part, all) {
  const [some, total] = [BigInt(part), BigInt(all)];
  if (total <= 0n || some <= 0n) return 0;
  return Math.min(100, Number((some * 1000n) / total) / 10);
}

// The header marks a request as the page's own: another site cannot send it, so the cookie may authorise a change.
export async function send(path, options = {}) {
  const response = await fetch(path, {...options, headers: {"x-clicktally-page": "1", ...options.headers}})
    .catch(() => Promise.reject(new Error("the server does not answer")));
  if (response.ok) return response;
  if (response.status === 401) dispatchEvent(new Event("unauthorized"));
  const problem = await response.json().catch(() => ({}));
  throw new Error(problem.detail ?? `the server answered with ${response.status}`);
}

export const ask = async (path, options = {}) => (await send(path, options)).json();

// Everything that is shown goes in as text, never as markup, because names come from outside.
export function element(name, text, attributes = {}) {
  const made = document.createElement(name);
  if (text != null) made.textContent = text;
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  return made;
}

export const at = (id) => document.getElementById(id);

// An unchanged text is left alone: a screen reader may be in the middle of it.
export function say(node, text) {
  if (node.textContent !== text) node.textContent = text;
}
