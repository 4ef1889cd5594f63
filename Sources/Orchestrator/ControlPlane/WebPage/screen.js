// A terminal's screen: characters and escape sequences in, rows of cells out. It knows nothing of the document.
// It has what shells, `top`, `less` and `vi` use of xterm: cursor, erasing, colours, a scrolling region, a second
// screen. Sequences that set titles, read the clipboard or make links are swallowed.

const SCROLLBACK = 1000;
/** Of one escape sequence; the rest is ignored. */
const LONGEST_SEQUENCE = 64;
const PLAIN = Object.freeze({});
const BLANK = Object.freeze({ text: ' ', style: PLAIN });
const WIDE = /[\u1100-\u115f\u2e80-\ua4cf\uac00-\ud7a3\uf900-\ufaff\uff01-\uff60\u{1f300}-\u{1faff}]/u;
const COMBINING = /[\p{Mn}\p{Cf}]/u;
const FLAGS = { 1: 'bold', 4: 'underline', 7: 'inverse' };

const clamp = (value, low, high) => Math.max(low, Math.min(high, value));

/** One of xterm's 256 colours: a number below 16, which the style sheet knows, or a CSS colour. */
function palette(index) {
  if (index < 16) return index;
  const level = (step) => (step ? 55 + 40 * step : 0);
  const cube = [36, 6, 1].map((size) => level(Math.floor((index - 16) / size) % 6));
  return `rgb(${index < 232 ? cube : Array(3).fill(8 + 10 * (index - 232))})`;
}

export class Screen {
  /** Rows that have scrolled out at the top, for whoever draws to take. */
  scrolledOut = [];
  x = 0;
  y = 0;
  showsCursor = true;
  /** Whether arrow keys send ESC O instead of ESC [. */
  hasApplicationKeys = false;
  bracketsPaste = false;
  #style = PLAIN;
  #saved = { x: 0, y: 0 };
  /** The first screen's rows, while the second is shown. */
  #first = null;
  #mode = 'text';
  #sequence = '';

  /** `reply` sends the answers to the program's questions. */
  constructor(width, height, reply) {
    Object.assign(this, { rows: [], reply });
    this.resize(width, height);
  }

  resize(width, height) {
    Object.assign(this, { width, height, top: 0, bottom: height - 1 });
    for (; this.y >= height; this.y--) this.scrolledOut.push(this.rows.shift());
    const fit = (rows) =>
      Array.from({ length: height }, (_, y) => Array.from({ length: width }, (_, x) => rows[y]?.[x] ?? BLANK));
    this.rows = fit(this.rows);
    this.#first &&= fit(this.#first);
    this.#move(this.x, this.y);
  }

