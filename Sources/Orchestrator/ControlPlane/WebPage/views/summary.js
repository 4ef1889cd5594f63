// The first tab of an object: what matters of it, and what belongs to it.

import { h } from '../dom.js';
import { short } from '../format.js';
import { groupOf, knownKind, Secret } from '../kinds.js';
import cluster from '../summaries/cluster.js';
import data from '../summaries/data.js';
import network from '../summaries/network.js';
import { chips, MOST, pairs } from '../summaries/parts.js';
import workloads from '../summaries/workloads.js';
import { card, facts, link, table, when } from '../widgets.js';
import { CHILD_KINDS, childRows } from './tree.js';

/** By `Kind`, or `group/Kind`. */
const SUMMARIES = new Map(Object.entries({ ...cluster, ...data, ...network, ...workloads }));

/** Of other kinds: the simple fields of spec and status, and the keys of the data, never its values. */
function anyKind(object) {
  const simple = (part) => Object.entries(typeof object[part] === 'object' ? object[part] ?? {} : {})
    .filter(([, value]) => typeof value !== 'object').slice(0, MOST)
    .map(([name, value]) => [`${part}.${short(name, 40)}`, short(value)]);
  const keys = typeof object.data === 'object' && chips(Object.keys(object.data ?? {}));
  return { facts: [...simple('spec'), ...simple('status'), ['Keys', keys]] };
}

function conditions(all) {
  const rows = (Array.isArray(all) ? all : []).filter((each) => each?.type).slice(0, MOST);
  return rows.length > 0 && card('Conditions', table(['Condition', 'Holds', 'For', 'Why'], rows.map((each) => ({
    cells: [
      short(each.type, 80), each.status === 'True' ? 'Yes' : each.status === 'False' ? 'No' : 'Unknown',
      typeof each.lastTransitionTime === 'string' && when(each.lastTransitionTime), short(each.message || each.reason),
    ],
  }))));
}

export function summaryTab({ object }) {
  const { metadata } = object;
  const kind = knownKind(object);
  const owners = metadata.ownerReferences?.slice(0, MOST).map((owner) =>
    h('span.line', null, link({ ...owner, namespace: metadata.namespace }, `${owner.kind} ${owner.name}`)));
  const { 'kubectl.kubernetes.io/last-applied-configuration': _, ...annotations } = metadata.annotations ?? {};
  const type = [groupOf(object.apiVersion), object.kind].filter(Boolean).join('/');
  const { lead, cards, facts: own = [], last } = (SUMMARIES.get(type) ?? anyKind)(object);
  const details = card('Details', facts([
    ...own, ['Age', when(metadata.creationTimestamp)], ['Belongs to', owners], ['Labels', pairs(metadata.labels)],
    // Some tools keep a copy of the whole Secret in an annotation.
    ['Annotations', kind === Secret ? chips(Object.keys(annotations)) : pairs(annotations)],
    ['Finalizers', chips(metadata.finalizers ?? [])],
  ]));
  return [
    lead,
    CHILD_KINDS.has(kind) && card('What it runs', h('ul.tree', null, childRows(object, { startsOpen: true }))),
    [cards].flat().some(Boolean) ? h('div.columns.summary', null, h('div', null, cards), details) : details,
    last,
    conditions(object.status?.conditions),
  ];
}
