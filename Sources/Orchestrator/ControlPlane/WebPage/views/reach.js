// Shows why a Service or an Ingress can't be reached, as `martlet explain` does. The server checks every hop.

import { h } from '../dom.js';
import { short } from '../format.js';
import { poll } from '../live.js';
import { objectAddress, setQuery } from '../routes.js';
import { badge, icon, link, loaded, note } from '../widgets.js';

export const REACH_TITLE = 'Why can’t I reach it?';
const INTERVAL = 4000;
/** The worst first. */
const STATES = {
  broken: { tone: 'bad', word: 'Broken' }, warning: { tone: 'warn', word: 'Check' },
  unknown: { tone: 'info', word: 'Unknown' }, ok: { tone: 'good', word: 'OK' },
};

const trace = ({ kind, metadata: { namespace, name } }, from) =>
  poll('/data/reach', { kind: kind.toLowerCase(), namespace, name, from }, INTERVAL);

const verdictNote = ({ state, name, text }, ...rest) =>
  note(STATES[state].tone, h('strong', null, `${name}. `), short(text, 2000), rest);

/** A note for the object's summary, shown only if a hop is broken. */
export function reachNote(object) {
  const verdict = trace(object).value?.verdict;
  return verdict?.state === 'broken'
    && verdictNote(verdict, ' ', h('a', { href: objectAddress(object, 'reach') }, 'Show each hop'));
}

function hopRow({ name, state, text, objects }) {
  const { tone, word } = STATES[state];
  return h('li', { class: tone }, h('span.mark', { role: 'img', 'aria-label': word, title: word }, icon(tone)),
    h('strong', null, name),
    h('div', null, h('p', null, short(text, 2000)), objects.map((each) => link(each, `${each.kind} ${each.name}`))));
}

function routeCard({ title, hops }, _, all) {
  const worst = Object.keys(STATES).find((state) => hops.some((hop) => hop.state === state));
  return h('details.card.route', { open: worst !== 'ok' || all.length <= 2 },
    h('summary', null, h('h2', null, title), badge(STATES[worst])), h('ul.hops', null, hops.map(hopRow)));
}

export function reachTab({ object, query }) {
  return [
    h('div.toolbar', null, h('p', null, 'Each hop down to the pods, judged from the objects that you may read.'),
      object.kind === 'Service' && h('label.field', null, h('span', null, 'From pod'), h('input', {
        name: 'from', value: query.from ?? '', placeholder: 'name or namespace/name', spellcheck: 'false', size: 30,
        onchange: ({ target }) => setQuery({ from: target.value.trim() }),
      }))),
    loaded(trace(object, query.from), ({ verdict, routes }) => [verdictNote(verdict), routes.map(routeCard)]),
  ];
}
