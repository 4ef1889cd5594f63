// The cluster at a glance. Somebody who may not see all of it sees their namespace.

import { h } from '../dom.js';
import { amount, bytes, CORES, count, number, short } from '../format.js';
import { Deployment, Event, Node, Pod, watchKind } from '../kinds.js';
import { poll } from '../live.js';
import { widestScope } from '../namespaces.js';
import { may, maySeeStore } from '../rights.js';
import { address } from '../routes.js';
import { replicasOf, stateOf } from '../states.js';
import { badge, card, empty, heading, link, loaded, meter, pips, podBar, podTotal, table, tile } from '../widgets.js';
import { eventList, newestEvents } from './events.js';
import { nodeTable } from './nodes.js';
import { storeSurvey, writesTile } from './store.js';

const ROWS = 6;

function verdict({ verdict: level, headlines }) {
  const tone = { healthy: 'good', starting: 'busy' }[level] ?? 'warn';
  return headlines.map((word) => badge({ tone, word }));
}

function applications({ items }) {
  if (!items.length) return empty('No Deployments yet. They appear here as soon as you apply one.');
  return table(['Deployment', 'State', 'Pods'], items.map((each) => ({
    key: each.metadata.uid,
    cells: [[link(each), ' ', h('small', null, each.metadata.namespace)], badge(stateOf(each)), pips(replicasOf(each))],
  })));
}

function troubles({ items, failing, starting }) {
  const more = failing + starting - items.length;
  return h('ul.feed', null, items.map((each) => h('li', { key: `${each.kind} ${each.namespace}/${each.name}` },
    h('p', null, badge({ tone: each.failing ? 'bad' : 'busy', word: each.summary }), link(each),
      h('small', null, `${each.kind} in ${each.namespace}`)),
    h('p.why', null, short(each.cause ?? '', 500), ' ', each.pod && each.kind !== 'Pod'
      && link({ apiVersion: 'v1', kind: 'Pod', namespace: each.namespace, name: each.pod }, 'Show the pod')))),
  more > 0 && h('li.why', null, `And ${number(more)} more.`));
}

function notices({ faults = [], warnings = [] }) {
  const rows = [...faults, ...warnings.map((cause) => ({ cause }))];
  return rows.length > 0 && card('The cluster', h('ul.feed', null, rows.map(({ headline, cause }) => h('li', { key: cause },
    h('p', null, badge({ tone: headline ? 'bad' : 'warn', word: headline ?? 'Warning' })), h('p.why', null, short(cause, 500))))));
}

function namespaces({ namespaces: first }) {
  return table(['Namespace', 'Pods'], first.map(({ name, counts }) => ({
    key: name, cells: [h('a', { href: address(['workloads', name]) }, name), podBar(counts)],
  })));
}

export function overview() {
  const [podScope, deploymentScope, eventScope] = [Pod, Deployment, Event].map(widestScope);
  if ([podScope, deploymentScope, eventScope].includes(undefined)) return [heading('Overview'), loaded({})];
  const pods = poll('/data/pods', { namespace: podScope });
  const status = poll('/data/status', { namespace: podScope });
  const nodes = may('list', Node) && poll('/data/nodes', { limit: ROWS });
  const store = maySeeStore() && storeSurvey();
  const [census, room] = [pods.value, nodes?.value];
  const capacity = (name, unit) => meter({ requested: room.requested?.[name], total: room.allocatable[name] }, unit);
  return [
    heading('Overview', h('span.verdict', null, status.value && !status.error && verdict(status.value),
      census && podScope && `in the namespace ${podScope}`)),
    h('div.tiles', null,
      census && tile('Pods', number(podTotal(census.counts)), podBar(census.counts)),
      room && [
        tile('CPU', [amount(room.allocatable.cpu, CORES), h('small', null, ` on ${count(room.ready, 'node')}`)],
          capacity('cpu', CORES)),
        tile('Memory', bytes(room.allocatable.memory), capacity('memory')),
      ],
      store?.value && writesTile('Store', store.value,
        store.value.leader ? [h('b', null, store.value.leader.name), ' leads'] : 'No leader')),
    (pods.error ?? status.error) && loaded({ error: pods.error ?? status.error }),
    h('div.columns', null,
      h('div', null,
        status.value && notices(status.value),
        status.value?.applications.items.length > 0 && card('Needs attention', troubles(status.value.applications)),
        card('Applications', loaded(watchKind(Deployment, deploymentScope, { limit: ROWS }), applications),
          ['All workloads', '#/workloads']),
        nodes && card('Nodes', loaded(nodes, ({ items }) => nodeTable(items, { isBrief: true })),
          ['All nodes', '#/nodes']),
        census?.namespaceCount > 1 && card('Namespaces', namespaces(census))),
      card('Events', loaded(newestEvents(eventScope), ({ items }) => eventList(items.slice(0, 9))),
        ['All events', '#/events'])),
  ];
}
