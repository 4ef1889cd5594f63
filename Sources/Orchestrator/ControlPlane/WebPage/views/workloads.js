// The workloads of a namespace. A small namespace takes one watch for each kind. In a large one, each open branch
// watches its own pods.

import { h } from '../dom.js';
import {
  controllerOf, CronJob, DaemonSet, Deployment, Job, knownKind, Pod, ReplicaSet, StatefulSet, watchKind,
} from '../kinds.js';
import { poll } from '../live.js';
import { homeNamespace, namespacePicker, rememberNamespace } from '../namespaces.js';
import { address, setQuery } from '../routes.js';
import { stateOf, TONES } from '../states.js';
import { choice, empty, filter, heading, loaded, podBar, podTotal } from '../widgets.js';
import { branch, CHILD_KINDS, growing } from './tree.js';

const TOP_KINDS = [Deployment, StatefulSet, DaemonSet, CronJob];
/** Kinds that mostly have an owner, and how many of each are watched for the whole namespace. */
const OWNED_KINDS = [Job, ReplicaSet, Pod];
const WHOLE = 200;
/** With more pods than this, workloads start closed. */
const OPEN_PODS = 40;
const ORDERS = new Map([
  ['Kind', () => 0],
  ['Name', (a, b) => a.metadata.name.localeCompare(b.metadata.name)],
  ['State', (a, b) => TONES.indexOf(stateOf(a).tone) - TONES.indexOf(stateOf(b).tone)],
  ['Age', (a, b) => b.metadata.creationTimestamp.localeCompare(a.metadata.creationTimestamp)],
]);

export function workloadsView([given], query) {
  const namespace = given || homeNamespace();
  if (given) rememberNamespace(given);
  else history.replaceState(null, '', address(['workloads', namespace], query));
  const labelSelector = query.labels;
  const lists = new Map([...TOP_KINDS, ...OWNED_KINDS].map((kind) => {
    const rows = growing(`${namespace} ${kind.kind}`);
    const limit = Math.max(rows.limit, OWNED_KINDS.includes(kind) ? WHOLE : 0);
    return [kind, { ...rows, source: watchKind(kind, namespace, { limit, labelSelector }) }];
  }));
  const sources = [...lists.values()].map(({ source }) => source);
  const pods = lists.get(Pod).source.value;
  const tree = {
    startsOpen: pods && pods.items.length <= OPEN_PODS,
    whole: (kind) => {
      const { source } = lists.get(kind);
      return labelSelector || source.value?.hasMore ? undefined : source;
    },
  };
  const present = new Set(sources.flatMap(({ value }) => value?.items.map(({ metadata }) => metadata.uid) ?? []));
  // What is shown below its owner, or would be if that were on this page, is no root.
  const isRoot = (object, kind) => {
    const owner = controllerOf(object);
    const ownerKind = owner && knownKind(owner);
    if (CHILD_KINDS.get(ownerKind) !== kind) return true;
    return !present.has(owner.uid) && !lists.get(ownerKind).source.value?.hasMore;
  };
  const rows = () => {
    const [shown, rest] = [[], []];
    for (const [kind, { source, limit, more }] of lists) {
      const roots = source.value?.items.filter((each) => isRoot(each, kind)) ?? [];
      shown.push(...roots.slice(0, limit));
      if (roots.length > limit || (source.value?.hasMore && roots.length > 0)) rest.push(more(`${kind.kind}s`));
    }
    return [...shown.sort(ORDERS.get(query.sort) ?? ORDERS.get('Kind')).map((each) => branch(each, tree)), ...rest];
  };
  const isRefused = ({ error }) => error?.status === 403;
  const all = {
    error: sources.every(isRefused) ? sources[0].error : sources.find((each) => each.error && !isRefused(each))?.error,
    value: sources.every(({ value, error }) => value || error) && sources.some(({ value }) => value)
      ? rows() : undefined,
  };
  const counts = poll('/data/pods', { namespace }).value?.counts;
  const refused = [...lists].filter(([, { source }]) => isRefused(source)).map(([kind]) => `${kind.kind}s`);
  return [
    heading('Workloads', null,
      namespacePicker(namespace, (name) => { location.hash = address(['workloads', name], query); }),
      choice('Sort by', [...ORDERS.keys()].map((name) => [name, name]), query.sort, (sort) => setQuery({ sort })),
      filter('Labels, as in app=web', query.labels, (labels) => setQuery({ labels }))),
    counts && podTotal(counts) > 0 && podBar(counts),
    h('section.card', null, loaded(all, (shown) => (shown.length ? h('ul.tree', null, shown)
      : empty(labelSelector ? 'No workload has these labels.' : `Nothing runs in ${namespace}.`)))),
    pods?.hasMore && h('p.why', null, 'This namespace is large, so pods that belong to no workload may be missing. ',
      h('a', { href: address(['resources', 'core', 'Pod'], { namespace }) }, 'All its pods')),
    all.value && refused.length > 0 && h('p.why', null, `You may not see ${refused.join(', ')}.`),
  ];
}
