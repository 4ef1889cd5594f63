// The cluster's verdict, as the Overview shows it. `status` is the source of `/data/status`.

import { h } from '../dom.js';
import { number, short } from '../format.js';
import { badge, card, link } from '../widgets.js';

function verdict({ verdict: level, headlines }) {
  const tone = { healthy: 'good', starting: 'busy' }[level] ?? 'warn';
  return headlines.map((word) => badge({ tone, word }));
}

function troubles({ items, failing, starting }) {
  const more = failing + starting - items.length;
  return h('ul.feed', null, items.map((each) => h('li', { key: `${each.kind} ${each.namespace}/${each.name}` },
    h('p', null, badge({ tone: each.failing ? 'bad' : 'busy', word: each.summary }), link(each),
      h('small', null, each.namespace ? `${each.kind} in ${each.namespace}` : each.kind)),
    h('p.why', null, short(each.cause ?? '', 500), ' ', each.pod && each.kind !== 'Pod'
      && link({ apiVersion: 'v1', kind: 'Pod', namespace: each.namespace, name: each.pod }, 'Show the pod')))),
  more > 0 && h('li.why', null, `And ${number(more)} more.`));
}

function notices({ faults = [], warnings = [] }) {
  const rows = [...faults, ...warnings.map((cause) => ({ cause }))];
  return rows.length > 0 && card('The cluster', h('ul.feed', null, rows.map(({ headline, cause }) =>
    h('li', { key: cause }, h('p', null, badge({ tone: headline ? 'bad' : 'warn', word: headline ?? 'Warning' })),
      h('p.why', null, short(cause, 500))))));
}

function unchecked({ notChecked = [] }) {
  return notChecked.length > 0 && h('details.why.unchecked', null,
    h('summary', null, `Not checked: ${short(notChecked.map(({ what }) => what).join(', '), 200)}`),
    h('ul', null, notChecked.map(({ what, why }) => h('li', null, h('b', null, short(what)), `: ${short(why, 500)}`))));
}

/** The headlines, below the page's title. */
export const verdictBadges = (status) => status.value && !status.error && verdict(status.value);

/** What is failing and why, and what the verdict doesn't cover. */
export const verdictCards = ({ value }) => value && [
  notices(value), value.applications.items.length > 0 && card('Needs attention', troubles(value.applications)),
  unchecked(value),
];
