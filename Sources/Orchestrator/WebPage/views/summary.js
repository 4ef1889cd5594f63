// The first tab of an object: what matters of it, and what belongs to it.

import { h } from '../dom.js';
import { short } from '../format.js';
import { fieldIs, knownKind, Namespace, Node, Pod, watchKind } from '../kinds.js';
import { poll } from '../live.js';
import { may } from '../rights.js';
import { address, nodeReference } from '../routes.js';
import { REPLICATED, replicasOf } from '../states.js';
import { card, empty, facts, link, loaded, pips, table, when } from '../widgets.js';
import { nodeMeters } from './nodes.js';
import { branch, CHILD_KINDS, childRows, containerRows, growing } from './tree.js';

/** Of labels, annotations, conditions and fields. The YAML has all. */
const MOST = 30;

function chips(texts) {
  return texts.length > 0 && h('ul.chips', null, texts.slice(0, MOST).map((text) => h('li', null, short(text, 140))),
    texts.length > MOST && h('li', null, `and ${texts.length - MOST} more`));
}

const pairs = (map) => chips(Object.entries(map ?? {}).map(([key, value]) => `${key}=${value}`));

function ownFacts(object, kind) {
  const { metadata, spec, status } = object;
  if (kind === Pod) {
    return [['Node', spec.nodeName && link(nodeReference(spec.nodeName))], ['Address', status?.podIP],
      ['Service account', spec.serviceAccountName], ['QoS class', status?.qosClass]];
  }
  if (kind === Node) {
    return [['Addresses', status?.addresses?.map((each) => each.address).join(', ')], ['Pod CIDR', spec?.podCIDR],
      ['Kubelet', status?.nodeInfo?.kubeletVersion], ['System', status?.nodeInfo?.osImage],
      ['Taints', chips((spec?.taints ?? [])
        .map(({ key, value, effect }) => `${key}${value ? `=${value}` : ''}:${effect}`))]];
  }
  if (kind === Namespace) return [['Contents', h('a', { href: address(['workloads', metadata.name]) }, 'Workloads')]];
  if (REPLICATED.includes(kind)) {
    return [['Pods', pips(replicasOf(object))],
      ['Images', chips(spec.template.spec.containers.map(({ image }) => image))],
      ['Strategy', (spec.strategy ?? spec.updateStrategy)?.type]];
  }
  // Of other kinds: the simple fields of the spec, and the keys of the data, never its values.
  const simple = Object.entries(typeof spec === 'object' ? spec ?? {} : {})
    .filter(([, value]) => typeof value !== 'object');
  return [
    ...simple.slice(0, MOST).map(([name, value]) => [`spec.${short(name, 40)}`, short(value)]),
    ['Keys', typeof object.data === 'object' && chips(Object.keys(object.data ?? {}))],
  ];
}

function nodeParts({ metadata: { name } }) {
  const row = may('list', Node) && poll('/data/nodes', { name, limit: 1, exact: true }).value?.items[0];
  const { limit, more } = growing(name);
  const pods = may('list', Pod) && watchKind(Pod, '', { fieldSelector: fieldIs('spec.nodeName', name), limit });
  return [
    row && h('div.tiles', null, nodeMeters(row).map((meter, index) =>
      h('section.card.tile', null, h('h2', null, ['CPU', 'Memory', 'Pods'][index]), meter))),
    pods && card('Pods on this node', loaded(pods, ({ items, hasMore }) => (items.length
      ? h('ul.tree', null, items.map((pod) => branch(pod, { namesNamespaces: true })), hasMore && more('pods'))
      : empty('None.')))),
  ];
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
  return [
    kind === Pod && card('Containers', h('ul.tree', null, containerRows(object))),
    kind === Node && nodeParts(object),
    CHILD_KINDS.has(kind) && card('What it runs', h('ul.tree', null, childRows(object, { startsOpen: true }))),
    card('Details', facts([
      ...ownFacts(object, kind), ['Age', when(metadata.creationTimestamp)], ['Belongs to', owners],
      ['Labels', pairs(metadata.labels)], ['Annotations', pairs(annotations)],
      ['Finalizers', chips(metadata.finalizers ?? [])],
    ])),
    conditions(object.status?.conditions),
  ];
}
