// Pieces that several views are made of.

import { h } from './dom.js';
import { age, amount, byteUnit, number, short } from './format.js';
import { objectAddress } from './routes.js';
import { session } from './session.js';

const CIRCLE = 'M8 1.8a6.2 6.2 0 1 0 0 12.4A6.2 6.2 0 0 0 8 1.8z';
const ICONS = {
  good: `${CIRCLE}M5.3 8.2l1.9 1.9 3.5-3.9`,
  busy: 'M4 2h8M4 14h8M5 2c0 4 6 8 6 12M11 2c0 4-6 8-6 12',
  bad: 'M5.4 1.8h5.2l3.6 3.6v5.2l-3.6 3.6H5.4l-3.6-3.6V5.4zM5.9 5.9l4.2 4.2M10.1 5.9l-4.2 4.2',
  warn: 'M8 2l6.5 11.5h-13zM8 6.5v3M8 11.5v.1',
  done: 'M3 8.5l3.2 3.2L13 4.5',
  off: 'M5.5 3.5v9M10.5 3.5v9',
  info: `${CIRCLE}M8 7.5V11M8 5v.1`,
  overview: 'M2 2h5v6H2zM9 2h5v3H9zM9 7h5v7H9zM2 10h5v4H2z',
  workloads: 'M8 1.5l5.7 3.2v6.6L8 14.5l-5.7-3.2V4.7zM2.3 4.7L8 8l5.7-3.3M8 8v6.5',
  nodes: 'M2 2.5h12V7H2zM2 9h12v4.5H2zM4.5 4.8h.1M4.5 11.3h.1',
  store: 'M2.5 4c0-2.9 11-2.9 11 0s-11 2.9-11 0v8c0 2.9 11 2.9 11 0V4M2.5 8c0 2.9 11 2.9 11 0',
  events: 'M1.5 8h3l2-5 3 10 2-5h3',
  resources: 'M5.5 4H14M5.5 8H14M5.5 12H14M2.3 4h.1M2.3 8h.1M2.3 12h.1',
  pods: 'M3 3h10v10H3zM6.2 6.2h3.6v3.6H6.2z',
  services: 'M6 1.8h4v3.7H6zM1.8 10.5h4v3.7h-4zM10.2 10.5h4v3.7h-4zM8 5.5V8M3.8 10.5V8h8.4v2.5',
  ingresses: `${CIRCLE}M1.8 8h12.4M8 1.8c-3.4 3.4-3.4 9 0 12.4 3.4-3.4 3.4-9 0-12.4`,
  volumes: 'M2 9l2-6h8l2 6v4H2zM2 9h12M11.5 11h.1',
  configuration: 'M2 4.5h12M2 11.5h12M5.5 2.5v4M10.5 9.5v4',
  deleted: 'M2.5 4h11M6 4V2h4v2M3.8 4l.7 10h7l.7-10M6.7 7v4M9.3 7v4',
  create: 'M8 3v10M3 8h10',
  search: 'M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9zM10.3 10.3L14 14',
  theme: `${CIRCLE}M8 1.8v12.4M8 5l3.5-2M8 8.5l5.6-3M8 12l6-3.3`,
  leave: 'M6.5 2.5h-4v11h4M6.5 8H14M11 5l3 3-3 3',
  chevron: 'M6 3.5L10.5 8 6 12.5',
};

export function icon(name) {
  return h('svg.icon', { viewBox: '0 0 16 16', 'aria-hidden': true }, h('path', { d: ICONS[name] }));
}

export const badge = ({ tone, word }) => h('span.badge', { class: tone }, icon(tone), word);

export function note(tone, ...content) {
  return h('div.note', { class: tone, role: tone === 'bad' ? 'alert' : null }, icon(tone), h('div', null, content));
}

export const empty = (...content) => h('p.empty', null, content);

export const hidden = (text) => h('span.unseen', null, text);

export const button = (label, onclick, attributes) => h('button', { type: 'button', onclick, ...attributes }, label);

export function heading(title, subtitle, ...tools) {
  return h('header.heading', null,
    h('div', null, h('h1', { tabindex: -1 }, title), subtitle && h('p', null, subtitle)),
    h('div.tools', null, tools));
}

/** `more` is `[label, address]`. */
export function card(title, content, more) {
  return h('section.card', { key: title },
    h('header', null, h('h2', null, title), more && h('a', { href: more[1] }, more[0])), content);
}

export function tile(label, figure, ...rest) {
  return h('section.card.tile', { key: label }, h('h2', null, label), h('p.figure', null, figure), rest);
}

/** What `draw` makes of a source's value, or why there is none. */
export function loaded({ value, error }, draw) {
  const refusal = error?.status === 403
    ? note('off', h('strong', null, 'You may not see this. '), short(error.message))
    : error && !(session.lost && value !== undefined)
      && note('warn', short(error.message), value !== undefined && ' This may be out of date.');
  return [refusal, value !== undefined ? draw(value) : !error && h('p.empty.loading', null, 'Loading…')];
}

