// A shell in a container, by exec's WebSocket. The first byte of a message names its channel: 0 input, 1 output,
// 3 the outcome, 4 the window's size. An address alone starts nothing: that takes a click.

import { openSocket } from '../api.js';
import { element, h, render } from '../dom.js';
import { short } from '../format.js';
import { objectPath, Pod } from '../kinds.js';
import { drawNow, keep, redraw } from '../live.js';
import { Screen } from '../screen.js';
import { badge, button, empty } from '../widgets.js';
import { containerChoice } from './logs.js';

const SHELL = ['sh', '-c', 'export TERM=xterm; command -v bash >/dev/null && exec bash; exec sh'];
const SCROLLBACK = 1000;
/** A paste goes in pieces: the server takes messages of a megabyte. */
const PIECE = 32768;

const ARROWS = { ArrowUp: 'A', ArrowDown: 'B', ArrowRight: 'C', ArrowLeft: 'D', Home: 'H', End: 'F' };
const KEYS = {
  Enter: '\r', Backspace: '\x7f', Tab: '\t', Escape: '\x1b', Insert: '\x1b[2~', Delete: '\x1b[3~', PageUp: '\x1b[5~',
  PageDown: '\x1b[6~', F1: '\x1bOP', F2: '\x1bOQ', F3: '\x1bOR', F4: '\x1bOS',
};

/** What a key sends; nothing for text, which comes as input, and for the browser's own keys. */
function keyText({ key, ctrlKey, altKey, shiftKey, metaKey, isComposing }, screen) {
  if (metaKey || isComposing || (shiftKey && (ctrlKey || key === 'Tab' || key === 'Insert'))) return;
  if (ARROWS[key]) return `\x1b${screen.hasApplicationKeys ? 'O' : '['}${ARROWS[key]}`;
  if (ctrlKey && !altKey && /^[a-uw-z[\\\] ]$/i.test(key)) return String.fromCharCode(key.charCodeAt(0) & 31);
  return altKey && !ctrlKey && /^[a-z.]$/.test(key) ? `\x1b${key}` : KEYS[key];
}

function drawRow(cells, cursor) {
  const runs = [];
  cells.forEach(({ text, style }, x) => {
    const last = runs.at(-1);
    if (last?.style === style && x !== cursor && !last.isCursor) last.text += text;
    else runs.push({ text, style, isCursor: x === cursor });
  });
  const css = (colour, fallback) => (typeof colour === 'number' ? `var(--ansi-${colour})` : colour ?? fallback);
  return h('div', null, runs.map(({ text, style: { colour, background, bold, underline, inverse }, isCursor }) => {
    const pair = [css(colour, 'var(--console-text)'), css(background, 'var(--console)')];
    const [ink, paper] = inverse ? pair.reverse() : pair;
    const classes = [bold && 'bold', underline && 'underline', isCursor && 'cursor'].filter(Boolean).join(' ');
    return h('span', { class: classes, vars: { ink, paper } }, text);
  }));
}

