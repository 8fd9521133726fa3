// Lets tasks wait for a condition that other code makes true.

export class Signal {
  /** @type {Set<() => void>} */
  #waiting = new Set();

  /** Call this after each change that a condition may depend on. */
  notify() {
    for (const check of [...this.#waiting]) check();
  }

  /**
   * Resolves to whether the condition holds, as soon as it does or the time is over.
   * @param {() => unknown} condition @param {number} timeoutMs
   * @param {boolean} [isInBackground] whether the program may end meanwhile
   * @returns {Promise<boolean>}
   */
  async waitFor(condition, timeoutMs, isInBackground) {
    if (condition() || timeoutMs <= 0) return Boolean(condition());
    return new Promise((resolve) => {
      const end = () => {
        clearTimeout(timer);
        this.#waiting.delete(check);
        resolve(Boolean(condition()));
      };
      const check = () => condition() && end();
      // A longer time would overflow the timer, which then fires at once.
      const timer = setTimeout(end, Math.min(Math.ceil(timeoutMs), 2 ** 31 - 1));
      if (isInBackground) Object(timer).unref?.();
      this.#waiting.add(check);
    });
  }
}
