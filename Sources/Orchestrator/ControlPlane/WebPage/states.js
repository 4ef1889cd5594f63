// How things are, in plain words. A state is `{ tone, word, why }`; each tone has a shape and a colour:
// good, busy, bad, warn, done, off. `PodHealth` on the server counts pods by the same rules.

import { age, count, quantity, resourceAmount, short } from './format.js';
import {
  Claim, CronJob, DaemonSet, Deployment, Job, knownKind, Node, Pod, ReplicaSet, StatefulSet, Volume,
} from './kinds.js';

/** How long a pod may be not ready before it counts as failing, in milliseconds. */
const GRACE = 120000;

/** The worst first. */
export const TONES = ['bad', 'warn', 'busy', 'good', 'off', 'done'];

const state = (tone, word, why = '') => ({ tone, word, why: short(why) });

export const conditionOf = (object, type) => object.status?.conditions?.find((each) => each.type === type);

const WAITING = new Map([
  ['ErrImagePull', 'Image not pulled'],
  ['ImagePullBackOff', 'Image not pulled'],
  ['ErrImageNeverPull', 'Image missing'],
  ['ImageInspectError', 'Image unreadable'],
  ['InvalidImageName', 'Bad image name'],
  ['CreateContainerConfigError', 'Bad configuration'],
  ['CreateContainerError', 'Cannot start'],
  ['RunContainerError', 'Cannot start'],
]);

/** Whether a container's run has ended unseen, as by a reboot. Its exit code is then made up. */
const isLost = (reason) => reason?.endsWith('Unknown');

function ending({ reason, exitCode, message }) {
  if (isLost(reason)) return 'ended unseen, as when its machine stops';
  if (reason === 'OOMKilled') return 'ran out of memory';
  if (reason === 'StartError') return `could not start: ${message}`;
  return exitCode > 128 && exitCode < 160 ? `was killed by signal ${exitCode - 128}` : `exited with code ${exitCode}`;
}

export function containerState(status) {
  const { waiting, running, terminated } = status?.state ?? {};
  const last = status?.lastState?.terminated;
  if (running) {
    const past = last ? `Its last run ${ending(last)}, ${age(last.finishedAt)} ago.` : '';
    if (status.ready) return state('good', 'Running', past);
    return state('busy', 'Not ready', past || 'It runs, but is not ready.');
  }
  const ended = waiting?.reason === 'CrashLoopBackOff' ? last : terminated;
  if (isLost(ended?.reason)) return state('busy', 'Stopped', `It ${ending(ended)}.`);
  if (terminated) {
    return terminated.exitCode ? state('bad', 'Failed', `It ${ending(terminated)}.`) : state('done', 'Finished');
  }
  if (!waiting?.reason || ['ContainerCreating', 'PodInitializing'].includes(waiting.reason)) {
    return state('busy', 'Starting', waiting?.message);
  }
  if (waiting.reason === 'CrashLoopBackOff') {
    return state('bad', 'Crashing', `It ${last ? ending(last) : 'ended'}, and starts again after a pause.`);
  }
  return state('bad', WAITING.get(waiting.reason) ?? short(waiting.reason, 40), waiting.message);
}

/** `{ spec, status, role }` of each container, in the order in which they start. */
export function containersOf({ spec, status = {} }) {
  const join = (specs = [], statuses = [], role) =>
    specs.map((each) => ({ spec: each, status: statuses.find(({ name }) => name === each.name), role }));
  return [
    ...join(spec.initContainers, status.initContainerStatuses, 'Init container'),
    ...join(spec.containers, status.containerStatuses, 'Container'),
    ...join(spec.ephemeralContainers, status.ephemeralContainerStatuses, 'Debug container'),
  ];
}

export const restartsOf = (pod) => containersOf(pod).reduce((sum, { status }) => sum + (status?.restartCount ?? 0), 0);

