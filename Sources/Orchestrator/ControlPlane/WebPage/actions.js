// What can be done to an object. Only what the viewer may do is offered.

import { call } from './api.js';
import { earlyOutlook, remove } from './deletion.js';
import { ask, toast } from './dialog.js';
import { h } from './dom.js';
import { drain, setCordon } from './drain.js';
import { age, count } from './format.js';
import {
  collectionPath, ControllerRevision, controllerOf, CronJob, DaemonSet, Deployment, Job, knownKind, Node,
  objectPath, Pod, ReplicaSet, selectorText, StatefulSet,
} from './kinds.js';
import { may } from './rights.js';
import { button, hidden } from './widgets.js';

const MERGE = 'application/merge-patch+json';

function scale(kind, { metadata, spec }) {
  ask({
    title: `Scale ${metadata.name}`,
    verb: 'Scale',
    content: () => [
      h('p', null, `It is set to ${count(spec.replicas, 'pod')}.`),
      h('label.field', null, h('span', null, 'Pods'),
        h('input', { name: 'replicas', type: 'number', min: 0, max: 2 ** 31 - 1, required: true,
          value: spec.replicas })),
    ],
    act: async (form) => {
      const replicas = Number(form.get('replicas'));
      await call(objectPath(kind, metadata, 'scale'), { method: 'PATCH', type: MERGE, body: { spec: { replicas } } });
      return `${metadata.name} is set to ${count(replicas, 'pod')}.`;
    },
  });
}

function restart(kind, { metadata }) {
  ask({
    title: `Restart ${metadata.name}?`,
    verb: 'Restart',
    content: () => h('p', null, 'Its pods are replaced by new ones, as its update strategy says.'),
    act: async () => {
      const annotations = { 'kubectl.kubernetes.io/restartedAt': new Date().toISOString() };
      const body = { spec: { template: { metadata: { annotations } } } };
      await call(objectPath(kind, metadata), { method: 'PATCH', type: MERGE, body });
      return `${metadata.name} is restarting.`;
    },
  });
}

/** As `kubectl create job --from`. */
function runNow(_, { apiVersion, kind, metadata: { name, namespace, uid }, spec: { jobTemplate } }) {
  ask({
    title: `Run ${name} now?`,
    verb: 'Run now',
    content: () => h('p', null, 'A Job starts from its template, even if it is suspended or another run is active.'),
    act: async () => {
      const metadata = {
        generateName: `${name}-manual-`, labels: jobTemplate.metadata?.labels,
        annotations: { 'cronjob.kubernetes.io/instantiate': 'manual', ...jobTemplate.metadata?.annotations },
        ownerReferences: [{ apiVersion, kind, name, uid, controller: true }],
      };
      const body = { apiVersion, kind: Job.kind, metadata, spec: jobTemplate.spec };
      const job = await call(collectionPath(Job, namespace), { method: 'POST', body, creates: true });
      return `The Job ${job.metadata.name} is created.`;
    },
  });
}

export const revisionOf = (set) =>
  Number(set.revision ?? set.metadata.annotations?.['deployment.kubernetes.io/revision']);

const revisionKind = ({ kind }) => (kind === Deployment.kind ? ReplicaSet : ControllerRevision);
const templateOf = (revision) => (revision.data ?? revision).spec.template;

async function rollBack(kind, { metadata, spec }) {
  const query = { labelSelector: selectorText(spec.selector) };
  const { items } = await call(collectionPath(revisionKind(kind), metadata.namespace), { query });
  const earlier = items.filter((each) => controllerOf(each)?.uid === metadata.uid)
    .sort((a, b) => revisionOf(b) - revisionOf(a)).slice(1);
  if (!earlier.length) return toast(`${metadata.name} has no earlier revision.`, 'info');
  const option = (revision, index) => h('label.option', null,
    h('input', { type: 'radio', name: 'revision', value: index, checked: index === 0 }),
    h('span', null, h('strong', null, `Revision ${revisionOf(revision)}`),
      `, made ${age(revision.metadata.creationTimestamp)} ago`,
      h('small', null, templateOf(revision).spec.containers.map(({ image }) => image).join(', ')),
      h('small', null, revision.metadata.annotations?.['kubernetes.io/change-cause'])));
  ask({
    title: `Roll back ${metadata.name}`,
    verb: 'Roll back',
    content: () => h('fieldset', null, h('legend', null, 'Recreate the pods from:'), earlier.map(option)),
    act: async (form) => {
      const revision = earlier[form.get('revision')];
      const { $patch, ...value } = structuredClone(templateOf(revision));
      delete value.metadata.labels?.['pod-template-hash'];
      const body = [{ op: 'replace', path: '/spec/template', value }];
      await call(objectPath(kind, metadata), { method: 'PATCH', type: 'application/json-patch+json', body });
      return `${metadata.name} goes back to revision ${revisionOf(revision)}.`;
    },
  });
}

/** Buttons for an object. In a row of a list they are the everyday ones, and rights are asked once for all rows. */
export function actions(kind, object, { isRow = false } = {}) {
  const { name, namespace } = object.metadata;
  const target = { namespace, name: isRow ? undefined : name };
  const known = knownKind(object);
  const rolls = [Deployment, StatefulSet, DaemonSet].includes(known) && !object.spec.paused
    && may('patch', kind, target);
  const scales = [Deployment, StatefulSet].includes(known) || (known === ReplicaSet && !controllerOf(object));
  const cordons = known === Node && may('patch', kind, target);
  const isCordoned = object.spec?.unschedulable;
  const offer = (label, run, className) => {
    const onclick = async () => {
      try {
        await run(kind, object);
      } catch (error) {
        toast(error.message, 'bad');
      }
    };
    return button([label, isRow && hidden(` ${name}`)], onclick, { class: isRow ? 'small' : className });
  };
  const cordon = async () => {
    await setCordon(name, !isCordoned);
    toast(isCordoned ? `${name} accepts pods again.` : `${name} gets no new pods.`);
  };
  const outlook = !isRow && kind.verbs.includes('delete') && may('delete', kind, target) && earlyOutlook(kind, object);
  return [
    scales && may('patch', kind, target, 'scale') && offer('Scale', scale),
    known === CronJob && may('create', Job, { namespace }) && offer('Run now', runNow),
    rolls && offer('Restart', restart),
    rolls && !isRow && may('list', revisionKind(kind), { namespace }) && offer('Roll back', rollBack),
    cordons && offer(isCordoned ? 'Uncordon' : 'Cordon', cordon),
    cordons && may('list', Pod) && may('create', Pod, {}, 'eviction') && offer('Drain', () => drain(name)),
    outlook && offer('Delete', () => remove(kind, object, outlook), 'risky'),
  ];
}