function columnHead(name, sorting) {
  if (!name || !sorting) return h('th', { scope: 'col' }, name || hidden('Actions'));
  const direction = sorting.sort === name ? 'ascending' : sorting.sort === `-${name}` ? 'descending' : null;
  const next = { ascending: `-${name}`, descending: null, null: name }[direction];
  return h('th', { scope: 'col', 'aria-sort': direction },
    button([name, icon('chevron')], () => sorting.change(next), { class: 'sort' }));
}

/**
 * `rows` are `{ key, cells }`. On a narrow screen each row becomes a block whose cells name their columns.
 * With `sorting`, which is `{ sort, change }`, the heads are buttons. The caller sorts: it may have further pages.
 */
export function table(columns, rows, sorting) {
  return h('div.scroller', null, h('table', null,
    h('thead', null, h('tr', null, columns.map((name) => columnHead(name, sorting)))),
    h('tbody', null, rows.map(({ key, cells }) => h('tr', { key },
      cells.map((cell, index) => h('td', { 'data-column': index > 0 && columns[index] }, cell)))))));
}

/** `pairs` are `[name, content]`; those without content are left out. */
export function facts(pairs) {
  return h('dl.facts', null, pairs.filter(([, content]) => content || content === 0)
    .map(([name, content]) => h('div', { key: name }, h('dt', null, name), h('dd', null, content))));
}

export function link(object, text = (object.metadata ?? object).name) {
  return h('a', { href: objectAddress(object) }, short(text, 260));
}

export const when = (time) => h('time', { datetime: time, title: time }, age(time));

const share = (part, whole) => `${whole > 0 ? Math.min(100, (100 * part) / whole).toFixed(1) : 0}%`;

/**
 * What is used of a total, and what is requested. Requests only reserve room, so they never pass for the use: without
 * `used`, the rest is called `unrequested`.
 */
export function meter({ requested, used, total }, unit = byteUnit(total), [verb, rest] = ['requested', 'unrequested']) {
  const [hasRequests, hasUse] = [requested !== undefined, used !== undefined];
  const scarce = (part) => ({ class: part > 0.9 * total && 'scarce' });
  const figure = hasUse ? `${number(used / unit.size)} of ${amount(total, unit)} used`
    : hasRequests ? `${amount(Math.max(0, total - requested), unit)} ${rest}` : `of ${amount(total, unit)}`;
  return h('div.meter', null,
    h('div.bar', { 'aria-hidden': true },
      hasRequests && h('i.requested', { vars: { share: share(requested, total) } }),
      hasUse && h('i.used', { ...scarce(used), vars: { share: share(used, total) } })),
    h('p', null,
      // The line has room for one unit.
      h('span', scarce(requested), hasRequests && `${number(requested / unit.size)} ${verb}`), ' ',
      h('b', scarce(used ?? requested), figure)));
}

const POD_STATES = [['running', 'good'], ['waiting', 'busy'], ['failing', 'bad'], ['finished', 'done']];

export const podTotal = (counts) => POD_STATES.reduce((sum, [name]) => sum + counts[name], 0);

/** Pods by state, as a bar and in words. */
export function podBar(counts) {
  const present = POD_STATES.filter(([name]) => counts[name] > 0);
  return h('div.meter', null,
    h('div.bar.stacked', { 'aria-hidden': true },
      present.map(([name, tone]) => h('i', { key: name, class: tone, vars: { weight: counts[name] } }))),
    h('p.legend', null, present.map(([name, tone]) => badge({ tone, word: `${number(counts[name])} ${name}` }))));
}

/** A mark for each wanted pod, filled where it is ready. */
export function pips({ ready, wanted }) {
  const marks = Math.min(wanted, 10);
  const filled = wanted > marks ? Math.floor((marks * ready) / wanted) : ready;
  return h('span.pips', null,
    h('span', { 'aria-hidden': true }, Array.from({ length: marks }, (_, n) => h('i', { class: n < filled && 'on' }))),
    `${number(ready)} of ${number(wanted)} ready`);
}

export function sparkline(values, label) {
  const top = Math.max(...values, 1) * 1.1;
  const step = 100 / Math.max(values.length - 1, 1);
  const line = (values.length > 1 ? values : [values[0] ?? 0, values[0] ?? 0])
    .map((value, index) => `${(index * step).toFixed(1)} ${(29 - (28 * value) / top).toFixed(1)}`).join('L');
  return h('svg.sparkline', { viewBox: '0 0 100 30', preserveAspectRatio: 'none', role: 'img', 'aria-label': label },
    h('path.area', { d: `M0 30L${line}V30z` }), h('path', { d: `M${line}` }));
}

export function checkbox(label, checked, change) {
  return h('label.check', null,
    h('input', { type: 'checkbox', checked: Boolean(checked), onchange: (event) => change(event.target.checked) }),
      label);
}

/** `options` are `[value, text]`. */
export function choice(label, options, chosen, change) {
  return h('label.field', null, h('span', null, label),
    h('select', { onchange: (event) => change(event.target.value) },
      options.map(([value, text]) => h('option', { key: value, value, selected: value === chosen }, text))));
}

/** Calls `change` when typing pauses. */
export function filter(label, value, change) {
  const oninput = ({ target }) => {
    clearTimeout(target.timer);
    target.timer = setTimeout(() => target.isConnected && change(target.value), 200);
  };
  return h('input', { type: 'search', 'aria-label': label, placeholder: label, value: value ?? '', oninput });
}
