// Workloads as a tree: Deployment, ReplicaSet, pod, container. A closed branch is neither watched nor drawn.

import { actions, revisionOf } from '../actions.js';
import { h } from '../dom.js';
import { bytes, count, number, short } from '../format.js';
import {
  controllerOf, CronJob, DaemonSet, Deployment, Job, knownKind, Pod, ReplicaSet, selectorText, StatefulSet, watchKind,
} from '../kinds.js';
import { drawNow, keep } from '../live.js';
import { may } from '../rights.js';
import { nodeReference, objectAddress } from '../routes.js';
import { containersOf, containerState, REPLICATED, replicasOf, restartsOf, stateOf } from '../states.js';
import { cpuText, podUsages } from '../usage.js';
import { badge, button, hidden, icon, link, loaded, pips, when } from '../widgets.js';

const STEP = 50;
const MOST = 500;

export const CHILD_KINDS = new Map([
  [Deployment, ReplicaSet], [ReplicaSet, Pod], [StatefulSet, Pod], [DaemonSet, Pod], [CronJob, Job], [Job, Pod],
]);

/** How many rows a list shows, and the row that asks for more. */
export function growing(key) {
  const state = keep(['rows', key], () => ({ limit: STEP }));
  const grow = () => {
    state.limit += STEP;
    drawNow();
  };
  const more = (what) => h('li.more', { key: `more ${key}` }, state.limit < MOST
    ? button(`Show more ${what}`, grow, { class: 'small' })
    : `There are more ${what}. Find them by name or by labels.`);
  return { limit: state.limit, more };
}

function row({ toggle, kind, name, state, detail, restarts, since, tools }) {
  return h('div.row', null,
    h('div.name', null, toggle || h('span.toggle'), h('div', null, h('span.kind', null, kind), ' ', name)),
    h('div', null, badge(state)),
    h('div.detail', null, detail, restarts > 0 && h('span.restarts', null, count(restarts, 'restart'))),
    h('div.age', null, since && when(since)),
    h('div.tools', null, tools),
    state.why && h('p.why', null, state.why));
}

function logsLink(pod, container) {
  return pod.spec.nodeName && may('get', Pod, { namespace: pod.metadata.namespace }, 'log')
    && h('a.button.small', { href: objectAddress(pod, 'logs', { container }) },
      'Logs', hidden(` of ${container ?? pod.metadata.name}`));
}

export function containerRows(pod) {
  return containersOf(pod).map(({ spec, status, role }) => h('li', { key: spec.name }, row({
    kind: role, name: spec.name, state: containerState(status), detail: h('code', null, short(spec.image, 120)),
    restarts: status?.restartCount, since: status?.state?.running?.startedAt, tools: logsLink(pod, spec.name),
  })));
}

/** The rows of what an object owns. `tree.whole(kind)` may have all objects of the kind; else they are selected. */
export function childRows(owner, tree) {
  const kind = CHILD_KINDS.get(knownKind(owner));
  const { namespace, uid } = owner.metadata;
  const { limit, more } = growing(uid);
  const source = tree.whole?.(kind) ?? watchKind(kind, namespace,
    owner.spec.selector ? { labelSelector: selectorText(owner.spec.selector), limit } : { limit: MOST });
  const [trouble, rows] = loaded(source, ({ items, hasMore }) => {
    let children = items.filter((each) => controllerOf(each)?.uid === uid);
    if (kind === ReplicaSet) {
      children = children.sort((a, b) => revisionOf(b) - revisionOf(a))
        .filter(({ spec, status }, index) => index === 0 || spec.replicas || status?.replicas);
    }
    return [
      children.slice(0, limit).map((child) => branch(child, tree)),
      (hasMore || children.length > limit) && more(`${kind.kind}s`),
    ];
  });
  return [trouble && h('li', null, trouble), source.value ? rows : rows && h('li', null, rows)];
}

function podDetail({ metadata, spec, status }) {
  const usages = status?.phase === 'Running' && podUsages(metadata.namespace);
  const usage = usages && usages(metadata);
  return [spec.nodeName && h('span', null, 'on ', link(nodeReference(spec.nodeName))),
    usage && h('span.usage', null, `${cpuText(usage.cpu)} CPU, ${bytes(usage.memory)}`)];
}

/** What stands beside a workload's state. */
export function detailOf(object, kind) {
  const { spec, status } = object;
  if (kind === Pod) return podDetail(object);
  if (kind === CronJob) return h('code', null, short(spec.schedule, 60));
  if (REPLICATED.includes(kind)) return pips(replicasOf(object));
  return `${number(status?.succeeded ?? 0)} of ${number(spec.completions ?? 1)} done`;
}

/** An object's row, and below it what it owns. `tree.startsOpen`: whether workloads are open until they are closed. */
export function branch(object, tree) {
  const { uid, name, namespace, creationTimestamp } = object.metadata;
  const [kind, state] = [knownKind(object), stateOf(object)];
  const fold = keep(['fold', uid], () => ({ isOpen: null }));
  const opensItself = kind !== Pod && state.tone !== 'done'
    && (tree.startsOpen || (kind === ReplicaSet && controllerOf(object)));
  const isOpen = fold.isOpen ?? Boolean(opensItself);
  const flip = () => {
    fold.isOpen = !isOpen;
    drawNow();
  };
  const revision = kind === ReplicaSet && revisionOf(object);
  return h('li', { key: uid },
    row({
      toggle: button([icon('chevron'), hidden(`Contents of ${name}`)], flip,
        { class: 'plain toggle', 'aria-expanded': isOpen }),
      kind: kind.kind,
      name: [link(object), revision > 0 && h('small', null, ` revision ${revision}`),
        tree.namesNamespaces && h('small', null, ` ${namespace}`)],
      state,
      detail: detailOf(object, kind),
      restarts: kind === Pod && restartsOf(object),
      since: creationTimestamp,
      tools: kind === Pod ? logsLink(object) : actions(kind, object, { isRow: true }),
    }),
    isOpen && h('ul', null, kind === Pod ? containerRows(object) : childRows(object, tree)));
}
