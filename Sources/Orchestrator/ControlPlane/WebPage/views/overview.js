// The cluster at a glance. Somebody who may not see all of it sees their namespace.

import { h } from '../dom.js';
import { amount, bytes, CORES, count, number } from '../format.js';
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
import { verdictBadges, verdictCards } from './verdict.js';

const ROWS = 6;

function applications({ items }) {
  if (!items.length) return empty('No Deployments yet. They appear here as soon as you apply one.');
  return table(['Deployment', 'State', 'Pods'], items.map((each) => ({
    key: each.metadata.uid,
    cells: [[link(each), ' ', h('small', null, each.metadata.namespace)], badge(stateOf(each)), pips(replicasOf(each))],
  })));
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
    heading('Overview', h('span.verdict', null, verdictBadges(status),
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
        verdictCards(status),
        card('Applications', loaded(watchKind(Deployment, deploymentScope, { limit: ROWS }), applications),
          ['All workloads', '#/workloads']),
        nodes && card('Nodes', loaded(nodes, ({ items }) => nodeTable(items, { isBrief: true })),
          ['All nodes', '#/nodes']),
        census?.namespaceCount > 1 && card('Namespaces', namespaces(census))),
      card('Events', loaded(newestEvents(eventScope), ({ items }) => eventList(items.slice(0, 9))),
        ['All events', '#/events'])),
  ];
}
