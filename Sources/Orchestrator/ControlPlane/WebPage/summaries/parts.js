// Building blocks that the summaries of several kinds share. A summary is a function from an object to
// `{ lead, cards, facts, last }`: wide cards at the top, cards beside "Details", the rows of "Details", and wide cards
// at the bottom.

import { h } from '../dom.js';
import { number, short } from '../format.js';
import { Pod, selectorText, watchKind } from '../kinds.js';
import { may } from '../rights.js';
import { branch, growing } from '../views/tree.js';
import { card, empty, link, loaded, table, when } from '../widgets.js';

/** Maximum number of items shown in a list, such as labels or annotations. The YAML view shows them all. */
export const MOST = 30;
const ROWS = 100;
/** Maximum number of objects searched for references to another object. */
const SEARCHED = 300;

export function chips(texts = []) {
  return texts.length > 0 && h('ul.chips', null, texts.slice(0, MOST).map((text) => h('li', null, short(text, 140))),
    texts.length > MOST && h('li', null, `and ${texts.length - MOST} more`));
}

export const pairs = (map) => chips(Object.entries(map ?? {}).map(([key, value]) => `${key}=${value}`));
export const code = (text) => text !== undefined && text !== '' && h('code', null, short(text));
export const ago = (time) => time && [when(time), ' ago'];
export const selection = (selector, all) => code(selectorText(selector)) || all;

export function stack(items = []) {
  const shown = items.filter(Boolean);
  return shown.length > 0 && [shown.slice(0, ROWS).map((item) => h('span.line', null, item)),
    shown.length > ROWS && `and ${number(shown.length - ROWS)} more`];
}

/** A link to another object. `type` is `Kind`, or `group/Kind`. */
export function refer(type, name, namespace) {
  const [kind, group] = type.split('/').reverse();
  return name && link({ apiVersion: group ? `${group}/v1` : 'v1', kind, name, namespace });
}

/**
 * A card with a table. `rows` are arrays of cells. Empty columns are left out. Without rows, the card shows the text
 * `none`, or is left out if `none` isn't given.
 */
export function tableCard(title, columns, rows = [], none) {
  if (!rows.length) return none && card(title, empty(none));
  const shown = rows.slice(0, ROWS);
  const filled = columns.map((_, index) => shown.some((cells) => cells[index] || cells[index] === 0));
  const kept = (cells) => columns.map((_, index) => cells[index]).filter((_, index) => filled[index]);
  return card(title, [table(kept(columns), shown.map((cells) => ({ cells: kept(cells) }))),
    rows.length > ROWS && empty(`And ${number(rows.length - ROWS)} more.`)]);
}

export function selectedPods({ namespace, uid }, labelSelector) {
  const { limit, more } = growing(uid);
  return may('list', Pod, { namespace }) && card('Selected pods',
    loaded(watchKind(Pod, namespace, { labelSelector, limit }), ({ items, hasMore }) => (items.length
      ? h('ul.tree', null, items.map((pod) => branch(pod, {})), hasMore && more('pods')) : empty('No pod matches.'))));
}

/** Links to the objects of a kind whose spec passes a test. */
export function users(kind, namespace, test) {
  const list = may('list', kind, { namespace }) && watchKind(kind, namespace, { limit: SEARCHED }).value;
  return list && [stack(list.items.filter(({ spec }) => test(spec)).map((each) => link(each))) || 'None',
    list.hasMore && h('small.line', null, `Only the first ${SEARCHED} ${kind.plural} were searched.`)];
}
