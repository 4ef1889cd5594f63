// What views know of the cluster. A view is a function that is called for every frame, and asks here for what it
// shows. The first question starts a watch or a poll. What a frame no longer asks for is stopped, and so is
// everything while the tab is hidden: only what is visible is watched.

import { BrokenAnswer, call, lines, send, sleep } from './api.js';

/** Between frames, in milliseconds, however fast the cluster changes. */
const FRAME = 200;
const RETRY = 2000;
/** A refusal is asked about again after this long: roles change. */
const RETRY_REFUSED = 15000;
/** More events a second than this, and a list is read again after a pause instead of being watched. */
const FLOOD = 400;
/** The pause of `pollGently` grows by `factor` times the request's duration. */
const GENTLE = { shortest: 5000, longest: 60000, factor: 10 };

const kept = new Map();
let asked = new Set();
let draw = () => {};
let timer = null;
let lastFrame = 0;
/** Aborted to make every watch and poll begin again. */
let round = new AbortController();

export function startDrawing(frame) {
  draw = frame;
  document.addEventListener('visibilitychange', restartAll);
  // Ages go on by themselves.
  setInterval(() => document.hidden || redraw(), 1000);
  drawNow();
}

export function redraw() {
  timer ??= setTimeout(drawNow, Math.max(0, lastFrame + FRAME - performance.now()));
}

export function drawNow() {
  clearTimeout(timer);
  timer = null;
  asked = new Set();
  draw();
  for (const [key, { controller }] of kept) {
    if (asked.has(key)) continue;
    controller.abort();
    kept.delete(key);
  }
  lastFrame = performance.now();
}

export function restartAll() {
  const old = round;
  round = new AbortController();
  old.abort();
}

let owner = '';
/** Nothing that was read for one user is shown to the next. */
export function setOwner(name) {
  owner = name;
}

/** What `make(signal)` gave when `key` was first asked for. The signal aborts when no frame asks any more. */
export function keep(key, make) {
  const text = JSON.stringify([owner, key]);
  asked.add(text);
  if (!kept.has(text)) {
    const controller = new AbortController();
    kept.set(text, { controller, value: make(controller.signal) });
  }
  return kept.get(text).value;
}

/** `[source, again]` for a costly request about an object: it is repeated only by `again()`. */
export function once(uid, path, query, load = call) {
  const requests = keep([path, uid], () => ({ count: 0 }));
  const answer = keep([path, uid, requests.count], (signal) => {
    const state = {};
    load(path, { query, signal })
      .then((value) => { state.value = value; }, (error) => { state.error = error; }).then(redraw);
    return state;
  });
  const again = () => {
    requests.count++;
    drawNow();
  };
  return [answer, again];
}

/** A source is `{ value, error }`. `step` fills it, and resolves to the pause before the next step. */
function source(key, step) {
  return keep(key, (ended) => {
    const state = { value: undefined, error: null, restart: () => {} };
    (async () => {
      while (!ended.aborted) {
        const attempt = new AbortController();
        const signal = AbortSignal.any([ended, round.signal, attempt.signal]);
        state.restart = () => attempt.abort();
        let pause = RETRY;
        try {
          if (!document.hidden) pause = await step(state, signal);
        } catch (error) {
          if (signal.aborted) continue;
          // A stream that breaks is opened again without a word. If the server is gone, that will say so.
          if (error instanceof BrokenAnswer) {
            await sleep(250, signal);
            continue;
          }
          state.error = error;
          // Through other failures the last value stays: old news is better than none, and is marked.
          if ([403, 404].includes(error.status)) state.value = undefined;
          if (error.status === 403) pause = RETRY_REFUSED;
        }
        redraw();
        await sleep(pause, signal);
      }
    })();
    return state;
  });
}

/** Calls `load(signal, lastValue)` again and again. */
export function repeat(key, interval, load) {
  return source(key, async (state, signal) => {
    state.value = await load(signal, state.value);
    state.error = null;
    return interval;
  });
}

export function poll(path, query, interval = 2000) {
  return repeat([path, query], interval, (signal) => call(path, { query, signal }));
}

/** As `poll`, for a request that the server passes on to nodes: the longer it takes, the more seldom it is sent. */
export function pollGently(path, query) {
  return source(['gently', path, query], async (state, signal) => {
    const began = performance.now();
    state.value = await call(path, { query, signal });
    state.error = null;
    return Math.min(GENTLE.longest, GENTLE.shortest + GENTLE.factor * (performance.now() - began));
  });
}

const keyOf = ({ metadata }) => `${metadata.namespace ?? ''}/${metadata.name}`;

/**
 * The first `limit` objects of a collection, kept current by a watch. The value is `{ items, hasMore }`.
 * With `newest`, a path and a query that list the newest objects, it is those and whatever comes after them.
 */
export function watch(path, { limit: wanted = 100, newest, ...selectors } = {}) {
  const size = keep(['size', path, selectors], () => ({ limit: wanted }));
  const watched = source(['watch', path, selectors], async (state, signal) => {
    const { limit } = size;
    const list = await call(newest?.path ?? path, { query: newest?.query ?? { ...selectors, limit }, signal });
    const first = list.items ?? [];
    const objects = new Map((newest ? first.reverse() : first).map((item) => [keyOf(item), item]));
    let hasMore = Boolean(list.metadata.continue);
    /** The last key of a list that was cut; what lies behind it is not shown. */
    let edge = hasMore ? [...objects.keys()].at(-1) : null;
    const publish = () => {
      const keys = newest ? [...objects.keys()].reverse() : [...objects.keys()].sort();
      if (keys.length > limit) {
        for (const key of keys.splice(limit)) objects.delete(key);
        if (!newest) [hasMore, edge] = [true, keys.at(-1)];
      }
      Object.assign(state, { value: { items: keys.map((key) => objects.get(key)), hasMore }, error: null });
      redraw();
    };
    publish();

    const query = { ...selectors, watch: true, resourceVersion: list.metadata.resourceVersion };
    let response;
    try {
      response = await send(path, { query, signal });
    } catch (error) {
      // Who may list but not watch gets a list every few seconds.
      if ([403, 405, 410].includes(error.status)) return RETRY;
      throw error;
    }
    let second = { began: performance.now(), events: 0 };
    for await (const batch of lines(response)) {
      if (performance.now() - second.began > 1000) second = { began: performance.now(), events: 0 };
      if ((second.events += batch.length) > FLOOD) return RETRY;
      let hasChanged = false;
      for (const { type: change, object } of batch.map((line) => JSON.parse(line))) {
        if (change === 'ERROR') return RETRY;
        const key = keyOf(object);
        if (edge !== null && key > edge) continue;
        hasChanged = true;
        objects.delete(key);
        if (change !== 'DELETED') objects.set(key, object);
      }
      if (hasChanged) publish();
      if (hasMore && objects.size < limit / 2) break;
    }
    return 500;
  });
  // A list that grows keeps its rows until it has the new ones.
  if (wanted > size.limit) {
    size.limit = wanted;
    watched.restart();
  }
  return watched;
}
