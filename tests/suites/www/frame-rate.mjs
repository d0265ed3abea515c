// Headless Chromium paints in software: at 60 frames a second, that is half of the CPU time of these tests.

/** The demo lets at most 50 ms pass in one frame, so a longer pause would slow its clock down. */
const PAUSE_MS = 33;

/** Makes the pages of a browser context pause before each animation frame, like a display of about 25 Hz. */
export const limitFrameRate = (context) =>
  context.addInitScript((pauseMs) => {
    const requestFrame = window.requestAnimationFrame;
    const callbacks = new Map();
    let [lastId, isScheduled] = [0, false];
    const onFrame = (now) => {
      isScheduled = false;
      const lastDue = lastId;
      for (const [id, callback] of callbacks) {
        if (id <= lastDue && callbacks.delete(id)) callback(now);
      }
    };
    window.requestAnimationFrame = (callback) => {
      if (!isScheduled) setTimeout(() => requestFrame(onFrame), pauseMs);
      isScheduled = true;
      callbacks.set(++lastId, callback);
      return lastId;
    };
    window.cancelAnimationFrame = (id) => callbacks.delete(id);
  }, PAUSE_MS);
