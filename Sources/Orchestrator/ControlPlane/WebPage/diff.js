// The difference between two texts, line by line.

import { h } from './dom.js';
import { count, short } from './format.js';

const CONTEXT = 3;
/** Beyond this many pairs of lines, all between the first and the last change counts as replaced. */
const MOST_PAIRS = 4e6;
const MOST_SHOWN = 1500;

/** `[mark, line]` for every line; the mark is ' ', '-' or '+'. By the longest common subsequence. */
export function difference(before, after) {
  const [a, b] = [before, after].map((text) => text.replace(/\n$/, '').split('\n'));
  let [start, end] = [0, 0];
  const shorter = Math.min(a.length, b.length);
  while (start < shorter && a[start] === b[start]) start++;
  while (end < shorter - start && a.at(-1 - end) === b.at(-1 - end)) end++;
  const [old, fresh] = [a.slice(start, a.length - end), b.slice(start, b.length - end)];
  const width = fresh.length + 1;
  const common = old.length * fresh.length <= MOST_PAIRS && new Uint16Array((old.length + 1) * width);
  for (let i = old.length - 1; common && i >= 0; i--) {
    for (let j = fresh.length - 1; j >= 0; j--) {
      const at = i * width + j;
      common[at] = old[i] === fresh[j] ? common[at + width + 1] + 1 : Math.max(common[at + width], common[at + 1]);
    }
  }
  const result = a.slice(0, start).map((line) => [' ', line]);
  for (let i = 0, j = 0; i < old.length || j < fresh.length;) {
    const at = i * width + j;
    if (common && old[i] === fresh[j]) result.push([' ', old[i++]]), j++;
    else if (i < old.length && (j === fresh.length || !common || common[at + width] >= common[at + 1])) {
      result.push(['-', old[i++]]);
    } else result.push(['+', fresh[j++]]);
  }
  return result.concat(a.slice(a.length - end).map((line) => [' ', line]));
}

/** The changed lines with some around them; null where nothing differs. */
export function diffView(before, after) {
  if (before === after) return null;
  const all = difference(before, after);
  const isNear = (index) => all.slice(Math.max(0, index - CONTEXT), index + CONTEXT + 1).some(([mark]) => mark !== ' ');
  const rows = [];
  let skipped = 0;
  const noteGap = () => {
    if (skipped) rows.push(h('span.gap', null, `⋯ ${count(skipped, 'line')}`));
    skipped = 0;
  };
  all.forEach(([mark, line], index) => {
    if (!isNear(index) || rows.length >= MOST_SHOWN) return void skipped++;
    noteGap();
    rows.push(h({ '+': 'ins', '-': 'del', ' ': 'span' }[mark], null, `${mark} ${short(line, 2000)}`));
  });
  const isCut = rows.length >= MOST_SHOWN;
  noteGap();
  return h('pre.code.diff', null, rows, isCut && h('span.gap', null, 'The difference is too long to show in full.'));
}