class Terminal {
  state = { tone: 'busy', word: 'Connecting' };
  #past = element(h('div'));
  #present = element(h('div'));
  #ruler = element(h('span.ruler', { 'aria-hidden': true }, 'M'.repeat(20)));
  /** What is new, for screen readers. */
  #voice = element(h('div.unseen', { 'aria-live': 'polite' }));
  #input = element(h('textarea', {
    'aria-label': 'Terminal input. Shift+Tab leaves it.', autocapitalize: 'off', autocomplete: 'off',
    spellcheck: 'false',
  }));
  node = element(h('div.code.console.terminal', null, this.#ruler, this.#past, this.#present, this.#input,
    this.#voice));
  #screen = new Screen(80, 24, (text) => this.#send(0, text));
  #socket;
  #timer = null;
  #spoken = [];

  constructor(path, container, signal) {
    const query = { container, command: SHELL, stdin: true, stdout: true, tty: true };
    this.#socket = openSocket(path, query, 'v4.channel.k8s.io');
    const decoder = new TextDecoder();
    const observer = new ResizeObserver(() => this.#fit());
    this.#socket.onopen = () => {
      this.#tell('good', 'Connected', 'Shift+Tab leaves the terminal.');
      observer.observe(this.node);
      this.#input.focus();
    };
    this.#socket.onmessage = ({ data }) => {
      const bytes = new Uint8Array(data);
      if (bytes[0] === 3 && bytes.length > 1) {
        const { message } = JSON.parse(new TextDecoder().decode(bytes.subarray(1)));
        return this.#tell('done', 'Ended', message);
      }
      this.#screen.write(decoder.decode(bytes.subarray(1), { stream: true }));
      this.#timer ??= setTimeout(() => this.#draw(), 20);
    };
    this.#socket.onclose = () => {
      observer.disconnect();
      if (this.state.tone === 'good') this.#tell('bad', 'Connection lost');
      if (this.state.tone === 'busy') this.#tell('bad', 'Not opened', 'Refused, or the node is unreachable.');
    };
    signal.addEventListener('abort', () => this.#socket.close());
    this.#listen();
  }

  get isOver() {
    return ['done', 'bad'].includes(this.state.tone);
  }

  #listen() {
    this.node.onclick = () => getSelection().isCollapsed && this.#input.focus({ preventScroll: true });
    this.#input.onkeydown = (event) => {
      const text = keyText(event, this.#screen);
      if (!text) return;
      event.preventDefault();
      this.#send(0, text);
    };
    this.#input.oninput = ({ isComposing }) => {
      if (isComposing) return;
      this.#send(0, this.#input.value);
      this.#input.value = '';
    };
    this.#input.addEventListener('compositionend', this.#input.oninput);
    this.#input.onpaste = (event) => {
      event.preventDefault();
      const text = event.clipboardData.getData('text').replaceAll('\x1b', '').replace(/\r?\n/g, '\r');
      this.#send(0, this.#screen.bracketsPaste ? `\x1b[200~${text}\x1b[201~` : text);
    };
  }

  #tell(tone, word, why) {
    this.state = { tone, word, why: short(why) };
    redraw();
  }

  #send(channel, text) {
    const bytes = new TextEncoder().encode(text);
    for (let at = 0; at < bytes.length && this.#socket.readyState === WebSocket.OPEN; at += PIECE) {
      this.#socket.send(Uint8Array.of(channel, ...bytes.subarray(at, at + PIECE)));
    }
  }

  #fit() {
    const cell = this.#ruler.getBoundingClientRect();
    if (!cell.width) return;
    const Width = Math.max(20, Math.floor((20 * this.#present.clientWidth) / cell.width));
    const Height = Math.max(5, Math.floor(this.node.clientHeight / cell.height) - 2);
    this.#screen.resize(Width, Height);
    this.#send(4, JSON.stringify({ Width, Height }));
    this.#draw();
  }

  #draw() {
    this.#timer = null;
    const { rows, scrolledOut, x, y, width, showsCursor } = this.#screen;
    this.#past.append(...scrolledOut.splice(0).map((row) => element(drawRow(row))));
    for (let extra = this.#past.childElementCount - SCROLLBACK; extra > 0; extra--) this.#past.firstChild.remove();
    render(this.#present,
      rows.map((row, index) => drawRow(row, showsCursor && index === y ? Math.min(x, width - 1) : -1)));
    this.node.scrollTop = this.node.scrollHeight;
    // The cursor's own row is what the user types.
    const texts = [...this.#present.children].slice(0, y).map((row) => row.textContent.trim());
    const fresh = texts.filter((text) => !this.#spoken.includes(text));
    if (fresh.length) this.#voice.textContent = fresh.join('\n');
    this.#spoken = texts;
  }
}

export function terminalTab({ object: pod, query }) {
  const { container: { spec: { name }, status }, menu } = containerChoice(pod, query);
  const opened = keep(['shells', pod.metadata.uid, name], () => ({ times: 0 }));
  const terminal = opened.times > 0 && keep(['terminal', pod.metadata.uid, name, opened.times],
    (signal) => new Terminal(objectPath(Pod, pod.metadata, 'exec'), name, signal));
  const open = () => {
    opened.times++;
    drawNow();
  };
  const isRunning = Boolean(status?.state?.running);
  return h('section.card', null,
    h('div.toolbar', null, menu,
      h('p.verdict', { role: 'status' }, terminal && [badge(terminal.state), terminal.state.why]),
      isRunning && (!terminal || terminal.isOver) && button('Open a shell', open, { class: 'primary' })),
    terminal ? terminal.node
      : empty(isRunning
        ? 'Runs bash or sh in the container, until you leave this tab.' : 'The container is not running.'));
}
