// What nodes, pods and local volumes really use. The API server asks the nodes for each answer, so a figure is
// missing where a node is silent, and none is kept through a failure.

import { h } from './dom.js';
import { bytes, CORES, quantity, resourceAmount } from './format.js';
import { Claim, collectionPath, objectPath, Volume } from './kinds.js';
import { keep, pollGently } from './live.js';
import { may } from './rights.js';
import { badge } from './widgets.js';

const metrics = (plural, namespaced) => ({ group: 'metrics.k8s.io', version: 'v1beta1', plural, namespaced });
const NodeMetrics = metrics('nodes', false);
export const PodMetrics = metrics('pods', true);

/** Millicores and bytes of several `usage` fields together. */
const total = (usages) => ({
  cpu: usages.reduce((sum, { cpu }) => sum + quantity(cpu) * CORES.size, 0),
  memory: usages.reduce((sum, { memory }) => sum + quantity(memory), 0),
});

function current(path, query) {
  const { value, error } = pollGently(path, query);
  return error ? undefined : value;
}

/** A list's items as a Map, which is made once for each answer. `entry(item)` is a key and a value. */
function indexed(path, query, entry) {
  const [list, index] = [current(path, query), keep(['index', path, query], () => ({}))];
  if (index.list !== list) Object.assign(index, { list, map: list && new Map((list.items ?? []).map(entry)) });
  return index.map;
}

/** `{ cpu, memory }` of a node, in millicores and bytes; undefined if that is unknown. */
export function nodeUsage(name) {
  const usage = may('get', NodeMetrics) && current(objectPath(NodeMetrics, { name }))?.usage;
  return usage ? total([usage]) : undefined;
}

/** The same of all nodes together. A sum that lacks a ready node would look like room, so it is unknown. */
export function clusterUsage(readyNodes) {
  const items = may('list', NodeMetrics) && current(collectionPath(NodeMetrics))?.items;
  return items?.length > 0 && items.length === readyNodes ? total(items.map(({ usage }) => usage)) : undefined;
}

/** A function from a pod's metadata to its `{ cpu, memory }`; false for a user who may not see them. */
export function podUsages(namespace, labelSelector) {
  if (!may('list', PodMetrics, { namespace })) return false;
  const key = (metadata) => `${metadata.namespace}/${metadata.name}`;
  const all = indexed(collectionPath(PodMetrics, namespace), { labelSelector },
    ({ metadata, containers }) => [key(metadata), total(containers.map(({ usage }) => usage))]);
  return (metadata) => all?.get(key(metadata));
}

export const cpuText = (millicores) => resourceAmount('cpu', Math.ceil(millicores) / CORES.size);

/**
 * The local volumes of a namespace's claims, or of all, as a Map from their names to `{ node, answered, bytes }`.
 * With a name, only that volume's node is asked.
 */
export function volumeSizes(namespace, name) {
  const isAllowed = (!namespace && may('list', Volume)) || may('list', Claim, { namespace });
  return isAllowed ? indexed('/data/volumes', { namespace, name }, (each) => [each.name, each]) : undefined;
}

/** Nothing enforces a local volume's capacity, so one that has outgrown it stands out. */
export function volumeSize(volume, capacity) {
  if (!volume) return '';
  if (volume.bytes === undefined) {
    const why = volume.answered ? 'has yet to measure it' : 'doesn’t answer, or runs an older release';
    return h('small', { title: `The node ${volume.node} ${why}.` }, 'Unknown');
  }
  return capacity && volume.bytes > quantity(capacity)
    ? badge({ tone: 'warn', word: `${bytes(volume.bytes)}, over capacity` }) : bytes(volume.bytes);
}