/** What a pod requests of a resource, as `PodView.requests` on the server adds it up. */
function requestOf({ spec }, name) {
  const own = (holder) => quantity(holder.resources?.requests?.[name]);
  let [running, peak] = [0, 0];
  for (const container of spec.initContainers ?? []) {
    peak = Math.max(peak, running + own(container));
    if (container.restartPolicy === 'Always') running += own(container);
  }
  for (const container of spec.containers) running += own(container);
  return (own(spec) || Math.max(peak, running)) + quantity(spec.overhead?.[name]);
}

/** When a pod began to owe readiness, as `PodHealth.waitingSince` on the server has it; Infinity if it owes none. */
function waitingSince(pod) {
  const hasCompleted = pod.spec.restartPolicy !== 'Always'
    && pod.status?.containerStatuses?.some((each) => each.state?.terminated);
  if (hasCompleted) return Infinity;
  const begun = containersOf(pod).map(({ spec, status, role }) => {
    const { running, terminated } = status?.state ?? {};
    if (terminated) return Date.parse(terminated.finishedAt) || 0;
    if (!running || status.ready) return 0;
    if (role === 'Init container' && spec.restartPolicy !== 'Always') return Infinity;
    const { initialDelaySeconds = 0, periodSeconds = 0, failureThreshold = 0 } = spec.startupProbe ?? {};
    const allowed = initialDelaySeconds + periodSeconds * failureThreshold + (spec.readinessProbe?.initialDelaySeconds ?? 0);
    return Date.parse(running.startedAt) + 1000 * allowed || 0;
  });
  return Math.max(Date.parse(conditionOf(pod, 'Ready')?.lastTransitionTime ?? pod.metadata.creationTimestamp), ...begun);
}

export function podState(pod) {
  const { phase, reason, message } = pod.status ?? {};
  const containers = containersOf(pod).filter(({ role }) => role !== 'Debug container');
  const failing = containers.map(({ spec, status }) => ({ name: spec.name, ...containerState(status) }))
    .find(({ tone }) => tone === 'bad');
  const blame = failing && (containers.length > 1 ? `${failing.name}: ${failing.why}` : failing.why);
  if (pod.metadata.deletionTimestamp) return state('busy', 'Stopping');
  if (phase === 'Succeeded') return state('done', 'Finished');
  if (phase === 'Failed') return state('bad', reason === 'Evicted' ? 'Evicted' : 'Failed', message ?? blame);
  const scheduled = conditionOf(pod, 'PodScheduled');
  if (scheduled?.reason === 'Unschedulable') {
    return state('bad', 'No node fits', scheduled.message?.split(' preemption:')[0].replace(
      /Insufficient ([\w./-]*\w)/g, (text, name) => `${text} (needs ${resourceAmount(name, requestOf(pod, name))})`));
  }
  if (failing) return state('bad', failing.word, blame);
  if (conditionOf(pod, 'Ready')?.status === 'True') return state('good', 'Running');
  if (pod.spec.schedulingGates?.length) return state('busy', 'Gated', 'It has scheduling gates.');
  if (!pod.spec.nodeName) return state('busy', 'Waiting', 'It has no node yet.');
  if (Date.now() - waitingSince(pod) > GRACE) {
    return state('bad', phase === 'Running' ? 'Not ready' : 'Stuck');
  }
  return state('busy', phase === 'Running' ? 'Not ready' : 'Starting');
}

/** The tone of a row in kubectl's table of pods, from its cells Ready and Status. */
export function podRowTone(ready, status) {
  if (['Completed', 'Succeeded'].includes(status)) return 'done';
  if (['Running', 'NotReady'].includes(status)) return /^(\d+)\/\1$/.test(ready) ? 'good' : 'warn';
  return /^(Pending|ContainerCreating|PodInitializing|Terminating|SchedulingGated|Init:\d+\/\d+)$/.test(status)
    ? 'busy' : 'bad';
}

