// Cordons a node and evicts its pods, as `kubectl drain` does. Disruption budgets are respected: an eviction that
// one refuses is tried again until the dialog is closed.

import { call, sleep } from './api.js';
import { ask } from './dialog.js';
import { h } from './dom.js';
import { count } from './format.js';
import { collectionPath, controllerOf, fieldIs, Node, objectPath, Pod } from './kinds.js';
import { badge } from './widgets.js';

const PAUSE = 1500;

export function setCordon(name, unschedulable) {
  const body = { spec: { unschedulable: unschedulable || null } };
  return call(objectPath(Node, { name }), { method: 'PATCH', type: 'application/merge-patch+json', body });
}

/** Without those of DaemonSets and static pods, which would come back at once. */
async function movablePods(node, signal) {
  const query = { fieldSelector: fieldIs('spec.nodeName', node) };
  const { items } = await call(collectionPath(Pod), { query, signal });
  return items.filter((pod) =>
    controllerOf(pod)?.kind !== 'DaemonSet' && !pod.metadata.annotations?.['kubernetes.io/config.mirror']);
}

function forecast(pod) {
  if (!controllerOf(pod)) return { tone: 'warn', word: 'Will not be recreated' };
  const losesData = pod.spec.volumes?.some((volume) => volume.emptyDir);
  return losesData ? { tone: 'warn', word: 'Loses its emptyDir' } : { tone: 'info', word: 'Will be replaced' };
}

async function evict({ metadata: { name, namespace, uid, deletionTimestamp } }, signal) {
  const body = {
    apiVersion: 'policy/v1', kind: 'Eviction', metadata: { name, namespace }, deleteOptions: { preconditions: { uid } },
  };
  const path = objectPath(Pod, { name, namespace }, 'eviction');
  try {
    if (!deletionTimestamp) await call(path, { method: 'POST', body, signal });
  } catch (error) {
    if (error.status === 429) return { tone: 'warn', word: 'Waits for its disruption budget' };
    if (![404, 409].includes(error.status)) throw error;
  }
  return { tone: 'busy', word: 'Stopping' };
}

export async function drain(node) {
  let pods = await movablePods(node);
  const progress = new Map();
  ask({
    title: `Drain ${node}?`,
    verb: 'Drain',
    isDangerous: true,
    content: () => [
      h('p', { role: 'status' }, progress.size
        ? `${count(pods.length, 'pod')} left. Cancel stops the evictions; the node stays cordoned.`
        : `This cordons the node and evicts ${count(pods.length, 'pod')}. Pods of DaemonSets and static pods stay.`),
      h('ul.checklist', null, pods.map((pod) => h('li', { key: pod.metadata.uid },
        h('span', null, `${pod.metadata.namespace}/${pod.metadata.name}`),
        badge(progress.get(pod.metadata.uid) ?? forecast(pod))))),
    ],
    act: async (_, { signal, draw }) => {
      await setCordon(node, true);
      while ((pods = await movablePods(node, signal)).length) {
        for (const pod of pods) {
          progress.set(pod.metadata.uid, await evict(pod, signal));
          draw();
        }
        await sleep(PAUSE, signal);
      }
      return `${node} is drained.`;
    },
  });
}
