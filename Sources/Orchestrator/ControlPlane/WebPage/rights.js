// What the viewer may do, as the server says. Undefined until it has answered, which counts as no.

import { call } from './api.js';
import { repeat } from './live.js';
import { session } from './session.js';

const INTERVAL = 30000;
const REMEMBERED = 500;

/** The last answers, so that the next view doesn't begin without its buttons. */
const answers = new Map();

function review(spec) {
  const body = { apiVersion: 'authorization.k8s.io/v1', kind: 'SelfSubjectAccessReview', spec };
  const path = '/apis/authorization.k8s.io/v1/selfsubjectaccessreviews';
  const ask = async (signal) => (await call(path, { method: 'POST', body, signal })).status.allowed;
  const { value, error } = repeat(['may', spec], INTERVAL, ask);
  const key = JSON.stringify([session.user, spec]);
  if (answers.size > REMEMBERED) answers.clear();
  if (value !== undefined) answers.set(key, value);
  return answers.get(key) ?? (error ? false : undefined);
}

/** Without a name: for all objects of the namespace. Without a namespace: in all of them. */
export function may(verb, kind, { namespace, name } = {}, subresource) {
  const { group, plural: resource } = kind;
  return review({ resourceAttributes: { verb, group, resource, subresource, namespace, name } });
}

/** Those of many kinds that may be listed in a namespace, by one question. All, where the server can't tell. */
export function listable(kinds, namespace) {
  const body = { apiVersion: 'authorization.k8s.io/v1', kind: 'SelfSubjectRulesReview', spec: { namespace } };
  const path = '/apis/authorization.k8s.io/v1/selfsubjectrulesreviews';
  const { value } = repeat(['rules', namespace], INTERVAL, (signal) => call(path, { method: 'POST', body, signal }));
  if (!value || value.status.incomplete) return kinds;
  const has = (names, name) => names?.includes(name) || names?.includes('*');
  return kinds.filter(({ group, plural }) => value.status.resourceRules.some(({ verbs, apiGroups, resources }) =>
    has(verbs, 'list') && has(apiGroups, group) && has(resources, plural)));
}

/** Whether the viewer may do everything, everywhere. */
export const isAdministrator = () => may('*', { group: '*', plural: '*' });

export const maySeeStore = () => review({ nonResourceAttributes: { verb: 'get', path: '/metrics' } });