/** `{ ready, wanted }` pods of a Deployment, ReplicaSet, StatefulSet or DaemonSet. */
export function replicasOf({ kind, spec, status = {} }) {
  return kind === 'DaemonSet'
    ? { ready: status.numberReady ?? 0, wanted: status.desiredNumberScheduled ?? 0 }
    : { ready: status.readyReplicas ?? 0, wanted: spec.replicas ?? 1 };
}

function replicatedState(object) {
  const { kind, metadata, spec, status = {} } = object;
  const { ready, wanted } = replicasOf(object);
  const present = status.replicas ?? status.currentNumberScheduled ?? 0;
  const updated = kind === 'ReplicaSet' ? present : status.updatedReplicas ?? status.updatedNumberScheduled ?? 0;
  const failure = conditionOf(object, 'ReplicaFailure');
  if (failure?.status === 'True') return state('bad', 'Cannot create pods', failure.message);
  if (spec.paused) return state('off', 'Paused');
  if (conditionOf(object, 'Progressing')?.status === 'False') {
    return state('bad', 'Stuck', 'The rollout has made no progress within its deadline.');
  }
  if (updated < present) return state('busy', 'Rolling out', `${updated} of ${count(wanted, 'pod')} updated.`);
  if (present > wanted) return state('busy', 'Scaling down');
  if ((status.observedGeneration ?? 0) < metadata.generation) return state('busy', 'Updating');
  if (wanted === 0) return state('off', 'No pods');
  if (ready === 0) return state('warn', 'None ready');
  return ready >= wanted ? state('good', 'Ready') : state('busy', 'Partly ready');
}

function jobState(job) {
  const failed = conditionOf(job, 'Failed');
  if (failed?.status === 'True') return state('bad', 'Failed', failed.message);
  if (conditionOf(job, 'Complete')?.status === 'True') return state('done', 'Finished');
  return job.spec.suspend ? state('off', 'Suspended') : state('busy', 'Working');
}

/** Of a node as the server's census tells it. */
export function nodeRowState({ ready, cordoned, pressures }) {
  if (ready === 'False') return state('bad', 'Not ready');
  if (ready !== 'True') return state('bad', 'Silent', 'The node is not reporting its status.');
  if (cordoned) return state('off', 'Cordoned', 'It gets no new pods.');
  const lacks = pressures.map((type) => type.replace('Pressure', '').toLowerCase());
  return lacks.length ? state('warn', 'Under pressure', `It is short of ${lacks.join(', ')}.`) : state('good', 'Ready');
}

function nodeState(node) {
  const pressures = (node.status?.conditions ?? [])
    .filter(({ type, status }) => status === 'True' && type.endsWith('Pressure')).map(({ type }) => type);
  return nodeRowState({ ready: conditionOf(node, 'Ready')?.status, cordoned: node.spec?.unschedulable, pressures });
}

const STORAGE_PHASES = new Map([
  ['Bound', state('good', 'Bound')], ['Available', state('info', 'Available')], ['Failed', state('bad', 'Failed')],
  ['Pending', state('busy', 'Pending', 'Its events say what it waits for.')],
  ['Released', state('off', 'Released', 'Its claim was deleted.')],
  ['Lost', state('bad', 'Lost', 'Its volume is gone.')],
]);

export const REPLICATED = [Deployment, ReplicaSet, StatefulSet, DaemonSet];

/** Null for kinds that have no state to tell. */
export function stateOf(object) {
  const kind = knownKind(object);
  if (kind === Pod) return podState(object);
  if (object.metadata.deletionTimestamp) return state('busy', 'Being deleted');
  if (kind === Node) return nodeState(object);
  if (kind === Claim || kind === Volume) return STORAGE_PHASES.get(object.status?.phase) ?? null;
  if (kind === Job) return jobState(object);
  if (kind === CronJob) return object.spec.suspend ? state('off', 'Suspended') : state('good', 'Scheduled');
  return REPLICATED.includes(kind) ? replicatedState(object) : null;
}