  write(text) {
    for (const character of text) {
      if (character === '\x1b') this.#mode = 'escape';
      else if (this.#mode === 'string') this.#mode = character === '\x07' ? 'text' : 'string';
      else if (character < ' ') this.#control(character);
      else if (this.#mode === 'text') this.#print(character);
      else if (this.#mode === 'escape') this.#escape(character);
      else if (this.#mode === 'charset') this.#mode = 'text';
      else if (character >= '@') this.#command(character);
      else if (this.#sequence.length < LONGEST_SEQUENCE) this.#sequence += character;
    }
    this.scrolledOut.splice(0, this.scrolledOut.length - SCROLLBACK);
  }

  #blankRow() {
    return Array(this.width).fill(BLANK);
  }

  #move(x, y) {
    this.x = clamp(x, 0, this.width - 1);
    this.y = clamp(y, 0, this.height - 1);
  }

  /** Moves the rows from `top` to the region's end up, or down for a negative amount. */
  #scroll(amount, top = this.top) {
    if (top < this.top || top > this.bottom) return;
    for (let left = Math.min(Math.abs(amount), this.height); left > 0; left--) {
      this.rows.splice(amount > 0 ? top : this.bottom, 1);
      this.rows.splice(amount > 0 ? this.bottom : top, 0, this.#blankRow());
    }
  }

  #lineFeed() {
    if (this.y !== this.bottom) return void (this.y = Math.min(this.y + 1, this.height - 1));
    if (this.top === 0 && !this.#first) this.scrolledOut.push(this.rows[0]);
    this.#scroll(1);
  }

  #print(text) {
    const isASCII = text < '\x7f';
    if (!isASCII && (text < '\xa0' || COMBINING.test(text))) {
      const last = this.rows[this.y][this.x - 1];
      const isAccent = /\p{Mn}/u.test(text) && last?.text.length < 4;
      if (isAccent) this.rows[this.y][this.x - 1] = { ...last, text: last.text + text };
      return;
    }
    const isWide = !isASCII && WIDE.test(text);
    if (this.x + (isWide ? 1 : 0) >= this.width) {
      this.x = 0;
      this.#lineFeed();
    }
    this.rows[this.y][this.x++] = { text, style: this.#style };
    if (isWide) this.rows[this.y][this.x++] = { text: '', style: this.#style };
  }

  #control(character) {
    if (character === '\r') this.x = 0;
    else if ('\n\v\f'.includes(character)) this.#lineFeed();
    else if (character === '\b') this.#move(Math.min(this.x, this.width - 1) - 1, this.y);
    else if (character === '\t') this.#move(this.x + 8 - (this.x % 8), this.y);
  }

  #escape(character) {
    [this.#mode, this.#sequence] = ['text', ''];
    if (character === '[') this.#mode = 'command';
    else if (']P_^X'.includes(character)) this.#mode = 'string';
    else if ('()*+#%'.includes(character)) this.#mode = 'charset';
    else if (character === '7') this.#saved = { x: this.x, y: this.y };
    else if (character === '8') this.#move(this.#saved.x, this.#saved.y);
    else if (character === 'D') this.#lineFeed();
    else if (character === 'E') this.write('\r\n');
    else if (character === 'M' && this.y === this.top) this.#scroll(-1);
    else if (character === 'M') this.#move(this.x, this.y - 1);
    else if (character === 'c') this.write('\x1b[?1049l\x1b[r\x1b[m\x1b[2J\x1b[?25h');
  }

  #command(name) {
    this.#mode = 'text';
    const numbers = this.#sequence.replace(/^\?/, '').split(';').map((text) => Math.min(parseInt(text) || 0, 9999));
    if (this.#sequence.startsWith('?') && 'hl'.includes(name)) numbers.forEach((n) => this.#set(n, name === 'h'));
    if (/[^\d;:]/.test(this.#sequence)) return;
    const [first, n, { x, y, width }, row] = [numbers[0], numbers[0] || 1, this, this.rows[this.y]];
    const { background } = this.#style;
    const erased = background === undefined ? BLANK : { text: ' ', style: { background } };
    const blanks = Array(clamp(n, 0, width - x)).fill(erased);
    switch (name) {
      case 'A': return this.#move(x, y - n);
      case 'B': return this.#move(x, y + n);
      case 'C': return this.#move(x + n, y);
      case 'D': return this.#move(x - n, y);
      case 'E': return this.#move(0, y + n);
      case 'F': return this.#move(0, y - n);
      case 'G': return this.#move(n - 1, y);
      case 'd': return this.#move(x, n - 1);
      case 'H': case 'f': return this.#move((numbers[1] || 1) - 1, n - 1);
      case 'J':
        if (first > 2) return;
        this.rows.forEach((each, index) => (first === 2 || (first ? index < y : index > y)) && each.fill(erased));
        // Falls through: the cursor's own row.
      case 'K': return row.fill(erased, first ? 0 : x, first === 1 ? x + 1 : width);
      case 'X': return row.fill(erased, x, x + n);
      case 'P': return row.push(...row.splice(x, n).fill(erased));
      case '@': return void (row.splice(x, 0, ...blanks), row.length = width);
      case 'L': return this.#scroll(-n, y);
      case 'M': return this.#scroll(n, y);
      case 'S': return this.#scroll(n);
      case 'T': return this.#scroll(-n);
      case 'r':
        this.bottom = clamp((numbers[1] || this.height) - 1, 0, this.height - 1);
        this.top = Math.min(n - 1, this.bottom);
        return this.#move(0, 0);
      case 's': return this.#escape('7');
      case 'u': return this.#escape('8');
      case 'm': return this.#restyle(numbers);
      case 'n': return first === 6 && this.reply(`\x1b[${y + 1};${Math.min(x + 1, width)}R`);
      case 'c': return this.reply('\x1b[?1;2c');
    }
  }

  #set(mode, isOn) {
    if (mode === 1) this.hasApplicationKeys = isOn;
    if (mode === 25) this.showsCursor = isOn;
    if (mode === 2004) this.bracketsPaste = isOn;
    if (![47, 1047, 1049].includes(mode) || isOn === Boolean(this.#first)) return;
    this.#escape(isOn ? '7' : '8');
    [this.rows, this.#first] = isOn ? [this.rows.map(() => this.#blankRow()), this.rows] : [this.#first, null];
  }

  #restyle(numbers) {
    let style = { ...this.#style };
    while (numbers.length) {
      const code = numbers.shift();
      const layer = [3, 9].includes(Math.floor(code / 10)) ? 'colour' : 'background';
      if (code === 0) style = {};
      else if (FLAGS[code]) style[FLAGS[code]] = true;
      else if ([22, 24, 27].includes(code)) delete style[FLAGS[code === 22 ? 1 : code - 20]];
      else if (code === 39 || code === 49) delete style[layer];
      else if (code === 38 || code === 48) {
        style[layer] = numbers.shift() === 5 ? palette(numbers.shift() ?? 0) : `rgb(${numbers.splice(0, 3)})`;
      } else if ((code >= 30 && code < 48) || (code >= 90 && code < 108)) {
        style[layer] = (code % 10) + (code >= 90 ? 8 : 0);
      }
    }
    this.#style = Object.keys(style).length ? style : PLAIN;
  }
}
