// The cluster at a glance. Somebody who may not see all of it sees their namespace.

import { h } from '../dom.js';
import { amount, bytes, CORES, count, number } from '../format.js';
import {
  controllerOf, CronJob, DaemonSet, Deployment, Event, Job, knownKind, Node, Pod, ReplicaSet, StatefulSet, watchKind,
} from '../kinds.js';
import { poll } from '../live.js';
import { widestScope } from '../namespaces.js';
import { may, maySeeStore } from '../rights.js';
import { address } from '../routes.js';
import { stateOf, TONES } from '../states.js';
import { clusterUsage } from '../usage.js';
import { badge, card, empty, heading, link, loaded, meter, podBar, podTotal, table, tile } from '../widgets.js';
import { eventList, newestEvents } from './events.js';
import { nodeTable } from './nodes.js';
import { storeSurvey, writesTile } from './store.js';
import { CHILD_KINDS, detailOf } from './tree.js';
import { verdictBadges, verdictCards } from './verdict.js';

const ROWS = 6;
const APPLICATIONS = 10;
/** How many objects of each kind are watched. The verdict covers all of them. */
const WATCHED = 50;
const TOP_KINDS = [Deployment, StatefulSet, DaemonSet, CronJob];

/** A source of `{ lists, hasMore }`, with a list for each kind that the viewer may see. */
function watchApplications(census) {
  // A watch of many pods is too costly for the few that have no owner.
  const kinds = [...TOP_KINDS, Job, ReplicaSet, ...(census && podTotal(census.counts) <= WATCHED ? [Pod] : [])];
  const scopes = kinds.map((kind) => [kind, widestScope(kind)]);
  if (scopes.some(([, scope]) => scope === undefined)) return {};
  const all = scopes.map(([kind, scope]) => ({ kind, ...watchKind(kind, scope, { limit: WATCHED }) }));
  const allowed = all.filter(({ error }) => error?.status !== 403);
  const error = (allowed.length ? allowed : all).find((each) => each.error)?.error;
  const known = allowed.filter(({ value }) => value);
  if (!known.length || allowed.some((each) => each.kind !== Pod && !each.value && !each.error)) return { error };
  const isPart = (object, kind) => CHILD_KINDS.get(knownKind(controllerOf(object) ?? {})) === kind;
  const lists = known.map(({ kind, value }) => value.items.filter((each) => !isPart(each, kind)));
  const hasMore = known.some(({ kind, value }) => value.hasMore && TOP_KINDS.includes(kind));
  return { value: { lists, hasMore }, error };
}

function applications({ lists, hasMore }) {
  const worstFirst = (a, b) => TONES.indexOf(a.state.tone) - TONES.indexOf(b.state.tone);
  // The kinds take turns at the rows, so that many Deployments don't hide the one StatefulSet.
  const all = lists.flatMap((items) => items.map((object) => ({ object, state: stateOf(object) })).sort(worstFirst)
    .map((each, turn) => ({ ...each, turn })));
  if (!all.length) return empty('No applications yet. They appear here as soon as you apply one.');
  const chosen = new Set(all.toSorted((a, b) => a.turn - b.turn).slice(0, APPLICATIONS));
  const shown = all.filter((each) => chosen.has(each)).sort(worstFirst);
  const more = all.length - shown.length;
  return [
    table(['Name', 'Kind', 'State', 'Details'], shown.map(({ object, state }) => ({
      key: object.metadata.uid,
      cells: [[link(object), ' ', h('small', null, object.metadata.namespace)], h('span.kind', null, object.kind),
        badge(state), h('small', null, detailOf(object, knownKind(object)))],
    }))),
    more > 0 && h('p.why.rest', null, `And ${hasMore ? 'over ' : ''}${number(more)} more.`),
  ];
}

function namespaces({ namespaces: first }) {
  return table(['Namespace', 'Pods'], first.map(({ name, counts }) => ({
    key: name, cells: [h('a', { href: address(['workloads', name]) }, name), podBar(counts)],
  })));
}

export function overview() {
  const [podScope, eventScope] = [Pod, Event].map(widestScope);
  if ([podScope, eventScope].includes(undefined)) return [heading('Overview'), loaded({})];
  const pods = poll('/data/pods', { namespace: podScope });
  const status = poll('/data/status', { namespace: podScope });
  const nodes = may('list', Node) && poll('/data/nodes', { limit: ROWS });
  const store = maySeeStore() && storeSurvey();
  const [census, room] = [pods.value, nodes?.value];
  const usage = room && clusterUsage(room.ready);
  const capacity = (name, unit) =>
    meter({ requested: room.requested?.[name], used: usage?.[name], total: room.allocatable[name] }, unit);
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
        card('Applications', loaded(watchApplications(census), applications), ['All workloads', '#/workloads']),
        nodes && card('Nodes', loaded(nodes, ({ items }) => nodeTable(items, { isBrief: true })),
          ['All nodes', '#/nodes']),
        census?.namespaceCount > 1 && card('Namespaces', namespaces(census))),
      card('Events', loaded(newestEvents(eventScope), ({ items }) => eventList(items.slice(0, 9))),
        ['All events', '#/events'])),
  ];
}
