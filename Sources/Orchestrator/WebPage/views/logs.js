// A container's log as it is written. However large the log is, the page holds its last lines, each cut to a length.

import { BrokenAnswer, lines, send, sleep } from '../api.js';
import { element, h } from '../dom.js';
import { number, short } from '../format.js';
import { objectPath, Pod } from '../kinds.js';
import { keep, redraw } from '../live.js';
import { setQuery } from '../routes.js';
import { containersOf } from '../states.js';
import { badge, button, checkbox, choice, filter } from '../widgets.js';

const KEPT_LINES = 2000;
const LINE_LENGTH = 2000;
/** Between additions to the screen, in milliseconds. */
const FLUSH = 150;
/** And more for each line that was added: a flood is drawn seldom. */
const PAUSE_PER_LINE = 0.5;
/** Colours and other escape sequences, and the control characters that would be invisible. */
const CONTROLS = /\x1b\[[0-?]*[ -/]*[@-~]|[\x00-\x08\x0b-\x1f\x7f]/g;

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
  state = { tone: 'busy', word: 'Connecting' };
  /** Whether the newest line is in view, and is kept there. */
  isAtEnd = true;
  #pending = [];
  #needle = '';
  #quietUntil = 0;

  constructor(path, query, signal) {
    this.node.onscroll = () => {
      this.isAtEnd = this.node.scrollHeight - this.node.scrollTop - this.node.clientHeight < 40;
      redraw();
    };
    const timer = setInterval(() => this.#flush(), FLUSH);
    signal.addEventListener('abort', () => clearInterval(timer));
    this.#follow(path, query, signal);
  }

  /** Goes on behind the last line after a lost connection, and with the container's next run after a restart. */
  async #follow(path, query, signal) {
    let last = '';
    while (!signal.aborted) {
      let pause = 2000;
      try {
        const sinceTime = last && `${last.slice(0, 19)}Z`;
        const response = await send(path, {
          query: { ...query, follow: !query.previous, timestamps: true, tailLines: KEPT_LINES, sinceTime }, signal,
        });
        // Asking again after the end shall not flicker.
        if (this.state.tone !== 'done') this.#tell('good', 'Following');
        let seen = last;
        for await (const batch of lines(response, LINE_LENGTH)) {
          const fresh = batch.map(split).filter(({ time }) => !seen || time > seen);
          if (!fresh.length) continue;
          [seen, last] = ['', fresh.findLast(({ time }) => time)?.time ?? last];
          this.#pending = this.#pending.concat(fresh).slice(-KEPT_LINES);
          this.#tell('good', 'Following');
          // Leaves a flood in the server's buffers, and the processor to the page.
          if (fresh.length > 100) await sleep(10, signal);
        }
        this.#tell('done', 'End of the log');
        if (query.previous) return;
      } catch (error) {
        if (error instanceof BrokenAnswer) pause = 250;
        else this.#tell('warn', 'Waiting', short(error.message));
      }
      await sleep(pause, signal);
    }
  }

  #tell(tone, word, why) {
    this.state = { tone, word, why };
    redraw();
  }

  /** Somebody who has scrolled up reads in peace: new lines wait. */
  #flush() {
    if (!this.#pending.length || !this.isAtEnd || document.hidden || performance.now() < this.#quietUntil) return;
    this.#quietUntil = performance.now() + PAUSE_PER_LINE * this.#pending.length;
    this.node.append(...this.#pending.splice(0).map(({ time, text }) => {
      const line = document.createElement('div');
      line.dataset.time = time.slice(11, 23);
      line.textContent = text.replace(CONTROLS, '');
      line.hidden = !this.#matches(line);
      return line;
    }));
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

export function logsTab({ object: pod, query }) {
  const { container, menu } = containerChoice(pod, query);
  const asked = { container: container.spec.name, previous: Boolean(query.previous) };
  const log = keep(['log', pod.metadata.uid, asked],
    (signal) => new Log(objectPath(Pod, pod.metadata, 'log'), asked, signal));
  log.setFilter(query.filter);
  log.node.classList.toggle('timed', Boolean(query.times));
  const isFull = log.node.childElementCount === KEPT_LINES;
  return h('section.card', null,
    h('div.toolbar', null, menu,
      (query.previous || container.status?.restartCount > 0)
        && checkbox('Previous run', query.previous, (previous) => setQuery({ previous })),
      checkbox('Times (UTC)', query.times, (times) => setQuery({ times })),
      h('p'), filter('Filter lines', query.filter, (text) => setQuery({ filter: text }))),
    log.node,
    h('div.toolbar', null,
      h('p.verdict', { role: 'status' }, badge(log.isAtEnd ? log.state : { tone: 'off', word: 'Paused' }),
        log.state.why,
        isFull && ` Only the last ${number(KEPT_LINES)} lines are kept here.`),
      !log.isAtEnd && button('Follow again', () => log.jumpToEnd(), { class: 'small' })));
}
