// The log of a container, or of a workload's pods, as it is written. However large it is, the page holds its last
// lines, each cut to a length.

import { BrokenAnswer, lines, send, sleep } from '../api.js';
import { download, toast } from '../dialog.js';
import { element, h } from '../dom.js';
import { bytes, count, number, short } from '../format.js';
import { objectPath, Pod, selectorText, watchKind } from '../kinds.js';
import { keep, redraw } from '../live.js';
import { setQuery } from '../routes.js';
import { containersOf } from '../states.js';
import { badge, button, checkbox, choice, filter, loaded } from '../widgets.js';

const KEPT_LINES = 2000;
const LINE_LENGTH = 2000;
/** Containers that are followed at once. A connection has about 100 streams, which the watches need too. */
const STREAMS = 30;
/** A workload's pods that are listed, and so downloaded. */
const PODS = 500;
/** A download is held by the browser until it is complete. */
const DOWNLOAD_BYTES = 256 * 2 ** 20;
/** Between additions to the screen, in milliseconds. */
const FLUSH = 150;
/** And more for each line that was added: a flood is drawn seldom. */
const PAUSE_PER_LINE = 0.5;
/** Colours and other escape sequences, and the control characters that would be invisible. */
export const CONTROLS = /\x1b\[[0-?]*[ -/]*[@-~]|[\x00-\x08\x0b-\x1f\x7f]/g;

/** The container that the address names, or the pod's default one, and the menu of all. */
export function containerChoice(pod, query) {
  const all = containersOf(pod);
  const wanted = [query.container, pod.metadata.annotations?.['kubectl.kubernetes.io/default-container'],
    pod.spec.containers[0].name];
  const container = wanted.map((name) => all.find(({ spec }) => spec.name === name)).find(Boolean);
  const menu = choice('Container', all.map(({ spec }) => [spec.name, spec.name]), container.spec.name,
    (name) => setQuery({ container: name, previous: null }));
  return { container, menu };
}

class Log {
  node = element(h('div.code.console.log', { tabindex: 0, role: 'log', 'aria-live': 'off', 'aria-label': 'Log' }));
  isDownloading = false;
  /** Whether the newest line is in view, and is kept there. */
  isAtEnd = true;
  #pending = [];
  #streams = 0;
  #needle = '';
  #quietUntil = 0;

  constructor(signal) {
    this.signal = signal;
    this.node.onscroll = () => {
      this.isAtEnd = this.node.scrollHeight - this.node.scrollTop - this.node.clientHeight < 40;
      redraw();
    };
    const timer = setInterval(() => this.#flush(), FLUSH);
    signal.addEventListener('abort', () => clearInterval(timer));
  }

  /** Adds the lines of a `{ path, query, label }` until `signal` aborts. The result's `state` tells how that goes. */
  add(source, tailLines, signal) {
    const stream =
      { ...source, tailLines, colour: 9 + (++this.#streams % 6), state: { tone: 'busy', word: 'Connecting' } };
    this.#follow(stream, signal);
    return stream;
  }

  /** Goes on behind the last line after a lost connection, and with the container's next run after a restart. */
  async #follow(stream, signal) {
    const { path, query } = stream;
    const tell = (tone, word, why) => {
      stream.state = { tone, word, why };
      redraw();
    };
    let last = '';
    while (!signal.aborted) {
      let pause = 2000;
      try {
        const sinceTime = last && `${last.slice(0, 19)}Z`;
        const tailLines = last ? KEPT_LINES : stream.tailLines;
        const response = await send(path, {
          query: { ...query, follow: !query.previous, timestamps: true, tailLines, sinceTime }, signal,
        });
        // Asking again after the end shall not flicker.
        if (stream.state.tone !== 'done') tell('good', 'Following');
        let seen = last;
        for await (const batch of lines(response, LINE_LENGTH)) {
          const fresh = batch.map(split).filter(({ time }) => !seen || time > seen);
          if (!fresh.length) continue;
          [seen, last] = ['', fresh.findLast(({ time }) => time)?.time ?? last];
          this.#pending = this.#pending.concat(fresh.map((line) => ({ ...line, stream }))).slice(-KEPT_LINES);
          tell('good', 'Following');
          // Leaves a flood in the server's buffers, and the processor to the page.
          if (fresh.length > 100) await sleep(10, signal);
        }
        tell('done', 'End of the log');
        if (query.previous) return;
      } catch (error) {
        if (error instanceof BrokenAnswer) pause = 250;
        else tell('warn', 'Waiting', short(error.message));
      }
      await sleep(pause, signal);
    }
  }

  /** Somebody who has scrolled up reads in peace: new lines wait. */
  #flush() {
    if (!this.#pending.length || !this.isAtEnd || document.hidden || performance.now() < this.#quietUntil) return;
    this.#quietUntil = performance.now() + PAUSE_PER_LINE * this.#pending.length;
    const isMerged = this.#streams > 1;
    if (isMerged) this.#pending.sort((a, b) => (a.time > b.time) - (a.time < b.time));
    // From the newest line back: another pod's lines may belong before some that are shown.
    let next = null;
    const above = () => (next ? next.previousSibling : this.node.lastChild);
    for (const { time, text, stream: { label, colour } } of this.#pending.splice(0).reverse()) {
      const line = document.createElement('div');
      line.dataset.time = time.slice(11, 23);
      line.textContent = text.replace(CONTROLS, '');
      if (label) line.prepend(element(h('b', { vars: { ink: `var(--ansi-${colour})` } }, `${label} `)));
      line.hidden = !this.#matches(line);
      line.time = time;
      while (isMerged && time && above()?.time > time) next = above();
      next = this.node.insertBefore(line, next);
    }
    for (let extra = this.node.childElementCount - KEPT_LINES; extra > 0; extra--) this.node.firstChild.remove();
    this.jumpToEnd();
  }

  jumpToEnd() {
    this.node.scrollTop = this.node.scrollHeight;
    this.isAtEnd = true;
  }

  #matches(line) {
    return !this.#needle || line.textContent.toLowerCase().includes(this.#needle);
  }

  setFilter(text = '') {
    if (text.toLowerCase() === this.#needle) return;
    this.#needle = text.toLowerCase();
    for (const line of this.node.children) line.hidden = !this.#matches(line);
    this.jumpToEnd();
  }
}

/** The time gets all nine digits, so that times compare as text. */
function split(line) {
  const [stamp = '', seconds, fraction = ''] = /^([\d-]{10}T[\d:]{8})(?:\.(\d+))?Z /.exec(line) ?? [];
  return { time: stamp && `${seconds}.${fraction.padEnd(9, '0')}`, text: line.slice(stamp.length) };
}

/** Saves the whole logs, not only the lines on the screen. The file itself says what it lacks. */
async function save(log, name, sources, timestamps) {
  if (log.isDownloading || !sources.length) return;
  log.isDownloading = true;
  redraw();
  const [parts, gaps] = [[], []];
  let limitBytes = DOWNLOAD_BYTES;
  for (const { path, query, label, title } of sources) {
    if (label) parts.push(`${parts.length ? '\n' : ''}==> ${title} <==\n`);
    try {
      if (limitBytes > 0) {
        parts.push(await (await send(path,
          { query: { ...query, timestamps, limitBytes }, signal: log.signal })).blob());
        limitBytes -= parts.at(-1).size;
      }
      if (limitBytes <= 0) throw new Error(`a download holds at most ${bytes(DOWNLOAD_BYTES)}`);
    } catch (error) {
      if (log.signal.aborted) return;
      gaps.push(`${title}: ${error.message}`);
      parts.push(`\n[incomplete: ${error.message}]\n`);
    }
  }
  if (parts.some((part) => part instanceof Blob)) download(`${name}.log`, parts);
  if (gaps.length) toast(`${count(gaps.length, 'log is', 'logs are')} incomplete. ${gaps[0]}`, 'warn');
  log.isDownloading = false;
  redraw();
}

const sourceOf = ({ metadata }, container, previous, label) => ({
  path: objectPath(Pod, metadata, 'log'), query: { container, previous: Boolean(previous) }, label,
  title: `${metadata.name}/${container}`,
});

export function logsTab({ object: pod, query }) {
  const { container, menu } = containerChoice(pod, query);
  return logCard(pod, [sourceOf(pod, container.spec.name, query.previous)], query, [menu,
    (query.previous || container.status?.restartCount > 0)
      && checkbox('Previous run', query.previous, (previous) => setQuery({ previous }))]);
}

/** Pods join and leave as a rollout goes on, and their lines stay. */
export function workloadLogsTab({ object, query }) {
  const { metadata: { name, namespace }, spec: { selector, template } } = object;
  const names = containersOf(template).map(({ spec }) => [spec.name, spec.name]);
  const menu = names.length > 1
    && choice('Container', [['', 'All'], ...names], query.container ?? '', (container) => setQuery({ container }));
  const selected = watchKind(Pod, namespace, { labelSelector: selectorText(selector), limit: PODS });
  return loaded(selected, ({ items, hasMore }) => {
    const pods = items.filter(({ spec }) => spec.nodeName);
    const sources = pods.flatMap((pod) => containersOf(pod).map(({ spec }) => spec.name)
      .filter((container) => !query.container || container === query.container)
      .map((container, _, all) => sourceOf(pod, container, false,
        pod.metadata.name.replace(`${name}-`, '') + (all.length > 1 ? `/${container}` : ''))));
    return logCard(object, sources, query, menu, `${hasMore ? 'The first ' : ''}${count(pods.length, 'pod')}. `);
  });
}

function logCard({ metadata: { name, uid } }, sources, query, controls, remark) {
  const key = ['log', uid, query.container, query.previous];
  const log = keep(key, (signal) => new Log(signal));
  // A followed container keeps its stream, or its lines would come twice.
  const followed = keep([key, 'followed'], () => new Set());
  const titles = new Set(sources.map(({ title }) => title));
  for (const title of followed) if (!titles.has(title)) followed.delete(title);
  for (const title of titles) if (followed.size < STREAMS) followed.add(title);
  const states = sources.filter(({ title }) => followed.has(title)).map((source) =>
    keep([key, source.title], (signal) => log.add(source, Math.floor(KEPT_LINES / followed.size), signal)).state);
  const state = states.find(({ tone }) => tone === 'good') ?? states[0] ?? { tone: 'off', word: 'Nothing runs' };
  log.setFilter(query.filter);
  log.node.classList.toggle('timed', Boolean(query.times));
  const isFull = log.node.childElementCount === KEPT_LINES;
  return h('section.card', null,
    h('div.toolbar', null, controls,
      checkbox('Times (UTC)', query.times, (times) => setQuery({ times })),
      h('p'), filter('Filter lines', query.filter, (text) => setQuery({ filter: text })),
      button(log.isDownloading ? 'Downloading…' : 'Download', () => save(log, name, sources, query.times),
        { 'aria-disabled': log.isDownloading || !sources.length })),
    log.node,
    h('div.toolbar', null,
      h('p.verdict', { role: 'status' }, badge(log.isAtEnd ? state : { tone: 'off', word: 'Paused' }),
        remark, states.find(({ why }) => why)?.why,
        sources.length > STREAMS && ` ${STREAMS} of ${number(sources.length)} containers are followed.`,
        isFull && ` Only the last ${number(KEPT_LINES)} lines are kept here.`),
      !log.isAtEnd && button('Follow again', () => log.jumpToEnd(), { class: 'small' })));
}
