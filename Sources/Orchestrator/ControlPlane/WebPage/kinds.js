// Kinds of objects, and their paths in the API.

import { call } from './api.js';
import { repeat, watch } from './live.js';

const part = encodeURIComponent;

function builtIn(group, kind, namespaced = true) {
  return { group, version: 'v1', kind, plural: `${kind.toLowerCase()}s`, namespaced };
}

export const Pod = builtIn('', 'Pod');
export const Event = builtIn('', 'Event');
export const Node = builtIn('', 'Node', false);
export const Namespace = builtIn('', 'Namespace', false);
export const Deployment = builtIn('apps', 'Deployment');
export const ReplicaSet = builtIn('apps', 'ReplicaSet');
export const StatefulSet = builtIn('apps', 'StatefulSet');
export const DaemonSet = builtIn('apps', 'DaemonSet');
export const ControllerRevision = builtIn('apps', 'ControllerRevision');
export const CronJob = builtIn('batch', 'CronJob');
export const Job = builtIn('batch', 'Job');
export const Service = builtIn('', 'Service');
export const Secret = builtIn('', 'Secret');
export const Claim = builtIn('', 'PersistentVolumeClaim');
export const Volume = builtIn('', 'PersistentVolume', false);
export const EndpointSlice = builtIn('discovery.k8s.io', 'EndpointSlice');
export const Ingress = { ...builtIn('networking.k8s.io', 'Ingress'), plural: 'ingresses' };

const KNOWN = [
  Pod, Node, Namespace, Deployment, ReplicaSet, StatefulSet, DaemonSet, CronJob, Job, Service, Secret, Claim, Volume,
  Ingress,
];

export const groupOf = (apiVersion = '') => (apiVersion.includes('/') ? apiVersion.split('/')[0] : '');

/** The kind of an object or of a reference, where it is one that the page knows more about. */
export function knownKind({ apiVersion, kind }) {
  return KNOWN.find((known) => known.kind === kind && known.group === groupOf(apiVersion));
}

const root = (group, version) => (group ? `/apis/${part(group)}/${part(version)}` : '/api/v1');

export function collectionPath({ group, version, plural, namespaced }, namespace) {
  return `${root(group, version)}${namespaced && namespace ? `/namespaces/${part(namespace)}` : ''}/${part(plural)}`;
}

export function objectPath(kind, { namespace, name }, subresource) {
  return `${collectionPath(kind, namespace)}/${part(name)}${subresource ? `/${subresource}` : ''}`;
}

export const watchKind = (kind, namespace, options) => watch(collectionPath(kind, namespace), options);

export const fieldIs = (field, value) => `${field}=${value.replace(/[\\,=]/g, '\\$&')}`;

export function selectorText({ matchLabels = {}, matchExpressions = [] } = {}) {
  const expressions = matchExpressions.map(({ key, operator, values }) => {
    if (operator === 'Exists') return key;
    return operator === 'DoesNotExist' ? `!${key}` : `${key} ${operator.toLowerCase()} (${values.join(',')})`;
  });
  return [...Object.entries(matchLabels).map(([key, value]) => `${key}=${value}`), ...expressions].join(',');
}

export const controllerOf = (object) => object.metadata.ownerReferences?.find((owner) => owner.controller);

/** The kind of an object, in the object's own version. Undefined where the server doesn't serve it. */
export async function findKind({ apiVersion, kind }) {
  const [group, version] = [groupOf(apiVersion), apiVersion.split('/').at(-1)];
  const list = await call(root(group, version)).catch((error) => {
    if (error.status !== 404) throw error;
  });
  const found = list?.groupVersion === apiVersion
    && list.resources.find((each) => each.kind === kind && !each.name.includes('/'));
  return found ? { group, version, kind, plural: found.name, namespaced: found.namespaced } : undefined;
}

/** The kinds that the server serves and lists: of one group, or of all where `only` is undefined. */
export function discover(only) {
  return repeat(['discovery', only ?? null], 60000, async (signal) => {
    const others = only === '' ? [] : (await call('/apis', { signal })).groups;
    const groups = [{ name: '', versions: [{ version: 'v1' }] }, ...others]
      .filter(({ name }) => only === undefined || name === only);
    const versions = groups.flatMap(({ name, versions }) => versions.map(({ version }) => [name, version]));
    const lists = await Promise.all(versions.map(async ([group, version]) => {
      // One aggregated server that is down must not hide all other kinds.
      const { resources } = await call(root(group, version), { signal }).catch((error) => {
        if (only !== undefined || error.status === 0) throw error;
        return { resources: [] };
      });
      return resources.filter(({ name, verbs }) => !name.includes('/') && verbs.includes('list')).map((each) => ({
        group, version, kind: each.kind, plural: each.name, namespaced: each.namespaced, verbs: each.verbs,
        hasStatus: resources.some(({ name }) => name === `${each.name}/status`),
      }));
    }));
    // The preferred version comes first.
    return lists.flat().filter((kind, index, all) =>
      index === all.findIndex((other) => other.group === kind.group && other.kind === kind.kind));
  });
}
